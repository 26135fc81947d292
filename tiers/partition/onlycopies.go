package partition

// A leader whose disk is an outdated copy replaces its log by an empty one that follows the bucket's. If the bucket has
// lost some of the local records, the leader stores them while it opens, because no repair could find them later (R25).

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// lostCopy is a range of local records that the bucket lacks.
type lostCopy struct {
	local.Range
	row *tiers.RemoteSegment // whose objects are missing or damaged; nil if the offsets have no row
}

func (c lostCopy) loss() loss {
	if c.row == nil {
		return lostRecords(c.From, c.To)
	}
	return lostRecords(c.row.Base, c.row.End)
}

// findLostCopies verifies the remote copies of the local records of a log, as far as they lie below end.
func (s *state) findLostCopies(o opening, log remoteindex.Truth, end tiers.Offset) (lost []lostCopy, _ error) {
	for offsets, row := range view.Uploads(s.index(), log, max(log.Start, s.local.LocalLogStart()), end) {
		if row == nil {
			if err := s.catalog.Invalid(); err != nil { // an invalid row may have these offsets
				return nil, err
			}
			lost = append(lost, lostCopy{offsets, nil})
		} else if err := s.verifyCopies(o, offsets.From, offsets.To, log); errors.Is(err, upload.ErrGone) {
			lost = append(lost, lostCopy{offsets, row})
		} else if err != nil {
			return nil, err
		}
	}
	return lost, nil
}

// storeOnlyCopies replaces lost copies by what this disk and the other replicas have. If any remain, it refuses until
// their loss is accepted, and then sets the local log aside.
func (s *state) storeOnlyCopies(o opening, log remoteindex.Truth, lost []lostCopy) (err error) {
	if len(lost) == 0 {
		return nil
	}
	if err := s.local.Roll(); err != nil {
		return err
	}
	r := rescue{o, log, view.NewFiles(s.local.Snapshot())}
	defer r.files.Drop()
	r.deps.Outside = nil // all of it runs outside
	o.outside(func() { err = s.replaceLostCopies(r, lost) })
	if err != nil {
		return err
	}
	left, err := s.findLostCopies(o, log, min(lost[len(lost)-1].To, s.local.LogEnd()))
	if err != nil || len(left) == 0 {
		return err
	}
	var losses []loss
	for _, c := range left {
		losses = append(losses, c.loss())
	}
	if slices.ContainsFunc(losses, func(l loss) bool { return !o.deps.accepts(l) }) {
		return refuse(tiers.E(tiers.StorageFailed, "", "", "the local log is behind the bucket, which has lost segments "+
			"in offsets [%d,%d), and no running replica has a complete and current copy of them: start all replicas, "+
			"restore the objects, or run `strandline topic reopen TOPIC --accept-loss`, which uploads or sets aside what "+
			"this disk has",
			losses[0].offsets.From, losses[len(losses)-1].offsets.To), losses...)
	}
	s.log.Error("setting aside an outdated local log, because some of its records cannot replace their lost uploads",
		"from_offset", left[0].From, "end_offset", left[len(left)-1].To)
	return s.saveAndTruncate(s.local.LocalLogStart())
}

// storeBeforeRebuild is storeOnlyCopies for a sealed leader whose log ends before the WAL starts. It reports whether
// the local log may then be deleted. An earlier hole does not matter, since the open leader can repair that.
func (s *state) storeBeforeRebuild(o opening, keep bool) (dispensable bool, _ error) {
	disk, log := s.onDisk(), s.authority().Whole()
	follows := func(hole seal.Range) bool { return hole.From >= disk.End }
	if !keep || disk.From >= disk.End || disk.End >= s.walStart() ||
		slices.ContainsFunc(replication.Missing(s.bucketTiers(), disk, keep), follows) {
		return false, nil // the rebuild deletes no record, or refuses
	}
	lost, err := s.findLostCopies(o, log, disk.End)
	if err == nil {
		err = s.storeOnlyCopies(o, log, lost)
	}
	if _, refused := errors.AsType[*refusal](err); refused { // a replica with a longer log can take over
		return false, &seal.LostSegmentError{WALStart: s.walStart(), Err: err}
	}
	if err == nil && len(lost) > 0 {
		err = s.fillAcceptedLoss(o, keep) // in case the log was set aside
	}
	return err == nil, err
}

// rescue is an opening that stores the records of an outdated local log.
type rescue struct {
	opening
	log   remoteindex.Truth // which the bucket continues
	files *view.Files
}

// replaceLostCopies replaces each copy as far as it can.
func (s *state) replaceLostCopies(r rescue, lost []lostCopy) error {
	if err := (tools{may: r.deps.MayDelete}).mayDelete(r.ctx); err != nil { // a rebuild would prefer the new objects
		return err
	}
	for _, c := range lost {
		replace := s.repairLostSegment
		if c.row == nil {
			replace = s.uploadHole
		}
		if err := replace(r, c); err != nil {
			return tiers.E(tiers.KindOf(err), "", "", "upload offsets [%d,%d), which the bucket has lost: %w",
				c.From, c.To, err)
		}
	}
	return nil
}

func (s *state) repairLostSegment(r rescue, c lostCopy) error {
	retention := s.config.Retention
	p := &repair.Pass{
		Uploader: openingUploader{
			recordLoss: func(lost []local.Range) error {
				return r.deps.recordLoss(r.ctx, s.id, r.log.Lineage, s.compacted(), lost...)
			},
			upload: func(like tiers.RemoteSegment, f *local.SegmentFiles) error { return s.uploadRescued(r, like, f) },
		},
		Latest: func() *view.View { return s.rescueView(r) }, Damage: s.damage, Cache: r.deps.Cache, NewID: s.newID,
		Replicas: r.deps.otherDisks(s.id), Held: retention.LegalHold || retention.Suspended,
	}
	// A legal hold keeps corrupt objects unchanged. In a compacted log, the repair would give up outdated records
	// without setting them aside.
	return p.RepairSegment(r.ctx, *c.row, r.deps.accepts(c.loss()) && !retention.LegalHold && !s.compacted())
}

// uploadHole uploads the intact local segments of offsets without a row, as far as they belong to the bucket's log.
func (s *state) uploadHole(r rescue, c lostCopy) error {
	if s.compacted() && !r.deps.restoresCompacted(s.tiered()) {
		return nil
	}
	end := remoteindex.Agree(s.local.Lineage(), r.log.Lineage, c.From, c.To)
	for _, seg := range r.files.Segments() {
		part := local.Range{From: max(seg.Base, c.From), To: min(seg.Next, end)}
		if part.From >= part.To {
			continue
		}
		if part.From == r.log.Start { // which can lie inside a batch
			part.From = seg.Base
		}
		f, err := r.files.FilesOf(part)
		if tiers.KindOf(err) == tiers.CorruptMessage {
			continue
		}
		if err != nil {
			return err
		}
		epochs := plan.SegmentLineage(r.log.Lineage, part.From, part.To)
		if err := s.uploadRescued(r, tiers.RemoteSegment{Base: part.From, End: part.To, Epochs: epochs}, f); err != nil {
			return err
		}
	}
	return nil
}

func (s *state) uploadRescued(r rescue, like tiers.RemoteSegment, f *local.SegmentFiles) error {
	s.log.Warn("uploading records of an outdated local log, because the bucket has lost them",
		"base_offset", like.Base, "end_offset", like.End)
	return s.uploadWhileOpening(r.opening, r.log.Lineage, like, f)
}

// rescueView describes the bucket's log, beside the outdated files.
func (s *state) rescueView(r rescue) *view.View {
	start, end := r.log.Start, r.log.Bound
	v := &view.View{
		LogStart: start, LocalLogStart: max(start, s.local.LocalLogStart()), RemoteEnd: s.index().Coverage(r.log),
		LastStable: end, HighWatermark: end, LogEnd: end,
		Lineage: r.log.Lineage, Start: start, Committed: end, End: end, Sealed: s.sealed(),
		Place: s.place, Epoch: s.id.Epoch, Leads: true, Compacted: s.compacted(),
		Files: r.files, LocalLineage: s.local.Lineage(), LocalLogEnd: s.local.LogEnd(),
		Index: s.index(), IndexComplete: s.catalog.Invalid() == nil, WAL: s.wal.log, WALStart: s.wal.status.Start,
	}
	v.OutdatedEnd = view.OutdatedEnd(v.Index, v.Authority, r.files.Segments(), v.LocalLogStart, noLimit)
	return v
}

// openingUploader implements repair.Uploader for a leader that has no loop yet.
type openingUploader struct {
	recordLoss func([]local.Range) error
	upload     func(tiers.RemoteSegment, *local.SegmentFiles) error
}

func (openingUploader) Admit(*view.View) error { return nil }

func (u openingUploader) RecordLoss(_ context.Context, _ *view.View, lost ...local.Range) error {
	return u.recordLoss(lost)
}

func (u openingUploader) Upload(
	_ context.Context, _ *view.View, like tiers.RemoteSegment, f *local.SegmentFiles,
) error {
	return u.upload(like, f)
}
