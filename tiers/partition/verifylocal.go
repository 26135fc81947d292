package partition

// At open, local segments are verified against their remote copies. Segments removed or modified
// externally are served from the bucket. If that is impossible, the partition does not open:
// offsets are never skipped silently.

import (
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// verifyLocalSegments discards local segments that differ from their remote copies, and all
// earlier ones. Replicas roll independently, so other replicas' uploads are not compared.
func (s *state) verifyLocalSegments(o opening) error {
	if !s.id.alone() {
		return nil
	}
	truth := s.authority().Whole()
	below, why := plan.Mistrust(view.LocalFacts(s.local.Segments()), s.wholeCopies(), truth)
	if below == 0 {
		return nil
	}
	if cover := s.index().Coverage(s.authority().Between(max(truth.Start, s.local.LocalLogStart()), truth.Bound)); cover < below {
		return tiers.E(tiers.StorageFailed, "open", s.place,
			"%s: files of the partition were removed or replaced, and the bucket has the log only up to offset %d: restore the files", why, cover)
	}
	if err := s.checkRemoteKept(why, below); err != nil {
		return err
	}
	if err := s.verifyCopies(o, s.local.LocalLogStart(), below, truth); err != nil {
		return tiers.E(tiers.KindOf(err), "open", s.place, "%s: local segments are kept because verifying their remote copies failed: restore the files or the objects: %w", why, err)
	}
	s.log.Warn("local segments differ from their remote copies; discarding them and reading from the bucket", "discard_below_offset", below, "reason", why)
	s.incarnation++
	if err := s.local.DropBefore(below); err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "%w", err)
	}
	return nil
}

// checkRemoteKept returns an error if the offsets below end would exist only in a bucket whose data
// is pending deletion (remotedisable.go). That deletion would remove their last copy.
func (s *state) checkRemoteKept(why string, end tiers.Offset) error {
	if s.config.Remote || !s.config.Retention.ForgetRemote || end <= s.id.LogStart {
		return nil
	}
	return tiers.E(tiers.StorageFailed, "open", s.place,
		"%s: records below offset %d are in the bucket only, and are pending deletion because remote storage was "+
			"disabled: restore the local segment files, or set remote.storage.enable=true for the topic, then run `strandline topic "+
			"reopen`", why, end)
}

// checkRows rejects rows that are older than the local log. Only uploaded segments are evicted,
// so if the row shows an unfinished upload, cleanup could delete the only copy. The exception is a
// corrupt segment: its uploads fail, and eviction keeps its file.
func (s *state) checkRows() error {
	if !s.id.alone() {
		return nil
	}
	start, begins := max(s.authority().Start, s.id.LogStart), s.local.LocalLogStart()
	for row := range s.index().All() {
		from, end := max(row.Base, start), min(row.End, begins)
		if row.State != tiers.CopyStarted || from >= end {
			continue
		}
		if s.index().Coverage(s.authority().Between(from, end)) < end && !s.local.IsSetAside(row.Base) {
			return tiers.E(tiers.StorageFailed, "open", s.place,
				"offsets [%d,%d) were evicted from disk, but their upload is not recorded: the control database is older than the "+
					"local log; stop the node and run `strandline recover`", from, end)
		}
	}
	return nil
}

// discarded reports whether a checksum confirms that l has a later epoch than a segment at an evicted offset.
func (s *state) discarded(d Deps, l tiers.Lineage, row tiers.RemoteSegment, at tiers.Offset) bool {
	evicted, err := local.EvictedEpochs(d.FS, d.Dir, s.id.Gen)
	return err == nil && evicted.EpochFor(at) == l.EpochFor(at) && row.Epochs.EpochFor(at) < l.EpochFor(at)
}

// hidesRemote reports whether l excludes an uploaded record below first for which it has no other
// segment. Such a segment would be unreadable, and retention could delete it as discarded. That is correct if the log
// has evicted a later leader's records there, which the bucket has lost.
func (s *state) hidesRemote(d Deps, l tiers.Lineage, first tiers.Offset) bool {
	if s.sealed() {
		return false
	}
	if !s.id.inSync() {
		if tail, ok := plan.NewestSegment(s.index(), first); ok && tail.Epochs.EpochFor(first-1) > l.EpochFor(first) {
			return false // the follower missed an epoch, and its first fetch truncates the log
		}
	}
	truth := remoteindex.Truth{Lineage: l, Start: s.id.LogStart, Bound: first}
	for row := range s.index().All() {
		if _, end := remoteindex.SafeRange(row, truth); row.State == tiers.CopyFinished && end < min(row.End, first) {
			if _, where := s.index().Find(end, truth); where == remoteindex.NoCover && !s.discarded(d, l, row, end) {
				return true
			}
		}
	}
	return false
}
