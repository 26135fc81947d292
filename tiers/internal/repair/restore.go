package repair

// Repairs that take batches from other copies. Compaction and erasure make copies differ, and a
// repair must not bring back what they removed. In such a log, a remote segment is therefore restored
// only with its recorded checksum, and offsets without a segment are restored only during a recovery or
// after a rollback.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// absent describes offsets of which no byte is left, so that all of them come from the other copies.
func absent(v *view.View, offsets local.Range, others ...Source) segmentRecords {
	return segmentRecords{
		ReaderAt: strings.NewReader(""), offsets: offsets, lineage: v.Lineage, start: v.LogStart,
		truncated: true, indexed: true, others: others,
	}
}

// completeFromCopies adds to r, the remains of a remote segment, what the replicas' disks and the segments that overlap
// it have. It returns r and found unchanged if they have nothing better.
func (p *Pass) completeFromCopies(
	ctx context.Context, v *view.View, row tiers.RemoteSegment, r segmentRecords, found salvaged,
) (_ segmentRecords, _ salvaged, unknown error) {
	copies, trusted := slices.Concat([]Source{Disk(v)}, p.Replicas, p.overlapping(v, row)), !v.Compacted
	if !trusted && r.endsDiscarded() && row.Base >= v.OutdatedEnd { // no checksum applies, but this disk is up to date
		copies, trusted = copies[:1], true
	}
	// A merged segment has every batch of its sources. Its topic may have been compacted before, so those are
	// taken only with its checksum, or in place of a loss.
	if row.Generation == 0 || !v.Compacted {
		merged := r
		if !r.indexed { // only the other copies know the aborted transactions
			merged = absent(v, r.offsets)
		}
		merged.others, merged.lineage, merged.start = copies, row.Epochs, v.LogStart
		got, err := merged.salvage(ctx, nil)
		better := (got.count() < found.count() || got.count() == 0) && (row.Generation == 0 || p.accept)
		if err == nil && (got.equals(row) || better && trusted) {
			r, found = merged, got
			if got.count() == 0 {
				return r, found, nil
			}
		}
		unknown = err
	}
	for _, source := range copies {
		same := copyOn(source, v, r.offsets, row.Epochs)
		got, err := same.salvage(ctx, nil)
		if err == nil && got.equals(row) {
			return same, got, nil
		}
		unknown = cmp.Or(unknown, err)
	}
	return r, found, unknown
}

// copyOn is what one disk has of a segment, which may be compacted.
func copyOn(disk Source, v *view.View, offsets local.Range, epochs tiers.Lineage) segmentRecords {
	r := absent(v, offsets, disk)
	r.sparse, r.lineage = true, epochs
	return r
}

// OnDisk reports whether the local log of v has exactly the content that was uploaded for row. Unless whole is
// set, the log lacks some of its records or cannot be read, and so may only seem to differ.
func OnDisk(ctx context.Context, v *view.View, row tiers.RemoteSegment) (same, whole bool) {
	offsets := local.Range{From: row.Base, To: row.End}
	if got, err := copyOn(Disk(v), v, offsets, row.Epochs).salvage(ctx, nil); err == nil && got.equals(row) {
		return true, true
	}
	dense := absent(v, offsets, Disk(v))
	dense.lineage = row.Epochs
	got, err := dense.salvage(ctx, nil)
	return false, err == nil && got.count() == 0 && !got.thinned
}

// equals reports whether the output is the content that was uploaded for row.
func (s salvaged) equals(row tiers.RemoteSegment) bool {
	return s.size == row.Size && s.crc == row.CRC32C
}

// completeFromBucket restores a corrupt local segment, if the bucket has every batch that it lacks.
func (p *Pass) completeFromBucket(ctx context.Context, v *view.View, r segmentRecords) (restored bool, err error) {
	if r.offsets.From < v.OutdatedEnd { // it is about to be evicted
		return false, nil
	}
	r.others = []Source{Bucket(v, p.Cache)}
	found, err := r.salvage(ctx, nil)
	if err != nil || len(found.lost) > 0 {
		return false, err
	}
	return true, p.swapLocal(ctx, v, r, found)
}

// restoreHoles copies the offsets that neither the bucket nor this disk has from the other replicas.
func (p *Pass) restoreHoles(ctx context.Context) error {
	for more := len(p.Replicas) > 0; more; {
		var err error
		v, drop := p.Latest.Pin()
		switch {
		case v.Err != nil || v.Compacted && !p.Recovering || !v.IndexComplete:
			more = false
		case v.Leads && v.Tiered:
			more, err = p.uploadHole(ctx, v)
		default:
			more, err = p.prependSegment(ctx, v)
		}
		drop()
		if err != nil {
			return err
		}
	}
	return nil
}

// HoleCopies describes the running replicas that may have records in a hole which restoreHoles has left.
type HoleCopies struct {
	Held     bool           // there is such a replica
	Blocking []tiers.NodeID // those that could lead, or could not keep a copy; the hole stays while they run
	Advice   string         // how to keep the records of one of them
}

func (p *Pass) copiesOf(ctx context.Context, v *view.View, hole local.Range) (HoleCopies, error) {
	if len(p.Replicas) == 0 {
		return HoleCopies{}, nil
	}
	return p.HoleCopies(ctx, v, hole)
}

// adviseOnHoles adds to the reported damage how to keep the records that the other replicas have.
func (p *Pass) adviseOnHoles(ctx context.Context) {
	v, advice := p.Latest(), map[local.Range]string{}
	for _, hole := range v.Holes() {
		copies, err := p.copiesOf(ctx, v, hole)
		if err != nil { // the hole is reported in any case
			copies.Advice = fmt.Sprint("it is unknown what the other replicas have there: ", err)
		}
		advice[hole] = copies.Advice
	}
	p.Damage.holeAdvice.Store(&advice)
}

// uploadHole uploads the first run of a hole that one segment of a replica has, if there is one.
func (p *Pass) uploadHole(ctx context.Context, v *view.View) (restored bool, unknown error) {
	for _, hole := range v.Holes() {
		for _, replica := range p.Replicas {
			r, found, err := firstRun(ctx, v, hole, replica)
			if err != nil || r.offsets.From >= r.offsets.To {
				unknown = cmp.Or(unknown, err)
				continue
			}
			if changed, err := p.indexRun(ctx, v, &r, found); changed || err != nil {
				return true, err
			}
			row := tiers.RemoteSegment{Base: r.offsets.From, End: r.offsets.To}
			row.Epochs = plan.SegmentLineage(v.Lineage, row.Base, row.End)
			return true, p.replace(ctx, v, row, r, found, "uploaded the records from another replica's disk")
		}
	}
	return false, unknown
}

// CopyFromReplicas passes all of the offsets to store, as segments that it reads from the replicas. It serves a
// partition that is not open yet, so v needs only the files and the lineage.
func CopyFromReplicas(
	ctx context.Context, v *view.View, offsets local.Range, replicas []Source, newID func() tiers.SegmentID,
	store func(like tiers.RemoteSegment, f *local.SegmentFiles) error,
) error {
	for offsets.From < offsets.To {
		var run segmentRecords
		unknown := errors.New("it is no longer available")
		for _, replica := range replicas {
			r, _, err := firstRun(ctx, v, offsets, replica)
			if err == nil && r.offsets.From == offsets.From && r.offsets.To > run.offsets.To {
				run = r
			}
			unknown = cmp.Or(err, unknown)
		}
		if run.offsets.To <= offsets.From {
			return tiers.E(tiers.Other, "", "", "copy offset %d from another replica: %w; repeat this command",
				offsets.From, unknown)
		}
		like := tiers.RemoteSegment{Base: run.offsets.From, End: run.offsets.To}
		like.Epochs = plan.SegmentLineage(v.Lineage, like.Base, like.End)
		err := run.rewrite(ctx, v, newID(), salvaged{}, func(_ *local.Cleaned, f *local.SegmentFiles) error {
			f.Producers = producersOnDisks(ctx, replicas, like) // a gap that follows must end their transactions
			return store(like, f)
		})
		if err != nil {
			return err
		}
		offsets.From = like.End
	}
	return nil
}

// firstRun returns the first intact offsets that a replica has of a hole, within one of its segments.
func firstRun(ctx context.Context, v *view.View, hole local.Range, replica Source) (segmentRecords, salvaged, error) {
	page, err := replica(ctx, hole)
	run := local.Range{From: max(hole.From, page.Segment.From), To: min(hole.To, page.Segment.To)}
	for err == nil && run.From < run.To {
		var found salvaged
		r := absent(v, run, replica)
		switch found, err = r.salvage(ctx, nil); {
		case len(found.lost) == 0:
			return r, found, err
		case found.lost[0].From == run.From:
			run.From = found.lost[0].To
		default:
			run.To = found.lost[0].From
		}
	}
	return segmentRecords{}, salvaged{}, err
}

// lastRun returns the offsets at the end of a range that the replicas have without a gap.
func lastRun(ctx context.Context, v *view.View, run local.Range, replicas []Source) (segmentRecords, salvaged, error) {
	for run.From < run.To {
		r := absent(v, run, replicas...)
		found, err := r.salvage(ctx, nil)
		if err != nil || len(found.lost) == 0 {
			return r, found, err
		}
		run.From = found.lost[len(found.lost)-1].To
	}
	return segmentRecords{}, salvaged{}, nil
}

// prependSegment restores the records that precede the local log, back to a replica's segment boundary or a gap.
func (p *Pass) prependSegment(ctx context.Context, v *view.View) (restored bool, unknown error) {
	end := v.Files.Start()
	if v.WAL != nil || end <= v.LogStart || v.Uploaded(end-1, end) {
		return false, nil
	}
	for _, replica := range p.Replicas {
		page, err := replica(ctx, local.Range{From: end - 1, To: end})
		if err != nil || page.Segment.To < end {
			unknown = cmp.Or(unknown, err)
			continue
		}
		r, found, err := lastRun(ctx, v, local.Range{From: page.Segment.From, To: end}, p.Replicas)
		if err != nil || r.offsets.From >= r.offsets.To {
			unknown = cmp.Or(unknown, err)
			continue
		}
		if found.transactional { // otherwise a repair of the disk does not depend on the bucket
			if changed, err := p.indexRun(ctx, v, &r, found); changed || err != nil {
				return true, err
			}
		}
		err = r.rewrite(ctx, v, p.NewID(), found, func(c *local.Cleaned, _ *local.SegmentFiles) error {
			return p.Prepend(ctx, v, c)
		})
		if err == nil {
			p.repaired(r.offsets, "restored the missing local segment from another replica")
		}
		return true, err
	}
	return false, unknown
}

// Suspects are the objects of a partition that a listing of the bucket lacked.
type Suspects struct {
	Segments []tiers.SegmentID // in offset order
	WAL      bool              // some of its WAL objects
	DryRun   bool              // report damage without repairing it
}

// Checked is the result of checking objects that a listing of the bucket lacked.
type Checked struct {
	Damaged int      // segments and ranges of the WAL whose objects are really missing or damaged
	Repairs []string // one for each of them that was repaired
}

// CheckSegments checks some remote segments, and repairs them unless dryRun is set. It ignores those
// that the log no longer uses. One failed repair does not prevent the others.
func (p *Pass) CheckSegments(ctx context.Context, ids []tiers.SegmentID, dryRun bool) (Checked, error) {
	const maxFailures = 10
	if err := p.Admit(p.Latest()); err != nil {
		return Checked{}, err
	}
	p.dryRun = dryRun
	var errs []error
	for _, id := range slices.Backward(ids) { // the newest are the most likely to be on a disk
		row, ok := p.Latest().Index.Get(id)
		if !ok || len(errs) == maxFailures {
			continue
		}
		if err := p.check(ctx, verifyTarget{row.Base, row.End, &row, row.Size}, false); err != nil {
			errs = append(errs, err)
		}
	}
	return Checked{p.damaged, p.out.Repairs}, errors.Join(errs...)
}
