package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// Picture describes the control database and every replica, for failure messages.
func (c *Cluster) Picture() string {
	topics, err := c.store.Topics(c.t.Context())
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	for _, t := range topics {
		for _, p := range t.Partitions {
			fmt.Fprintf(&b, "%s-%d: node %d leads epoch %d, in sync %v of %v\n", t.Name, p.Index, p.Leader, p.Epoch, p.InSync, p.Replicas)
			for _, id := range slices.Sorted(maps.Keys(c.machines)) {
				fmt.Fprintf(&b, "  node %d: %s\n", id, c.has(id, t.Name, p.Index))
			}
		}
	}
	return b.String()
}

func (c *Cluster) has(id tiers.NodeID, topic string, index int32) string {
	n := c.running(id)
	if n == nil {
		return "does not run"
	}
	o, err := n.Owner(topic, index)
	if err != nil {
		return err.Error()
	}
	v, role := o.View(), "follows"
	if o.Identity().Leads() {
		role = "leads"
	}
	return fmt.Sprintf("%s epoch %d: %s [%d,%d), on disk from %d, high watermark %d, %d in sync, %v", role, v.Epoch, v.Lineage, v.LogStart, v.LogEnd, v.LocalLogStart, v.HighWatermark, v.InSync, v.Err)
}
