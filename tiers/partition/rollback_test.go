package partition

import (
	"context"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

func TestRewrittenBatchIsNoSignOfARollback(t *testing.T) {
	own := batch.Header{BaseOffset: 5, LastOffsetDelta: 1, Count: 2, MaxTimestamp: 10, ProducerID: -1, CRC: 1}
	for name, c := range map[string]struct {
		change    func(*batch.Header)
		rewritten bool
		want      plan.Likeness
	}{
		"equal":          {func(*batch.Header) {}, false, plan.SameRecords},
		"redacted":       {func(h *batch.Header) { h.CRC++ }, true, plan.SameRecords},
		"compacted":      {func(h *batch.Header) { h.Count, h.MaxTimestamp, h.CRC = 1, 9, 2 }, true, plan.SameRecords},
		"emptied":        {func(h *batch.Header) { h.Count = 0 }, true, plan.Undecided},
		"stamped":        {func(h *batch.Header) { h.Attributes, h.CRC = 64, 2 }, false, plan.SameRecords},
		"other content":  {func(h *batch.Header) { h.CRC++ }, false, plan.OtherRecords},
		"other time":     {func(h *batch.Header) { h.MaxTimestamp++ }, true, plan.OtherRecords},
		"other offsets":  {func(h *batch.Header) { h.BaseOffset++ }, true, plan.OtherRecords},
		"other producer": {func(h *batch.Header) { h.ProducerID = 3 }, true, plan.OtherRecords},
	} {
		other := own
		c.change(&other)
		if got := compareBatches(sample{Header: own}, sample{Header: other}, c.rewritten); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestMarkersDifferByTheirOutcome(t *testing.T) {
	marker := func(m local.Marker) sample {
		b, err := m.Batch(time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return sampleOf([]byte(sampleOf(b).start))
	}
	for other, want := range map[local.Marker]plan.Likeness{
		{Commit: true, CoordinatorEpoch: 2}: plan.Undecided,
		{}:                                  plan.OtherRecords,
	} {
		if got := compareBatches(marker(local.Marker{Commit: true}), marker(other), false); got != want {
			t.Errorf("%+v: got %d, want %d", other, got, want)
		}
	}
}

func TestOnlyALaterRecordRefutesAnEvictedLog(t *testing.T) {
	evicted := local.EvictedTimes{From: 1, End: 4, Latest: 100}
	own := probe{sample: sample{Header: batch.Header{Count: 1, MaxTimestamp: 100}}}
	later, lost := own, probe{absent: local.Range{From: 2, To: 4}}
	later.MaxTimestamp++
	marker := later
	marker.Attributes = 1 << 5
	for name, c := range map[string]struct {
		bucket []probe // by offset
		want   plan.Likeness
	}{
		"its own records":        {[]probe{own, own, own}, plan.Undecided},
		"a later record":         {[]probe{own, own, later}, plan.OtherRecords},
		"a later marker":         {[]probe{own, own, marker}, plan.Undecided},
		"before a marker":        {[]probe{own, later, marker}, plan.OtherRecords},
		"before a lost object":   {[]probe{own, later, lost, lost}, plan.OtherRecords},
		"before the known times": {[]probe{later, marker}, plan.Undecided},
		"after the known times":  {[]probe{own, own, own, own, later}, plan.Undecided},
	} {
		tail := localTail{offsets: local.Range{To: tiers.Offset(len(c.bucket))}}
		got, err := tail.compareEvicted(t.Context(), evicted, func(_ context.Context, at tiers.Offset) (probe, error) {
			return c.bucket[at], nil
		})
		if got != c.want || err != nil {
			t.Errorf("%s: got %d, %v, want %d", name, got, err, c.want)
		}
	}
}
