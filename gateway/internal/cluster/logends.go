package cluster

// What the replicas of a partition report about their logs, and how an election compares the reports.

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Replica names one node's replica in a leader epoch. It travels between nodes as JSON, as LogEnd does.
type Replica struct {
	Partition tiers.PartitionID
	Epoch     tiers.LeaderEpoch
	Node      tiers.NodeID
}

// LogState is whether a replica can report the end of its log.
type LogState string

// Releases up to 0.6.0 report no state.
const (
	LogOpen       LogState = "open"
	LogOpening    LogState = "opening"    // or waiting for the bucket or the database, so it may have records
	LogUnopenable LogState = "unopenable" // for a cause on its own disk
)

// LogEnd is the end of a replica's log.
type LogEnd struct {
	Epoch  tiers.LeaderEpoch // the last one in the log, which may have no records
	Offset tiers.Offset
	OnDisk tiers.Offset // excludes records that are only in the WAL; zero from releases up to 0.4.0

	State   LogState      `json:",omitempty"`
	Lineage tiers.Lineage `json:",omitempty"` // known only if State is LogOpen
}

// LogEnds has the replicas of one partition that have answered.
type LogEnds map[tiers.NodeID]LogEnd

// AskFunc asks replicas for their log ends until all have answered or ctx ends. A replica that cannot
// open its log has answered.
type AskFunc func(ctx context.Context, replicas []Replica) map[tiers.PartitionID]LogEnds

// AskWith sets how elections reach the replicas. It must precede them.
func (m *Member) AskWith(ask AskFunc) { m.ask = ask }

// ContinueFunc records where the logs of rebuilt object-first partitions continue, given the answers of their
// replicas. It precedes their elections, and ignores other partitions.
type ContinueFunc func(context.Context, map[tiers.PartitionID]control.Partition, map[tiers.PartitionID]LogEnds) error

// ContinueWith sets the function that unclean elections call first. It must precede them.
func (m *Member) ContinueWith(f ContinueFunc) { m.resume = f }

// LongestOnDisk returns the highest end of a local log, and whether all replicas of p have reported theirs.
func (ends LogEnds) LongestOnDisk(p control.Partition) (end tiers.Offset, all bool) {
	opened := only(p.Replicas, ends.opened)
	for _, id := range opened {
		end = max(end, ends[id].OnDisk)
	}
	return end, len(opened) == len(p.Replicas)
}

// Runs reports whether a node is online, stopping or still starting.
func (s *State) Runs(id tiers.NodeID) bool { return s.status(id) != Offline || s.leased(s.Node(id)) }

// Running returns the replicas whose answers a decision needs before it gives up records.
func (s *State) Running(id tiers.PartitionID, p control.Partition) (out []Replica) {
	for _, node := range replicated(p).Replicas {
		if s.Runs(node) {
			out = append(out, Replica{id, p.Epoch, node})
		}
	}
	return out
}

// Require returns an error unless all of the replicas have answered.
func (ends LogEnds) Require(replicas []Replica) error {
	for _, r := range replicas {
		if _, ok := ends[r.Node]; !ok {
			return tiers.E(tiers.TimedOut, "", "", "nothing was given up, because node %d is still opening its replica "+
				"or does not answer, and may have the records; check `strandline status` and retry, "+
				"or stop that node if you must give up its records", r.Node)
		}
	}
	return nil
}

// candidate returns how a log competes for the leadership of p.
func (e LogEnd) candidate(p control.Partition) plan.Candidate {
	if p.Placement.Rebuilt && p.Seal.Sealed() { // all have the same lineage, and a disk can go beyond an older WAL
		return plan.Candidate{End: e.OnDisk}
	}
	// A rebuilt partition has had its elections, and only their results are lost. A leader commits older
	// records without writing any, so there an epoch counts even if it has none. An earlier release does not
	// say whether its last epoch has records.
	if p.Placement.Rebuilt || e.State == "" && e.Offset > 0 {
		return plan.Candidate{Epoch: e.Epoch, End: e.Offset}
	}
	return plan.Candidate{Epoch: e.Lineage.EpochFor(e.Offset - 1), End: e.Offset}
}

// BestLineage returns the lineage of the log that would win an election, or nil if that is unknown.
func (ends LogEnds) BestLineage(p control.Partition) tiers.Lineage {
	if best := ends.best(p, p.Replicas); len(best) > 0 {
		return ends[best[0]].Lineage
	}
	return nil
}

// Reach reports whether one of some replicas of a classic partition would beat or equal, in the election of a recovery,
// a log with the given last epoch and end.
func (ends LogEnds) Reach(nodes []tiers.NodeID, epoch tiers.LeaderEpoch, end tiers.Offset) bool {
	best, other := ends.best(rebuiltClassic(), nodes), plan.Candidate{Epoch: epoch, End: end}
	return len(best) > 0 && ends[best[0]].candidate(rebuiltClassic()).Compare(other) >= 0
}

// rebuiltClassic returns a row for which logs compete as they do after a recovery.
func rebuiltClassic() control.Partition {
	return control.Partition{Placement: control.Placement{Rebuilt: true}}
}

// best returns the nodes that share the best log, in their order. It is empty if none has opened its log.
func (ends LogEnds) best(p control.Partition, nodes nodeIDs) nodeIDs {
	nodes = only(nodes, ends.opened)
	if len(nodes) == 0 {
		return nil
	}
	// Releases up to 0.6.0 forget an epoch without records when they open a log, so it cannot count for the others.
	if !p.Seal.Sealed() && slices.ContainsFunc(nodes, func(id tiers.NodeID) bool { return ends[id].State == "" }) {
		p.Placement.Rebuilt = false
	}
	compare := func(a, b tiers.NodeID) int { return ends[a].candidate(p).Compare(ends[b].candidate(p)) }
	top := slices.MaxFunc(nodes, compare)
	return only(nodes, func(id tiers.NodeID) bool { return compare(id, top) == 0 })
}

// leastEpoch returns the leader epoch of p, or one above those in the logs if they are higher. They then come from a
// later rebuild than the one that the control database continues.
func (ends LogEnds) leastEpoch(p control.Partition) tiers.LeaderEpoch {
	least := p.Epoch
	for _, e := range ends {
		if e.Epoch > p.Epoch {
			least = max(least, e.Epoch+control.EpochGap) // an election can leave no trace in any log
		}
	}
	return least
}

// keepAnswering adds the replicas that have answered the election of a rebuilt partition to the target of its
// reassignment, if one of them may have the only copy of some records. A new object-first replica copies no log, and a
// classic one has copied no records whose upload is lost.
func (s *State) keepAnswering(p control.Partition, ends LogEnds) control.Partition {
	if len(p.Placement.Target) > 0 && (p.Seal.Sealed() || len(s.LostMoves.Nodes) > 0) {
		p.Placement.Target = union(p.Placement.Target, only(p.Replicas, ends.opened))
	}
	return p
}

func (ends LogEnds) opened(id tiers.NodeID) bool {
	e, ok := ends[id]
	return ok && e.State != LogUnopenable
}

// divergesAt returns the first offset of e that a leader with the log end other lacks or replaces. If a
// lineage is unknown, it assumes that the shorter log is a prefix of the longer one.
func (e LogEnd) divergesAt(other LogEnd) tiers.Offset {
	at := min(e.Offset, other.Offset)
	for _, epoch := range slices.Concat(e.Lineage, other.Lineage) {
		ours, theirs := e.Lineage.EpochFor(epoch.Start), other.Lineage.EpochFor(epoch.Start)
		if ours != theirs && ours != tiers.NoEpoch && theirs != tiers.NoEpoch {
			at = min(at, epoch.Start)
		}
	}
	return at
}
