package opentxn

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Unended has the transactions that some consecutive batches leave open, by producer.
type Unended map[int64]openBatches

type openBatches struct {
	first batch.Header
	end   tiers.Offset // of the last one
}

// Add applies the next batch.
func (u Unended) Add(h batch.Header) {
	switch {
	case h.IsGap(): // it may have had their markers
		clear(u)
	case h.Control():
		delete(u, h.ProducerID)
	case h.Transactional() && h.Count > 0:
		t, known := u[h.ProducerID]
		if !known {
			t.first = h
		}
		t.end = h.Next()
		u[h.ProducerID] = t
	}
}

// AddTo returns a producer snapshot with the transactions that it lacks. They have no outcomes.
func (u Unended) AddTo(snapshot []byte) []byte {
	if len(u) == 0 || !isSnapshot(snapshot) {
		return snapshot
	}
	stored, own := load(snapshot), load(nil)
	for _, t := range u {
		own.Add(t.first, time.Time{})
	}
	if !stored.AddOpen(own) {
		return snapshot
	}
	return stored.Snapshot()
}
