package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

// HistoryCheck compares a data directory with the source of a rebuild in place.
type HistoryCheck struct {
	files fsys.FS
	dir   string
	// keepsLogs means that the rebuild sets none aside, because it uses none, or because replicas compare theirs.
	keepsLogs bool
	refusal   func(found rebuild.History) error
}

// NewHistoryCheck returns the check of a single node's rebuild in place.
func NewHistoryCheck(files fsys.FS, dir string, source remote.Bucket) HistoryCheck {
	return HistoryCheck{files: files, dir: dir, refusal: func(found rebuild.History) error {
		own, err := ReadHistory(files, dir)
		instances, _ := ReadStarts(files, dir) // a corrupt file proves as little as a missing one
		order := uncheckedPart(own, instances, found.Claim).Against(found.Claim, found.Progress)
		if order.KeepsApart() {
			return stale.Diverged("rebuild", order, dir, source.String(), "rebuild without --in-place")
		}
		if order == compare.Unknown {
			found.Note(fmt.Sprintf(unplacedNote, source))
		}
		return err
	}}
}

// NewClusterHistoryCheck returns the check of a cluster's rebuild in place. It only adds notes, because dir is at most
// one of the cluster's directories, and each node checks its own when it starts.
func NewClusterHistoryCheck(files fsys.FS, dir string, source remote.Bucket) HistoryCheck {
	return HistoryCheck{keepsLogs: true, refusal: func(found rebuild.History) error {
		own, err := ReadHistory(files, dir)
		switch order := own.Against(found.Claim, found.Progress); {
		case err != nil:
			found.Note(fmt.Sprintf("it is unknown whether %s has diverged from %s: %v", dir, source, err))
		case order == compare.Unknown:
			found.Note(fmt.Sprintf(unplacedNote, source))
		case order.KeepsApart():
			has := map[bool]string{true: "has", false: "may have"}[order == compare.Diverged]
			found.Note(fmt.Sprintf("the data directory %s %s diverged from %s, so the two may have different records at "+
				"the same offsets: move it away, and start its node with an empty one; if no node keeps its directory, "+
				"run `strandline recover` before you start them", dir, has, source))
		}
		return nil
	}}
}

// HistoryCheck returns the check of a recovery. The segments that the rebuild finds can show a divergence that the
// survey has missed.
func (s *Survey) HistoryCheck() HistoryCheck {
	refusal := func(found rebuild.History) error {
		src := s.sourceOf(Choose(s.Facts))
		if left := s.findDiverged(src, found.Claim, found.Progress); left.order.KeepsApart() {
			return s.diverged(left, src)
		}
		return nil
	}
	return HistoryCheck{files: s.site.FS, dir: s.site.Dir, keepsLogs: s.Shared || !s.hasOwnState(), refusal: refusal}
}

// Run is a rebuild.Options.CheckHistory.
func (c HistoryCheck) Run(ctx context.Context, found rebuild.History) (logs rebuild.SuspectLogs, _ error) {
	if err := c.refusal(found); err != nil || c.keepsLogs {
		return logs, err
	}
	own, err := ReadHistory(c.files, c.dir)
	if err != nil {
		return logs, err
	}
	instances, _ := ReadStarts(c.files, c.dir) // a corrupt file proves as little as a missing one
	heldClaim := ownHolder(instances, found.Claim) != ""
	if found.Claim != nil && !heldClaim {
		logs.Replaced = c.replacedLogs(ctx, own, found)
	}
	unseenStart := missedLastStart(own, instances, found.Claim)
	for _, id := range found.Report.PurgedLogs() { // FollowDisk would delete what another directory has written
		if (unseenStart || found.Claim == nil) && !slices.Contains(logs.Replaced, id) {
			logs.Replaced = append(logs.Replaced, id)
		}
		if slices.Contains(logs.Replaced, id) {
			logs.Purged = append(logs.Purged, id)
		}
	}
	if unseenStart || own == nil || found.Claim == nil {
		logs.Doubted = c.objectFirstLogs(found.Report)
	}
	if unseenStart && logs.Replaced == nil && slices.ContainsFunc(found.Report.Partitions, c.hasLog) {
		found.Note(unseenStartNote)
	}
	return logs, nil
}

// missedLastStart reports whether another directory has started last under a claim, which may be nil. own and
// instances are a single node's claim and starts.
func missedLastStart(own *compare.Claim, instances []string, claim *compare.Claim) bool {
	return claim != nil && ownHolder(instances, claim) == "" && !own.Knows(claim.Holder)
}

// SawAllStarts reports whether a source has not run on without a single node's data directory. A lost or corrupt record
// of the starts proves nothing.
func SawAllStarts(ctx context.Context, files fsys.FS, dir string, source remote.Bucket) (bool, error) {
	held, ok, err := control.ReadClaim(ctx, source)
	switch {
	case tiers.KindOf(err) == tiers.CorruptMessage, err == nil && !ok:
		return false, nil
	case err != nil:
		return false, unreachable(source.String(), err)
	}
	own, _ := ReadHistory(files, dir)
	instances, _ := ReadStarts(files, dir)
	return !missedLastStart(own, instances, held.History()), nil
}

// LastStarts returns the last starts of a source and of the surviving database. A corrupt claim yields none.
func (s *Survey) LastStarts(ctx context.Context, source remote.Bucket) (compare.Starts, error) {
	held, _, err := control.ReadClaim(ctx, source)
	if tiers.KindOf(err) == tiers.CorruptMessage {
		return nil, nil
	}
	if err != nil {
		return nil, unreachable(source.String(), err)
	}
	starts := compare.Starts{held.History().LastStart()}
	if database := s.RememberedClaim(); database != nil {
		starts = append(starts, database.LastStart())
	}
	return starts, nil
}

// The marks miss what a directory has written in its last seconds before a crash.
const unseenStartNote = "this data directory has not seen the last start on the bucket; if the node that started has " +
	"assigned offsets that a local log has too, that log is set aside, and `strandline status` shows how to import it"

func idOf(p rebuild.PartitionReport) tiers.PartitionID {
	return tiers.PartitionID{Topic: p.ID, Index: p.Index}
}

func hasObjectFirstRecords(p rebuild.PartitionReport) bool {
	return p.Seal != nil && p.LogEnd > p.Seal.Offset
}

func (c HistoryCheck) hasLog(p rebuild.PartitionReport) bool {
	_, err := c.files.Stat(broker.PartitionDir(c.dir, idOf(p)))
	return !errors.Is(err, fs.ErrNotExist)
}

// objectFirstLogs returns the logs whose leader epochs would not show that the bucket has other records.
func (c HistoryCheck) objectFirstLogs(rep *rebuild.Report) (ids []tiers.PartitionID) {
	for _, p := range rep.Partitions {
		if hasObjectFirstRecords(p) && c.hasLog(p) {
			ids = append(ids, idOf(p))
		}
	}
	return ids
}

// replacedLogs returns the logs of a single node whose offsets another data directory may have assigned again, unless
// their leader epochs show where. own is the directory's claim, and may be nil.
func (c HistoryCheck) replacedLogs(
	ctx context.Context, own *compare.Claim, found rebuild.History,
) (ids []tiers.PartitionID) {
	offsets := found.Report.SumOfLogEnds()
	if own.ReuseIn(found.Claim, offsets) == compare.NoReuse {
		return nil
	}
	// A change that the other directory did not know, such as a switch, can have begun a leader epoch.
	own.Revisions = c.lastRevision(ctx)
	reusedEpochs := own.ReuseIn(found.Claim, offsets) == compare.ReusedEpochs
	for _, p := range found.Report.Partitions {
		if (hasObjectFirstRecords(p) || reusedEpochs && p.Segments > 0) && c.hasLog(p) {
			ids = append(ids, idOf(p))
		}
	}
	return ids
}

// lastRevision returns the revision of the directory's database. If that is lost, any may have been reached.
func (c HistoryCheck) lastRevision(ctx context.Context) int64 {
	store, err := openUnchanged(c.files, c.dir+"/"+ControlFile)
	if err != nil {
		return math.MaxInt64
	}
	rev, err := store.LastRev(ctx)
	if errors.Join(err, store.Close()) != nil || rev == 0 {
		return math.MaxInt64
	}
	return int64(rev)
}
