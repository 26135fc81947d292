package rebuild

// In place, the judge ends a classic log at its last intact segment, because the disk decides what follows. A recovery
// also tells the nodes how far the missing segments went, so that a shorter disk does not assign their offsets again.

import (
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
)

// noteLostTail remembers the last of the missing segments that follow a classic log.
func (r *run) noteLostTail(id tiers.PartitionID, j *plan.Judgment) {
	var missing []tiers.RemoteSegment
	served := j.LogStart
	if len(j.Kept) > 0 { // otherwise the judged log ends after the missing segments
		served = max(served, j.LogEnd)
	}
	for ruling := range j.Rulings() {
		if row := ruling.Segment; ruling.Verdict == plan.Missing && row.End > served {
			row.State = tiers.CopyFinished
			missing = append(missing, row)
		}
	}
	if last, ok := (plan.Uploads{Rows: slices.Values(missing)}).Tail(); ok {
		r.lostTails = append(r.lostTails, promotion.Tail{
			Topic: id.Topic, Index: id.Index, Gen: j.Gen, End: last.End, Epoch: last.Epochs.Last(),
		})
	}
}

// recordLostTails adds those segments to the state, where the nodes find them as they do after a promotion.
func (r *run) recordLostTails() error {
	if !r.opts.Recovering || r.kept != nil {
		return nil
	}
	record, err := promotion.Of(r.state)
	if err != nil {
		return err
	}
	for _, tail := range r.lostTails {
		i := slices.IndexFunc(record.Tails, func(t promotion.Tail) bool { return t.Partition() == tail.Partition() })
		if i < 0 {
			record.Tails = append(record.Tails, tail)
		} else if earlier := record.Tails[i]; earlier.Gen != tail.Gen || earlier.End < tail.End {
			record.Tails[i] = tail
		}
	}
	r.report.tails = map[tiers.PartitionID]promotion.Tail{}
	for _, tail := range record.Tails {
		r.report.tails[tail.Partition()] = tail
	}
	if len(r.lostTails) == 0 {
		return nil
	}
	return record.AddTo(&r.state)
}

// LostTail returns how far a classic log had been uploaded according to this recovery or an earlier one, if its last
// segments were missing. Otherwise it returns 0.
func (r *Report) LostTail(id tiers.PartitionID, gen tiers.HistoryGen) tiers.Offset {
	if tail := r.tails[id]; tail.Gen == gen {
		return tail.End
	}
	return 0
}

// inSyncReplicas returns the replicas that have every committed record, for the partitions that are known to have some.
func inSyncReplicas(st control.State) map[tiers.PartitionID][]tiers.NodeID {
	out := map[tiers.PartitionID][]tiers.NodeID{}
	for _, t := range st.Topics {
		for _, p := range t.Partitions {
			if !p.Placement.Leaderless() {
				out[tiers.PartitionID{Topic: t.ID, Index: p.Index}] = p.InSync
			}
		}
	}
	return out
}

// notePausedUploads names the topics in which a recovery cannot give the bucket the classic records that it lacks.
func (r *run) notePausedUploads() {
	var paused []string
	isClassic := func(p control.Partition) bool { return !p.Seal.Sealed() || p.Seal.Switching() }
	for _, t := range r.state.Topics {
		if !t.Deleted() && t.Configs["remote.log.copy.disable"] == "true" && slices.ContainsFunc(t.Partitions, isClassic) {
			paused = append(paused, t.Name)
		}
	}
	if r.opts.Recovering && len(paused) > 0 {
		r.report.Note("uploads are paused in %s, so the classic records that the bucket lacks stay on the disks that have "+
			"them: set remote.log.copy.disable=false once the nodes run", strings.Join(paused, ", "))
	}
}
