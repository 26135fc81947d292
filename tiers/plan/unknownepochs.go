package plan

// A replica can lack the leader epochs of its earliest offsets, because it has lost its checkpoint, or because a
// rollback has undone a trim (R22). Logs that have the same epoch are equal up to its start (B4), so any copy with the
// first epoch that this one knows proves the earlier ones. Without such a copy, committed records are the best
// evidence, as in a rebuild: only an unclean election discards them, and only a later epoch shows that. Records
// above a replica's high watermark can have been acknowledged too, or discarded by any election. They count unless a
// trim has removed their offsets, since no record there need be kept, or an election has visibly cut that log.

import (
	"cmp"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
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

// EpochWitness is a copy that has the leader epochs of some offsets.
type EpochWitness struct {
	Lineage   tiers.Lineage
	Committed tiers.Offset
	Node      tiers.NodeID // of a replica

	LocalStart, End tiers.Offset // of a replica's log
	Confirmed       bool         // it has not undone a trim without its epochs, or has compared those since
	Transactions    bool         // its producer state has some
}

// before returns the committed part of w that can precede an epoch in one log.
func (w EpochWitness) before(next tiers.EpochStart) EpochWitness {
	w.Committed = min(w.Committed, next.Start)
	if _, end, ok := w.Lineage.EndFor(next.Epoch, w.Committed); ok {
		w.Committed = min(w.Committed, end)
	}
	w.Lineage = w.Lineage.TruncateEnd(w.Committed)
	return w
}

// UnknownEpochs is the evidence about the offsets from the log start up to the first known epoch.
type UnknownEpochs struct {
	LogStart tiers.Offset
	Trimmed  tiers.Offset  // the offsets below it have returned from a trim
	Known    tiers.Lineage // not empty
	Uploaded EpochWitness  // the uploaded log
	// Interrupted has the unfinished uploads, whose records were committed too.
	Interrupted []EpochWitness
	Replicas    []EpochWitness
	Silent      []tiers.NodeID // the replicas that have not answered, or whose epochs are disputed
}

// ContestedEpoch is a range whose epochs no copy proves, although a replica may have records there.
type ContestedEpoch struct {
	Range
	Epoch  tiers.LeaderEpoch // that the range gets
	Holder tiers.NodeID
}

// Guess returns the lineage of the whole log, and the ranges whose records it gives up.
//
// A contested range gets the epoch that follows it. A record of that epoch belongs to this log wherever it is, whereas
// the preceding epoch can have continued with discarded records. Any other unknown range continues the preceding epoch,
// so that a segment from a backup is never taken for one that a later leader has discarded.
func (u UnknownEpochs) Guess() (lineage tiers.Lineage, contested []ContestedEpoch) {
	log := u.Uploaded.before(u.Known[0])
	log.Committed = max(log.Committed, u.LogStart)
	for _, next := range append(u.continuing(log), EpochWitness{Lineage: u.Known}) {
		first := next.Lineage[0]
		log = log.before(first)
		contested = slices.DeleteFunc(contested, func(c ContestedEpoch) bool { return c.From >= log.Committed })
		if n := len(contested); n > 0 {
			contested[n-1].End = min(contested[n-1].End, log.Committed)
		}
		unknown := Range{max(log.Committed, u.LogStart), first.Start}
		if unknown.From < unknown.End && log.Lineage.Last() < first.Epoch {
			holder, held := u.holder(unknown, log.Lineage.Last())
			if held {
				contested = append(contested, ContestedEpoch{unknown, first.Epoch, holder})
			}
			if held || len(log.Lineage) == 0 {
				log.Lineage = log.Lineage.Assign(first.Epoch, unknown.From)
			}
		}
		for _, e := range next.Lineage {
			log.Lineage = log.Lineage.Assign(e.Epoch, e.Start)
		}
		log.Committed = next.Committed
	}
	return log.Lineage, contested
}

// continuing returns the witnesses that continue the uploaded log, with the newest last.
func (u UnknownEpochs) continuing(uploaded EpochWitness) (out []EpochWitness) {
	witnesses := u.Interrupted
	if len(u.Silent) == 0 { // a silent replica may show that an election has discarded their records
		witnesses = slices.Concat(witnesses, u.Replicas)
	}
	for _, w := range witnesses {
		w.Committed = u.credible(w)
		w = w.before(u.Known[0])
		if len(w.Lineage) == 0 || w.Committed <= uploaded.Committed || w.Lineage.Last() < uploaded.Lineage.Last() {
			continue
		}
		// The bucket's history was chosen by its uploader, which can have restored an earlier epoch (R18).
		if len(uploaded.Lineage) > 0 {
			from, end := max(w.Lineage[0].Start, uploaded.Lineage[0].Start), uploaded.Committed
			if remoteindex.Agree(w.Lineage, uploaded.Lineage, from, end) < end {
				continue
			}
		}
		out = append(out, w)
	}
	slices.SortFunc(out, func(a, b EpochWitness) int {
		return cmp.Or(cmp.Compare(a.Lineage.Last(), b.Lineage.Last()), cmp.Compare(a.Committed, b.Committed))
	})
	return out
}

// credible returns the end of the records of w that count as committed. If a replica has other records at the first
// known offset, an election has cut its log there or anywhere before, and an unclean one if those were committed.
func (u UnknownEpochs) credible(w EpochWitness) tiers.Offset {
	first, whole := u.Known[0], w
	whole.Committed = max(w.Committed, w.End)
	switch cut := first.Start < w.End && w.Lineage.EpochFor(first.Start) != first.Epoch; {
	case cut && first.Start < w.Committed:
		return 0
	case !cut && u.Trimmed < whole.before(first).Committed:
		return whole.Committed
	}
	return w.Committed
}

// holder returns a replica that may have records in a range, unless the preceding epoch shows them as discarded.
func (u UnknownEpochs) holder(r Range, preceding tiers.LeaderEpoch) (tiers.NodeID, bool) {
	if len(u.Silent) > 0 {
		return u.Silent[0], true
	}
	for _, w := range u.Replicas {
		if end := min(r.End, w.End); r.From < end && w.Lineage.EpochFor(end-1) >= max(preceding, 0) {
			return w.Node, true
		}
	}
	return 0, false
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
