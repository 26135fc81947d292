package partition

// Before a leader deletes the unfinished uploads of its predecessors, it finishes those that have records which it
// lacks (R21). It does not open while the bucket cannot show what they have stored.

import (
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// finishUploadsAfter finishes the uploads that continue a classic leader's log.
func (s *state) finishUploadsAfter(o opening, log plan.LocalLog) error {
	if !s.id.Leads() {
		return nil
	}
	return s.finishUploads(o, plan.InterruptedTails(s.index(), s.id.LogStart, log))
}

// finishUploadsWithin finishes the uploads with records of a leader's log that its disk lacks. Even those in the WAL
// count, because its objects may be lost. keep means that the local log stays.
func (s *state) finishUploadsWithin(o opening, keep bool) error {
	lacking := []plan.Range{{End: noLimit}}
	if keep {
		lacking = []plan.Range{{End: s.local.LocalLogStart()}, {From: s.local.LogEnd(), End: noLimit}}
	}
	for _, d := range s.damage.Lost() {
		lacking = append(lacking, plan.Range{From: d.From, End: d.To})
	}
	return s.finishUploads(o, s.interruptedIn(lacking))
}

func (s *state) interruptedIn(lacking []plan.Range) []tiers.RemoteSegment {
	a := s.authority()
	return plan.InterruptedIn(s.index(), a.Between(max(a.Start, s.id.LogStart), a.End), lacking)
}

// releaseDamagedUploads resumes the deletion of those whose offsets are in finished segments, or have expired.
func (s *state) releaseDamagedUploads() {
	if s.catalog.Spares() {
		s.catalog.SpareOnly(s.interruptedIn([]plan.Range{{End: noLimit}}))
	}
}

func (s *state) finishUploads(o opening, rows []tiers.RemoteSegment) error {
	for _, row := range rows {
		if o.deps.Cache == nil && o.deps.accepts(lostRecords(row.Base, row.End)) {
			continue
		}
		finished, err := s.completeObjects(o, row)
		switch {
		case err == nil:
			err = s.finishRow(o, finished)
		case errors.Is(err, upload.ErrNotStored):
			s.giveUpUpload(row)
			continue
		case s.isSafeInWAL(o, row):
			continue
		case errors.Is(err, upload.ErrGone):
			s.noteDamagedUpload(o, row, err)
			continue
		}
		if err != nil {
			return tiers.E(tiers.KindOf(err), "", "", "offsets [%d,%d) are not on this disk, so the partition opens only once "+
				"the leader can finish their interrupted upload: %w", row.Base, row.End, err)
		}
	}
	return nil
}

// noteDamagedUpload keeps the offsets of an upload, and its objects, which may be the last copy of some batches.
func (s *state) noteDamagedUpload(o opening, row tiers.RemoteSegment, cause error) {
	s.log.Error("an interrupted upload with records that this disk lacks is damaged",
		"base_offset", row.Base, "end_offset", row.End, "key", remote.SegmentKey(row), "err", cause)
	if row.End > s.damagedUpload.End {
		s.damagedUpload = row
	}
	if !o.deps.accepts(lostRecords(row.End-1, row.End)) { // a refusal names only the offsets beyond the log
		s.catalog.Spare(row.ID)
	}
}

// salvageUpload continues a classic log with the intact batches of its damaged upload, and gives up the offsets between
// them. The operator must have accepted the loss.
func (s *state) salvageUpload(o opening) error {
	row, end := s.damagedUpload, s.local.LogEnd()
	if end < row.Base || end >= row.End || s.lostUploadEnd(o) != row.End ||
		remoteindex.Agree(s.local.Lineage(), row.Epochs, row.Base, end) < end {
		return nil
	}
	lostEnd := row.Base // other offsets without a batch were compacted away
	keep := func(h batch.Header, records []byte) error {
		if h.BaseOffset < s.local.LogEnd() {
			return nil
		}
		if lostEnd > s.local.LogEnd() {
			if err := s.extendOverLoss(o, row.Epochs, lostEnd, s.appendGapWithMarkers); err != nil {
				return err
			}
		}
		for _, removed := range upload.SplitGap(row.Epochs, s.local.LogEnd(), h.BaseOffset) {
			if err := s.appendStamped(removed.Batch()); err != nil {
				return err
			}
		}
		batch.Stamp(records, h.BaseOffset, row.Epochs.EpochFor(h.BaseOffset)) // no checksum covers the epoch
		return s.appendStamped(records)
	}
	return upload.Salvage(o.ctx, o.deps.Cache.Bucket(), row, keep, func(lost local.Range) error {
		lostEnd = lost.To
		return nil
	})
}

func (s *state) finishRow(o opening, row tiers.RemoteSegment) (err error) {
	o.outside(func() { err = o.deps.Registry.CopyFinished(o.ctx, s.fence(), row) })
	if err != nil {
		return err
	}
	s.log.Warn("finished an interrupted upload, because this disk lacks its records",
		"base_offset", row.Base, "end_offset", row.End, "segment_id", row.ID)
	return s.catalog.Finish(row)
}

// giveUpUpload records that a classic leader in a cluster continues without an upload, whose request may still be on
// its way. A later recovery would take that orphan for the end of the log.
func (s *state) giveUpUpload(row tiers.RemoteSegment) {
	if s.local == nil { // catchUp finds the upload again, once the log is open
		return
	}
	if s.sealed() || s.id.alone() || row.End <= s.local.LogEnd() {
		return
	}
	s.continued.GaveUp = row.ID
	if err := s.local.SetContinuationCheckpoint(s.continued); err != nil { // a log on a full disk must open
		s.log.Warn("failed to record that an interrupted upload was given up", "err", err)
	}
}

// isSafeInWAL reports whether the WAL is proven to have the records of an upload, which is then not needed.
func (s *state) isSafeInWAL(o opening, row tiers.RemoteSegment) bool {
	if max(row.Base, s.id.LogStart) < s.walStart() {
		return false
	}
	lacks, err := s.walLacks(o, row.Base, row.End)
	return err == nil && !lacks
}

// completeObjects returns the finished row of an upload, and writes its metadata object if that is missing.
func (s *state) completeObjects(o opening, row tiers.RemoteSegment) (_ tiers.RemoteSegment, err error) {
	if o.deps.Cache == nil {
		err := tiers.E(tiers.RemoteUnavailable, "", "", "this node was started without a bucket: configure the "+
			"bucket setting and restart it, or give them up with `strandline topic reopen TOPIC --accept-loss`")
		return row, refuse(err, lostRecords(row.Base, row.End))
	}
	bucket := o.deps.Cache.Bucket()
	o.outside(func() { row, err = upload.Stored(o.ctx, bucket, row) })
	if err != nil || row.MetaSize > 0 {
		return row, err
	}
	others := s.uploads(o)
	seg := upload.Segment{Row: row, Lineage: others.LineageBelow(row), Cluster: s.cluster, Name: s.id.Name}
	if others.err != nil {
		return row, others.err
	}
	log := remoteindex.Truth{Lineage: seg.Lineage, Start: s.id.LogStart, Bound: row.End}
	producers, err := s.producersBefore(o, log, row.Base)
	if err == nil {
		o.outside(func() { err = seg.Describe(o.ctx, bucket, producers.Producers) })
	}
	return seg.Row, err
}

// CheckInterrupted reports whether an unfinished upload has stored an object, and whether a leader can finish it.
func CheckInterrupted(ctx context.Context, b remote.Bucket, row tiers.RemoteSegment) (stored, intact bool, err error) {
	row, err = upload.Stored(ctx, b, row)
	if err == nil && row.MetaSize == 0 {
		producers, _ := local.LoadProducers("", nil, time.Time{}) // an empty snapshot is valid
		_, err = upload.ScanStored(ctx, b, row, producers)
	}
	switch {
	case errors.Is(err, upload.ErrNotStored):
		return false, false, nil
	case errors.Is(err, upload.ErrGone):
		return true, false, nil
	}
	return true, err == nil, err
}
