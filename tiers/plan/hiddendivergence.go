package plan

// A leader has no epochs below its log start, so it cannot tell a follower that its records there were discarded.
// Release 0.6.0 let that follower continue after them, and a rollback that undoes the trim exposes them (R23). Logs
// that have the same epoch are equal up to its start (B4), so two copies that differ below a common epoch show that
// case. The earliest start of an epoch is the true one. Any other difference needs a confirmed copy, because an unclean
// election can have restored the earlier epoch.

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// ProveEpochs returns the part of a leader's lineage that the other copies prove, or at least cannot refute. own is
// doubtful below an offset. The result leaves out the epochs for which holders may have others: those are the silent
// replicas, or else one whose log differs.
func ProveEpochs(
	own tiers.Lineage, below tiers.Offset, others []EpochWitness, silent []tiers.NodeID,
) (known tiers.Lineage, holders []tiers.NodeID) {
	var all, confirmed []tiers.Lineage
	for _, w := range others {
		all = append(all, w.Lineage)
		if w.Confirmed {
			confirmed = append(confirmed, w.Lineage)
		}
	}
	known, disputed := CorrectEpochs(ExtendEpochs(own, all...), below, others...)
	holders, from := silent, disputed.End
	if doubtful := known.TruncateEnd(below + 1); len(silent) > 0 && len(doubtful) > 0 {
		from = doubtful[len(doubtful)-1].Start // discarded records end where an epoch begins
	}
	if len(silent) == 0 && disputed.End > 0 {
		holders = []tiers.NodeID{disputed.Node}
	}
	return ExtendEpochs(known.TruncateStart(from), confirmed...), holders
}

// CanRestore reports whether a leader may serve the true records in place of its discarded ones. Its log has no outcome
// for their transactions, so consumers would get the aborted records. own reports whether that log has transactions,
// and may read all of it.
func CanRestore(own func() bool, others []EpochWitness) bool {
	return !slices.ContainsFunc(others, func(w EpochWitness) bool { return w.Transactions }) && !own()
}

// ReturnedFollower is the evidence about a follower after an undone trim.
type ReturnedFollower struct {
	// Diverged means that the leader's epochs show its first records as discarded. It then also has the producer state
	// and the aborted transactions of their history.
	Diverged bool
	// Needed means that a diverged log has valid records which the leader and the bucket lack.
	Needed bool
	// LacksOldest means that only the leader's disk has some offsets, and no upload will fill them.
	LacksOldest bool
	// CanCopy means that a new copy can begin, and would get every offset that this log has.
	CanCopy bool
}

// Verdict returns KeepLog, SetLogAside, or AwaitBucket for a log that must not change until the leader is repaired.
func (f ReturnedFollower) Verdict() LateVerdict {
	switch {
	case f.Diverged && f.Needed:
		return AwaitBucket
	case f.Diverged, f.LacksOldest && f.CanCopy:
		return SetLogAside
	}
	return KeepLog
}

// DisputedEpochs is the last difference that nothing decides. It is zero if there is none.
type DisputedEpochs struct {
	End  tiers.Offset
	Node tiers.NodeID // that has other epochs below End
}

// CorrectEpochs returns own, with the epochs of any other copy that shows its records as discarded. It changes no
// offset from below on.
func CorrectEpochs(
	own tiers.Lineage, below tiers.Offset, others ...EpochWitness,
) (_ tiers.Lineage, disputed DisputedEpochs) {
	for _, w := range others {
		other := w.proven()
		i, j := lastCommonEpoch(own, other)
		for i > 0 && j >= 0 && own[i] == other[j] {
			i, j = i-1, j-1
		}
		if i < 0 || j < 0 {
			continue
		}
		end, refuted := own[i].Start, other[j].Start < own[i].Start
		if own[i].Epoch != other[j].Epoch {
			end, refuted = own[i+1].Start, w.Confirmed
			if !refuted && disputed.End < end && end <= below {
				disputed = DisputedEpochs{end, w.Node}
			}
		}
		if refuted && end <= below {
			corrected := own.TruncateEnd(other[0].Start)
			for _, e := range slices.Concat(other[:j+1], own[i+1:]) {
				corrected = corrected.Assign(e.Epoch, e.Start)
			}
			own = corrected
		}
	}
	return own, disputed
}

// proven returns the lineage of a copy without the start of its first epoch, unless its own batches show that. A
// replica that has had no epochs to take assumes that this epoch reaches back to the log start.
func (w EpochWitness) proven() tiers.Lineage {
	if len(w.Lineage) < 2 {
		return w.Lineage.TruncateStart(w.LocalStart)
	}
	return w.Lineage.TruncateStart(min(w.LocalStart, w.Lineage[1].Start))
}

// lastCommonEpoch returns the indexes of the newest epoch that two lineages have. One is -1 if there is none.
func lastCommonEpoch(a, b tiers.Lineage) (i, j int) {
	for i, j = len(a)-1, len(b)-1; i >= 0 && j >= 0 && a[i].Epoch != b[j].Epoch; {
		if a[i].Epoch > b[j].Epoch {
			i--
		} else {
			j--
		}
	}
	return i, j
}
