package admin

import (
	"maps"
	"net/http"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
)

func (s *Server) electLeaders(w http.ResponseWriter, r *http.Request) error {
	const op = "elect leader"
	var in client.Elect
	m, err := s.member(r, &in)
	if err != nil {
		return err
	}
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	for _, index := range in.Partitions {
		if index < 0 || int(index) >= len(t.Partitions) {
			return tiers.E(tiers.UnknownTopicOrPartition, op, t.Name,
				"partition %d does not exist; the topic's partition count is %d", index, len(t.Partitions))
		}
	}
	out, rules := client.Elections{Partitions: []client.Election{}}, map[tiers.PartitionID]cluster.Rule{}
	var due []tiers.PartitionID
	for _, p := range t.Partitions {
		if len(in.Partitions) > 0 && !slices.Contains(in.Partitions, p.Index) {
			continue
		}
		id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
		rule := preferredElection(m.State(), p)
		needed := in.Unclean && !m.State().HasLeader(p) || !in.Unclean && rule != nil
		if needed {
			due, rules[id] = append(due, id), rule
		}
		out.Partitions = append(out.Partitions, client.Election{Partition: p.Index, Elected: needed})
	}
	ctx, done := s.longRequestContext(r)
	defer done()
	var errs map[tiers.PartitionID]error
	if in.Unclean {
		errs = m.ElectUnclean(ctx, due...)
	} else {
		errs = m.Apply(ctx, op, rules)
	}
	for i, e := range out.Partitions {
		id := tiers.PartitionID{Topic: t.ID, Index: e.Partition}
		tp := tiers.TopicPartition{Topic: t.Name, Partition: e.Partition}
		if e.Elected = e.Elected && errs[id] == nil; e.Elected {
			errs[id] = s.o.Broker.AwaitElected(ctx, tp, t.Partitions[e.Partition].Epoch)
		}
		e.Leader, e.Error = -1, message(errs[id])
		if now, ok := s.o.Broker.Catalog().TopicByID(t.ID); ok && m.State().HasLeader(now.Partitions[id.Index]) {
			e.Leader = int32(now.Partitions[id.Index].Leader)
		}
		out.Partitions[i] = e
	}
	return writeJSON(w, http.StatusOK, out)
}

// preferredElection returns nil if p needs no election.
func preferredElection(state *cluster.State, p control.Partition) cluster.Rule {
	switch {
	case !state.HasLeader(p):
		return func(_ *cluster.State, p control.Partition) (control.Partition, error) {
			return p, tiers.E(tiers.Conflict, "", "", "no replica with every acknowledged record is online: "+
				"start one, or hold an unclean election, which can lose records")
		}
	case len(p.Replicas) > 0 && p.Leader != p.Replicas[0]:
		return cluster.Elect(p.Replicas[0])
	}
	return nil
}

// previewUnclean asks the replicas of the partitions without a leader what an unclean election would lose.
func (s *Server) previewUnclean(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	out, m := client.UncleanElections{Partitions: []client.UncleanElection{}}, s.o.Broker.Cluster()
	if m == nil { // a single node has no partition to elect a leader for
		return writeJSON(w, http.StatusOK, out)
	}
	var due []tiers.PartitionID
	for _, p := range t.Partitions {
		if !m.State().HasLeader(p) {
			due = append(due, tiers.PartitionID{Topic: t.ID, Index: p.Index})
		}
	}
	forecasts := m.ForecastUnclean(r.Context(), due...)
	for _, id := range due {
		f, exists := forecasts[id]
		if !exists {
			continue
		}
		e := client.UncleanElection{
			Partition: id.Index, Leader: int32(f.Leader), LogEnd: int64(f.End), Discarded: []client.DiscardedOffsets{},
			Unknown: nodeNumbers(f.Unknown), Older: nodeNumbers(f.Older), Error: message(f.Err),
			BucketEnd: int64(f.BucketEnd),
		}
		if f.Err != nil {
			e.Leader, e.LogEnd = -1, -1
		}
		for _, node := range slices.Sorted(maps.Keys(f.Discarded)) {
			e.Discarded = append(e.Discarded, client.DiscardedOffsets{Node: int32(node), Count: f.Discarded[node]})
		}
		out.Partitions = append(out.Partitions, e)
	}
	return writeJSON(w, http.StatusOK, out)
}
