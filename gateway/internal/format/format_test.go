package format

import (
	"context"
	"testing"
)

// nodes is a Voter for nodes that support up to a level.
type nodes struct{ level, supported Level }

func (n *nodes) FormatLevel(context.Context) (Level, error) { return n.level, nil }

func (n *nodes) CheckFormatLevel(to Level) error {
	if to > n.supported {
		return ErrHeldBack
	}
	return nil
}

func (n *nodes) RaiseFormatLevel(_ context.Context, to Level) error {
	err := n.CheckFormatLevel(to)
	if err == nil {
		n.level = max(n.level, to)
	}
	return err
}

func TestFirstLevelOfAnInstallation(t *testing.T) {
	for name, c := range map[string]struct {
		nodes nodes
		want  Level
	}{
		"only this release":            {nodes{Base, Newest}, Newest},
		"with a node of 0.3.0":         {nodes{Base, 2}, 2},
		"with a node of 0.2.0":         {nodes{Base, Base}, Base},
		"created by 0.3.0, still bare": {nodes{2, Newest}, 2},
	} {
		g := NewGate(&c.nodes)
		if err := g.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := g.Initialize(t.Context(), Newest); err != nil || g.Level() != c.want || c.nodes.level != c.want {
			t.Errorf("%s: level %d, stored %d, want %d: %v", name, g.Level(), c.nodes.level, c.want, err)
		}
	}
}
