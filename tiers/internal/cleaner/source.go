package cleaner

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Unit is the smallest range that a rewrite replaces: one local segment, one remote segment,
// or several remote segments that overlap because different leaders uploaded them.
type Unit struct {
	Segment
	rows   []tiers.RemoteSegment // empty if the partition is not tiered
	pieces []remoteindex.Piece   // the parts of rows that belong to the log
}

// Units returns the prefix of the log that is closed and committed, up to limit. A tiered partition
// is compacted only as far as it is uploaded. onDisk has the local segments of v. With validOnly,
// remote segments that hold only discarded records belong to no unit.
func Units(v *view.View, onDisk []local.Segment, limit tiers.Offset, validOnly bool) (units []Unit) {
	limit = min(limit, v.LastStable)
	if v.Tiered {
		units, limit = remoteUnits(v, validOnly), min(limit, v.RemoteEnd)
	} else {
		for _, seg := range onDisk {
			if !seg.Active && seg.Next > v.LogStart {
				units = append(units, Unit{
					Base: seg.Base, End: seg.Next, Size: seg.Size, MaxTimestamp: seg.MaxTimestamp, Local: true,
				})
			}
		}
	}
	return Before(units, func(u Unit) bool { return u.End > limit })
}

// Before returns the units that precede the first one for which stop is true.
func Before(units []Unit, stop func(Unit) bool) []Unit {
	if i := slices.IndexFunc(units, stop); i >= 0 {
		return units[:i]
	}
	return units
}

func remoteUnits(v *view.View, validOnly bool) (units []Unit) {
	for row := range v.Index.All() {
		if row.State != tiers.CopyFinished || row.End <= v.LogStart {
			continue
		}
		if from, end := remoteindex.SafeRange(row, v.Whole()); validOnly && from == end {
			continue
		}
		if len(units) == 0 || row.Base >= units[len(units)-1].End {
			units = append(units, Unit{Base: row.Base, MaxTimestamp: -1, Local: row.Base >= v.Files.Start()})
		}
		u := &units[len(units)-1]
		u.End, u.Size, u.MaxTimestamp = max(u.End, row.End), u.Size+row.Size, max(u.MaxTimestamp, row.MaxTimestamp)
		u.rows = append(u.rows, row)
	}
	for i, u := range units {
		units[i].pieces = slices.Collect(v.Index.Pieces(max(u.Base, v.LogStart), u.End, v.Readable()))
	}
	return units
}

// read visits the batches of a unit. It pins local files only while it reads them, so a long pass
// does not keep replaced or evicted segments on disk.
func (p *Pass) read(ctx context.Context, u Unit, visit func(batch.Batch) error) error {
	if len(u.rows) == 0 {
		found, err := p.readLocal(ctx, tiers.RemoteSegment{Base: u.Base, End: u.End, Size: u.Size}, visit)
		if !found {
			return tiers.E(tiers.Conflict, "compact", p.Reader.Place, "segment [%d,%d) was removed during the pass", u.Base, u.End)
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
			if errors.Is(err, remote.ErrChecksum) { // the report lets an operator repair it or give it up
				p.Reader.Damage.NoteRemoteRead(p.Reader.Latest, piece, err)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readLocal visits the batches of the local segment that has the same records as like, if any.
func (p *Pass) readLocal(ctx context.Context, like tiers.RemoteSegment, visit func(batch.Batch) error) (found bool, err error) {
	v, drop := p.Reader.Latest.Pin()
	defer drop()
	if v.Files == nil {
		return true, v.Err
	}
	seg, r, ok := v.Files.Closed(like.Base)
	if !ok || !view.SameRecords(seg, like) {
		return false, nil
	}
	defer func() {
		if tiers.KindOf(err) == tiers.CorruptMessage {
			p.Reader.Damage.NoteLocalFailure(p.Reader.Latest, v, seg.Base)
		}
	}()
	return true, p.scanner.Scan(func(dst []byte, pos int64) error {
		if n, err := r.ReadAt(dst, pos); n < len(dst) {
			return tiers.E(tiers.StorageFailed, "compact", p.Reader.Place, "read segment %d: %w", seg.Base, err)
		}
		return p.countRead(ctx, len(dst))
	}, seg.Size, seg.Base, seg.Next, visit)
}

func (p *Pass) readRemote(ctx context.Context, row tiers.RemoteSegment, visit func(batch.Batch) error) error {
	seg, err := p.Reader.OpenSegment(ctx, row)
	if err != nil {
		return err
	}
	return p.scanner.Scan(func(dst []byte, pos int64) error {
		if err := seg.ReadDirect(ctx, dst, pos); err != nil {
			return err
		}
		return p.countRead(ctx, len(dst))
	}, row.Size, row.Base, row.End, visit)
}

func (p *Pass) countRead(ctx context.Context, n int) error {
	p.Progress.BytesRead.Add(int64(n))
	return p.Host.Pace(ctx, n)
}
