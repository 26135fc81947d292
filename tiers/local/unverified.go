package local

import (
	"math"

	"github.com/strandline-io/strandline/tiers"
)

// Reopening a broken log in the same process. After a failed fsync the kernel marks the pages
// clean: reads return bytes that are not on disk, and another fsync succeeds without writing
// them. Nothing above the recovery point is therefore assumed durable. Records acknowledged
// without fsync are rewritten and synced; unacknowledged ones are truncated. If the initial sync
// of crash recovery fails, the next recovery rewrites the whole tail.

// unverifiedTail describes the tail of a log that broke in this process or failed to sync when opened. The
// zero value means that there is none.
type unverifiedTail struct {
	on  bool
	cut tiers.Offset // nothing at or above it was acknowledged
}

func (p *opening) unverifiedTail() unverifiedTail {
	if !p.saved.suspect { // an earlier process may have acknowledged any of it
		return unverifiedTail{on: p.saved.unsynced, cut: math.MaxInt64}
	}
	// Synced records are kept even if unacknowledged, because a later checkpoint may cover them.
	return unverifiedTail{on: true, cut: max(p.saved.high, p.saved.exposed, p.saved.point)}
}

// rewriteStep is how much is read and written at once, in bytes.
const rewriteStep = 1 << 20

// rewrite writes the bytes [from, to) of a segment again. The content is unchanged, so a crash
// meanwhile is harmless.
func (s *segment) rewrite(from, to int64) error {
	h, err := s.log.acquire()
	if err != nil {
		return err
	}
	defer h.release()
	buf := make([]byte, min(rewriteStep, max(0, to-from)))
	for at := from; at < to; at += int64(len(buf)) {
		b := buf[:min(int64(len(buf)), to-at)]
		if _, err := h.ReadAt(b, at); err != nil {
			return err
		}
		if _, err := h.WriteAt(b, at); err != nil {
			return err
		}
	}
	return nil
}
