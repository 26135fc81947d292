package partition

// Verify and AcceptLoss are one pass over the segments, on the caller's goroutine. Both repair what
// another copy can restore. Only AcceptLoss replaces offsets by empty batches (lostrange.go).

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	opVerify = "verify"
	// One call of Verify returns after this many segments or bytes, so that callers can show progress.
	verifyPageSegments = 100
	verifyPageBytes    = 1 << 30
)

// Verified is the result of one call of Verify.
type Verified struct {
	Segments int          // counts a segment once for each tier in which it was checked
	Bytes    int64        // record bytes read
	Repairs  []string     // descriptions of the repairs
	Next     tiers.Offset // where to continue, or NoOffset at the end of the log
}

// Verify checks segments against the index, starting at an offset, and makes the repairs that lose
// no records. With deep, it reads every record in both tiers. Damage lists the remaining faults.
func (o *Owner) Verify(ctx context.Context, from tiers.Offset, deep bool) (Verified, error) {
	p := verifyPass{Owner: o, deep: deep}
	err := p.run(ctx, from)
	return p.out, err
}

// AcceptLoss repairs the ranges that Damage lists and gives up the offsets that no tier can
// restore. Consumers skip them from then on. An object that exists but cannot be read, such as an
// archived one, is never given up.
func (o *Owner) AcceptLoss(ctx context.Context) error {
	if len(o.Damage()) == 0 {
		return nil
	}
	if o.config.Load().Retention.LegalHold {
		return tiers.E(tiers.PolicyViolation, "accept loss", o.place, "the topic is on legal hold (strandline.legal.hold), so corrupt segments are kept unchanged")
	}
	p := verifyPass{Owner: o, accept: true}
	if err := o.do(ctx, "accept loss", func(s *state) { p.replicated = s.replicaMayRestore() }); err != nil {
		return err
	}
	if err := p.run(ctx, 0); err != nil {
		return err
	}
	v := o.View()
	for _, h := range o.holes(v) {
		if err := o.fillHole(ctx, v, h); err != nil {
			return err
		}
	}
	for _, d := range o.Damage() {
		if d.Tier != tierLocal || !o.View().uploaded(d.From, d.End) {
			return tiers.E(tiers.Conflict, "accept loss", o.place, "offsets [%d,%d) were not skipped because an intact copy may exist; restore it, or delete the records up to the end of the range with `strandline topic trim`: %s", d.From, d.End, d.Reason)
		}
	}
	return nil
}

func (o *Owner) fillHole(ctx context.Context, v *View, h local.Range) error {
	o.logGivenUp([]local.Range{h})
	if h.From == v.LogStart {
		_, err := o.DeleteRecords(ctx, h.To)
		return err
	}
	if o.deps.Cache == nil {
		return tiers.E(tiers.RemoteUnavailable, "accept loss", o.place, "this node was started without its bucket: configure the bucket setting and restart it")
	}
	for _, l := range splitLost(v.Lineage, h.From, h.To) {
		if err := o.uploadRepair(ctx, v, l.segment(tiers.RemoteSegment{}), l.files()); err != nil {
			return err
		}
	}
	return nil
}

func (o *Owner) logGivenUp(lost []local.Range) {
	for _, r := range lost {
		o.damage.log.Error("skipping lost records because the operator accepted the loss", "from_offset", r.From, "end_offset", r.To)
	}
}

type verifyPass struct {
	*Owner
	deep       bool
	accept     bool // only reported damage is checked, and lost offsets are given up
	replicated bool // another in-sync replica may have the lost local records
	reupload   bool // a local segment has become due for upload
	out        Verified
}

// verifyTarget is a local segment, or a remote one if row is set.
type verifyTarget struct {
	base, end tiers.Offset
	row       *tiers.RemoteSegment
}

// targets lists the segments that start at or after from. A remote copy precedes its local segment.
func (p *verifyPass) targets(from tiers.Offset) (out []verifyTarget, err error) {
	v, drop := p.pinned()
	defer drop()
	if err := p.admit(opVerify, v, tiers.NoEpoch); err != nil {
		return nil, err
	}
	for row := range v.index.All() {
		if row.Base >= from {
			out = append(out, verifyTarget{row.Base, row.End, &row})
		}
	}
	if len(out) > 0 && p.deps.Cache == nil {
		return nil, tiers.E(tiers.RemoteUnavailable, opVerify, p.place, "this node was started without its bucket: configure the bucket setting and restart it")
	}
	for _, seg := range v.files.Segments() {
		if seg.Base >= from && seg.Next > seg.Base {
			out = append(out, verifyTarget{base: seg.Base, end: seg.Next})
		}
	}
	slices.SortStableFunc(out, func(a, b verifyTarget) int { return cmp.Compare(a.base, b.base) })
	return out, nil
}

func (p *verifyPass) run(ctx context.Context, from tiers.Offset) error {
	if !p.verifying.CompareAndSwap(false, true) {
		return tiers.E(tiers.Conflict, opVerify, p.place, "the partition is already being verified or repaired")
	}
	defer p.verifying.Store(false)
	targets, err := p.targets(from)
	if err != nil {
		return err
	}
	known := p.Damage()
	p.out.Next = tiers.NoOffset
	for i, t := range targets {
		if !p.accept && (p.out.Segments >= verifyPageSegments || p.out.Bytes >= verifyPageBytes) && t.base > targets[i-1].base {
			p.out.Next = t.base
			break
		}
		deep := p.deep || slices.ContainsFunc(known, func(d Damage) bool { return d.overlaps(t.base, t.end) })
		if err := p.check(ctx, t, deep); err != nil {
			return tiers.E(copyKind(err), opVerify, p.place, "segment [%d,%d): %w", t.base, t.end, err)
		}
	}
	if p.reupload && p.View().tiered {
		if err := p.CopyAll(ctx); err != nil && len(p.Damage()) == 0 { // remaining damage makes it fail
			return err
		}
	}
	return nil
}

func (p *verifyPass) check(ctx context.Context, t verifyTarget, deep bool) error {
	v, drop := p.pinned()
	defer drop()
	switch {
	case v.Err != nil:
		return v.Err
	case t.row != nil && (deep || !p.accept) && v.servesRow(*t.row):
		return p.checkRemote(ctx, v, *t.row, deep)
	case t.row == nil && deep && t.end > v.LocalLogStart && t.base < v.LocalLogEnd:
		return p.checkLocal(ctx, v, t.base)
	}
	return nil
}

func (p *verifyPass) repaired(r local.Range, how string) {
	p.out.Repairs = append(p.out.Repairs, fmt.Sprintf("[%d,%d): %s", r.From, r.To, how))
	p.damage.log.Info("repaired a segment", "base_offset", r.From, "end_offset", r.To, "action", how)
}

func (p *verifyPass) checkLocal(ctx context.Context, v *View, base tiers.Offset) error {
	r := localRecords(v.files, base, v.localLineage)
	p.out.Segments, p.out.Bytes = p.out.Segments+1, p.out.Bytes+r.size
	damage, found, err := r.inspect(ctx)
	if !interrupted(err) {
		p.damage.setLocal(r.offsets.From, r.offsets.To, damage)
	}
	if err != nil || !found.changed {
		return ctx.Err() // Damage lists any other error
	}
	from, how := max(r.offsets.From, v.LogStart), "rewrote the local segment from its intact batches"
	switch piece, _ := v.index.Find(from, v.authority.readable()); {
	case piece.Segment.Base == r.offsets.From && piece.End == r.offsets.To:
		if slices.ContainsFunc(p.Damage(), func(d Damage) bool { return d.segment == piece.Segment.ID }) {
			return nil
		}
		r.ReaderAt, r.size, r.truncated = objectReader(ctx, p.deps.Cache.Bucket(), piece.Segment), piece.Segment.Size, false
		how, err = "restored the local segment from the bucket", p.swapLocal(ctx, v, r, salvaged{})
	case v.wal != nil && from >= v.WAL.Start:
		how, err = "recreating the local segment from the write-ahead log", p.repairStep(ctx, v, func(s *state) error {
			return s.truncateDamaged(r.offsets.From, "wal")
		})
	case len(found.lost) > 0 && (!p.accept || p.replicated): // another copy may have the records
		return nil
	case len(found.lost) > 0 && (piece.Segment.Generation > 0 || slices.ContainsFunc(found.lost, v.partlyUploaded)):
		return p.giveUpRemotely(ctx, v, found.lost)
	default:
		p.reupload, err = true, p.swapLocal(ctx, v, r, found)
	}
	if err == nil {
		p.damage.setLocal(r.offsets.From, r.offsets.To, nil)
		p.repaired(r.offsets, how)
	}
	return err
}

// partlyUploaded reports whether a remote segment holds any offset of r.
func (v *View) partlyUploaded(r local.Range) bool {
	r.From = max(r.From, v.LogStart)
	return r.From < r.To && !slices.Equal(v.notUploaded(r.From, r.To), []local.Range{r})
}

// giveUpRemotely fills the parts of lost that the bucket lacks too. It is used where a rewritten
// local segment would hide remote records or undo their compaction. Reads fall back to the bucket.
func (p *verifyPass) giveUpRemotely(ctx context.Context, v *View, lost []local.Range) error {
	for _, r := range lost {
		for _, h := range v.notUploaded(r.From, r.To) {
			if err := p.fillHole(ctx, v, h); err != nil {
				return err
			}
		}
	}
	return nil
}

// swapLocal replaces a local segment by what can be salvaged of r.
func (p *verifyPass) swapLocal(ctx context.Context, v *View, r segmentRecords, found salvaged) error {
	if seg, _ := v.files.Holding(r.offsets.From); seg.Active {
		if err := p.repairStep(ctx, v, (*state).onRoll); err != nil {
			return err
		}
		r = localRecords(v.files, seg.Base, v.localLineage) // includes the appends since the scan
	}
	_, old := v.files.Holding(r.offsets.From)
	return r.rewrite(ctx, v, p.deps.NewID(), found, func(c *local.Cleaned, _ *local.SegmentFiles) error {
		return p.repairStep(ctx, v, func(s *state) error {
			// A swap must not undo compaction, or get ahead of an earlier segment that missed it.
			if _, current := s.view.files.Holding(r.offsets.From); current != old || s.outdatedEnd(r.offsets.From) > 0 {
				return errLogChanged(s.place)
			}
			p.logGivenUp(found.lost)
			s.incarnation++ // invalidates the jobs that read the old file
			return s.swap(c)
		})
	})
}

func (p *verifyPass) checkRemote(ctx context.Context, v *View, row tiers.RemoteSegment, deep bool) error {
	bucket := p.deps.Cache.Bucket()
	p.out.Segments++
	err := verifyCopy(ctx, bucket, row)
	if err == nil && deep {
		p.out.Bytes += row.Size
		err = verifyChecksum(ctx, bucket, row)
	}
	switch {
	case err == nil || !p.View().serves(row.ID):
		p.damage.remove(func(d Damage) bool { return d.segment == row.ID })
		return nil
	case !objectFault(err):
		return err
	}
	p.damage.addRemote(row, tiers.NoOffset, err)
	if !errors.Is(err, errGone) && !errors.Is(err, remote.ErrChecksum) {
		return nil
	}
	return p.repairRemote(ctx, v, row)
}

// verifyChecksum reads a records object. A mismatch counts only if a second read has one too.
func verifyChecksum(ctx context.Context, bucket remote.Bucket, row tiers.RemoteSegment) error {
	for range 2 {
		crc, err := objectCRC(ctx, bucket, remote.SegmentKey(row))
		if err == nil && crc == row.CRC32C || err != nil && !errors.Is(err, remote.ErrChecksum) {
			return err
		}
	}
	return tiers.E(tiers.StorageFailed, opVerify, remote.SegmentKey(row), "%w", remote.ErrChecksum)
}

// repairRemote replaces a damaged remote segment by the copy, local or remote, that lacks the fewest
// offsets. The replacement keeps the generation, so it cannot outrank a later compaction.
func (p *verifyPass) repairRemote(ctx context.Context, v *View, row tiers.RemoteSegment) error {
	bucket, offsets := p.deps.Cache.Bucket(), local.Range{From: row.Base, To: row.End}
	if _, end := remoteindex.SafeRange(row, v.authority.readable()); end < row.End {
		return nil // it ends with discarded records, which a new upload would claim for this lineage
	}
	object, err := bucket.Stat(ctx, remote.SegmentKey(row))
	if err != nil && !errors.Is(err, remote.ErrNotFound) && !errors.Is(err, remote.ErrChecksum) {
		return err
	}
	r := segmentRecords{objectReader(ctx, bucket, row), object.Size, offsets, v.Lineage, object.Size < row.Size}
	found, err := r.salvage(ctx, nil)
	if err != nil {
		return err
	}
	how, elsewhere := "rewrote the remote segment from its intact batches", row.End > v.LocalLogStart
	if row.Generation > 0 && row.End <= v.outdatedEnd { // the local log cannot replace the rewrite
		elsewhere = false
	}
	if seg, _ := v.files.Holding(row.Base); sameRecords(seg, row) {
		disk := localRecords(v.files, row.Base, v.Lineage)
		onDisk, err := disk.salvage(ctx, nil)
		if elsewhere = err != nil; err == nil && onDisk.count() <= found.count() {
			r, found, how = disk, onDisk, "uploaded the local segment again to replace its remote copy"
		}
	}
	if len(found.lost) > 0 && (!p.accept || elsewhere || v.wal != nil && row.End > v.WAL.Start) {
		return nil
	}
	err = r.rewrite(ctx, v, p.deps.NewID(), found, func(_ *local.Cleaned, f *local.SegmentFiles) error {
		f.Producers = p.producersAt(ctx, v, row)
		p.logGivenUp(found.lost)
		return p.uploadRepair(ctx, v, row, f)
	})
	if err == nil {
		p.repaired(offsets, how)
	}
	return err
}

// producersAt returns the producer snapshot at the end of row, or nil if no tier has it.
func (p *verifyPass) producersAt(ctx context.Context, v *View, row tiers.RemoteSegment) []byte {
	if row.End >= v.files.Start() {
		if snapshot, err := v.files.Producers(row.End); err == nil {
			return snapshot
		}
	}
	if meta, err := p.deps.Cache.Meta(ctx, row); err == nil {
		return meta.Producers
	}
	return nil
}
