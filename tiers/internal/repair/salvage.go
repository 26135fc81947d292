package repair

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// segmentRecords is the possibly corrupt content of a segment in either tier.
type segmentRecords struct {
	io.ReaderAt
	size      int64
	offsets   local.Range
	lineage   tiers.Lineage
	truncated bool         // the offsets after the last batch are lost, not compacted away
	inputEnd  tiers.Offset // beyond offsets if the content ends with discarded records, which are left out
	skipped   tiers.Offset // how many offsets of the content precede offsets, and are left out too

	aborted []local.AbortedTxn // the segment's transaction index
	indexed bool               // aborted is known
	// replayed means that indexRun has derived the aborted transactions, so those of an unconfirmed log are left out.
	replayed  bool
	producers []byte // the snapshot at the end, as far as indexRun knows it

	unmarked bool // all of it is lost, and readers derive what that aborts; see opentxn.IsUnmarkedLoss
	// withdrawn has the transactions for whose abort markers a loss has no offset. Their records are given up too.
	withdrawn []local.AbortedTxn

	others []Source     // copies that may have the lost batches
	start  tiers.Offset // the log start; offsets below it are no loss
	sparse bool         // offsets between the batches of another copy were compacted away

	// givenUp has ranges whose intact records count as lost. If it is set, no other offsets are given up.
	givenUp givenUp
}

func (r segmentRecords) endsDiscarded() bool { return r.inputEnd > r.offsets.To }

func localRecords(f *view.Files, o tiers.Offset, lineage tiers.Lineage) segmentRecords {
	seg, r := f.Holding(o)
	aborted, err := f.Aborted(seg.Base, seg.Next)
	aborted = slices.DeleteFunc(aborted, func(a local.AbortedTxn) bool { return a.Last >= seg.Next })
	slices.SortFunc(aborted, func(a, b local.AbortedTxn) int { return cmp.Compare(a.Last, b.Last) })
	return segmentRecords{
		ReaderAt: r, size: seg.Size, offsets: local.Range{From: seg.Base, To: seg.Next}, lineage: lineage,
		truncated: f.Incomplete(o), aborted: aborted, indexed: err == nil,
	}
}

// salvaged is the result of a scan.
type salvaged struct {
	lost          []local.Range
	changed       bool               // the output differs from the input
	thinned       bool               // an intact batch lacks records
	aborted       []local.AbortedTxn // whose markers came from other copies
	transactional bool               // the output has a transactional batch
	unconfirmed   bool               // some of it is from a log that may have diverged; see Page.ForgottenBelow
	size          int64              // of the output
	crc           uint32
}

// LacksRecords reports whether compaction or a loss has left a batch with fewer records than offsets.
func LacksRecords(h batch.Header) bool { return tiers.Offset(h.Count) < h.Next()-h.BaseOffset }

// count returns the number of lost offsets.
func (s salvaged) count() (n tiers.Offset) {
	for _, r := range s.lost {
		n += r.To - r.From
	}
	return n
}

// salvage passes every intact batch to write, which may be nil. It takes the others from r.others, and
// writes empty batches for the offsets that remain lost.
func (r segmentRecords) salvage(ctx context.Context, write func([]byte) error) (out salvaged, err error) {
	emit := func(b []byte) error {
		out.size, out.crc = out.size+int64(len(b)), remote.UpdateCRC32C(out.crc, b)
		if write == nil {
			return nil
		}
		return write(b)
	}
	next, writers := r.offsets.From, map[int64]batch.Header{}
	keep := func(h batch.Header, b []byte) error {
		if r.withdraws(h) {
			out.lost, out.changed, next = append(out.lost, local.Range{From: h.BaseOffset, To: h.Next()}), true, h.Next()
			return emit(batch.Gap(h.BaseOffset, h.Next(), r.lineage.EpochFor(h.BaseOffset)))
		}
		if e := r.lineage.EpochFor(h.BaseOffset); e != tiers.NoEpoch && e != h.LeaderEpoch { // the CRC does not cover it
			batch.Stamp(b, h.BaseOffset, e)
			out.changed = true
		}
		out.thinned = out.thinned || LacksRecords(h)
		if next = h.Next(); h.Transactional() {
			writers[h.ProducerID], out.transactional = h, true
		}
		return cmp.Or(ctx.Err(), emit(b))
	}
	lost := func(l local.Range) (err error) {
		if l.From >= r.offsets.To && r.endsDiscarded() {
			return nil
		}
		l.From, l.To = max(l.From, r.offsets.From), min(l.To, r.offsets.To)
		for err == nil && l.From < l.To {
			var found bool
			gap := l
			if gap.To, found, err = r.borrow(ctx, l, &out, keep); err == nil && !found {
				if gap.To > r.start {
					out.lost = append(out.lost, gap)
				}
				err = r.fill(gap, writers, emit)
			}
			l.From = gap.To
		}
		out.changed, next = true, max(l.To, r.offsets.From)
		return err
	}
	input := local.Range{From: r.offsets.From - r.skipped, To: max(r.offsets.To, r.inputEnd)}
	err = local.Salvage(r, r.size, input, func(h batch.Header, b []byte) error {
		switch {
		case h.BaseOffset >= r.offsets.To, h.BaseOffset < r.offsets.From:
			return nil
		case r.givenUp.drops(h):
			return lost(local.Range{From: h.BaseOffset, To: h.Next()})
		}
		return keep(h, b)
	}, lost)
	if err == nil && r.truncated {
		err = lost(local.Range{From: next, To: r.offsets.To})
	}
	return out, err
}

// fill writes empty batches for lost offsets. It restores the abort markers among them, because a
// consumer skips a producer's records up to that marker. last has each producer's preceding batch.
func (r segmentRecords) fill(lost local.Range, last map[int64]batch.Header, write func([]byte) error) error {
	if r.givenUp != nil && !r.givenUp.covers(lost) {
		return unreadable(r.lineage, lost, write)
	}
	skipTo := func(end tiers.Offset) (err error) {
		for _, e := range upload.SplitGap(r.lineage, lost.From, end) {
			err = cmp.Or(err, write(e.Batch()))
		}
		return err
	}
	for _, a := range r.aborted {
		if a.Last < lost.From || a.Last >= lost.To {
			continue
		}
		h := last[a.ProducerID]
		m := local.Marker{ProducerID: a.ProducerID, Epoch: h.ProducerEpoch, CoordinatorEpoch: -1}
		b, err := m.Batch(time.UnixMilli(h.MaxTimestamp))
		if err != nil {
			return err
		}
		batch.Stamp(b, a.Last, r.lineage.EpochFor(a.Last))
		if err := cmp.Or(skipTo(a.Last), write(b)); err != nil {
			return err
		}
		lost.From = a.Last + 1
	}
	return skipTo(lost.To)
}

// rewrite writes the result of salvage to temporary files and passes them to install. It fails if
// it loses other offsets than the earlier scan, so that one bad read cannot discard a record.
func (r segmentRecords) rewrite(ctx context.Context, v *view.View, id tiers.SegmentID, scanned salvaged, install func(*local.Cleaned, *local.SegmentFiles) error) error {
	const op = "rewrite segment"
	out, err := v.Files.NewCleaned(r.offsets.From, r.offsets.To, id)
	if err != nil {
		return err
	}
	defer out.Close()
	again, err := r.salvage(ctx, func(b []byte) error {
		if h, _ := batch.Parse(b); h.Transactional() && !r.indexed {
			return tiers.E(tiers.InvalidRequest, op, "",
				"the segment has aborted transactions and has lost its metadata: stop all nodes and run `strandline recover`")
		}
		return out.Append(b)
	})
	if err != nil {
		return err
	}
	if !slices.Equal(again.lost, scanned.lost) || r.sparse && again.crc != scanned.crc {
		return tiers.E(tiers.StorageFailed, op, "", "two reads of the segment returned different bytes; try again")
	}
	aborted := slices.Concat(r.aborted, again.aborted)
	slices.SortStableFunc(aborted, func(a, b local.AbortedTxn) int { return cmp.Compare(a.Last, b.Last) })
	f, err := out.Finish(slices.CompactFunc(aborted, func(a, b local.AbortedTxn) bool { return a.Last == b.Last }))
	if err != nil {
		return err
	}
	return install(out, f)
}

// inspect scans a local segment and describes its corruption.
func (r segmentRecords) inspect(ctx context.Context) (out []Damage, found salvaged, err error) {
	switch found, err = r.salvage(ctx, nil); {
	case fault.Interrupted(err):
	case err != nil:
		out = append(out, localDamage(r.offsets, err.Error()))
	case len(found.lost) > 0:
		for _, lost := range found.lost {
			reason := fmt.Sprintf("the local segment at offset %d is corrupt", r.offsets.From)
			if r.truncated && lost.To == r.offsets.To {
				reason = "a local segment file was removed or truncated"
			}
			out = append(out, localDamage(lost, reason))
		}
	case found.changed:
		out = append(out, localDamage(r.offsets, "the segment has bytes outside of any batch, or a batch with a wrong leader epoch; no record is lost"))
	}
	for i := range out {
		out[i].scanned, out[i].lost = true, err == nil && len(found.lost) > 0
	}
	return out, found, err
}

// UploadLocal uploads the offsets of seg from the local log. If corruption is why that fails, it
// returns the damage too.
func UploadLocal(
	ctx context.Context, bucket remote.Bucket, seg *upload.Segment, files *view.Files, outcomes []local.Outcome,
) (damage []Damage, err error) {
	if !files.Share() {
		return nil, tiers.E(tiers.Closed, "upload", seg.Name.String(), "the partition was closed")
	}
	defer files.Drop()
	f, err := files.FilesToIndex(local.Range{From: seg.Row.Base, To: seg.Row.End})
	if err == nil {
		err = files.AddOutcomes(f, outcomes)
	}
	if err != nil {
		err = tiers.E(tiers.StorageFailed, "open segment", seg.Name.String(), "segment at offset %d: %w", seg.Row.Base, err)
	} else {
		err = seg.Put(ctx, bucket, f)
	}
	if kind := tiers.KindOf(err); kind == tiers.CorruptMessage || kind == tiers.StorageFailed {
		damage, _, _ = localRecords(files, seg.Row.Base, seg.Lineage).inspect(ctx) // an error is part of the damage
	}
	return damage, err
}
