package rebuild

import (
	"cmp"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// assignReplicas decides which nodes have p after the rebuild.
func (r *run) assignReplicas(p *control.Partition) {
	if len(p.Replicas) > 0 {
		// A cluster's elections do not wait for the bucket, and neither do the gaps after a restart of its database.
		unaccounted := r.began.Sub(cmp.Or(r.journal.At, r.began))
		p.Epoch = control.SkipEpoch(p.Epoch, control.EpochsIn(unaccounted)) + control.EpochGap
	}
	p.Placement.Eligible = nil // they may have missed records since
	switch {
	case !r.opts.KeepReplicas || len(p.Replicas) == 0:
		p.Leader, p.Replicas, p.InSync, p.Placement = r.opts.Node, nil, nil, control.Placement{}
	case !r.opts.InPlace: // the other replicas learn from the leader where the log resumes
		p.Leader, p.InSync, p.Placement.DiskLost, p.Placement.Rebuilt = p.Replicas[0], p.Replicas[:1:1], false, false
	case r.opts.Recovering && p.Seal.Phase != seal.Pending: // any disk may be ahead of the bucket
		if p.Placement.DiskLost {
			r.lostDisks++
		}
		p.Placement.DiskLost, p.Placement.Rebuilt = false, true
	default: // the replicas of a sealed partition have accepted no records since the seal was published
		p.Placement.Rebuilt = len(p.Replicas) > 1 && !p.Seal.Sealed() && !p.Placement.DiskLost
	}
}

// keepOldReplicas ends the reassignment of an object-first partition. It would finish at once, although an old
// replica may have the only copy of some records.
func (r *run) keepOldReplicas(t *control.Topic, p *control.Partition) {
	if r.kept == nil && p.Placement.Rebuilt && p.Seal.Sealed() && len(p.Placement.Target) > 0 {
		p.Placement.Original, p.Placement.Target = nil, nil
		r.report.Note("%s-%d keeps both its old and its new replicas, so repeat its reassignment once "+
			"`strandline status --check` passes", t.Name, p.Index)
	}
}

// recordLostRewrites names the ended erase requests of the topics that have lost a rewritten segment, and adds them
// to the state for the status. An outdated disk can fill that gap with the erased records.
func (r *run) recordLostRewrites() error {
	if !r.opts.Recovering || !r.opts.InPlace || len(r.lostRewrites) == 0 {
		return nil
	}
	record, err := promotion.Of(r.state)
	if err != nil {
		return err
	}
	if r.kept != nil {
		record = r.kept.record
	}
	known := len(record.Erasures)
	for _, e := range erasuresOf(r.state) {
		recorded := func(p promotion.Erasure) bool { return p.Key == e.Selector.ID }
		if slices.Contains(r.lostRewrites, e.Topic) && e.ended() && !slices.ContainsFunc(record.Erasures, recorded) {
			record.Erasures = append(record.Erasures, promotion.Erasure{Key: e.Selector.ID})
			r.report.Note("repeat erase request %s of topic %s: a rewritten segment is lost, and an outdated copy "+
				"of a disk can bring its records back", e.id(), e.Status.Topic)
		}
	}
	if r.kept != nil {
		r.kept.record = record
	} else if len(record.Erasures) > known {
		return record.AddTo(&r.state)
	}
	return nil
}

// noteOutdatedReplicas names the removals that a recovery reverts if it fills a gap from an outdated replica. The
// gaps depend on the disks, which the rebuild cannot see.
func (r *run) noteOutdatedReplicas() error {
	if !r.opts.Recovering || !r.opts.KeepReplicas {
		return nil
	}
	if r.lostDisks > 0 {
		r.report.Note("the last in-sync replica of %s has lost records; each continues with its best remaining log, or "+
			"with the bucket", human.Count(r.lostDisks, "partition"))
	}
	replicated := map[tiers.TopicID]bool{}
	for _, t := range r.state.Topics {
		replicated[t.ID] = !t.Deleted() &&
			slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return len(p.Replicas) > 1 })
	}
	compacted, err := r.compactedTopics(func(t control.Topic) bool { return replicated[t.ID] })
	if err != nil {
		return err
	}
	var erasures []string
	for _, e := range erasuresOf(r.state) {
		if replicated[e.Topic] && e.ended() && !slices.Contains(erasures, e.id()) {
			erasures = append(erasures, e.id())
		}
	}
	if len(compacted) > 0 {
		r.report.Note("if a leader fills a gap from an outdated replica, deleted keys can return in %s",
			strings.Join(compacted, ", "))
	}
	if len(erasures) > 0 {
		r.report.Note("if a node starts with an outdated copy of its disk, erased records can return; "+
			"in that case, repeat these erase requests: %s", strings.Join(erasures, ", "))
	}
	return nil
}
