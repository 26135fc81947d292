package partition

// A leader cannot fill every hole from the other replicas. In a compacted log it could undo a removal, and a local log
// grows backward only without a gap. A replica that has the records would serve them after any failover, so that
// choice is left to the operator. plan.Hole decides, and this file gathers its evidence and words the advice.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

func (o repairHost) HoleCopies(ctx context.Context, v *view.View, hole local.Range) (c repair.HoleCopies, _ error) {
	var followers []plan.Replica
	if err := o.do(ctx, opVerify, func(s *state) { followers = slices.Clone(s.isr.followers()) }); err != nil {
		return c, err
	}
	evidence, disks := plan.Hole{Tiered: v.Tiered}, o.repairDeps().otherDisks(o.id)
	for i, node := range o.deps.otherNodes(o.id) {
		r, err := askAboutHole(ctx, disks[i], v.Lineage, hole)
		if err != nil {
			return c, tiers.E(tiers.Other, "", o.place, "%w", err)
		}
		r.Node = node
		r.InSync = slices.ContainsFunc(followers, func(f plan.Replica) bool { return f.Node == node && f.InSync })
		evidence.Replicas = append(evidence.Replicas, r)
	}
	verdict := evidence.Verdict()
	for _, r := range verdict.Blocking {
		c.Blocking = append(c.Blocking, r.Node)
	}
	c.Held, c.Advice = verdict.Held, o.holeAdvice(v, verdict)
	return c, nil
}

func askAboutHole(
	ctx context.Context, disk repair.Source, lineage tiers.Lineage, hole local.Range,
) (r plan.HoleReplica, _ error) {
	watched, withheld := repair.WatchWithheld(disk)
	for _, span := range upload.SplitGap(lineage, hole.From, hole.To) {
		copies := repair.ReplicaCopies{Replicas: watched, Epoch: span.Epoch}
		has, err := copies.HasAny(ctx, local.Range{From: span.From, To: span.End})
		if has || err != nil {
			return plan.HoleReplica{Has: has}, err
		}
	}
	return plan.HoleReplica{Withheld: withheld()}, nil
}

// holeAdvice tells how to keep the records of a replica that blocks the loss of a hole.
func (o repairHost) holeAdvice(v *view.View, verdict plan.HoleVerdict) string {
	const stopAndCopy = "or stop it and copy its directory of this partition"
	switch {
	case len(verdict.Handover) > 0:
		return handoverAdvice(o.id.Name, v, append([]tiers.NodeID{o.id.Node}, verdict.Handover...))
	case len(verdict.Blocking) == 0:
		return ""
	case verdict.Blocking[0].Has: // only without uploads; the hole itself can keep that replica out of sync
		return fmt.Sprintf("node %d has records there and is not in sync; verify again once it is. If it cannot "+
			"catch up, turn on uploads with `strandline topic config %s --set remote.storage.enable=true "+
			"--set remote.log.copy.disable=false` and verify again, %s",
			verdict.Blocking[0].Node, o.id.Name.Topic, stopAndCopy)
	}
	return fmt.Sprintf("node %d may have records there, but its log cannot be read now; verify again once it is in sync "+
		"and the cluster has format level 4, %s", verdict.Blocking[0].Node, stopAndCopy)
}

// handoverAdvice tells how to let the last node lead instead of the others, and how to give them its records.
func handoverAdvice(name tiers.TopicPartition, v *view.View, nodes []tiers.NodeID) string {
	var drains []string
	for _, node := range nodes[:len(nodes)-1] {
		drains = append(drains, fmt.Sprintf("`strandline cluster drain %d`", node))
	}
	obstacle := "cannot add to its own log"
	if v.Compacted {
		obstacle = "does not copy because they may include deleted or erased keys"
	}
	spread := "check its log with `strandline verify %s/%d --deep`, restart each drained node with its directory of " +
		"this partition moved out of the data directory"
	if v.Tiered {
		spread = "upload them with `strandline topic roll %s/%d` and `strandline topic copy %[1]s/%[2]d`"
	}
	return fmt.Sprintf("node %d has records there, which the leader %s; to keep them, let that node lead with %s, %s, "+
		"accept any loss that remains, and run `strandline cluster undrain NODE`", nodes[len(nodes)-1], obstacle,
		strings.Join(drains, " and "), fmt.Sprintf(spread, name.Topic, name.Partition))
}
