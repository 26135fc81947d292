package remote

import (
	"testing"
	"time"
)

// A downloaded chunk is pinned for its reader until the reader has passed it or the pin expires.
func TestLRUPinsForItsReader(t *testing.T) {
	t.Parallel()
	one, two := PieceID{Chunk: 1}, PieceID{Chunk: 2}
	start := time.Unix(1000, 0)
	for _, c := range []struct {
		what    string
		passed  bool
		after   time.Duration
		evicted bool
	}{
		{"just fetched", false, 0, false},
		{"no reader yet", false, held - 1, false},
		{"no reader", false, held, true},
		{"its reader has passed it", true, 0, true},
	} {
		s := newLRU(100, 100)
		s.put(&piece{id: one, size: 100, unread: true}, start)
		if c.passed {
			s.touch(one, true, start)
		}
		if got := s.reserve(two, 100, start.Add(c.after)); got != c.evicted || (s.get(one) == nil) != c.evicted {
			t.Errorf("%s: evicted: %v", c.what, got)
		}
	}
}
