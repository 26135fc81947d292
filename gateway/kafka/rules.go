package kafka

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
)

// partitionResult is the outcome of an election or reassignment for one partition.
type partitionResult struct {
	code    int16
	message *string
	rule    cluster.Rule // if set, the outcome is that of applying it
	unclean bool         // the outcome is that of an unclean election
}

func failedWith(code int16, message string) partitionResult {
	return partitionResult{code: code, message: &message}
}

// changePartitions calls decide for each partition, and applies the resulting rules in one
// transaction. codes overrides the error codes of failed rules.
func (s *Server) changePartitions(ctx context.Context, op string, names []tiers.TopicPartition, codes map[tiers.Kind]int16,
	decide func(i int, p control.Partition) partitionResult,
) []partitionResult {
	results, ids, rules := make([]partitionResult, len(names)), make([]tiers.PartitionID, len(names)), map[tiers.PartitionID]cluster.Rule{}
	var unclean []tiers.PartitionID
	for i, name := range names {
		t, _ := s.dir.Topic(name.Topic)
		if name.Partition < 0 || int(name.Partition) >= len(t.Partitions) {
			results[i] = failedWith(codeUnknownPartition, "There is no such partition.")
			continue
		}
		id := tiers.PartitionID{Topic: t.ID, Index: name.Partition}
		switch results[i] = decide(i, t.Partitions[name.Partition]); {
		case results[i].unclean:
			ids[i], unclean = id, append(unclean, id)
		case results[i].rule != nil:
			ids[i], rules[id] = id, results[i].rule
		}
	}
	var errs map[tiers.PartitionID]error
	switch {
	case len(unclean) > 0: // a request has one kind of election
		errs = s.member.ElectUnclean(ctx, unclean...)
	case len(rules) > 0:
		errs = s.member.Apply(ctx, op, rules)
	}
	for i, id := range ids {
		if err := errs[id]; err != nil {
			results[i] = partitionResult{code: firstError(codes[tiers.KindOf(err)], codeOf(err)), message: detail(err)}
		}
	}
	return results
}

// replicasOf returns a partition's replicas, the preferred leader first.
func replicasOf(p control.Partition) []tiers.NodeID {
	if len(p.Replicas) == 0 { // created on a single node
		return []tiers.NodeID{p.Leader}
	}
	return p.Replicas
}

// nodeIDs converts node IDs from the wire. It preserves nil.
func nodeIDs(ids []int32) (out []tiers.NodeID) {
	if ids != nil {
		out = make([]tiers.NodeID, len(ids))
	}
	for i, id := range ids {
		out[i] = tiers.NodeID(id)
	}
	return out
}
