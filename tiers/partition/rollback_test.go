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
	own := probe{Count: 1, MaxTimestamp: 100}
	later, lost := own, probe{absent: local.Range{From: 2, To: 4}}
	later.MaxTimestamp++
	marker, future := later, later
	future.MaxTimestamp = 201
	marker.Attributes = 1 << 5
	for name, c := range map[string]struct {
		bucket []probe // by offset
		want   bool
	}{
		"its own records":      {[]probe{own, own, own}, false},
		"a later record":       {[]probe{own, own, later}, true},
		"a later marker":       {[]probe{own, own, marker}, false},
		"before a marker":      {[]probe{own, later, marker}, true},
		"before a lost object": {[]probe{own, later, lost, lost}, true},
		"before the tail":      {[]probe{later, marker}, false},
		"dated in the future":  {[]probe{own, own, future}, false},
	} {
		tail := localTail{offsets: local.Range{From: 1, To: tiers.Offset(len(c.bucket))}}
		source := func(_ context.Context, at tiers.Offset) (probe, error) { return c.bucket[at], nil }
		got, err := tail.predates(t.Context(), 100, time.UnixMilli(200), source)
		if got != c.want || err != nil {
			t.Errorf("%s: got %t, %v, want %t", name, got, err, c.want)
		}
	}
}
