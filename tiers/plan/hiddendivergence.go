package plan

// A leader has no epochs below its log start, so it cannot tell a follower that its records there were discarded.
// Release 0.6.0 let that follower continue after them, and a rollback that undoes the trim exposes them (R23). Logs
// that have the same epoch are equal up to its start (B4), so two copies that differ below a common epoch show that
// case. A copy that has always known its epochs there is right. Between two others, the later epoch at the last offset
// that differs wins, as it does in a rebuild.

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// CorrectEpochs returns own, with the epochs of any other copy that shows its records as discarded. It changes no
// offset from below on.
func CorrectEpochs(own tiers.Lineage, below tiers.Offset, others ...EpochWitness) tiers.Lineage {
	confirmed := slices.DeleteFunc(slices.Clone(others), func(w EpochWitness) bool { return !w.Confirmed })
	for _, w := range slices.Concat(others, confirmed) { // those have the last word
		other := w.proven()
		i, j := lastCommonEpoch(own, other)
		for i > 0 && j >= 0 && own[i] == other[j] {
			i, j = i-1, j-1
		}
		if i < 0 || j < 0 {
			continue
		}
		end, refuted := own[i].Start, other[j].Start < own[i].Start // no record precedes the start of its epoch
		if own[i].Epoch != other[j].Epoch {
			end = own[i+1].Start
			refuted = own[i].Epoch < other[j].Epoch || w.Confirmed && w.LocalStart < end
		}
		if refuted && end <= below {
			corrected := own.TruncateEnd(other[0].Start)
			for _, e := range slices.Concat(other[:j+1], own[i+1:]) {
				corrected = corrected.Assign(e.Epoch, e.Start)
			}
			own = corrected
		}
	}
	return own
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
