package wal

import (
	"context"
	"errors"
	"fmt"
	"math"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

// A read fetches at most maxMisses extents from the bucket, parallelReads at a time.
const (
	maxMisses     = 32
	parallelReads = 16
)

// ErrPruned reports that an offset is below the start of the WAL. Another tier has the record,
// unless it was deleted.
var ErrPruned = errors.New("the offset is no longer in the write-ahead log because its record was moved to a segment or deleted")

// ReadRequest selects batches.
type ReadRequest struct {
	From, End  tiers.Offset // End is a value of Status.End or Status.Published
	MaxBytes   int
	MinOne     bool // the first batch may exceed MaxBytes
	CachedOnly bool // stop at the first batch that is not in memory
}

// Read returns whole batches, beginning with the one that holds r.From. They carry their offsets
// and the object-first epoch, and their checksums are verified.
func (l *Log) Read(ctx context.Context, r ReadRequest) ([]byte, error) {
	extents, size, err := l.selectExtents(r)
	if err != nil || len(extents) == 0 {
		return nil, err
	}
	data, errs := make([]byte, size), make([]error, len(extents))
	var g errgroup.Group
	g.SetLimit(parallelReads)
	rest := data
	for i, e := range extents {
		dst := rest[:e.size]
		rest = rest[e.size:]
		if errs[i] = l.readExtent(ctx, e, dst, nil); errs[i] != nil && !r.CachedOnly {
			g.Go(func() error {
				errs[i] = l.readExtent(ctx, e, dst, l.w.fetchBlock)
				l.damage.note(e, errs[i])
				return nil
			})
		}
	}
	_ = g.Wait() // the errors are in errs
	if errs[0] != nil && !r.CachedOnly {
		return nil, l.readError(ctx, extents[0], errs[0])
	}
	size = 0
	for i := 0; i < len(extents) && errs[i] == nil; i++ { // the next read reports a later failure
		size += extents[i].size
	}
	return trim(data[:size], r), nil
}

func (l *Log) selectExtents(r ReadRequest) (extents []extent, size int64, err error) {
	l.w.mu.RLock()
	defer l.w.mu.RUnlock()
	st, err := l.from(r.From)
	if err != nil {
		return nil, 0, err
	}
	misses := 0
	for _, e := range st.extents[st.find(r.From):] {
		if e.base >= r.End || size >= int64(r.MaxBytes) && (size > 0 || !r.MinOne) {
			break
		}
		if end, ok := l.damage.gapEnd(e.base, max(e.base, r.From)); ok && e.object != nil && !l.w.cache.has(e) {
			e.object, e.next = nil, end
		}
		if e.marker != nil {
			e.size = markerSize
			extents, size = append(extents, e), size+e.size
			continue
		}
		if e.object == nil { // one batch spans at most 2^31 offsets
			e.base = max(e.base, r.From)
			e.next, e.size = min(e.next, e.base+math.MaxInt32), batch.HeaderSize
			return append(extents, e), size + e.size, nil
		}
		if !l.w.cache.has(e) {
			if misses++; r.CachedOnly || misses > maxMisses {
				break
			}
		}
		extents, size = append(extents, e), size+e.size
	}
	return extents, size, nil
}

// from returns the partition's state if the WAL still has offset o. The caller holds mu.
func (l *Log) from(o tiers.Offset) (*logState, error) {
	st, err := l.open(l.w.index)
	if err == nil && o < st.start {
		err = tiers.E(tiers.NotLeader, "", "", "%w", ErrPruned)
	}
	return st, err
}

// readExtent fills dst with the stamped batches of e. Without fetch it reads only from the cache.
func (l *Log) readExtent(ctx context.Context, e extent, dst []byte, fetch fetchFunc) error {
	if e.marker != nil {
		return e.marker.build(dst, l.p.Seal.Epoch)
	}
	if e.object == nil {
		copy(dst, batch.Gap(e.base, e.next, l.p.Seal.Epoch))
		return nil
	}
	if err := l.w.cache.read(ctx, e, dst, fetch); err != nil {
		return err
	}
	err := e.stamp(dst, l.p.Seal.Epoch)
	if err != nil {
		l.w.cache.evict(e) // the transfer may have been at fault
	}
	return err
}

// stamp verifies the batches of e in dst, and sets their offsets and leader epoch.
func (e extent) stamp(dst []byte, epoch tiers.LeaderEpoch) error {
	next := e.base
	for len(dst) >= batch.HeaderSize {
		batch.Stamp(dst, next, epoch)
		h, err := batch.Parse(dst)
		if err != nil || h.Size() > int64(len(dst)) || !batch.VerifyCRC(dst[:h.Size()]) {
			break
		}
		next, dst = h.Next(), dst[h.Size():]
	}
	if len(dst) > 0 || next != e.next {
		return fmt.Errorf("validate the batch at offset %d: %w", next, remote.ErrChecksum)
	}
	return nil
}

func (l *Log) readError(ctx context.Context, e extent, err error) error {
	kind := tiers.RemoteUnavailable
	switch {
	case ctx.Err() != nil:
		kind = tiers.TimedOut
	case l.Status().Start > e.base:
		kind, err = tiers.NotLeader, ErrPruned
	case isDamage(err):
		kind, err = tiers.StorageFailed, fmt.Errorf("%w: if `strandline verify` cannot repair it, "+
			"restore the object, or skip these offsets with `strandline topic reopen TOPIC --accept-loss`", err)
	}
	return tiers.E(kind, "", "", "read offsets [%d,%d) from write-ahead log object %s: %w", e.base, e.next, e.object.id.key(), err)
}

// trim returns the batches of data that r selects.
func trim(data []byte, r ReadRequest) []byte {
	begin, end := 0, 0
	for b := range batch.Split(data) { //nolint:errcheck // readExtent has verified every batch
		if b.Next() <= r.From {
			begin += len(b.Bytes)
		} else if b.BaseOffset >= r.End || end+len(b.Bytes)-begin > r.MaxBytes && (end > begin || !r.MinOne) {
			break
		}
		end += len(b.Bytes)
	}
	return data[begin:end]
}

// Cached reports whether the batch at offset o is in memory.
func (l *Log) Cached(o tiers.Offset) bool {
	extents, _, _ := l.selectExtents(ReadRequest{From: o, End: o + 1, MinOne: true, CachedOnly: true})
	return len(extents) > 0
}

// between returns the extents with offsets in [from, end). The caller holds mu.
func (l *Log) between(from, end tiers.Offset) ([]extent, error) {
	st, err := l.from(from)
	if err != nil {
		return nil, err
	}
	return st.extents[st.find(from):st.find(max(from, end))], nil
}

// SeekTime returns the offsets, within [from, end), of the first extent that may have a record with
// timestamp ts or later. The range is empty if there is none.
func (l *Log) SeekTime(ts int64, from, end tiers.Offset) (seal.Range, error) {
	l.w.mu.RLock()
	defer l.w.mu.RUnlock()
	extents, err := l.between(from, end)
	for _, e := range extents {
		if e.maxTimestamp >= ts {
			return seal.Range{From: max(from, e.base), End: e.next}, nil
		}
	}
	return seal.Range{}, err
}

// ExtentAt returns the offsets of the extent that has o, for Measure. The index keeps them even if the bucket has lost
// the object. The range is empty for a marker, a gap, or an offset that the WAL does not have.
func (l *Log) ExtentAt(o tiers.Offset) seal.Range {
	l.w.mu.RLock()
	defer l.w.mu.RUnlock()
	st, err := l.from(o)
	if err != nil {
		return seal.Range{}
	}
	if i := st.find(o); i < len(st.extents) && st.extents[i].object != nil {
		return seal.Range{From: st.extents[i].base, End: st.extents[i].next}
	}
	return seal.Range{}
}

// Measure returns the size and the largest timestamp of the extents with offsets in [from, end).
// It returns 0 and -1 if from was pruned.
func (l *Log) Measure(from, end tiers.Offset) (bytes, maxTimestamp int64) {
	l.w.mu.RLock()
	defer l.w.mu.RUnlock()
	extents, _ := l.between(from, end)
	maxTimestamp = -1
	for _, e := range extents {
		bytes, maxTimestamp = bytes+e.size, max(maxTimestamp, e.maxTimestamp)
	}
	return bytes, maxTimestamp
}
