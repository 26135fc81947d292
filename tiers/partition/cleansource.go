package partition

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/remote"
)

// cleanUnit is the smallest range that a rewrite replaces: one local segment, one remote segment,
// or several remote segments that overlap because different leaders uploaded them.
type cleanUnit struct {
	cleaner.Segment
	rows   []tiers.RemoteSegment // empty if the partition is not tiered
	pieces []remoteindex.Piece   // the parts of rows that belong to the log
}

// cleanable returns the prefix of the log that may be compacted, up to limit.
func (s *state) cleanable(now time.Time, limit tiers.Offset) []cleanUnit {
	lag := s.config.Compaction.MinLag.Milliseconds()
	return unitsBefore(s.closedUnits(limit), func(u cleanUnit) bool { return lag > 0 && u.MaxTimestamp > now.UnixMilli()-lag })
}

func unitsBefore(units []cleanUnit, stop func(cleanUnit) bool) []cleanUnit {
	if i := slices.IndexFunc(units, stop); i >= 0 {
		return units[:i]
	}
	return units
}

// closedUnits returns the prefix of the log that is closed, committed and intact, up to limit.
func (s *state) closedUnits(limit tiers.Offset) (units []cleanUnit) {
	v := s.view
	limit = min(limit, v.LastStable, s.intactEnd())
	if s.tiered() {
		units, limit = s.remoteUnits(), min(limit, v.RemoteEnd)
		if s.uploader.current != nil { // it may overlap, if it began before compaction was enabled
			limit = min(limit, s.uploader.currentBase())
		}
	} else {
		for _, seg := range s.local.Segments() {
			if !seg.Active && seg.Next > v.LogStart {
				units = append(units, cleanUnit{Segment: cleaner.Segment{Base: seg.Base, End: seg.Next, Size: seg.Size, MaxTimestamp: seg.MaxTimestamp, Local: true}})
			}
		}
	}
	return unitsBefore(units, func(u cleanUnit) bool { return u.End > limit })
}

func (s *state) remoteUnits() (units []cleanUnit) {
	v := s.view
	for row := range v.index.All() {
		if row.State != tiers.CopyFinished || row.End <= v.LogStart {
			continue
		}
		if len(units) == 0 || row.Base >= units[len(units)-1].End {
			units = append(units, cleanUnit{Segment: cleaner.Segment{Base: row.Base, MaxTimestamp: -1, Local: row.Base >= v.files.Start()}})
		}
		u := &units[len(units)-1]
		u.End, u.Size, u.MaxTimestamp = max(u.End, row.End), u.Size+row.Size, max(u.MaxTimestamp, row.MaxTimestamp)
		u.rows = append(u.rows, row)
	}
	for i, u := range units {
		units[i].pieces = slices.Collect(v.index.Pieces(max(u.Base, v.LogStart), u.End, v.authority.readable()))
	}
	return units
}

// read visits the batches of a unit. It pins local files only while it reads them, so a long pass
// does not keep replaced or evicted segments on disk.
func (p *cleanPass) read(ctx context.Context, u cleanUnit, visit func(batch.Batch) error) error {
	if len(u.rows) == 0 {
		found, err := p.readLocal(ctx, tiers.RemoteSegment{Base: u.Base, End: u.End, Size: u.Size}, visit)
		if !found {
			return tiers.E(tiers.Conflict, "compact", p.owner.place, "segment [%d,%d) was removed during the pass", u.Base, u.End)
		}
		return err
	}
	for i, piece := range u.pieces {
		inPiece := func(b batch.Batch) error {
			if i > 0 && b.Next() <= piece.From || b.BaseOffset >= piece.End {
				return nil
			}
			return visit(b)
		}
		row := piece.Segment
		found, err := p.readLocal(ctx, row, inPiece)
		if !found {
			err = p.readRemote(ctx, row, inPiece)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readLocal visits the batches of the local segment that has the same records as like, if any.
func (p *cleanPass) readLocal(ctx context.Context, like tiers.RemoteSegment, visit func(batch.Batch) error) (found bool, err error) {
	v, drop := p.owner.pinned()
	defer drop()
	if v.files == nil {
		return true, v.Err
	}
	seg, r, ok := v.files.Closed(like.Base)
	if !ok || !sameRecords(seg, like) {
		return false, nil
	}
	return true, p.scanner.Scan(func(dst []byte, pos int64) error {
		if n, err := r.ReadAt(dst, pos); n < len(dst) {
			return tiers.E(tiers.StorageFailed, "compact", p.owner.place, "read segment %d: %w", seg.Base, err)
		}
		return p.countRead(ctx, len(dst))
	}, seg.Size, seg.Base, seg.Next, visit)
}

// readRemote bypasses the chunk cache, which would otherwise fill with segments about to be deleted.
func (p *cleanPass) readRemote(ctx context.Context, row tiers.RemoteSegment, visit func(batch.Batch) error) error {
	seg, err := p.owner.openSegment(ctx, row)
	if err != nil {
		return err
	}
	key := remote.SegmentKey(row)
	return p.scanner.Scan(func(dst []byte, pos int64) error {
		n, err := seg.cache.Bucket().ReadAt(ctx, key, dst, pos)
		if err := seg.filled(ctx, n, len(dst), pos, err); err != nil {
			return err
		}
		for chunk := range slices.Chunk(dst, remote.ChunkSize) {
			if remote.CRC32C(chunk) != seg.meta.ChunkCRC[pos/remote.ChunkSize] {
				return tiers.E(tiers.StorageFailed, "compact", key, "%w at byte %d of the remote segment", remote.ErrChecksum, pos)
			}
			pos += remote.ChunkSize
		}
		return p.countRead(ctx, len(dst))
	}, row.Size, row.Base, row.End, visit)
}

func (p *cleanPass) countRead(ctx context.Context, n int) error {
	p.progress.bytesRead.Add(int64(n))
	return p.throttle(ctx, n)
}

// throttle waits until n more bytes fit CleanerLimits.BytesPerSecond.
func (p *cleanPass) throttle(ctx context.Context, n int) error {
	rate := p.owner.deps.Cleaner.BytesPerSecond
	if rate <= 0 {
		return ctx.Err()
	}
	const burst = 100 * time.Millisecond
	if earliest := time.Now().Add(-burst); p.throttledTo.Before(earliest) {
		p.throttledTo = earliest
	}
	p.throttledTo = p.throttledTo.Add(time.Duration(n) * time.Second / time.Duration(rate))
	select {
	case <-time.After(time.Until(p.throttledTo)):
	case <-ctx.Done():
	}
	return ctx.Err()
}
