package plan

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

func TestRebuildChoosesTheNewestGeneration(t *testing.T) {
	l := lin(1, 0)
	rewritten := func(s tiers.RemoteSegment, generation int64) Found {
		s.Generation, s.CreatedAt = generation, time.Unix(100-generation, 0) // the clock went backwards
		return found(s, 1, l)
	}
	deleted := found(remote(1, 0, 9, l), 1, l)
	deleted.Complete, deleted.Row = false, tiers.CopyFinished
	torn := rewritten(remote(7, 0, 29, l), 4)
	torn.Complete = false
	newest, tail := rewritten(remote(6, 0, 19, l), 3), found(remote(3, 20, 29, lin(1, 20)), 1, l)
	r := Rebuild(RebuildFacts{Partition: tail.Segment.Partition, Found: []Found{
		deleted, found(remote(2, 10, 19, lin(1, 10)), 1, l), tail,
		rewritten(remote(4, 10, 29, lin(1, 10)), 1), // abandoned before its commit
		rewritten(remote(5, 0, 19, l), 2), newest, torn,
	}})
	for _, j := range r.Judged {
		want, ok := map[tiers.SegmentID]Verdict{newest.Segment.ID: Keep, tail.Segment.ID: Keep, torn.Segment.ID: Incomplete}[j.Segment.ID]
		if !ok {
			want = Deleting
		}
		if j.Verdict != want {
			t.Errorf("[%d,%d) of generation %d: %s, want %s", j.Segment.Base, j.Segment.End, j.Segment.Generation, j.Verdict, want)
		}
	}
	if len(r.Gaps) > 0 || r.LogStart != 0 || r.LogEnd != 30 {
		t.Errorf("rebuilt [%d,%d) with gaps %v", r.LogStart, r.LogEnd, r.Gaps)
	}
}

func TestRebuildPrefersTheRepairOfARewrite(t *testing.T) {
	l := lin(1, 0)
	corrupt, repair := found(remote(1, 0, 9, l), 1, l), found(remote(2, 0, 9, l), 1, l)
	corrupt.Segment.Generation, corrupt.Segment.CreatedAt = 1, time.Unix(1, 0)
	repair.Segment.Generation, repair.Segment.CreatedAt = 1, time.Unix(2, 0)
	for _, j := range Rebuild(RebuildFacts{Partition: repair.Segment.Partition, Found: []Found{corrupt, repair}}).Judged {
		if (j.Verdict == Keep) != (j.Segment.ID == repair.Segment.ID) {
			t.Errorf("the segment created at %d: %s", j.Segment.CreatedAt.Unix(), j.Verdict)
		}
	}
}
