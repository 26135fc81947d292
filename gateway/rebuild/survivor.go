package rebuild

// If only the bucket was lost, the disks and the control database are newer than the backup that replaces it. A
// promotion in place keeps the disks' records, so the backup's offsets would make groups process their input again,
// and it reverts the erase requests since the round. The surviving database shows both.

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
)

// Survivor is the control database that has outlasted the bucket of a backup.
type Survivor struct {
	State control.State
	// Err is why there is no State. It is reported, and never stops the promotion.
	Err error
	// LocalEnd returns the end of a history that is on disk without a gap from the given offset on, or NoOffset. It
	// is nil if the disks are those of other machines.
	LocalEnd func(id tiers.PartitionID, gen tiers.HistoryGen, from tiers.Offset) tiers.Offset

	// Only Options.KeepDatabase uses the other fields.

	FormatLevel   int
	WALCheckpoint []byte
	WALEntries    [][]byte
	Transactions  []string // the transactional IDs
}

// consultSurvivor applies what the surviving database knows about the time since the round.
func (r *run) consultSurvivor() {
	s := r.opts.Survivor
	if s == nil {
		return
	}
	r.noteLostCommits()
	err := s.Err
	if err == nil {
		err = r.checkSurvivor(s.State)
	}
	if err != nil {
		r.report.Note("the previous control database was not used (%v), so groups return to the backup's offsets, "+
			"topics and partitions that were created or moved after the round are not listed, and "+
			"erase requests that followed the round are not listed and must be repeated", err)
		return
	}
	r.survivorContinues = true
	r.noteRevertedErasures(s.State)
	r.noteLaterTopics(s.State)
	r.noteMoves(s.State)
	if !r.opts.Recovering && (s.State.Rev > r.state.Rev-control.Rev(len(r.revived)) || r.hasSealed()) {
		r.report.Note("this mode returns to the backup's topics, settings and assignments; `strandline recover` keeps " +
			"those of the surviving database instead, and the object-first records on disk")
	}
	lacking := r.firstIncomplete(s)
	var lowered []string
	r.state.Offsets, lowered = mergeOffsets(r.state, s.State, lacking == "")
	r.state.Sort()
	switch {
	case lacking == "":
		r.report.OffsetsFrom = fromDatabase
	case len(lowered) > 0:
		r.report.Note("%s may lack records from after the round, so these groups move back to the backup's offsets or "+
			"the log start, and can process records again: %s", lacking, strings.Join(lowered, ", "))
	}
}

// checkSurvivor rejects a database that does not continue the backup.
func (r *run) checkSurvivor(st control.State) error {
	evidence := func(st control.State, revision control.Rev) compare.Store {
		return compare.Store{
			Cluster: st.Cluster, Revisions: compare.Reached(int64(revision)), Snapshots: compare.Reached(st.Snapshots),
		}
	}
	revived := control.Rev(len(r.revived)) // each took a revision that the backup does not have
	switch age := compare.Stores(evidence(st, st.Rev), evidence(r.state, r.state.Rev-revived)); {
	case age.Behind():
		return errors.New("it is older than the backup")
	case age.Order == compare.Unknown:
		return fmt.Errorf("it cannot be compared with the backup: %s", age.Why())
	}
	return nil
}

// survivingEpoch returns a partition's leader epoch in the surviving database, or NoEpoch. A rebuild after the round
// has raised it by more than a promotion allows for.
func (r *run) survivingEpoch(id tiers.PartitionID) tiers.LeaderEpoch {
	if r.surviving == nil && r.opts.Survivor != nil {
		r.surviving = partitionsOf(r.opts.Survivor.State)
	}
	if p, ok := r.surviving[id]; ok {
		return p.Epoch
	}
	return tiers.NoEpoch
}

// noteLostCommits names the object-first topics. A disk can have records beyond the end of the backup's WAL, which
// continues after them only in a recovery.
func (r *run) noteLostCommits() {
	var names []string
	for _, t := range r.state.Topics {
		if !t.Deleted() && slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return p.Seal.Sealed() }) {
			names = append(names, t.Name)
		}
	}
	if len(names) > 0 && !r.opts.Recovering {
		r.report.Note("object-first partitions that were written after the round can stay offline until you stop all "+
			"nodes and run `strandline recover`, which keeps the records on disk: %s", strings.Join(names, ", "))
	}
	if len(names) > 0 && !r.opts.Recovering && r.opts.KeepReplicas {
		r.report.Note("if the disks with those records are absent, the partitions open at the backup's end instead, and " +
			"assign the later offsets again: start every node with its disk before you start any producer")
	}
}

// noteLaterTopics names the topics and partitions that the promotion drops. Their directories carry only the ID.
func (r *run) noteLaterTopics(survivor control.State) {
	partitions := map[tiers.TopicID]int{}
	for _, t := range r.state.Topics {
		partitions[t.ID] = len(t.Partitions)
	}
	for _, t := range survivor.Topics {
		switch n, known := partitions[t.ID]; {
		case t.Deleted():
		case !known:
			r.report.Note("topic %s is missing, because it was created after the round; keep the directories %s-*, "+
				"which have its only records", t.Name, t.ID.Hex())
		case n < len(t.Partitions):
			r.report.Note("topic %s has %d of its %d partitions, because the others were added after the round; "+
				"keep the renamed directories %s-*, which have their only records", t.Name, n, len(t.Partitions), t.ID.Hex())
		}
	}
}

// noteMoves names the partitions that return to other nodes than those that have their newest records.
func (r *run) noteMoves(survivor control.State) {
	promoted := partitionsOf(r.state)
	for _, t := range survivor.Topics {
		for _, p := range t.Partitions {
			was, known := promoted[tiers.PartitionID{Topic: t.ID, Index: p.Index}]
			stays := func(node tiers.NodeID) bool { return slices.Contains(nodesOf(was), node) }
			if known && r.opts.Survivor.LocalEnd == nil && !slices.ContainsFunc(nodesOf(p), stays) {
				r.report.Note("partition %s-%d moved to nodes %v after the round, and returns to nodes %v without its "+
					"later records; keep the renamed directories %s-%d.*, which have their only copy",
					t.Name, p.Index, nodesOf(p), nodesOf(was), t.ID.Hex(), p.Index)
			}
		}
	}
}

func (r *run) hasSealed() bool {
	return slices.ContainsFunc(r.report.Partitions, func(p PartitionReport) bool { return p.Seal != nil })
}

// noteRevertedErasures names the requests that the backup lacks. Those that it has unfinished resume by themselves.
func (r *run) noteRevertedErasures(survivor control.State) {
	known := map[string]bool{}
	for _, e := range erasuresOf(r.state) {
		known[e.id()] = true
	}
	later := slices.DeleteFunc(erasuresOf(survivor), func(e erasure) bool { return known[e.id()] })
	slices.SortStableFunc(later, func(a, b erasure) int { return a.Status.RequestedAt.Compare(b.Status.RequestedAt) })
	for _, e := range later {
		r.report.Note("repeat erase request %s of topic %s, from %s: it followed the round, so its records can be back",
			e.id(), e.Status.Topic, stamp(e.Status.RequestedAt))
	}
}

// firstIncomplete names a partition that may end up without records from after the round, or returns "".
//
// Any such partition counts for all groups, because nothing records which inputs its lost records were made from.
func (r *run) firstIncomplete(s *Survivor) string {
	bucketEnd := map[tiers.PartitionID]tiers.Offset{}
	for _, p := range r.report.Partitions {
		bucketEnd[tiers.PartitionID{Topic: p.ID, Index: p.Index}] = p.LogEnd
	}
	uploadedEnd, histories := map[tiers.PartitionID]tiers.Offset{}, r.currentHistories()
	for _, row := range s.State.Segments {
		if row.Gen == histories[row.Partition] {
			uploadedEnd[row.Partition] = max(uploadedEnd[row.Partition], row.End)
		}
	}
	promoted, surviving := partitionsOf(r.state), partitionsOf(s.State)
	// A topic that was deleted after the round returns with only the backup's records.
	for _, t := range r.state.Topics {
		for _, p := range t.Partitions {
			if _, live := surviving[tiers.PartitionID{Topic: t.ID, Index: p.Index}]; !live && !t.Deleted() {
				return fmt.Sprintf("%s-%d", t.Name, p.Index)
			}
		}
	}
	for _, t := range s.State.Topics {
		if t.Deleted() {
			continue
		}
		for _, p := range t.Partitions {
			id, name := tiers.PartitionID{Topic: t.ID, Index: p.Index}, fmt.Sprintf("%s-%d", t.Name, p.Index)
			// The backup lacks a later partition or history, and only the lost bucket showed where a WAL ended.
			if histories[id] != p.Gen || p.Seal.Sealed() {
				return name
			}
			needed := max(bucketEnd[id], p.LogStart)
			if s.LocalEnd == nil {
				// Without a view of the disks, any record that was uploaded may have left them.
				if uploadedEnd[id] > needed || !onSameDisks(promoted[id], p) {
					return name
				}
			} else if s.LocalEnd(id, p.Gen, needed) < max(needed, uploadedEnd[id]) {
				return name
			}
		}
	}
	return ""
}

// onSameDisks reports whether a promoted partition returns to the replicas that have its newest records.
func onSameDisks(promoted, surviving control.Partition) bool {
	lost := promoted.Placement.DiskLost || surviving.Placement.DiskLost
	return !lost && slices.Equal(nodesOf(promoted), nodesOf(surviving))
}

// nodesOf returns the sorted replicas of a partition.
func nodesOf(p control.Partition) []tiers.NodeID {
	if len(p.Replicas) == 0 {
		return []tiers.NodeID{p.Leader}
	}
	return slices.Sorted(slices.Values(p.Replicas))
}

// mergeOffsets returns the offsets of the promoted state, and the sorted groups that are then behind the survivor's.
// Unless all records are left, it takes the lower offsets, because a group would otherwise skip the input of results
// that were lost.
func mergeOffsets(backup, survivor control.State, complete bool) (merged []control.OffsetCommit, lowered []string) {
	type key struct {
		group string
		id    tiers.PartitionID
	}
	promoted, surviving := partitionsOf(backup), partitionsOf(survivor)
	offsets := map[key]control.OffsetCommit{}
	for _, o := range backup.Offsets {
		// The survivor has no offsets of a topic that was deleted after the round.
		if _, known := surviving[o.Partition]; !complete || !known {
			offsets[key{o.Group, o.Partition}] = o
		}
	}
	behind := map[string]bool{}
	for _, o := range survivor.Offsets {
		k := key{o.Group, o.Partition}
		p, exists := promoted[o.Partition]
		if _, live := surviving[o.Partition]; !exists || !live || p.Gen != o.Gen {
			continue
		}
		earlier, had := offsets[k]
		if !had { // without an offset, the group could resume at the end
			earlier = o
			earlier.Offset, earlier.Epoch, earlier.Metadata = p.LogStart, tiers.NoEpoch, ""
		}
		if !complete && earlier.Offset < o.Offset {
			o, behind[o.Group] = earlier, true
		}
		offsets[k] = o
	}
	return slices.Collect(maps.Values(offsets)), slices.Sorted(maps.Keys(behind))
}

// partitionsOf returns the partitions of the topics that are not deleted.
func partitionsOf(st control.State) map[tiers.PartitionID]control.Partition {
	all := map[tiers.PartitionID]control.Partition{}
	for _, t := range st.Topics {
		for _, p := range t.Partitions {
			if !t.Deleted() {
				all[tiers.PartitionID{Topic: t.ID, Index: p.Index}] = p
			}
		}
	}
	return all
}
