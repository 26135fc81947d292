package partition

// The leader of a compacted log copies no records into a hole, because it could undo a removal. A replica that has them
// would serve them after any failover, so that choice is left to the operator.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

func (o repairHost) HoleCopies(ctx context.Context, v *view.View, hole local.Range) (c repair.HoleCopies, _ error) {
	var followers []plan.Replica
	if err := o.do(ctx, opVerify, func(s *state) { followers = slices.Clone(s.isr.followers()) }); err != nil {
		return c, err
	}
	disks, preceding := o.repairDeps().otherDisks(o.id), []tiers.NodeID{o.id.Node}
	for i, node := range o.deps.otherNodes(o.id) { // in the order in which they take over
		losses, err := givenUpWhole(ctx, disks[i:i+1], v.Lineage, hole)
		if err != nil {
			return c, tiers.E(tiers.Other, "", o.place, "%w", err)
		}
		has := slices.ContainsFunc(losses, func(l AcceptedLoss) bool { return l.SetAside })
		inSync := slices.ContainsFunc(followers, func(r plan.Replica) bool { return r.Node == node && r.InSync })
		c.Held = c.Held || has
		if has && (inSync || !v.Tiered) { // without a bucket, the loss becomes a trim, of which no replica keeps a copy
			c.Blocking = append(c.Blocking, node)
		}
		switch {
		case !inSync || c.Advice != "":
		case has:
			c.Advice = keepCopyAdvice(o.id.Name, node, preceding, v.Tiered)
		default:
			preceding = append(preceding, node)
		}
	}
	if c.Advice == "" && len(c.Blocking) > 0 {
		c.Advice = fmt.Sprintf("node %d has records there and is not in sync; verify again once it is, or stop it and "+
			"copy its directory of this partition", c.Blocking[0])
	}
	return c, nil
}

// keepCopyAdvice tells how to let a replica lead instead of the preceding ones, and how to give them its records.
func keepCopyAdvice(name tiers.TopicPartition, holder tiers.NodeID, preceding []tiers.NodeID, tiered bool) string {
	var drains []string
	for _, node := range preceding {
		drains = append(drains, fmt.Sprintf("`strandline cluster drain %d`", node))
	}
	spread := "check its log with `strandline verify %s/%d --deep`, restart each drained node with its directory of " +
		"this partition moved out of the data directory"
	if tiered {
		spread = "upload them with `strandline topic roll %s/%d` and `strandline topic copy %[1]s/%[2]d`"
	}
	return fmt.Sprintf("node %d has records there, which the leader does not copy because they may include deleted or "+
		"erased keys; to keep them, let that node lead with %s, %s, accept any loss that remains, and run "+
		"`strandline cluster undrain NODE`", holder, strings.Join(drains, " and "),
		fmt.Sprintf(spread, name.Topic, name.Partition))
}
