package broker

import (
	"context"
	"errors"
	"testing"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/testenv/bubble"
)

// oneVote is a format.Voter with the given answer.
type oneVote struct{ answer error }

func (*oneVote) FormatLevel(context.Context) (format.Level, error)      { return format.Base, nil }
func (v *oneVote) RaiseFormatLevel(context.Context, format.Level) error { return v.answer }
func (v *oneVote) CheckFormatLevel(format.Level) error                  { return v.answer }

func TestNewSettingNeedsItsFormatLevel(t *testing.T) {
	const name, value = "segment.jitter.ms", "5"
	ops := setting(name, new(value))
	create := func(checkOnly bool) func(*node) error {
		return func(n *node) error {
			set := map[string]*string{name: new(value)}
			r := CreateTopic{Name: "new", Partitions: 1, Replication: 1, Configs: set, CheckOnly: checkOnly}
			_, err := n.CreateTopic(n.t.Context(), r)
			return err
		}
	}
	alter := func(checkOnly bool) func(*node) error {
		return func(n *node) error { return n.AlterConfigs(n.t.Context(), "old", ops, false, checkOnly) }
	}
	effects := func(n *node) error { _, err := n.AlterEffects(n.t.Context(), "old", ops, false); return err }
	for request, c := range map[string]struct {
		run   func(*node) error
		level format.Level
	}{
		"create": {create(false), format.Newest}, "check create": {create(true), format.Base},
		"alter": {alter(false), format.Newest}, "check alter": {alter(true), format.Base},
		"effects": {effects, format.Base},
	} {
		t.Run(request, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r, vote := newRig(t), &oneVote{format.ErrHeldBack}
				r.change = func(o *Options) { o.Format = format.NewGate(vote) }
				n := r.start()
				n.settings.SetLevel(name, format.Newest)
				n.create("old", 1, "segment.ms", "1000")
				if err := c.run(n); !errors.Is(err, format.ErrHeldBack) {
					t.Fatalf("got %v while the level is held back", err)
				}
				if topics := n.Catalog().Topics(); len(topics) != 1 || topics[0].Configs[name] != "" {
					t.Fatalf("the rejected setting is stored: %+v", topics)
				}
				vote.answer = nil
				if err := c.run(n); err != nil || n.Format().Level() != c.level {
					t.Errorf("the level is %d, want %d: %v", n.Format().Level(), c.level, err)
				}
			})
		})
	}
}
