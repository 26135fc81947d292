package plan

// A replica can lack the leader epochs of its earliest offsets, because it has lost its checkpoint, or because a
// rollback has undone a trim. Logs that have the same epoch are equal up to its start (B4), so any segment or replica
// with the first epoch that this one knows supplies the earlier ones. Without such a witness, the uploaded history is
// the best evidence, and nothing is known about the offsets between its end and that epoch (R22).

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// ExtendEpochs returns known, preceded by whatever the lineages of other replicas prove about earlier offsets.
func ExtendEpochs(known tiers.Lineage, others ...tiers.Lineage) tiers.Lineage {
	for range others { // each extension can reach an epoch of another replica
		for _, other := range others {
			if len(known) == 0 {
				return nil
			}
			i := slices.IndexFunc(other, func(e tiers.EpochStart) bool { return e.Epoch == known[0].Epoch })
			if i >= 0 && other[i].Start <= known[0].Start {
				known = slices.Concat(other[:i+1], known[1:])
			}
		}
	}
	return known
}

// GuessEpochs returns the lineage of a log whose first known epoch is not in the bucket, up to that epoch. uploaded is
// the bucket's lineage of the offsets below end.
//
// The unknown offsets from end on get the known epoch. A record of that epoch belongs to this log wherever it is,
// whereas the bucket's last epoch can have continued with records that an election has discarded.
func GuessEpochs(uploaded tiers.Lineage, end tiers.Offset, first tiers.EpochStart) (_ tiers.Lineage, unknown Range) {
	unknown = Range{min(end, first.Start), first.Start}
	return uploaded.TruncateEnd(unknown.From).Assign(first.Epoch, unknown.From), unknown
}

// YieldEpochs returns l with the epoch that a leader has guessed for some offsets. It is l itself unless that epoch
// begins later in l, at or before their end, which nothing but a guess can cause.
func YieldEpochs(l tiers.Lineage, guess tiers.LeaderEpoch, offsets Range) tiers.Lineage {
	i := slices.IndexFunc(l, func(e tiers.EpochStart) bool { return e.Epoch == guess })
	if i <= 0 || l[i].Start <= offsets.From || l[i].Start > offsets.End {
		return l
	}
	from := max(offsets.From, l[0].Start)
	return slices.Concat(l.TruncateEnd(from), tiers.Lineage{{Epoch: guess, Start: from}}, l[i+1:])
}
