package read

// Read-ahead across segments of at most one chunk. The cache's window counts bytes, but such segments
// cost round trips: one for the metadata, and then one for the records. A reader that takes them whole
// needs no index, and the row has the checksum of the only chunk, so a replay skips the metadata and
// downloads many segments at once.

import (
	"sync"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	replayAfter      = 8 // small segments in a row make a reader a replay
	maxReplays       = 16
	replayAhead      = 32 // segments
	replayAheadBytes = 2 << 20
)

// replays tracks the readers of a partition that are passing through small segments. Readers are
// anonymous, so each is known by the offset at which it will continue.
type replays struct {
	mu     sync.Mutex
	passed map[tiers.Offset]int // small segments in a row
}

func small(seg tiers.RemoteSegment) bool { return seg.Size <= remote.ChunkSize }

// continues reports whether a replay has arrived at a piece that it can read without metadata.
func (r *replays) continues(p remoteindex.Piece) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return small(p.Segment) && r.passed[p.Segment.Base] >= replayAfter
}

// pass records that a reader has reached the end of a small segment.
func (r *replays) pass(seg tiers.RemoteSegment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.passed[seg.Base]
	delete(r.passed, seg.Base)
	if r.passed == nil || len(r.passed) >= maxReplays { // most of those readers have left
		r.passed = map[tiers.Offset]int{}
	}
	r.passed[seg.End] = max(r.passed[seg.End], n+1)
}

// rowMeta returns as much metadata as the cache needs to read a small segment.
func rowMeta(seg tiers.RemoteSegment) *remote.SegmentMeta {
	return &remote.SegmentMeta{Segment: seg, ChunkCRC: []uint32{seg.CRC32C}}
}

// readAhead starts to load the small segments after seg. Their metadata is needed only for
// aborted transactions.
func (rd *Reader) readAhead(v *view.View, seg tiers.RemoteSegment, withMeta bool) {
	for n, bytes := 0, int64(0); n < replayAhead && bytes < replayAheadBytes; n++ {
		next, ok := following(v, seg)
		if !ok || !small(next) || !rd.Cache.PrefetchStart(rowMeta(next)) {
			return
		}
		if withMeta {
			rd.Cache.Prefetch(next, func(*remote.SegmentMeta) int64 { return 0 })
		}
		seg, bytes = next, bytes+next.Size
	}
}

func hasTransactions(records []byte) bool {
	for b, err := range batch.Split(records) {
		if err != nil || b.Transactional() {
			return true
		}
	}
	return false
}
