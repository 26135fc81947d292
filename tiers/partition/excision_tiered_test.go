package partition

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestDiscardOfATieredLogChecksTheBucket(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprint("lost=", lost), func(t *testing.T) {
			r := newReplicatedTable(t, false, true)
			r.deleteKey(true)
			r.compact(1)
			r.setTiered(true)
			r.write("c=1 | d=1")
			r.wait(1)
			r.leader().step(func(s *state) { s.evictor.evictTo(s, 4) })
			r.leader().runAllWithPasses()
			if start := r.leader().View().LocalLogStart; start != 4 {
				t.Fatalf("the leader's local log starts at %d", start)
			}
			if lost {
				if err := r.first.bucket.Delete(t.Context(), r.first.rows.keysOf()[0]); err != nil {
					t.Fatal(err)
				}
			}
			if err := r.nodes[3].s.local.SetErasureCheckpoint(excisionState{}); err != nil {
				t.Fatal(err)
			}
			r.first.rows.inSync = []tiers.NodeID{1, 2}
			r.elect(1)
			err := r.take(3, r.sendFetch(3, 1))
			if lost {
				if got := r.onDisk(3); err == nil || !slices.Equal(got, []tiers.Offset{1, 3, 4}) {
					t.Fatalf("the follower had the only copy of offset 1, and now stores %v: %v", got, err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			r.replicate()
			r.wantISR(1, 2, 3)
			r.failOver(3, 0)
			r.wantOffsets(1, 3, 4)
		})
	}
}
