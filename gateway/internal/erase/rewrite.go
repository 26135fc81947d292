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

// rewrite runs the first stage on the partitions that need it, and reports whether all have had it.
func (j *job) rewrite(ctx context.Context, t control.Topic) bool {
	r, st := j.request, &j.request.Status
	byLeader := map[tiers.NodeID][]target{}
	for i, x := range r.targets(t) {
		if !st.Partitions[i].Rewritten {
			byLeader[x.Node] = append(byLeader[x.Node], x)
		}
	}
	if len(byLeader) > 0 {
		st.Interrupted, r.Writing = st.Interrupted || r.Writing, true
		if !j.log.note(j.enter(ctx, client.EraseRewriting)) {
			r.Writing = false
			return false
		}
	}
	var leaders sync.WaitGroup
	for _, targets := range byLeader {
		leaders.Go(func() {
			var calls errgroup.Group
			calls.SetLimit(rewritesAtOnce)
			for _, x := range targets {
				calls.Go(func() error {
					j.rewritePartition(ctx, partitionOf(t)(x), x)
					return nil
				})
			}
			_ = calls.Wait() // the log has the errors
		})
	}
	leaders.Wait()
	r.Writing = false
	if slices.ContainsFunc(st.Partitions, func(p client.ErasePartition) bool { return !p.Rewritten }) {
		return false
	}
	return j.log.note(j.enter(ctx, client.EraseCleaning))
}

// rewritePartition follows a partition from leader to leader, and stores the result.
func (j *job) rewritePartition(ctx context.Context, tp tiers.TopicPartition, x target) {
	var removed selection.Tally
	var last rewritten
	var uncounted bool
	err := j.o.Broker.OnLeader(ctx, tp, func(leader tiers.NodeID) error {
		x := x
		x.Node = leader
		defer j.log.watch(func(ctx context.Context) string { return j.describeRewrite(ctx, tp, x) })()
		result, err := j.calls.rewrite.Call(ctx, leader, x)
		last, removed.Matched, removed.Others = result, removed.Matched+result.Records, removed.Others+result.Tally.Others
		uncounted = uncounted || !result.Counted && mayHaveRewritten(err)
		return err
	})
	defer j.lock()()
	st := &j.request.Status
	p := &st.Partitions[tp.Partition]
	j.request.addRemoved(tp.Partition, removed)
	p.Rewritten, st.Interrupted = j.log.note(err), st.Interrupted || uncounted
	if p.Rewritten {
		j.request.Bounds[tp.Partition].RewrittenBelow = last.End
		j.request.setUndecodable(tp.Partition, last.Tally)
	}
	if p.Rewritten || removed.Matched+removed.Others > 0 {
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
