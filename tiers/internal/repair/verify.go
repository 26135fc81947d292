package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

const (
	opVerify = "verify"
	// One call of Verify returns after this many segments or bytes, so that callers can show progress.
	verifyPageSegments = 100
	verifyPageBytes    = 1 << 30
)

func (p *Pass) fillHole(ctx context.Context, v *view.View, h local.Range) error {
	copies, err := p.copiesOf(ctx, v, h)
	if err != nil {
		return err
	}
	if len(copies.Blocking) > 0 {
		return tiers.E(tiers.Conflict, "accept loss", v.Place, "offsets [%d,%d) were not given up: %s. To give them up, "+
			"repeat this command while nodes %v are stopped, which can block writes", h.From, h.To, copies.Advice,
			copies.Blocking)
	}
	if h.From == v.LogStart && !copies.Held { // every replica follows the log start, and keeps no copy
		p.logGivenUp(h)
		_, err := p.DeleteRecords(ctx, h.To)
		return err
	}
	if p.Cache == nil {
		return tiers.E(tiers.RemoteUnavailable, "accept loss", p.Latest().Place, "this node was started without its bucket: configure the bucket setting and restart it")
	}
	before, err := p.openTxns(v).ProducersAt(ctx, h.From)
	if err != nil {
		return err
	}
	store := func(row tiers.RemoteSegment, f *local.SegmentFiles) error { return p.Upload(ctx, v, row, f) }
	return p.giveUp(ctx, v, []local.Range{h}, func() error {
		for _, l := range upload.SplitGap(v.Lineage, h.From, h.To) {
			if err := l.Store(before, store); err != nil {
				return err
			}
		}
		return nil
	})
}

// giveUp records the loss of some ranges, which may be none, and then stores their empty batches.
func (p *Pass) giveUp(ctx context.Context, v *view.View, lost []local.Range, store func() error) error {
	if len(lost) == 0 {
		return store()
	}
	if err := p.Admit(p.Latest()); err != nil {
		return err
	}
	if err := p.RecordLoss(ctx, v, lost...); err != nil {
		return err
	}
	p.logGivenUp(lost...)
	err := store()
	if err != nil && len(p.Replicas) > 0 {
		return fmt.Errorf("%w; the loss is accepted and the other replicas drop their copies, so repeat this command", err)
	}
	return err
}

func (p *Pass) logGivenUp(lost ...local.Range) {
	for _, r := range lost {
		p.Damage.log.Error("skipping lost records because the operator accepted the loss", "from_offset", r.From, "end_offset", r.To)
	}
}

// Uploader is what the repair of a remote segment needs of its partition.
type Uploader interface {
	// Admit returns an error unless this node leads the partition.
	Admit(v *view.View) error
	// RecordLoss makes the other replicas drop ranges that are about to be given up.
	RecordLoss(ctx context.Context, v *view.View, lost ...local.Range) error
	// Upload stores f as a new remote segment that reads prefer to like. If like is a part of a longer segment,
	// that one is deleted, and rows without objects keep its other offsets.
	Upload(ctx context.Context, v *view.View, like tiers.RemoteSegment, f *local.SegmentFiles) error
}

// Host is what the other repairs need of an open partition. The methods of both that take a View fail if the log was
// truncated or replaced since.
type Host interface {
	CopyAll(ctx context.Context) error
	DeleteRecords(ctx context.Context, upTo tiers.Offset) (tiers.Offset, error)
	// HoleCopies asks the running replicas for their records in a hole.
	HoleCopies(ctx context.Context, v *view.View, hole local.Range) (HoleCopies, error)
	// Removals returns what the log has given up or replaced, and a backup may still have.
	Removals(ctx context.Context, v *view.View) (Removals, error)
	// WALDamage returns the offsets whose WAL objects are known to be damaged, in order.
	WALDamage() []local.Range
	// RepairWAL replaces those objects by a segment, as far as the disks and backup have their batches.
	RepairWAL(ctx context.Context, backup Source) error
	// CloseActive rolls the active segment.
	CloseActive(ctx context.Context, v *view.View) error
	// Swap replaces the local segment that v has at base.
	Swap(ctx context.Context, v *view.View, base tiers.Offset, c *local.Cleaned) error
	// Prepend adds a segment before the first local one.
	Prepend(ctx context.Context, v *view.View, c *local.Cleaned) error
	// Reconsolidate truncates the local log, which the WAL then fills again.
	Reconsolidate(ctx context.Context, v *view.View, from tiers.Offset) error
}

// Pass is one pass over the segments of a partition. Verify and AcceptLoss both repair what another
// copy can restore, but only AcceptLoss replaces offsets by empty batches.
type Pass struct {
	Host
	Uploader
	Latest view.Source
	Damage *Log
	Cache  *remote.Cache // nil if the node has no bucket
	NewID  func() tiers.SegmentID

	Replicas    []Source // the disks of the other replicas
	RepairsDisk bool     // ScanDisk also repairs
	Recovering  bool     // holes of a compacted log are restored too, as an older bucket or a backup would do
	Held        bool     // the topic is, or may be, on legal hold

	deep       bool
	dryRun     bool
	damaged    int                      // remote segments
	accept     bool                     // only reported damage is checked, and lost offsets are given up
	replicated bool                     // another in-sync replica may have the lost local records
	reupload   bool                     // a local segment has become due for upload
	intact     map[tiers.SegmentID]bool // see probePage
	out        Verified
}

// Verified is the result of one call of Verify.
type Verified struct {
	Segments int          // counts a segment once for each tier in which it was checked
	Bytes    int64        // record bytes read
	Repairs  []string     // descriptions of the repairs
	Next     tiers.Offset // where to continue, or NoOffset at the end of the log
}

// Verify checks one page of segments, starting at an offset.
func (p *Pass) Verify(ctx context.Context, from tiers.Offset, deep bool) (Verified, error) {
	p.deep = deep
	err := p.run(ctx, from)
	return p.out, err
}

// AcceptLoss repairs the reported damage and gives up the offsets that no copy can restore.
func (p *Pass) AcceptLoss(ctx context.Context, replicated bool) error {
	p.accept, p.replicated = true, replicated
	if err := p.run(ctx, 0); err != nil {
		return err
	}
	v := p.Latest()
	for _, h := range v.Holes() {
		if err := p.fillHole(ctx, v, h); err != nil {
			return err
		}
	}
	for _, d := range p.damage() {
		if d.Tier != tierLocal || !p.Latest().Uploaded(d.From, d.End) {
			return tiers.E(tiers.Conflict, "accept loss", p.Latest().Place, "offsets [%d,%d) were not skipped because an intact copy may exist; restore it, or delete the records up to the end of the range with `strandline topic trim`: %s", d.From, d.End, d.Reason)
		}
	}
	return nil
}

// RepairSegment checks and repairs one remote segment, and needs no Host. With accept, it gives up the offsets that no
// copy can restore.
func (p *Pass) RepairSegment(ctx context.Context, row tiers.RemoteSegment, accept bool) error {
	p.accept = accept
	return p.checkRemote(ctx, p.Latest(), row, false)
}

func (p *Pass) damage() []Damage { return p.Damage.Current(p.Latest()) }

// verifyTarget is a local segment, or a remote one if row is set.
type verifyTarget struct {
	base, end tiers.Offset
	row       *tiers.RemoteSegment
	size      int64
}

// targets lists the segments that start at or after from. A remote copy precedes its local segment.
func (p *Pass) targets(from tiers.Offset) (out []verifyTarget, err error) {
	v, drop := p.Latest.Pin()
	defer drop()
	if err := p.Admit(v); err != nil {
		return nil, err
	}
	for row := range v.Index.All() {
		if row.Base >= from {
			out = append(out, verifyTarget{row.Base, row.End, &row, row.Size})
		}
	}
	if len(out) > 0 && p.Cache == nil {
		return nil, tiers.E(tiers.RemoteUnavailable, opVerify, p.Latest().Place, "this node was started without its bucket: configure the bucket setting and restart it")
	}
	for _, seg := range v.Files.Segments() {
		if seg.Base >= from && seg.Next > seg.Base {
			out = append(out, verifyTarget{base: seg.Base, end: seg.Next, size: seg.Size})
		}
	}
	slices.SortStableFunc(out, func(a, b verifyTarget) int { return cmp.Compare(a.base, b.base) })
	return out, nil
}

func (p *Pass) run(ctx context.Context, from tiers.Offset) error {
	targets, err := p.targets(from)
	if err != nil {
		return err
	}
	known := p.damage()
	deep := func(t verifyTarget) bool {
		return p.deep || slices.ContainsFunc(known, func(d Damage) bool { return d.overlaps(t.base, t.end) })
	}
	p.out.Next = tiers.NoOffset
	if !p.accept {
		if err := p.probePage(ctx, targets, deep); err != nil {
			return cmp.Or(p.Latest().Err, err)
		}
	}
	for i, t := range targets {
		if !p.accept && (p.out.Segments >= verifyPageSegments || p.out.Bytes >= verifyPageBytes) && t.base > targets[i-1].base {
			p.out.Next = t.base
			break
		}
		if err := p.check(ctx, t, deep(t)); err != nil {
			return p.failed(t, err)
		}
	}
	if p.out.Next == tiers.NoOffset {
		if err := p.restoreHoles(ctx); err != nil {
			return err
		}
		p.adviseOnHoles(ctx)
	}
	if p.reupload && p.Latest().Tiered {
		if err := p.CopyAll(ctx); err != nil && len(p.damage()) == 0 { // remaining damage makes it fail
			return err
		}
	}
	return nil
}

func (p *Pass) check(ctx context.Context, t verifyTarget, deep bool) error {
	v, drop := p.Latest.Pin()
	defer drop()
	switch {
	case v.Err != nil:
		return v.Err
	case t.row != nil && (deep || !p.accept) && v.ServesRow(*t.row):
		return p.checkRemote(ctx, v, *t.row, deep)
	case t.row == nil && deep && t.end > v.LocalLogStart && t.base < v.LocalLogEnd:
		return p.checkLocal(ctx, v, t.base)
	}
	return nil
}

func (p *Pass) repaired(r local.Range, how string) {
	p.out.Repairs = append(p.out.Repairs, fmt.Sprintf("[%d,%d): %s", r.From, r.To, how))
	p.Damage.log.Info("repaired a segment", "base_offset", r.From, "end_offset", r.To, "action", how)
}

func (p *Pass) checkLocal(ctx context.Context, v *view.View, base tiers.Offset) error {
	r := localRecords(v.Files, base, v.LocalLineage)
	p.out.Segments, p.out.Bytes = p.out.Segments+1, p.out.Bytes+r.size
	damage, found, err := r.inspect(ctx)
	if !fault.Interrupted(err) {
		p.Damage.SetLocal(r.offsets.From, r.offsets.To, damage)
	}
	if err != nil || !found.changed {
		return ctx.Err() // Damage lists any other error
	}
	return p.repairLocal(ctx, v, r, found)
}

// repairLocal replaces a local segment in which a scan has found damage.
func (p *Pass) repairLocal(ctx context.Context, v *view.View, r segmentRecords, found salvaged) (err error) {
	from, how := max(r.offsets.From, v.LogStart), "rewrote the local segment from its intact batches"
	seg, _ := v.Files.Holding(r.offsets.From)
	piece, _ := v.Index.Find(from, v.Readable())
	sameRange := !seg.Active && piece.Segment.Base == r.offsets.From && piece.End == r.offsets.To
	var completed bool
	if !sameRange && len(found.lost) > 0 {
		if completed, err = p.completeFromBucket(ctx, v, r); err != nil {
			return err
		}
	}
	// Replicas that are out of sync cannot take over, so the leader takes their batches. Those of a compacted
	// log may have been removed since.
	inBucket := completed || sameRange || piece.Segment.Generation > 0
	if p.accept && !p.replicated && !inBucket && !v.Compacted && len(found.lost) > 0 {
		r.others = append([]Source{Bucket(v, p.Cache)}, p.Replicas...)
		if found, err = r.salvage(ctx, nil); err != nil {
			return err
		}
	}
	switch {
	case completed:
		how = "restored the local segment from the bucket"
	case sameRange:
		if slices.ContainsFunc(p.damage(), func(d Damage) bool { return d.segment == piece.Segment.ID }) {
			return nil
		}
		r.ReaderAt, r.size, r.truncated = scanner.Open(ctx, p.Cache.Bucket(), piece.Segment), piece.Segment.Size, false
		how, err = "restored the local segment from the bucket", p.swapLocal(ctx, v, r, salvaged{})
	case v.WAL != nil && from >= v.WALStart:
		how, err = "recreating the local segment from the write-ahead log", p.Reconsolidate(ctx, v, r.offsets.From)
	case len(found.lost) > 0 && (!p.accept || p.replicated): // another copy may have the records
		return nil
	case len(found.lost) > 0 && (piece.Segment.Generation > 0 || slices.ContainsFunc(found.lost, v.PartlyUploaded)):
		return p.giveUpRemotely(ctx, v, found.lost)
	default:
		p.reupload, err = true, p.swapLocal(ctx, v, r, found)
	}
	if err == nil {
		p.Damage.SetLocal(r.offsets.From, r.offsets.To, nil)
		p.repaired(r.offsets, how)
	}
	return err
}

// giveUpRemotely fills the parts of lost that the bucket lacks too. It is used where a rewritten
// local segment would hide remote records or undo their compaction. Reads fall back to the bucket.
func (p *Pass) giveUpRemotely(ctx context.Context, v *view.View, lost []local.Range) error {
	for _, r := range lost {
		for _, h := range v.NotUploaded(r.From, r.To) {
			if err := p.fillHole(ctx, v, h); err != nil {
				return err
			}
		}
	}
	return nil
}

// swapLocal replaces a local segment by what can be salvaged of r.
func (p *Pass) swapLocal(ctx context.Context, v *view.View, r segmentRecords, found salvaged) error {
	if seg, _ := v.Files.Holding(r.offsets.From); seg.Active {
		if err := p.CloseActive(ctx, v); err != nil {
			return err
		}
		others := r.others
		r = localRecords(v.Files, seg.Base, v.LocalLineage) // includes the appends since the scan
		r.others = others
	}
	return r.rewrite(ctx, v, p.NewID(), found, func(c *local.Cleaned, _ *local.SegmentFiles) error {
		return p.giveUp(ctx, v, found.lost, func() error { return p.Swap(ctx, v, r.offsets.From, c) })
	})
}

func (p *Pass) checkRemote(ctx context.Context, v *view.View, row tiers.RemoteSegment, deep bool) error {
	p.out.Segments++
	var err error
	if !p.intact[row.ID] {
		err = p.probe(ctx, row, deep)
	}
	if deep && !errors.Is(err, upload.ErrGone) {
		p.out.Bytes += row.Size
	}
	switch {
	case err != nil && p.Latest().Err != nil: // the next leader may have deleted the segment
		return p.Latest().Err
	case err == nil || !p.Latest().Serves(row.ID):
		p.Damage.remove(func(d Damage) bool { return d.segment == row.ID })
		return nil
	case !fault.InObject(err):
		return err
	}
	p.Damage.AddRemote(row, tiers.NoOffset, err)
	p.damaged++
	if p.dryRun || !errors.Is(err, upload.ErrGone) && !errors.Is(err, remote.ErrChecksum) {
		return nil
	}
	return p.repairRemote(ctx, v, row)
}

// remoteRecords returns what the bucket has of the servedPart of a segment.
func (p *Pass) remoteRecords(
	ctx context.Context, v *view.View, row tiers.RemoteSegment,
) (r segmentRecords, part tiers.RemoteSegment, ok bool, err error) {
	if part, ok, err = p.servedPart(ctx, v, row); !ok {
		return r, part, false, err
	}
	bucket, offsets := p.Cache.Bucket(), local.Range{From: part.Base, To: part.End}
	object, err := bucket.Stat(ctx, remote.SegmentKey(row))
	if err != nil && !errors.Is(err, remote.ErrNotFound) && !errors.Is(err, remote.ErrChecksum) {
		return r, part, false, err
	}
	stored := row
	stored.Size = object.Size
	r = segmentRecords{
		ReaderAt: scanner.Open(ctx, bucket, stored), size: object.Size, offsets: offsets, lineage: v.Lineage,
		truncated: object.Size < row.Size, inputEnd: row.End,
	}
	r.aborted, err = abortedIn(ctx, p.Cache, row)
	r.aborted, r.indexed = abortedWithin(r.aborted, offsets), err == nil
	return r, part, true, nil
}

// repairRemote replaces a damaged remote segment by what is left of it and what the other copies
// have. The replacement keeps the generation, so it cannot outrank a later compaction.
func (p *Pass) repairRemote(ctx context.Context, v *view.View, row tiers.RemoteSegment) error {
	r, row, ok, err := p.remoteRecords(ctx, v, row)
	if errors.Is(err, errHeld) && !p.accept { // the damage stays reported, and the other segments are checked
		return nil
	}
	if !ok {
		return err
	}
	lostIndex := !r.indexed
	found, err := r.salvage(ctx, nil)
	if err != nil {
		return err
	}
	how, elsewhere := "rewrote the remote segment from its intact batches", row.End > v.LocalLogStart
	if row.Generation > 0 && row.End <= v.OutdatedEnd { // the local log cannot replace the rewrite
		elsewhere = false
	}
	if seg, _ := v.Files.Holding(row.Base); view.SameRecords(seg, row) {
		disk := localRecords(v.Files, row.Base, v.Lineage)
		onDisk, err := disk.salvage(ctx, nil)
		if elsewhere = err != nil; err == nil && onDisk.count() <= found.count() {
			r, found, how = disk, onDisk, "uploaded the local segment again to replace its remote copy"
		}
	}
	if len(found.lost) > 0 || !r.indexed {
		if r, found, err = p.completeFromCopies(ctx, v, row, r, found); err != nil {
			return err
		}
		if len(r.others) > 0 {
			how, elsewhere = "restored the remote segment from other copies of its records", false
		}
	}
	if len(found.lost) > 0 && (!p.accept || elsewhere || v.WAL != nil && row.End > v.WALStart) {
		return nil
	}
	if !r.indexed && !p.accept { // its aborted transactions are unknown, so it stays reported for a backup to restore
		return nil
	}
	if lostIndex && len(found.lost) > 0 {
		if found, err = p.restoreAborts(ctx, v, row, &r, found); err != nil {
			return err
		}
	}
	return p.replace(ctx, v, row, r, found, how)
}

// replace uploads what can be salvaged of r in the place of row.
func (p *Pass) replace(
	ctx context.Context, v *view.View, row tiers.RemoteSegment, r segmentRecords, found salvaged, how string,
) error {
	err := r.rewrite(ctx, v, p.NewID(), found, func(_ *local.Cleaned, f *local.SegmentFiles) (err error) {
		if f.Producers, err = p.producersAfter(ctx, v, row, r); err != nil {
			return err
		}
		return p.giveUp(ctx, v, found.lost, func() error { return p.Upload(ctx, v, row, f) })
	})
	if err == nil {
		p.repaired(r.offsets, how)
	}
	return err
}
