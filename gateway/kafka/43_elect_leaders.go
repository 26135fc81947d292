package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
)

// ElectLeaders: v0-2.
//
// A preferred election makes the first replica the leader. It fails with ELECTION_NOT_NEEDED (84) if
// that replica leads, and PREFERRED_LEADER_NOT_AVAILABLE (80) if it is offline, drained or not in sync.
// Null topics select all partitions, and only those that needed an election are reported.
//
//   - v1: the election type (KIP-460). An unclean election is for partitions without a leader, and
//     fails with ELIGIBLE_LEADERS_NOT_AVAILABLE (83) if no replica is online, and with REQUEST_TIMED_OUT (7)
//     if an online replica does not report its log end.
//   - v2: flexible
func (s *Server) electLeaders(c *call) response {
	req, _ := c.req.(*kmsg.ElectLeadersRequest)
	ctx, cancel := context.WithTimeout(c.ctx, adminTimeout(req.TimeoutMillis))
	defer cancel()
	resp := kmsg.NewPtrElectLeadersResponse()
	resp.Version = req.Version
	requested := req.Topics
	if resp.ErrorCode = c.authorizeCluster(); resp.ErrorCode != codeNone {
		c.audit(access.Cluster, access.ClusterName, resp.ErrorCode)
	} else if requested == nil {
		requested = s.allPartitions()
	}
	if req.ElectionType < preferredElection || req.ElectionType > uncleanElection {
		resp.ErrorCode, requested = firstError(resp.ErrorCode, codeInvalidRequest), nil
	}
	code := resp.ErrorCode
	var results []partitionResult
	if code == codeNone {
		results = s.elect(ctx, s.places(c.conn.listener), requested, req.ElectionType)
	}
	resp.Topics = make([]kmsg.ElectLeadersResponseTopic, 0, len(requested))
	for _, t := range requested {
		rt := kmsg.NewElectLeadersResponseTopic()
		rt.Topic, rt.Partitions = t.Topic, []kmsg.ElectLeadersResponseTopicPartition{}
		for _, index := range t.Partitions {
			rp := kmsg.NewElectLeadersResponseTopicPartition()
			rp.Partition = index
			if rp.ErrorCode = resp.ErrorCode; rp.ErrorCode == codeNone {
				rp.ErrorCode, rp.ErrorMessage, results = results[0].code, results[0].message, results[1:]
			}
			if req.Topics != nil || rp.ErrorCode != codeElectionNotNeeded {
				rt.Partitions = append(rt.Partitions, rp)
				c.audit(access.Topic, t.Topic, rp.ErrorCode, "partition", index, "unclean", req.ElectionType == uncleanElection)
				code = firstError(code, rp.ErrorCode)
			}
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return response{resp: resp, code: code}
}

// The kinds of elections.
const (
	preferredElection int8 = 0
	uncleanElection   int8 = 1
)

func (s *Server) allPartitions() []kmsg.ElectLeadersRequestTopic {
	var out []kmsg.ElectLeadersRequestTopic
	for _, t := range s.dir.Topics() {
		rt := kmsg.NewElectLeadersRequestTopic()
		rt.Topic = t.Name
		for _, p := range t.Partitions {
			rt.Partitions = append(rt.Partitions, p.Index)
		}
		out = append(out, rt)
	}
	return out
}

func (s *Server) elect(ctx context.Context, nodes places, topics []kmsg.ElectLeadersRequestTopic, kind int8) []partitionResult {
	var names []tiers.TopicPartition
	for _, t := range topics {
		for _, index := range t.Partitions {
			names = append(names, tiers.TopicPartition{Topic: t.Topic, Partition: index})
		}
	}
	codes := map[tiers.Kind]int16{tiers.Conflict: codeNoPreferredLeader}
	if kind == uncleanElection {
		codes = map[tiers.Kind]int16{tiers.Conflict: codeElectionNotNeeded, tiers.NotLeader: codeNoEligibleLeader}
	}
	return s.changePartitions(ctx, "elect leader", names, codes, func(i int, p control.Partition) partitionResult {
		first, hasLeader := replicasOf(p)[0], nodes.find(p.Leader) != nil && !p.Placement.Leaderless()
		switch {
		case kind == preferredElection && p.Leader == first, kind == uncleanElection && hasLeader:
			return failedWith(codeElectionNotNeeded, "The partition does not need an election.")
		case kind == uncleanElection && s.member != nil:
			return partitionResult{unclean: true}
		case kind == uncleanElection:
			return failedWith(codeNoEligibleLeader, "Unclean elections are supported only in a cluster: start an in-sync replica instead.")
		case nodes.find(first) == nil || p.Placement.Leaderless():
			return failedWith(codeNoPreferredLeader, "The preferred replica is offline.")
		case s.member != nil:
			return partitionResult{rule: cluster.Elect(first)}
		}
		err := s.dir.Lead(ctx, names[i].Topic, p.Index, first)
		return partitionResult{code: firstError(codes[tiers.KindOf(err)], codeOf(err)), message: detail(err)}
	})
}
