package kafka

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

func TestBatchesDoNotOvertakeARejectedFirstBatch(t *testing.T) {
	const notLeader = 6
	type step struct {
		producer int64
		sequence int32
		code     int16
		offset   int32
	}
	for name, steps := range map[string][]step{
		"retried here":      {{7, 1, notLeader, -1}, {7, 2, notLeader, -1}, {7, 0, 0, 0}, {7, 1, 0, 1}, {7, 2, 0, 2}, {7, 3, 0, 3}},
		"retried elsewhere": {{7, 50, notLeader, -1}, {7, 50, 0, 0}, {7, 51, 0, 1}},
		"another producer":  {{8, 1, 0, 0}, {7, 1, notLeader, -1}},
	} {
		t.Run(name, func(t *testing.T) {
			testPipeline(t, Limits{}, func(r pipelineRig) {
				r.fast.err = tiers.E(tiers.NotLeader, "append", "fast-0", "not elected yet")
				c := r.pipe()
				for i, s := range append([]step{{7, 0, notLeader, -1}}, steps...) {
					b, err := batch.Builder{ProducerID: s.producer, BaseSequence: s.sequence}.Build([]batch.Record{{Timestamp: 1000}})
					if err != nil {
						r.t.Fatal(err)
					}
					c.send(produceOf(-1, "fast", 0, b))
					r.wantResponse(c, int32(i+1), s.code, s.offset)
					r.fast.mu.Lock()
					r.fast.err = nil
					r.fast.mu.Unlock()
				}
			})
		})
	}
}
