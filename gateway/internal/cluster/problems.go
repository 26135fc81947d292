package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
)

// Problems describes what keeps clients from producing or consuming, or leaves records with too few
// copies, on any node. It omits offline nodes and what Summarize counts.
func (m *Member) Problems(topics []control.Topic) (out []string) {
	s := m.State()
	if m.Err() != nil && m.ReadErr() == nil {
		out = append(out, "no node has the control database: only reads, and acks=all writes to classic "+
			"partitions whose replicas are all in sync, are served")
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Status != Online {
			continue
		}
		faults := s.faultsOf(n)
		if n.Health.Unfit {
			faults = append(faults, "leaves its leaderships to other nodes until it has recovered")
		}
		if len(faults) > 0 {
			out = append(out, fmt.Sprintf("node %d %s", n.ID, strings.Join(faults, ", and ")))
		}
	}
	return append(out, s.replicaProblems(topics, m.minInSync)...)
}

// faultsOf describes the faults of an online node. Those that may be a single slow request count only
// once they have lasted.
func (s *State) faultsOf(n *Node) (out []string) {
	h := n.Health
	if h.Disk != "" {
		out = append(out, "cannot write to its disk ("+h.Disk+")")
	}
	if h.Offline > 0 {
		out = append(out, "has "+human.Count(h.Offline, "offline replica")+" (see its /readyz)")
	}
	if h.Unreadable > 0 {
		out = append(out, "has "+human.Count(h.Unreadable, "unreadable offset range")+" (see its /readyz)")
	}
	if h.Unfit && s.lacks(n, onPeers) {
		out = append(out, "cannot be reached by any other node")
	}
	if !h.Lasting && !h.Unfit {
		return out
	}
	if h.Bucket != "" {
		out = append(out, "cannot use the bucket ("+h.Bucket+")")
	} else if h.WAL != "" {
		out = append(out, "cannot write to object-first topics ("+h.WAL+")")
	}
	for _, id := range only(h.Unreachable, s.online) {
		out = append(out, fmt.Sprint("cannot reach node ", id))
	}
	return out
}

// replicaProblems reports the classic partitions that fall short of min.insync.replicas.
func (s *State) replicaProblems(topics []control.Topic, minInSync func(control.Topic) int) (out []string) {
	var rejecting int
	var short []string
	for _, t := range topics {
		least := minInSync(t)
		for _, p := range t.Partitions {
			if p = replicated(p); !p.Seal.Sealed() && s.HasLeader(p) && !enoughInSync(p, least) {
				rejecting++
			}
		}
		tooFew := func(p control.Partition) bool {
			return !p.Seal.Sealed() && len(replicated(p).Replicas) < min(least, len(s.Nodes))
		}
		if slices.ContainsFunc(t.Partitions, tooFew) {
			short = append(short, t.Name)
		}
	}
	if rejecting > 0 {
		out = append(out, fmt.Sprintf("acks=all writes fail in %s with fewer in-sync replicas than min.insync.replicas",
			human.Count(rejecting, "partition")))
	}
	if len(short) > 0 {
		subject := human.Plural(len(short), "topic "+short[0]+" has", fmt.Sprintf("%d topics, including %s, have", len(short), short[0]))
		out = append(out, subject+" fewer replicas than min.insync.replicas: "+
			"run `strandline cluster rebalance`, or lower that setting")
	}
	return out
}
