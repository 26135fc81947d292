package broker

import (
	"sync/atomic"
	"time"
)

// A disk that hangs returns no error, so the periodic tasks record how long they have been waiting.

// diskMayTake is the duration of a disk operation that causes a health warning.
const diskMayTake = 10 * time.Second

// silence records when one task began to wait for the disk.
type silence struct{ since atomic.Pointer[time.Time] }

// while runs op, a disk operation, and records when it began.
func (s *silence) while(now func() time.Time, op func()) {
	began := now()
	s.since.Store(&began)
	defer s.since.Store(nil)
	op()
}

// silentSince returns the start of the oldest overdue disk operation, or zero if there is none.
func (h *host) silentSince(now time.Time) (since time.Time) {
	for _, s := range []*silence{&h.guarding, &h.checkpointing} {
		began := s.since.Load()
		if began != nil && now.Sub(*began) >= diskMayTake && (since.IsZero() || began.Before(since)) {
			since = *began
		}
	}
	return since
}
