package trash

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Stored is the trash of a bucket that is read without a node.
type Stored struct {
	Bucket    remote.Bucket
	State     *control.State // as a rebuild would restore it
	Settings  *topicconfig.Table
	Now       time.Time
	Suspended bool // as in Host
}

// Needed returns the segments that a restore would read from the selected ranges. It leaves out the removals from
// which an erase request may have deleted some.
func (s Stored) Needed(ctx context.Context, selected func(Range) bool) (out []tiers.RemoteSegment, _ error) {
	b := New(Options{Bucket: s.Bucket, Settings: s.Settings})
	for _, d := range s.State.Documents {
		if d.Kind != documentKind {
			continue
		}
		t, err := decodeTopic(d.Body)
		if err != nil {
			return nil, err
		}
		v := &View{Topic: t, Now: s.Now, Suspended: s.Suspended}
		if live := b.applyStored(v, s.State.Topics); live != nil {
			v.Live = live
			v.describe(*live)
		}
		v.Grace = b.grace(v.Configs)
		ranges, err := b.Ranges(ctx, t.ID)
		if err != nil {
			return nil, err
		}
		segments, err := b.segments(ctx, slices.DeleteFunc(ranges, func(r Range) bool {
			return r.At <= t.Erased || !v.Restorable(r) || !selected(r)
		}))
		if err != nil {
			return nil, err
		}
		out = append(out, segments...)
	}
	return out, nil
}
