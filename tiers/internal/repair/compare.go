package repair

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Replaces returns an error unless the local log can replace the remote segment. onDisk has
// the local segments of v.
func Replaces(v *view.View, onDisk []local.Segment, row tiers.RemoteSegment) error {
	from, end := remoteindex.SafeRange(row, v.Readable())
	if end <= from {
		return nil // the segment was discarded after its upload and is unreadable
	}
	if row.Generation > 0 && from < v.OutdatedEnd {
		return tiers.E(tiers.Conflict, "check segment", v.Place, "the local segment at offset %d cannot replace the remote segment because it may have records that compaction removed; make node %d, which compacted it, the leader", row.Base, row.Copier)
	}
	if !v.Files.Share() {
		return tiers.E(tiers.Conflict, "check segment", v.Place, "the local segments changed while they were compared with the remote segment")
	}
	defer v.Files.Drop()
	for _, seg := range onDisk {
		if seg.Next <= from || seg.Base >= end {
			continue
		}
		if seg.Active {
			return tiers.E(tiers.Conflict, "check segment", v.Place, "the remote segment cannot be compared with its local copy until the active segment at offset %d, which holds some of its records, is rolled", seg.Base)
		}
		if err := compare(v, seg.Base, row); err != nil {
			return err
		}
	}
	return nil
}

// compare reads a whole local segment. If its boundaries differ from those of the remote segment,
// only the checksums of its batches are verified.
func compare(v *view.View, base tiers.Offset, row tiers.RemoteSegment) error {
	f, err := v.Files.Files(base)
	if err != nil {
		return tiers.E(tiers.StorageFailed, "check segment", v.Place, "open the local segment at offset %d: %w", base, err)
	}
	seg := f.Segment
	crc, err := upload.Sum(f, v.LocalLineage)
	switch {
	case err != nil:
		return tiers.E(tiers.CorruptMessage, "check segment", v.Place, "read the local segment at offset %d: %w", seg.Base, err)
	case seg.Base == row.Base && seg.Next == row.End && (seg.Size != row.Size || crc != row.CRC32C):
		return tiers.E(tiers.CorruptMessage, "check segment", v.Place,
			"the local segment at offset %d has %d bytes with CRC-32C %08x, but its remote copy has %d bytes with CRC-32C %08x", seg.Base, seg.Size, crc, row.Size, row.CRC32C)
	}
	return nil
}

// Copies reports how many pieces CheckCopies has verified, and why the next one failed.
type Copies struct {
	Late     bool // the local segments changed before the check started
	Seen     int
	Err      error // nil if all pieces were verified
	LocalErr error // with upload.ErrGone: why the disk cannot replace the copy
}

// CheckCopies verifies the remote copies of local segments, and stops at the first failure. onDisk
// has the local segments of v, and mayDelete checks the node's claim on the bucket.
func CheckCopies(ctx context.Context, b remote.Bucket, v *view.View, onDisk []local.Segment, pieces []remoteindex.Piece, mayDelete func(context.Context) error) (r Copies) {
	if r.Late = !v.Files.Share(); r.Late {
		return r
	}
	defer v.Files.Drop()
	for ; r.Seen < len(pieces); r.Seen++ {
		if r.Err = upload.Check(ctx, b, pieces[r.Seen].Segment); r.Err != nil {
			break
		}
	}
	if !errors.Is(r.Err, upload.ErrGone) {
		return r
	}
	// Rows must not change if the whole bucket was emptied or replaced.
	if err := mayDelete(ctx); err != nil {
		r.Err = err
		return r
	}
	if row := pieces[r.Seen].Segment; max(row.Base, v.LogStart) < v.LocalLogStart {
		r.LocalErr = tiers.E(tiers.StorageFailed, "check segment", v.Place, "the remote segment has no complete local copy: the local log starts at offset %d", v.LocalLogStart)
	} else {
		r.LocalErr = Replaces(v, onDisk, row)
	}
	return r
}
