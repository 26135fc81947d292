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

// hidesRemote reports whether l is corrupt, because it excludes an uploaded record below first for which it has no
// other segment. Such a segment would be unreadable, and retention could delete it as discarded. That is correct if
// the log has evicted a later leader's records there, which the bucket has lost. It fails if nothing shows which holds.
func (s *state) hidesRemote(d Deps, l tiers.Lineage, first tiers.Offset) (bool, error) {
	if s.sealed() {
		return false, nil
	}
	if !s.id.inSync() {
		if tail, ok := plan.NewestSegment(s.index(), first); ok && tail.Epochs.EpochFor(first-1) > l.EpochFor(first) {
			return false, nil // the follower missed an epoch, and its first fetch truncates the log
		}
	}
	truth := remoteindex.Truth{Lineage: l, Start: s.id.LogStart, Bound: first}
	for row := range s.index().All() {
		_, at := remoteindex.SafeRange(row, truth)
		if row.State != tiers.CopyFinished || at >= min(row.End, first) {
			continue
		}
		if _, where := s.index().Find(at, truth); where != remoteindex.NoCover {
			continue
		}
		evicted, err := local.EvictedEpoch(d.FS, d.Dir, s.id.Gen, at)
		if err != nil {
			return false, tiers.E(tiers.StorageFailed, "open", s.place, "%w", err)
		}
		switch plan.JudgeExclusion(row.Epochs.EpochFor(at), l.EpochFor(at), evicted) {
		case plan.WronglyExcluded:
			return true, nil
		case plan.MaybeDiscarded:
			if excluded := lostAnywhere(ofExcludedUploads); !d.accepts(excluded) {
				return false, refuse(s.undecidedExclusion(d, at), excluded)
			}
		case plan.RightlyExcluded:
		}
	}
	return false, nil
}

func (s *state) undecidedExclusion(d Deps, at tiers.Offset) error {
	remedy := "If the bucket has lost a later segment, restore that or run `strandline topic reopen --accept-loss`. " +
		"Otherwise the file is corrupt: delete it, and run `strandline topic reopen`"
	if !s.id.Leads() {
		remedy = "Once the leader is online, stop this node and move that directory away, to copy the log again"
	}
	return tiers.E(tiers.StorageFailed, "open", s.place, "at offset %d, the bucket has only records that the file "+
		"leader-epoch-checkpoint under %s shows as discarded, and no checksum confirms that file. %s", at, d.Dir, remedy)
}
