package erase

// The first stage, which rewrites the segments that consumers read.

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/selection"
)

// rewritesAtOnce is how many partitions a request gives to one leader. Its cleaner may run fewer.
const rewritesAtOnce = 4

// rewrite runs the first stage on the partitions that need it.
func (j *job) rewrite(ctx context.Context, t control.Topic) result {
	r, st := j.part, &j.part.Status
	byLeader := map[tiers.NodeID][]target{}
	for i, x := range r.targets(t) {
		if !st.Partitions[i].Rewritten {
			byLeader[x.Node] = append(byLeader[x.Node], x)
			j.searchBucketAgain(x.Partition.Index, t.Partitions[i].Epoch)
		}
	}
	if len(byLeader) > 0 {
		st.Interrupted, r.Writing = st.Interrupted || r.Writing, true
		if !j.log.note(j.enter(ctx, client.EraseRewriting)) {
			r.Writing = false
			return unfinished
		}
	}
	var leaders sync.WaitGroup
	for _, targets := range byLeader {
		leaders.Go(func() {
			var calls errgroup.Group
			calls.SetLimit(rewritesAtOnce)
			for _, x := range targets {
				calls.Go(func() error {
					if tp := partitionOf(t)(x); j.log.note(j.searchPartition(ctx, tp)) {
						j.rewritePartition(ctx, tp, x)
					}
					return nil
				})
			}
			_ = calls.Wait() // the log has the errors
		})
	}
	leaders.Wait()
	r.Writing = false
	pending := func(p client.ErasePartition) bool { return !p.Rewritten }
	if len(t.Partitions) > 0 && slices.ContainsFunc(st.Partitions, pending) {
		return unfinished
	}
	return j.log.result(j.enter(ctx, client.EraseCleaning))
}

// searchPartition searches a partition unless that is done. The findings are stored before the rewrite,
// which removes the records that show whose a tombstone is.
func (j *job) searchPartition(ctx context.Context, tp tiers.TopicPartition) error {
	if j.part.Search == nil || j.part.Status.Partitions[tp.Partition].Searched {
		return nil
	}
	defer j.log.doing(fmt.Sprintf("%s/%d: searching the records that stay", tp.Topic, tp.Partition))()
	var found surveyed
	err := j.o.Broker.OnLeader(ctx, tp, func(leader tiers.NodeID) (err error) {
		call := j.part.surveyCall(false)
		call.Node, call.Partitions = leader, []int32{tp.Partition}
		found, err = j.survey.Call(ctx, leader, call)
		return err
	})
	if err != nil {
		return err
	}
	defer j.lock()()
	j.part.addSurveyed(tp.Partition, found)
	return j.store(ctx)
}

// rewritePartition follows a partition from leader to leader, and stores the result.
func (j *job) rewritePartition(ctx context.Context, tp tiers.TopicPartition, x target) {
	var erased selection.Tally
	var last rewritten
	var uncounted bool
	err := j.o.Broker.OnLeader(ctx, tp, func(leader tiers.NodeID) error {
		x := x
		x.Node, x.Searched = leader, j.part.Bounds[tp.Partition].Searched
		defer j.log.watch(func(ctx context.Context) string { return j.describeRewrite(ctx, tp, x) })()
		got, err := j.calls.rewrite.Call(ctx, leader, x)
		last, erased.Matched, erased.Others = got, erased.Matched+got.Records, erased.Others+got.Tally.Others
		if !got.Counted && mayHaveRewritten(err) {
			uncounted = true
			j.o.Log.Info("a rewrite was interrupted, so the erase request may count too few records",
				"request", x.Selector.ID, "partition", tp.String(), "err", err)
		}
		return err
	})
	defer j.lock()()
	st := &j.part.Status
	p := &st.Partitions[tp.Partition]
	j.part.addRemoved(tp.Partition, erased)
	p.Rewritten, st.Interrupted = j.log.note(err), st.Interrupted || uncounted
	if last.Unsearched {
		p.Searched, st.Searched = false, false
	}
	if p.Rewritten {
		b := &j.part.Bounds[tp.Partition]
		b.RewrittenBelow, b.RewrittenEpoch = last.End, last.Epoch
		j.part.warnOfSchemas(last.Schemas)
		j.part.setUndecodable(tp.Partition, last.Tally)
	}
	if p.Rewritten || erased.Matched+erased.Others > 0 {
		j.log.note(j.store(ctx))
	}
}

// mayHaveRewritten judges the error of a call whose result was lost, or came from release 0.3.0.
func mayHaveRewritten(err error) bool {
	harmless := []tiers.Kind{tiers.OffsetNotAvailable, tiers.InvalidConfig, tiers.PolicyViolation}
	return err != nil && !slices.Contains(harmless, tiers.KindOf(err))
}

func (j *job) describeRewrite(ctx context.Context, tp tiers.TopicPartition, x target) string {
	now := activity{Step: "rewriting segments"}
	if j.o.Broker.Format().Check(format.EraseProgress) == nil {
		var err error
		if now, err = j.calls.progress.Call(ctx, x.Node, x); err != nil {
			now.Step = "waiting for the node to respond"
		}
	}
	text := fmt.Sprintf("%s/%d on node %d: %s", tp.Topic, tp.Partition, x.Node, now.Step)
	if now.BytesRead > 0 {
		text += fmt.Sprintf(" (%s read)", human.FormatSize(now.BytesRead))
	}
	return text
}
