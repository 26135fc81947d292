package partition

import (
	"testing"

	"github.com/strandline-io/strandline/tiers/batch"
)

func TestRewrittenBatchIsNoSignOfARollback(t *testing.T) {
	own := batch.Header{BaseOffset: 5, LastOffsetDelta: 1, Count: 2, MaxTimestamp: 10, ProducerID: -1, CRC: 1}
	for name, c := range map[string]struct {
		change    func(*batch.Header)
		rewritten bool
		want      likeness
	}{
		"equal":          {func(*batch.Header) {}, false, sameRecords},
		"redacted":       {func(h *batch.Header) { h.CRC++ }, true, sameRecords},
		"compacted":      {func(h *batch.Header) { h.Count, h.MaxTimestamp, h.CRC = 1, 9, 2 }, true, sameRecords},
		"emptied":        {func(h *batch.Header) { h.Count = 0 }, true, undecided},
		"other content":  {func(h *batch.Header) { h.CRC++ }, false, otherRecords},
		"other time":     {func(h *batch.Header) { h.MaxTimestamp++ }, true, otherRecords},
		"other offsets":  {func(h *batch.Header) { h.BaseOffset++ }, true, otherRecords},
		"other producer": {func(h *batch.Header) { h.ProducerID = 3 }, true, otherRecords},
	} {
		other := own
		c.change(&other)
		if got := compareBatches(own, other, c.rewritten); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
