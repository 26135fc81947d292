package opentxn

import (
	"maps"
	"sync"

	"github.com/strandline-io/strandline/tiers"
)

// Scans remembers how far a log was searched, so that no fetch repeats the work of an earlier one, even if that has
// timed out. The zero value is ready, and a nil one remembers nothing.
type Scans struct {
	mu   sync.Mutex
	done map[scanKey]scanned
}

// maxScans bounds the memory of a Scans.
const maxScans = 1024

// scanKey is a transaction that a segment leaves open. For openAtServedEnd, the lead has only its offset.
type scanKey struct {
	segment tiers.SegmentID
	lead    lead
}

type scanned struct {
	next  tiers.Offset
	epoch tiers.LeaderEpoch // of the preceding offset; another one shows that an election has discarded it
	open  Unended
}

// resume returns the caller's own copy of the progress of a scan that needs the offsets from the given one on.
func (l Log) resume(key scanKey, from tiers.Offset) scanned {
	own, s := scanned{next: from, open: Unended{}}, l.Scans
	if s == nil {
		return own
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if done := s.done[key]; done.next > from && done.epoch == l.Truth.Lineage.EpochFor(done.next-1) {
		own.next = done.next
		maps.Copy(own.open, done.open)
	}
	return own
}

func (l Log) save(key scanKey, done scanned) {
	s := l.Scans
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.done[key]; s.done == nil || !known && len(s.done) >= maxScans {
		s.done = map[scanKey]scanned{}
	}
	done.epoch = l.Truth.Lineage.EpochFor(done.next - 1)
	s.done[key] = done
}
