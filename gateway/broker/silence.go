package broker

import (
	"sync/atomic"
	"time"
)

// A disk that hangs gives no error: nothing fails, and nothing is acknowledged. So
// the tasks that ask it regularly note since when they have been waiting.

// diskMayTake is how long the disk may take before health warns.
const diskMayTake = 10 * time.Second

// silence is since when one task has been waiting for the disk.
type silence struct{ since atomic.Pointer[time.Time] }

// while runs ask, which waits for the disk.
func (s *silence) while(now func() time.Time, ask func()) {
	began := now()
	s.since.Store(&began)
	defer s.since.Store(nil)
	ask()
}

// silentSince is when the disk was asked first of what it has not answered for too
// long; zero if there is nothing.
func (h *host) silentSince(now time.Time) (since time.Time) {
	for _, s := range []*silence{&h.guarding, &h.checkpointing} {
		began := s.since.Load()
		if began != nil && now.Sub(*began) >= diskMayTake && (since.IsZero() || began.Before(since)) {
			since = *began
		}
	}
	return since
}
