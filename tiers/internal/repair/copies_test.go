package repair

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// replicaWith has one batch for each letter: r is a record, d a diverged one, e empty, and - unreadable.
func replicaWith(batches string) Source {
	return func(_ context.Context, want local.Range) (page Page, err error) {
		page.Segment.To = tiers.Offset(len(batches))
		for o := want.From; o < min(want.To, page.Segment.To) && err == nil; o++ {
			var b []byte
			switch batches[o] {
			case 'e':
				b = batch.Gap(o, o+1, 1)
			case 'r':
				b, err = batch.Builder{ProducerID: -1, LeaderEpoch: 1}.Build([]batch.Record{{Offset: o}})
			case 'd':
				b, err = batch.Builder{ProducerID: -1}.Build([]batch.Record{{Offset: o}})
			}
			page.Records = append(page.Records, b...)
		}
		return page, err
	}
}

func TestWALRecordsAreLostOnlyIfNoReplicaHasThem(t *testing.T) {
	silent := func(context.Context, local.Range) (Page, error) { return Page{}, context.DeadlineExceeded }
	for name, c := range map[string]struct {
		replicas []Source
		lost     string
		err      error
	}{
		"no replica":        {nil, "0-3", nil},
		"lagging":           {[]Source{replicaWith("r")}, "1-3", nil},
		"corrupt":           {[]Source{replicaWith("r-r")}, "1-2", nil},
		"diverged":          {[]Source{replicaWith("rrd")}, "2-3", nil},
		"diverged, lagging": {[]Source{replicaWith("dd")}, "0-3", nil},
		"accepted loss":     {[]Source{replicaWith("rer")}, "1-2", nil},
		"complementary":     {[]Source{replicaWith("r-r"), replicaWith("-r")}, "", nil},
		"silent and needed": {[]Source{silent, replicaWith("r")}, "", context.DeadlineExceeded},
		"silent and spare":  {[]Source{silent, replicaWith("rrr")}, "", nil},
	} {
		ranges, err := ReplicaCopies{c.replicas, 1}.Lacking(t.Context(), local.Range{To: 3})
		var lost []byte
		for _, r := range ranges {
			lost = fmt.Appendf(lost, "%d-%d", r.From, r.To)
		}
		if string(lost) != c.lost || !errors.Is(err, c.err) {
			t.Errorf("%s: lost %q, want %q: %v", name, lost, c.lost, err)
		}
		some, err := ReplicaCopies{c.replicas, 1}.HasAny(t.Context(), local.Range{To: 3})
		if some != (c.lost != "0-3") || err != nil {
			t.Errorf("%s: HasAny returned %v, %v", name, some, err)
		}
	}
}
