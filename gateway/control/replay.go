package control

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// JournalReport describes the objects that ReadJournal read.
type JournalReport struct {
	Snapshot string `json:"snapshot"` // key of the snapshot that was used, empty if none
	// SnapshotGeneration is the generation of the claim under which it was written.
	SnapshotGeneration int64     `json:"snapshot_generation"`
	At                 time.Time `json:"at"`         // when the snapshot was written
	Changes            int       `json:"changes"`    // topic changes applied after the snapshot
	LogStarts          int       `json:"log_starts"` // log start updates applied after the snapshot
	Ignored            []string  `json:"ignored"`    // objects that a replaced node wrote too late
	Damaged            []string  `json:"damaged"`    // keys of corrupt objects, each with the reason
	Missing            []Rev     `json:"missing"`    // revisions whose change is not in the bucket
	Generation         int64     `json:"generation"` // claim generation, or 0 without a claim

	Newest  int64           `json:"-"` // newest generation of any snapshot or change, 0 if there is none
	Deleted []tiers.TopicID `json:"-"` // topics whose deletion is among the changes
	Skipped int64           `json:"-"` // corrupt snapshots that follow the one that was used

	// SnapshotEpochs has the leader epochs of the snapshot. Changes can raise them, but add no segments.
	SnapshotEpochs map[tiers.PartitionID]tiers.LeaderEpoch `json:"-"`
}

// ReadJournal returns the newest valid snapshot with the later changes applied, and a report of the
// objects read. A corrupt snapshot is reported, and the previous one is used. For a bucket without
// a journal, it returns a State without a cluster ID.
func ReadJournal(ctx context.Context, b remote.Bucket) (State, JournalReport, error) {
	return readJournal(ctx, b, wholeState)
}

// ReadOutline is like ReadJournal, but returns only the cluster ID, the counters and the topics. Its
// cost does not include decoding segments, and it does not notice a corrupt part that holds them.
func ReadOutline(ctx context.Context, b remote.Bucket) (State, JournalReport, error) {
	return readJournal(ctx, b, outlineOnly)
}

func readJournal(ctx context.Context, b remote.Bucket, d depth) (State, JournalReport, error) {
	rep := JournalReport{Ignored: []string{}, Damaged: []string{}, Missing: []Rev{}}
	claim, ok, err := ReadClaim(ctx, b)
	switch {
	case tiers.KindOf(err) == tiers.CorruptMessage:
		rep.Damaged = append(rep.Damaged, fmt.Sprintf("%s: %v", claimKey, err))
	case err != nil:
		return State{}, rep, claimError("read journal", b, err)
	case ok:
		rep.Generation = claim.Generation
	}
	names, _, err := listSnapshots(ctx, b)
	if err != nil {
		return State{}, rep, claimError("read journal", b, err)
	}
	for _, n := range names {
		rep.Newest = max(rep.Newest, n.generation)
	}
	st, used, err := readNewest(ctx, b, names, d, &rep)
	if err != nil {
		return State{}, rep, err
	}
	if st.Cluster == "" {
		st.Cluster = claim.Cluster
	}
	rep.SnapshotEpochs = st.leaderEpochs()
	if err := applyChanges(ctx, b, &st, used, starts(names), &rep); err != nil {
		return State{}, rep, err
	}
	if d == wholeState {
		err = reportLateSnapshots(ctx, b, names, &rep)
	}
	st.Sort()
	return st, rep, err
}

func (st *State) leaderEpochs() map[tiers.PartitionID]tiers.LeaderEpoch {
	epochs := map[tiers.PartitionID]tiers.LeaderEpoch{}
	for _, t := range st.Topics {
		for _, p := range t.Partitions {
			epochs[tiers.PartitionID{Topic: t.ID, Index: p.Index}] = p.Epoch
		}
	}
	return epochs
}

// readNewest returns the newest snapshot that can be decoded.
func readNewest(
	ctx context.Context, b remote.Bucket, names []snapshotName, d depth, rep *JournalReport,
) (State, snapshotName, error) {
	for _, n := range slices.Backward(names) {
		st, at, corrupt, err := readSnapshot(ctx, b, n, d)
		if err != nil {
			return State{}, n, claimError("read journal", b, err)
		}
		if corrupt == nil {
			rep.Snapshot, rep.SnapshotGeneration, rep.At = n.key(), n.generation, at
			return st, n, nil
		}
		rep.Damaged = append(rep.Damaged, fmt.Sprintf("%s: %v", n.key(), corrupt))
		rep.Skipped++
	}
	return State{}, snapshotName{}, nil
}

// start is the revision at which a claim generation began.
type start struct {
	generation int64
	rev        Rev
}

// starts returns the revision at which each generation began. It uses the snapshots' names, which
// remain readable even if a snapshot is corrupt.
func starts(names []snapshotName) []start {
	var out []start
	for _, n := range names {
		if i := len(out) - 1; i >= 0 && out[i].generation == n.generation {
			out[i].rev = min(out[i].rev, n.rev)
			continue
		}
		out = append(out, start{n.generation, n.rev})
	}
	return out
}

// applyChanges applies the changes that follow st's snapshot. A generation's changes count only up
// to the revision at which the next generation began.
func applyChanges(ctx context.Context, b remote.Bucket, st *State, used snapshotName, gens []start, rep *JournalReport) error {
	all, err := listChanges(ctx, b)
	if err != nil {
		return claimError("read journal", b, err)
	}
	for _, c := range all {
		rep.Newest = max(rep.Newest, c.generation)
		if c.rev <= used.rev && c.generation <= used.generation && !c.late(gens) {
			continue
		}
		if !counts(c, used, gens) {
			rep.Ignored = append(rep.Ignored, changeKey(c.rev, c.generation))
			continue
		}
		var changes []Change
		_, corrupt, err := remote.ReadSound(ctx, b, changeKey(c.rev, c.generation), maxObject, func(raw []byte) (err error) {
			changes, err = decodeChanges(raw)
			if n := len(changes); err == nil && changes[n-1].Rev != c.rev {
				err = fmt.Errorf("the journal object ends with revision %d, but its object key names revision %d", changes[n-1].Rev, c.rev)
			}
			return err
		})
		if err != nil {
			return claimError("read journal", b, err)
		}
		if corrupt != nil {
			rep.Damaged = append(rep.Damaged, fmt.Sprintf("%s: %v", changeKey(c.rev, c.generation), corrupt))
			continue
		}
		for _, change := range changes {
			replay(st, change, rep)
		}
	}
	return nil
}

// replay applies one change. A log start update may appear twice, because a write whose response
// was lost is repeated together with newer updates.
func replay(st *State, c Change, rep *JournalReport) {
	for st.Rev+1 < c.Rev {
		st.Rev++
		rep.Missing = append(rep.Missing, st.Rev)
	}
	if c.Rev > st.Rev && c.Raised != nil {
		rep.LogStarts++
	} else if c.Raised == nil {
		rep.Changes++
	}
	if c.Deleted {
		rep.Deleted = append(rep.Deleted, c.Topic.ID)
	} else if c.Raised == nil {
		st.replaced(c, rep)
	}
	st.apply(c)
}

// replaced deletes any other topic that has the name of c's topic. Names are unique, so the change
// that deleted it must be missing or corrupt.
func (st *State) replaced(c Change, rep *JournalReport) {
	i := slices.IndexFunc(st.Topics, func(t Topic) bool { return t.ID != c.Topic.ID && ClashKey(t.Name) == ClashKey(c.Topic.Name) })
	if i >= 0 {
		old := st.Topics[i]
		rep.Deleted = append(rep.Deleted, old.ID)
		st.apply(Change{Rev: c.Rev, Topic: old, Deleted: true})
	}
}

// counts reports whether a change continues the snapshot used: its generation is the same or
// later, and its revision lies within that generation.
func counts(c changeName, used snapshotName, gens []start) bool {
	if c.generation < used.generation || c.late(gens) {
		return false
	}
	for _, g := range gens {
		if g.generation == c.generation && c.rev <= g.rev {
			return false // a generation writes nothing below its start
		}
	}
	return true
}

// apply applies one change to st.
func (st *State) apply(c Change) {
	st.Rev = max(st.Rev, c.Rev)
	if c.Raised != nil {
		st.raise(*c.Raised)
		return
	}
	i := st.find(c.Topic.ID)
	if c.Deleted || c.Topic.Deleted() && (i < 0 || !st.Topics[i].Deleted()) {
		st.NextEpoch = c.Topic.EpochAfter(st.NextEpoch)
	}
	switch {
	case c.Deleted:
		if i >= 0 {
			st.Topics = slices.Delete(st.Topics, i, i+1)
		}
		st.Offsets = slices.DeleteFunc(st.Offsets, func(o OffsetCommit) bool { return o.Partition.Topic == c.Topic.ID })
		for k := range st.Segments {
			if st.Segments[k].Partition.Topic == c.Topic.ID {
				st.Segments[k].State = tiers.DeleteStarted
			}
		}
	case i >= 0:
		st.Topics[i] = c.Topic
		st.applyPurge(c.Topic)
	default:
		st.Topics = append(st.Topics, c.Topic)
	}
}

// applyPurge applies the effects of Purge to the rows of t's ended histories.
func (st *State) applyPurge(t Topic) {
	gone := func(p tiers.PartitionID, gen tiers.HistoryGen) bool {
		return p.Topic == t.ID && int(p.Index) < len(t.Partitions) && gen < t.Partitions[p.Index].Gen
	}
	st.Offsets = slices.DeleteFunc(st.Offsets, func(o OffsetCommit) bool { return gone(o.Partition, o.Gen) })
	for k, s := range st.Segments {
		if gone(s.Partition, s.Gen) {
			st.Segments[k].State = tiers.DeleteStarted
		}
	}
}

func (st *State) find(id tiers.TopicID) int {
	return slices.IndexFunc(st.Topics, func(t Topic) bool { return t.ID == id })
}

// raise advances a log start offset, unless its topic or history no longer exists.
func (st *State) raise(r Raised) {
	i := st.find(r.Partition.Topic)
	if i < 0 || int(r.Partition.Index) >= len(st.Topics[i].Partitions) {
		return
	}
	if p := &st.Topics[i].Partitions[r.Partition.Index]; p.Gen == r.Gen {
		p.LogStart = max(p.LogStart, r.LogStart)
	}
}
