package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// ElectLeaders: v0-2.
//
// The first replica of a partition leads it again: ELECTION_NOT_NEEDED (84) if it does,
// PREFERRED_LEADER_NOT_AVAILABLE (80) if it is offline or not in sync. Null topics are all,
// and only those are told of that needed it.
//
//   - v1: the kind of election (KIP-460). An unclean one, which loses records, is for
//     partitions without a leader, and never made: ELIGIBLE_LEADERS_NOT_AVAILABLE (83)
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
	code, nodes := resp.ErrorCode, s.places(c.conn.listener)
	resp.Topics = make([]kmsg.ElectLeadersResponseTopic, 0, len(requested))
	for _, t := range requested {
		rt := kmsg.NewElectLeadersResponseTopic()
		rt.Topic, rt.Partitions = t.Topic, []kmsg.ElectLeadersResponseTopicPartition{}
		for _, index := range t.Partitions {
			rp := kmsg.NewElectLeadersResponseTopicPartition()
			rp.Partition = index
			if rp.ErrorCode = resp.ErrorCode; rp.ErrorCode == codeNone {
				rp.ErrorCode, rp.ErrorMessage = s.elect(ctx, nodes, t.Topic, index, req.ElectionType)
			}
			if req.Topics != nil || rp.ErrorCode != codeElectionNotNeeded {
				rt.Partitions = append(rt.Partitions, rp)
				c.audit(access.Topic, t.Topic, rp.ErrorCode, "partition", index)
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

func (s *Server) elect(ctx context.Context, nodes places, topic string, index int32, kind int8) (code int16, msg *string) {
	t, ok := s.dir.Topic(topic)
	if !ok || index < 0 || int(index) >= len(t.Partitions) {
		return codeUnknownPartition, new("There is no such partition.")
	}
	p := t.Partitions[index]
	first := firstReplica(p)
	switch {
	case kind == preferredElection && p.Leader == first, kind == uncleanElection && nodes.find(p.Leader) != nil:
		return codeElectionNotNeeded, new("The partition does not need an election.")
	case kind == uncleanElection:
		return codeNoEligibleLeader, new("Unclean elections are not supported: start an in-sync replica.")
	case nodes.find(first) == nil:
		return codeNoPreferredLeader, new("The preferred replica is offline.")
	}
	err := s.dir.Lead(ctx, topic, index, first)
	if tiers.KindOf(err) == tiers.Conflict {
		return codeNoPreferredLeader, detail(err)
	}
	return codeOf(err), detail(err)
}

// firstReplica is the node that should lead a partition.
func firstReplica(p control.Partition) tiers.NodeID {
	if len(p.Replicas) == 0 { // its node has it alone
		return p.Leader
	}
	return p.Replicas[0]
}
