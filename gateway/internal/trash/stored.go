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

// Stored is the trash of one state of the metadata. Reading it needs no node.
type Stored struct {
	Bucket    remote.Bucket
	State     *control.State // as a rebuild would restore it
	Settings  *topicconfig.Table
	Now       time.Time
	Suspended bool             // as in Host
	Erased    func(Range) bool // an erase request may have reached it
}

func (s Stored) bin() *Bin { return New(Options{Bucket: s.Bucket, Settings: s.Settings}) }

func (s Stored) views() (map[tiers.TopicID]*View, error) {
	b, views := s.bin(), map[tiers.TopicID]*View{}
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
		v.Grace, views[t.ID] = b.grace(v.Configs), v
	}
	return views, nil
}

// whole reports whether a range is restorable, and no node can have deleted part of it. A legal hold or a suspension
// does not bring back what was collected before it began.
func (s Stored) whole(v *View, r Range) bool {
	erased := r.At <= v.Erased || s.Erased(r)
	return v.Restorable(r) && !erased && r.At >= v.First && v.Deadline(r).UnixMilli() > v.Collected
}

// Unexpired returns those of the keys whose manifests must exist. It leaves out those of policies,
// whose grace period may have been shorter meanwhile.
func (s Stored) Unexpired(keys []string) ([]string, error) {
	views, err := s.views()
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		r, ok := parseKey(key)
		v := views[r.Partition.Topic]
		return !ok || v == nil || r.Cause == Policy || !s.whole(v, r)
	}), err
}

// LackingSince returns the sorted names of the topics whose latest removal followed an earlier state, and has no
// manifest in the bucket.
func (s Stored) LackingSince(ctx context.Context, earlier control.State) (names []string, _ error) {
	known := map[string]int64{}
	for _, d := range earlier.Documents {
		if d.Kind == documentKind {
			t, _ := decodeTopic(d.Body) // an unreadable document shows no removal
			known[d.Key] = t.Last
		}
	}
	for _, d := range s.State.Documents {
		if d.Kind != documentKind {
			continue
		}
		t, err := decodeTopic(d.Body)
		if err != nil {
			return nil, err
		}
		if t.Last <= max(known[d.Key], t.Emptied) {
			continue
		}
		ranges, err := s.bin().Ranges(ctx, t.ID)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(ranges, func(r Range) bool { return r.At >= t.Last }) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
