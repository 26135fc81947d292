package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Some clients cannot pass batches without records, and fetch them in a loop.
func TestFetchWaitsAtAnEmptyTail(t *testing.T) {
	shortened := func(t *testing.T, records int) []byte {
		t.Helper()
		whole := makeBatch(t, 2, 10)
		h, _ := batch.Parse(whole)
		var kept []batch.Record
		if err := batch.NewDecoder(0).Records(whole, func(r batch.Record) bool { kept = append(kept, r); return true }); err != nil {
			t.Fatal(err)
		}
		out, err := new(batch.Rewriter).Rewrite(h, kept[:records])
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	for records := range 2 {
		bubble.Test(t, func(t *testing.T) {
			r := newRig(t, Limits{})
			defer r.stop()
			r.node.create(t, "known", 1)
			log, c := r.node.log(t, "known", 0), r.pipe()
			log.batches = [][]byte{shortened(t, records)}
			log.change(func(v *partition.View) { v.LogEnd, v.HighWatermark, v.LastStable = 2, 2, 2 })
			fetch := func() (time.Duration, []byte) {
				req, began := fetchOf(12, wanted{name: "known", offset: 1}), time.Now()
				req.MaxWaitMillis, req.MinBytes = 500, 1
				got := part(roundTrip[*kmsg.FetchResponse](c, req), 0).RecordBatches
				return time.Since(began), got
			}
			if took, got := fetch(); took != 500*time.Millisecond || nextAfter(got, 1) != 2 {
				t.Errorf("an idle fetch took %s and leads to offset %d", took, nextAfter(got, 1))
			}
			time.AfterFunc(100*time.Millisecond, func() { log.fill(t, 1, 10) })
			if took, got := fetch(); took != 100*time.Millisecond || nextAfter(got, 1) != 3 {
				t.Errorf("the fetch of a new record took %s and leads to offset %d", took, nextAfter(got, 1))
			}
		})
	}
}
