package kafka

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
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

// librdkafka's position moves only with a record or a marker.
func TestAMarkerStandsInForARemovedLastRecord(t *testing.T) {
	const marker = "[3,4) marker "
	for name, c := range map[string]struct {
		version  int16
		from     tiers.Offset
		kept     int // of the records at offsets 1 to 3
		stable   tiers.Offset
		maxBytes int32
		want     string
	}{
		"shortened batch":          {11, 0, 2, 4, 1 << 20, "[0,1) 1 [1,3) 2 " + marker},
		"empty batch":              {12, 0, 0, 4, 1 << 20, "[0,1) 1 [1,3) 0 " + marker},
		"only the tail":            {12, 2, 1, 4, 1 << 20, marker},
		"only the tail, no room":   {12, 3, 2, 4, 1, marker},
		"no room beside records":   {12, 1, 2, 4, 1, "[1,3) 2 "},
		"the last record is there": {12, 0, 3, 4, 1 << 20, "[0,1) 1 [1,4) 3 "},
		"not the end":              {12, 0, 2, 5, 1 << 20, "[0,1) 1 [1,4) 2 "},
		"client without markers":   {10, 0, 2, 4, 1 << 20, "[0,1) 1 [1,4) 2 "},
	} {
		bubble.Test(t, func(t *testing.T) {
			r := newRig(t, Limits{})
			defer r.stop()
			r.node.create(t, "known", 1)
			recs := []batch.Record{{Offset: 0}, {Offset: 1}, {Offset: 2}, {Offset: 3}}
			first, _ := batch.Builder{ProducerID: -1}.Build(recs[:1])
			whole, _ := batch.Builder{ProducerID: 7, Transactional: true, Codec: batch.Gzip}.Build(recs[1:])
			h, _ := batch.Parse(whole)
			last, _ := new(batch.Rewriter).Rewrite(h, recs[1:1+c.kept])
			log := r.node.log(t, "known", 0)
			log.batches = [][]byte{first, last}
			log.change(func(v *partition.View) { v.LogEnd, v.HighWatermark, v.LastStable = 6, 6, c.stable })

			req := fetchOf(c.version, wanted{name: "known", offset: c.from})
			req.IsolationLevel, req.Topics[0].Partitions[0].PartitionMaxBytes = 1, c.maxBytes
			got := ""
			for b, err := range batch.Split(part(roundTrip[*kmsg.FetchResponse](r.pipe(), req), 0).RecordBatches) {
				content := fmt.Sprint(b.Count)
				if b.Control() && b.Count == 1 && b.ProducerID == -1 && !b.Transactional() {
					content = "marker"
				}
				got += fmt.Sprintf("[%d,%d) %s ", b.BaseOffset, b.Next(), content)
				if err != nil || !batch.VerifyCRC(b.Bytes) {
					t.Errorf("%s: the batch at offset %d is invalid: %v", name, b.BaseOffset, err)
				}
			}
			if got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}
