// Package opentxn determines what a partition's remote segments show about its open transactions (R26).
//
// A segment's producer snapshot describes the end of that segment in its uploader's log, and records how each open
// transaction ended there. An unclean election can discard that end, or those markers, and the surviving history then
// has markers of its own. A discarded commit must not expose the records if the abort that replaced it is lost. A
// discarded abort must neither cover the producer's later transactions, nor outweigh a commit that has returned.
package opentxn

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// Log is the part of a partition's history that a bucket has.
type Log struct {
	Bucket remote.Bucket
	Meta   func(context.Context, tiers.RemoteSegment) (*remote.SegmentMeta, error)
	// Find returns the piece that serves an offset. Its End is that of its segment's served part.
	Find  func(tiers.Offset) (remoteindex.Piece, bool)
	Truth remoteindex.Truth // without a lineage, only discarded records show that a marker is discarded

	// Only Aborts needs the remaining fields.

	// Scan visits the batches that overlap some offsets, in any tier. At a hole it fails if a repair may still fill
	// that, and otherwise stops.
	Scan    func(ctx context.Context, offsets local.Range, visit func(batch.Batch) error) error
	ScanEnd tiers.Offset // where Scan stops without an error, unless it is 0
	// Abandoned reports whether the transaction from first on counts as aborted, if Scan has stopped without its marker.
	Abandoned func(first, stop tiers.Offset) bool
	// Writers, unless it is nil, returns the producers whose transactional records the caller reads.
	Writers func() map[int64]bool
	Scans   *Scans
	Sealed  bool // no election discards a marker of the last epoch
	// Removing means that the aborted records are about to be removed, so that every doubt about an abort is an error.
	Removing bool
}

// Indexed returns the Log that t selects from an index. Only the methods without a context work until Bucket and Meta
// are set.
func Indexed(x *remoteindex.Index, t remoteindex.Truth) Log {
	return Log{Truth: t, Find: func(o tiers.Offset) (remoteindex.Piece, bool) {
		p, where := x.Find(o, t)
		return p, where == remoteindex.Covered
	}}
}

// Cached is Indexed for the bucket of a cache. Without a cache, it has no segments.
func Cached(c *remote.Cache, x *remoteindex.Index, t remoteindex.Truth) Log {
	if c == nil {
		return Log{Truth: t, Find: func(tiers.Offset) (none remoteindex.Piece, _ bool) { return none, false }}
	}
	l := Indexed(x, t)
	l.Bucket, l.Meta = c.Bucket(), c.Meta
	return l
}

// ProducersAt returns the state at an offset. It starts from the last producer snapshot before that offset. It
// reads records only if the offset is inside a segment, or follows a segment without a snapshot.
func (l Log) ProducersAt(ctx context.Context, at tiers.Offset) (*State, error) {
	type step struct {
		remoteindex.Piece
		until tiers.Offset
		meta  *remote.SegmentMeta // nil if it is damaged
	}
	var steps []step
	var state *State
	for {
		p, ok := l.Find(at - 1)
		if !ok {
			state = &State{Producers: load(nil), Partial: at > l.Truth.Start}
			break
		}
		meta, err := l.Meta(ctx, p.Segment)
		if err != nil && !fault.InObject(err) {
			return nil, err
		}
		if err != nil {
			meta = nil
		} else if p.Segment.End == at && isSnapshot(meta.Producers) {
			state = l.judged(p.Segment, meta.Producers)
			break
		}
		steps, at = append(steps, step{p, at, meta}), p.Segment.Base
	}
	for _, s := range slices.Backward(steps) {
		if err := l.replay(ctx, state, s.Piece, s.until, s.meta); err != nil {
			return nil, err
		}
	}
	return state, nil
}

// SnapshotAt is ProducersAt for a log or a segment that keeps the result. It fails if the segment that precedes the
// offset is damaged. Earlier damage must not hold up a replica, and those segments have their own outcomes.
func (l Log) SnapshotAt(ctx context.Context, at tiers.Offset) ([]byte, error) {
	state, err := l.ProducersAt(ctx, at)
	if err != nil {
		return nil, err
	}
	last, _ := l.Find(at - 1)
	if state.damagedEnd > last.Segment.Base {
		return nil, state.Damage
	}
	return state.Snapshot(), nil
}

func isSnapshot(b []byte) bool {
	_, err := local.LoadProducers("", b, time.Time{})
	return len(b) > 0 && err == nil
}

// IsUnmarkedLoss reports whether a segment is an accepted loss that ends transactions without having their markers.
// Readers then apply State.AbortedBy themselves. Releases up to 0.6.0 stored a whole lost segment this way.
func IsUnmarkedLoss(seg tiers.RemoteSegment, snapshot []byte) bool {
	return seg.MaxTimestamp < 0 && seg.Size <= batch.HeaderSize*int64(max(1, len(seg.Epochs))) && len(snapshot) == 0
}

var errReplayed = errors.New("the replay has ended")

// replay applies the batches of p's segment below end. A transaction whose marker was compacted away stays open, which
// hides records instead of exposing them.
func (l Log) replay(
	ctx context.Context, state *State, p remoteindex.Piece, end tiers.Offset, meta *remote.SegmentMeta,
) error {
	seg, next := p.Segment, p.Segment.Base
	// Without a transaction index, accepting this loss aborts the transactions that may end in it.
	lose := func(r local.Range, cause error) {
		next = min(r.To, end)
		if meta == nil {
			state.Skip(next)
		} else {
			state.pass(next)
		}
		state.Partial, state.Damage, state.damagedEnd = true, cause, next
	}
	if meta != nil && IsUnmarkedLoss(meta.Segment, meta.Producers) {
		state.Skip(end)
		return nil
	}
	records, offsets := scanner.New(ctx, l.Bucket, seg, meta), local.Range{From: seg.Base, To: seg.End}
	err := local.Salvage(records, seg.Size, offsets, func(h batch.Header, b []byte) error {
		if h.BaseOffset >= end {
			return errReplayed
		}
		next = h.Next()
		return state.Add(h, b)
	}, func(r local.Range) error {
		if r.From >= end {
			return errReplayed
		}
		lose(r, tiers.E(tiers.CorruptMessage, "read", remote.SegmentKey(seg), "offset %d is corrupt", r.From))
		return nil
	})
	switch {
	case err == nil, errors.Is(err, errReplayed):
	case !fault.InObject(err):
		return err
	case next < end:
		lose(local.Range{From: next, To: end}, err)
	}
	// A recorded marker that the replay should have met is gone, and one after a discarded end is discarded too.
	state.undecide(func(o local.Outcome) bool { return o.Marker < end || p.End == end && end < seg.End })
	return nil
}
