package recovery

// A rebuild can restore older replica assignments than the disks have. Package cluster explains what the nodes then do.

import (
	"slices"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
)

// LostMoves dates the assignments that a rebuild restores. If they are known to be outdated, it also lists the nodes,
// because the first ones to start may have empty disks, which cannot show that.
func (s *Survey) LostMoves(c Choice) (lost cluster.LostMoves) {
	src, outdated := s.sourceOf(c), s.Outdated(c) != "" || len(s.members.PossibleHolders()) > 0
	switch {
	case !s.Shared:
		return lost
	case c.KeepDatabase || s.members.Claim.Ran > 0 && s.Source(c).Age == compare.Same:
		lost = s.members.Continued()
	case src.Backup != nil:
		lost.After, outdated = src.Backup.At, true
	default:
		lost.Rev = src.outline.Rev
	}
	if !outdated && s.site.Disk != nil {
		_, outdated = lost.MissedBy(s.site.Node, *s.site.Disk, src.claim.History())
	}
	if outdated {
		lost.Nodes = s.knownNodes(c)
	}
	return lost
}

// knownNodes returns the nodes that the restored assignments, the database or the data directory name.
func (s *Survey) knownNodes(c Choice) []tiers.NodeID {
	nodes := append(s.memberIDs(), s.members.PossibleHolders()...)
	if !c.KeepDatabase {
		nodes = append(nodes, replicaNodes(s.sourceOf(c))...)
	}
	if s.site.Disk != nil {
		nodes = append(nodes, s.site.Disk.Witness.Nodes...)
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(id tiers.NodeID) bool { return id < 0 })
}

func replicaNodes(src surveyed) (nodes []tiers.NodeID) {
	for _, p := range partitionsOf(src.outline) {
		nodes = append(append(nodes, p.Replicas...), p.Leader)
	}
	return nodes
}
