package read

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/remote"
)

// A remote read finds the segment by authoritative epoch and offset, loads its metadata, looks up
// the position in the offset index and reads the chunks. Only a segment's safe range is served
// (R14). If that range has no more batches, the read continues in the next segment or tier (R15).

// readTiers reads from the bucket, and continues in the local log if the remote segments have no
// batch at or after the offset.
func (rd *Reader) readTiers(ctx context.Context, v *view.View, r Request, end tiers.Offset) (Result, error) {
	from := r.From
	for from < end && from < v.LocalReadStart() {
		piece, where := v.Index.Find(from, v.Readable())
		if where != remoteindex.Covered {
			return rd.notCovered(v, r, from)
		}
		res, found, err := rd.readPiece(ctx, v, r, piece, end)
		if fault.InObject(err) {
			if other, ok := rd.readOverlap(ctx, v, r, piece, end); ok {
				return other, nil
			}
		}
		if err != nil || found {
			return res, err
		}
		from = min(piece.End, v.LocalReadStart()) // the local log takes precedence from there on
	}
	if from >= end {
		return Result{View: v}, nil
	}
	return rd.readTail(ctx, v, r, from, end)
}

// readOverlap reads the start of a damaged piece from another leader's upload of the same offsets, if there is one.
func (rd *Reader) readOverlap(
	ctx context.Context, v *view.View, r Request, damaged remoteindex.Piece, end tiers.Offset,
) (_ Result, ok bool) {
	if v.Compacted { // the other segment may have records that were removed since
		return Result{}, false
	}
	rest := v.Without(damaged.Segment.ID)
	piece, where := rest.Index.Find(damaged.From, rest.Readable())
	if where != remoteindex.Covered {
		return Result{}, false
	}
	res, found, err := rd.readPiece(ctx, rest, r, piece, end)
	res.View = v
	return res, found && err == nil
}

// notCovered returns the error for an offset that no remote segment holds. The offset is out of
// range only if the log start has passed it; otherwise the remote tier has lost data (R15).
func (rd *Reader) notCovered(v *view.View, r Request, from tiers.Offset) (Result, error) {
	res := Result{View: v}
	if newest := rd.Latest(); newest.LogStart > from && newest.Err == nil {
		return res, tiers.E(tiers.OffsetOutOfRange, "read", rd.Place, "offset %d was deleted: the log starts at offset %d", r.From, newest.LogStart)
	}
	rd.Metrics.Holes.Inc()
	if now, last := rd.Now().UnixNano(), rd.gapLogged.Load(); now-last >= int64(time.Minute) && rd.gapLogged.CompareAndSwap(last, now) {
		rd.Log.Error("offset is missing from both the local disk and the bucket", "offset", from, "log_start", v.LogStart, "local_log_start", v.LocalLogStart, "remote_end", v.RemoteEnd)
	}
	// NotLeader makes Kafka clients retry instead of skipping the offset.
	return res, tiers.Unlabeled(tiers.NotLeader, fmt.Errorf("read %s: offset %d is missing from both the local disk and the bucket: restore its objects, or skip it with `strandline topic reopen TOPIC --accept-loss`", rd.Place, from))
}

// readPiece reads whole batches of one segment. found is false if the piece has no batch at or
// after its start. A batch that exists but cannot be returned counts as found, so that the caller
// does not skip it.
func (rd *Reader) readPiece(ctx context.Context, v *view.View, r Request, p remoteindex.Piece, end tiers.Offset) (res Result, found bool, err error) {
	var abortsErr error // it can come from another segment or tier, and says nothing about this one
	defer func() {
		if abortsErr == nil {
			rd.Damage.NoteRemoteRead(rd.Latest, p, err)
		}
	}()
	res = Result{View: v, Remote: true}
	rd.Disk.YieldToSyncs()
	var s Segment
	replay := rd.replays.continues(p)
	if replay {
		s = Segment{cache: rd.Cache, seg: p.Segment, meta: rowMeta(p.Segment), place: rd.Place, disk: rd.Disk}
	} else {
		if s, err = rd.OpenSegment(ctx, p.Segment); err != nil {
			return res, false, err
		}
		s.follow = func(seg tiers.RemoteSegment) (tiers.RemoteSegment, bool) { return following(v, seg) }
	}
	res.Records, found, err = s.read(ctx, p, end, r)
	if err != nil || len(res.Records) == 0 {
		return res, found, err
	}
	if small(p.Segment) && NextAfter(res.Records, p.End) == p.Segment.End {
		rd.replays.pass(p.Segment)
	}
	needsAborted := r.Isolation == ReadCommitted && (!replay || hasTransactions(res.Records))
	if replay {
		rd.readAhead(v, p.Segment, needsAborted)
	}
	if !needsAborted {
		return res, found, nil
	}
	aborts := lookup{Reader: rd, v: v, from: r.From, end: NextAfter(res.Records, min(p.End, end)), records: res.Records}
	res.Aborted, abortsErr = aborts.run(ctx)
	undecided, ok := errors.AsType[opentxn.UndecidedError](abortsErr)
	if ok && r.From < undecided.From && undecided.From < end {
		return rd.readPiece(ctx, v, r, p, undecided.From)
	}
	return res, found, abortsErr
}

// following returns the remote segment after seg for read-ahead, unless those records are on disk.
func following(v *view.View, seg tiers.RemoteSegment) (next tiers.RemoteSegment, ok bool) {
	if seg.End >= v.LocalReadStart() {
		return next, false
	}
	p, where := v.Index.Find(seg.End, v.Readable())
	if where != remoteindex.Covered || p.From != p.Segment.Base || p.Segment.ID == seg.ID {
		return next, false
	}
	return p.Segment, true
}

// Segment is a segment that is read through the cache.
type Segment struct {
	cache  *remote.Cache
	seg    tiers.RemoteSegment
	meta   *remote.SegmentMeta
	place  string
	disk   *local.Disk
	follow remote.Following // sequential read state; nil for lookups
}

// OpenSegment loads the metadata of seg.
func (rd *Reader) OpenSegment(ctx context.Context, seg tiers.RemoteSegment) (Segment, error) {
	s := Segment{cache: rd.Cache, seg: seg, place: rd.Place, disk: rd.Disk}
	if s.cache == nil {
		return s, tiers.E(tiers.RemoteUnavailable, "read", rd.Place, "offset %d is in a bucket, but this node was started without one: configure the bucket setting and restart it", seg.Base)
	}
	meta, err := s.cache.Meta(ctx, seg)
	if err != nil {
		return s, s.failed(ctx, "read segment metadata", remote.MetaKey(seg), err)
	}
	s.meta = meta
	return s, nil
}

// BatchStart returns the header of the batch that has an offset in seg, or all of a control batch. It returns nil if
// there is none.
func BatchStart(
	ctx context.Context, cache *remote.Cache, place string, seg tiers.RemoteSegment, at tiers.Offset,
) ([]byte, error) {
	meta, err := cache.Meta(ctx, seg)
	if err != nil {
		return nil, err
	}
	s := Segment{cache: cache, seg: seg, meta: meta, place: place}
	pos, h, ok, err := s.find(ctx, at)
	if err != nil || !ok || h.BaseOffset > at {
		return nil, err
	}
	size := int64(batch.HeaderSize)
	if h.Control() {
		size = min(h.Size(), seg.Size-pos)
	}
	start := make([]byte, size)
	return start, s.fill(ctx, start, pos)
}

// failed maps a bucket error to a client-facing kind. A caller's timeout is not a bucket failure:
// the data still arrives in the cache.
func (s Segment) failed(ctx context.Context, op, key string, err error) error {
	kind := fault.ReadKind(err)
	if ctx.Err() != nil && fault.Interrupted(err) {
		kind = tiers.TimedOut
	}
	return tiers.E(kind, op, key, "%s: %w", s.place, err)
}

// OffsetEntry is the size of an entry of an .index file: offset relative to the
// segment's base and position, 4 bytes each.
const OffsetEntry = 8

// largeBatch is a distance between cached index entries that only a large batch causes.
const largeBatch = 64 << 10

// positions returns the byte position of the last index entry at or below an offset, and where the batch
// with that offset probably starts. An entry has the last offset of its batch, so a sequential reader's
// floor is the batch that it has already consumed. Starting there could download a large one again.
func (s Segment) positions(from tiers.Offset) (floor, likely int64) {
	ix := s.meta.OffsetIndex
	field := func(entry, at int) int64 { return int64(binary.BigEndian.Uint32(ix[entry*OffsetEntry+at:])) }
	rel, entries := int64(from-s.seg.Base), len(ix)/OffsetEntry
	n := sort.Search(entries, func(i int) bool { return field(i, 0) > rel })
	var last int64
	if n > 0 {
		last, floor = field(n-1, 0), field(n-1, 4)
	}
	if n < entries && rel > last && field(n, 4)-floor > largeBatch {
		return floor, field(n, 4)
	}
	return floor, floor
}

// headerAt reads the batch header at pos; ok is false at the end of the object.
func (s Segment) headerAt(ctx context.Context, pos int64) (h batch.Header, ok bool, err error) {
	if pos >= s.seg.Size {
		return h, false, nil
	}
	var b [batch.HeaderSize]byte
	if err = s.fill(ctx, b[:], pos); err != nil {
		return h, false, err
	}
	h, err = batch.Parse(b[:])
	switch {
	case err != nil:
		return h, false, tiers.E(tiers.CorruptMessage, "read", remote.SegmentKey(s.seg), "invalid batch header at byte %d of %d: %w", pos, s.seg.Size, err)
	case pos+h.Size() > s.seg.Size:
		return h, false, tiers.E(tiers.CorruptMessage, "read", remote.SegmentKey(s.seg), "the batch at byte %d declares %d bytes, but the object ends at byte %d", pos, h.Size(), s.seg.Size)
	}
	return h, true, nil
}

// fill reads all of dst from pos, for a lookup.
func (s Segment) fill(ctx context.Context, dst []byte, pos int64) error {
	n, err := s.cache.ReadAtWith(ctx, s.meta, dst, pos)
	return s.filled(ctx, n, len(dst), pos, err)
}

// fillOn is fill for a sequential reader.
func (s Segment) fillOn(ctx context.Context, dst []byte, pos int64) error {
	n, err := s.cache.ReadOnWith(ctx, s.meta, dst, pos, s.follow)
	return s.filled(ctx, n, len(dst), pos, err)
}

// ReadDirect reads all of dst from pos, the start of a chunk. It bypasses the chunk cache, which
// compaction would otherwise fill with segments that are about to be deleted.
func (s Segment) ReadDirect(ctx context.Context, dst []byte, pos int64) error {
	key := remote.SegmentKey(s.seg)
	n, err := s.cache.Bucket().ReadAt(ctx, key, dst, pos)
	if err := s.filled(ctx, n, len(dst), pos, err); err != nil {
		return err
	}
	for chunk := range slices.Chunk(dst, remote.ChunkSize) {
		if remote.CRC32C(chunk) != s.meta.ChunkCRC[pos/remote.ChunkSize] {
			return tiers.E(tiers.StorageFailed, "compact", key, "%w at byte %d of the remote segment", remote.ErrChecksum, pos)
		}
		pos += remote.ChunkSize
	}
	return nil
}

// Validated reports whether every batch header is known to have the max timestamp of its records.
func (s Segment) Validated() bool { return s.meta.Validated }

// AbortedIn returns the aborted transactions whose markers the segment has in [from, end).
func (s Segment) AbortedIn(from, end tiers.Offset) ([]local.AbortedTxn, error) {
	txns, _, err := abortedIn(s.meta.TxnIndex, from, view.NoLimit, end)
	return slices.DeleteFunc(txns, func(t local.AbortedTxn) bool { return t.Last >= end }), err
}

func (s Segment) filled(ctx context.Context, n, want int, pos int64, err error) error {
	if n == want {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return tiers.E(tiers.CorruptMessage, "read", remote.SegmentKey(s.seg), "the object is truncated: it ends at byte %d of %d", pos+int64(n), s.seg.Size)
	}
	return s.failed(ctx, "read", remote.SegmentKey(s.seg), err)
}

// find returns the first batch that ends above from, and its position.
func (s Segment) find(ctx context.Context, from tiers.Offset) (pos int64, h batch.Header, ok bool, err error) {
	floor, likely := s.positions(from)
	if likely > floor { // after a failure, the search from the floor decides
		h, ok, err = s.headerAt(ctx, likely)
		if err == nil && ok && h.BaseOffset <= from {
			floor = likely
		}
	}
	for pos = floor; ; pos += h.Size() {
		h, ok, err = s.headerAt(ctx, pos)
		if err != nil || !ok || h.Next() > from {
			return pos, h, ok, err
		}
	}
}

// read returns whole batches, starting with the first that ends above p.From. No batch ends above
// p.End or end. found is false if the piece has no batch. If the first batch exceeds the size limit
// or end, found is true and no records are returned.
func (s Segment) read(ctx context.Context, p remoteindex.Piece, end tiers.Offset, r Request) (records []byte, found bool, err error) {
	// Request all chunks now; otherwise the search and the read would download them in sequence.
	_, likely := s.positions(p.From)
	s.cache.Want(s.meta, likely, int64(r.MaxBytes))
	pos, first, ok, err := s.find(ctx, p.From)
	if err != nil || !ok || first.BaseOffset >= p.End {
		return nil, false, err
	}
	limit := min(p.End, end)
	if first.Next() > limit || first.Size() > int64(r.MaxBytes) && !r.MinOne {
		return nil, true, nil
	}
	buf := allocate(r.Alloc, int(min(max(int64(r.MaxBytes), first.Size()), s.seg.Size-pos)))
	if err = s.fillOn(ctx, buf, pos); err != nil {
		return nil, true, err
	}
	n, err := wholeBatches(buf, first.BaseOffset, limit)
	if err != nil {
		return nil, true, tiers.E(tiers.CorruptMessage, "read", remote.SegmentKey(s.seg), "invalid batches after byte %d: %w", pos, err)
	}
	return buf[:n], true, nil
}

func allocate(alloc func(n int) []byte, n int) []byte {
	if alloc == nil {
		return make([]byte, n)
	}
	return alloc(n)
}

// wholeBatches returns the length of the whole batches in b that end at or below limit. An invalid
// length or a decreasing offset is reported as corruption, not treated as the end.
func wholeBatches(b []byte, base, limit tiers.Offset) (n int, err error) {
	for len(b)-n >= batch.HeaderSize {
		h, err := batch.Parse(b[n:])
		switch {
		case err != nil:
			return 0, err
		case h.BaseOffset < base:
			return 0, tiers.E(tiers.CorruptMessage, "check batch", "", "a batch starts at offset %d, but offsets must continue at %d or above", h.BaseOffset, base)
		case h.Next() > limit || h.Size() > int64(len(b)-n):
			return n, nil
		}
		n, base = n+int(h.Size()), h.Next()
	}
	return n, nil
}
