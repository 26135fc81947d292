package partition

// A remote read finds the segment by authoritative epoch and offset, loads its metadata, looks up
// the position in the offset index and reads the chunks. Only a segment's safe range is served
// (R14). If that range has no more batches, the read continues in the next segment or tier (R15).

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"sort"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// readTiers reads from the bucket, and continues in the local log if the remote segments have no
// batch at or after the offset.
func (o *Owner) readTiers(ctx context.Context, v *View, r ReadRequest, end tiers.Offset) (ReadResult, error) {
	from := r.From
	for from < end && from < v.localReadStart() {
		piece, where := v.index.Find(from, v.authority.readable())
		if where != remoteindex.Covered {
			return o.notCovered(v, r, from)
		}
		res, found, err := o.readPiece(ctx, v, r, piece, end)
		if err != nil || found {
			return res, err
		}
		from = min(piece.End, v.localReadStart()) // the local log takes precedence from there on
	}
	if from >= end {
		return ReadResult{View: v}, nil
	}
	return o.readTail(ctx, v, r, from, end)
}

// notCovered returns the error for an offset that no remote segment holds. The offset is out of
// range only if the log start has passed it; otherwise the remote tier has lost data (R15).
func (o *Owner) notCovered(v *View, r ReadRequest, from tiers.Offset) (ReadResult, error) {
	res := ReadResult{View: v}
	if newest := o.View(); newest.LogStart > from && newest.Err == nil {
		return res, tiers.E(tiers.OffsetOutOfRange, "read", o.place, "offset %d was deleted: the log starts at offset %d", r.From, newest.LogStart)
	}
	o.deps.Metrics.hole()
	if now, last := o.deps.Now().UnixNano(), o.gapLogged.Load(); now-last >= int64(time.Minute) && o.gapLogged.CompareAndSwap(last, now) {
		o.deps.Log.Error("offset is missing from both the local disk and the bucket", "offset", from, "log_start", v.LogStart, "local_log_start", v.LocalLogStart, "remote_end", v.RemoteEnd)
	}
	// NotLeader makes Kafka clients retry instead of skipping the offset.
	return res, tiers.Unlabeled(tiers.NotLeader, fmt.Errorf("read %s: offset %d is missing from both the local disk and the bucket: restore its objects, or skip it with `strandline topic reopen --accept-loss`", o.place, from))
}

// readPiece reads whole batches of one segment. found is false if the piece has no batch at or
// after its start. A batch that exists but cannot be returned counts as found, so that the caller
// does not skip it.
func (o *Owner) readPiece(ctx context.Context, v *View, r ReadRequest, p remoteindex.Piece, end tiers.Offset) (res ReadResult, found bool, err error) {
	defer func() { o.noteRemoteRead(p, err) }()
	res = ReadResult{View: v, Remote: true}
	s, err := o.openSegment(ctx, p.Segment)
	if err != nil {
		return res, false, err
	}
	s.follow = v.following
	res.Records, found, err = s.read(ctx, p, end, r)
	if err != nil || len(res.Records) == 0 || r.Isolation != ReadCommitted {
		return res, found, err
	}
	res.Aborted, err = o.abortedTiers(ctx, v, r.From, nextAfter(res.Records, min(p.End, end)))
	return res, found, err
}

// following returns the remote segment after seg for read-ahead, unless those records are on disk.
func (v *View) following(seg tiers.RemoteSegment) (next tiers.RemoteSegment, ok bool) {
	if seg.End >= v.localReadStart() {
		return next, false
	}
	p, where := v.index.Find(seg.End, v.authority.readable())
	if where != remoteindex.Covered || p.From != p.Segment.Base || p.Segment.ID == seg.ID {
		return next, false
	}
	return p.Segment, true
}

// remoteSegment is a segment that is read through the cache.
type remoteSegment struct {
	cache  *remote.Cache
	seg    tiers.RemoteSegment
	meta   *remote.SegmentMeta
	place  string
	disk   *local.Disk
	follow remote.Following // sequential read state; nil for lookups
}

func (o *Owner) openSegment(ctx context.Context, seg tiers.RemoteSegment) (remoteSegment, error) {
	s := remoteSegment{cache: o.deps.Cache, seg: seg, place: o.place, disk: o.deps.Disk}
	if s.cache == nil {
		return s, tiers.E(tiers.RemoteUnavailable, "read", o.place, "offset %d is in a bucket, but this node was started without one: configure the bucket setting and restart it", seg.Base)
	}
	meta, err := s.cache.Meta(ctx, seg)
	if err != nil {
		return s, s.failed(ctx, "read segment metadata", remote.MetaKey(seg), err)
	}
	s.meta = meta
	return s, nil
}

// failed maps a bucket error to a client-facing kind. A caller's timeout is not a bucket failure:
// the data still arrives in the cache.
func (s remoteSegment) failed(ctx context.Context, op, key string, err error) error {
	kind := remoteKind(err)
	if ctx.Err() != nil && interrupted(err) {
		kind = tiers.TimedOut
	}
	return tiers.E(kind, op, key, "%s: %w", s.place, err)
}

func interrupted(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

func remoteKind(err error) tiers.Kind {
	switch {
	case interrupted(err):
		return tiers.RemoteUnavailable // the download timed out and can be retried
	case errors.Is(err, remote.ErrNotFound):
		return tiers.StorageFailed // a row names an object that is gone
	case errors.Is(err, remote.ErrChecksum):
		// Some consumers treat CorruptMessage as fatal, but the next download may be intact.
		return tiers.StorageFailed
	}
	if k := tiers.KindOf(err); k != tiers.Other {
		return k
	}
	return tiers.RemoteUnavailable
}

// offsetEntry is the size of an entry of an .index file: offset relative to the
// segment's base and position, 4 bytes each.
const offsetEntry = 8

// position returns the byte position from which to search for an offset: that of the last index
// entry at or below it.
func (s remoteSegment) position(from tiers.Offset) int64 {
	ix := s.meta.OffsetIndex
	rel := from - s.seg.Base
	n := sort.Search(len(ix)/offsetEntry, func(i int) bool {
		return tiers.Offset(binary.BigEndian.Uint32(ix[i*offsetEntry:])) > rel
	})
	if n == 0 {
		return 0
	}
	return int64(binary.BigEndian.Uint32(ix[(n-1)*offsetEntry+4:]))
}

// headerAt reads the batch header at pos; ok is false at the end of the object.
func (s remoteSegment) headerAt(ctx context.Context, pos int64) (h batch.Header, ok bool, err error) {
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
func (s remoteSegment) fill(ctx context.Context, dst []byte, pos int64) error {
	n, err := s.cache.ReadAtWith(ctx, s.meta, dst, pos)
	return s.filled(ctx, n, len(dst), pos, err)
}

// fillOn is fill for a sequential reader.
func (s remoteSegment) fillOn(ctx context.Context, dst []byte, pos int64) error {
	n, err := s.cache.ReadOnWith(ctx, s.meta, dst, pos, s.follow)
	return s.filled(ctx, n, len(dst), pos, err)
}

func (s remoteSegment) filled(ctx context.Context, n, want int, pos int64, err error) error {
	if n == want {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return tiers.E(tiers.CorruptMessage, "read", remote.SegmentKey(s.seg), "the object is truncated: it ends at byte %d of %d", pos+int64(n), s.seg.Size)
	}
	return s.failed(ctx, "read", remote.SegmentKey(s.seg), err)
}

// find returns the first batch that ends above from, and its position.
func (s remoteSegment) find(ctx context.Context, from tiers.Offset) (pos int64, h batch.Header, ok bool, err error) {
	for pos = s.position(from); ; pos += h.Size() {
		h, ok, err = s.headerAt(ctx, pos)
		if err != nil || !ok || h.Next() > from {
			return pos, h, ok, err
		}
	}
}

// read returns whole batches, starting with the first that ends above p.From. No batch ends above
// p.End or end. found is false if the piece has no batch. If the first batch exceeds the size limit
// or end, found is true and no records are returned.
func (s remoteSegment) read(ctx context.Context, p remoteindex.Piece, end tiers.Offset, r ReadRequest) (records []byte, found bool, err error) {
	// Request all chunks now; otherwise the search and the read would download them in sequence.
	s.cache.Want(s.meta, s.position(p.From), int64(r.MaxBytes))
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

// abortedTiers returns the aborted transactions that overlap [from, end) (R16). It reads the
// transaction indexes of the remote segments from that offset on, until an entry's last stable
// offset reaches end, and then those on disk. It skips segments whose row shows no aborted
// transactions.
func (o *Owner) abortedTiers(ctx context.Context, v *View, from, end tiers.Offset) ([]local.AbortedTxn, error) {
	var found []local.AbortedTxn
	for p := range v.index.Pieces(from, min(v.localReadStart(), v.LastStable), v.authority.readable()) {
		if !p.Segment.HasAborted {
			continue
		}
		s, err := o.openSegment(ctx, p.Segment)
		if err != nil {
			return nil, err
		}
		txns, complete, err := abortedIn(s.meta.TxnIndex, from, end)
		if err != nil {
			return nil, tiers.E(tiers.CorruptMessage, "read", remote.MetaKey(p.Segment), "%w", err)
		}
		found = append(found, txns...)
		if complete {
			return mergeAborted(found, nil), nil
		}
	}
	onDisk, err := v.files.Aborted(from, end)
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, "read", o.place, "list aborted transactions from offset %d: %w", from, err)
	}
	return mergeAborted(found, onDisk), nil
}

// txnEntry is the size of an entry of a .txnindex file: version, producer id,
// first offset, last offset, last stable offset.
const txnEntry = 2 + 4*8

// abortedIn returns the entries of a transaction index that overlap [from, end). complete reports
// that no later index can have an overlapping entry.
func abortedIn(ix []byte, from, end tiers.Offset) (txns []local.AbortedTxn, complete bool, err error) {
	if len(ix)%txnEntry != 0 {
		return nil, false, tiers.E(tiers.CorruptMessage, "read transaction index", "", "the index size of %d bytes is not a multiple of the entry size", len(ix))
	}
	for ; len(ix) > 0; ix = ix[txnEntry:] {
		if version := binary.BigEndian.Uint16(ix); version != 0 {
			return nil, false, tiers.E(tiers.UnsupportedVersion, "read transaction index", "", "an entry has version %d, expected 0", version)
		}
		at := func(i int) int64 { return int64(binary.BigEndian.Uint64(ix[2+8*i:])) }
		t := local.AbortedTxn{ProducerID: at(0), First: tiers.Offset(at(1)), Last: tiers.Offset(at(2)), LastStable: tiers.Offset(at(3))}
		if t.Last >= from && t.First < end {
			txns = append(txns, t)
		}
		if t.LastStable >= end {
			return txns, true, nil
		}
	}
	return txns, false, nil
}

func compareAborted(a, b local.AbortedTxn) int {
	return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last), cmp.Compare(a.ProducerID, b.ProducerID))
}

// noLimit is an offset above all others.
const noLimit = tiers.Offset(math.MaxInt64)
