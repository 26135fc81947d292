package admin

import (
	"context"
	"net/http"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
)

func (s *Server) rebalanceRoutes() []route {
	rebalance, elect := optional{client.Rebalance{}}, optional{client.Elect{}}
	return []route{
		{"POST /v1/cluster/rebalance", scopeAdmin, s.rebalance, "Rebalance replicas", rebalance, returns(client.Rebalanced{})},
		{"POST " + topicPath + "/elect", scopeAdmin, s.electLeaders, "Elect leaders", elect, returns(client.Elections{})},
		{
			"GET " + topicPath + "/unclean-elections", scopeRead, s.previewUnclean, "Preview unclean elections",
			nil, returns(client.UncleanElections{}),
		},
	}
}

// member returns the node's membership, after reading the optional body of a request that needs one.
func (s *Server) member(r *http.Request, body any) (*cluster.Member, error) {
	m := s.o.Broker.Cluster()
	if m == nil {
		const detail = "this operation needs a cluster, but the node runs standalone (the `control` setting is empty)"
		return nil, problem{http.StatusConflict, "no cluster", detail}
	}
	return m, readJSON(r, body, true)
}

func nodeNumbers(ids []tiers.NodeID) []int32 {
	out := make([]int32, len(ids))
	for i, id := range ids {
		out[i] = int32(id)
	}
	return out
}

func (s *Server) rebalance(w http.ResponseWriter, r *http.Request) error {
	var in client.Rebalance
	m, err := s.member(r, &in)
	if err != nil {
		return err
	}
	ctx, done := s.longRequestContext(r)
	defer done()
	moves, err := planMoves(ctx, m, in)
	if err != nil {
		return err
	}
	if !in.DryRun && !slices.ContainsFunc(moves, func(move cluster.Move) bool { return move.To == nil }) {
		if in.Throttle != nil {
			err = m.SetThrottle(ctx, *in.Throttle)
		}
		if err == nil {
			err = m.Start(ctx, moves)
		}
		if err != nil {
			return err
		}
	}
	out := client.Rebalanced{Moves: []client.Move{}, Throttle: m.State().Throttle.Rate}
	if out.Reassigning, err = m.Reassigning(ctx); err != nil {
		return err
	}
	if in.Evacuate != nil {
		remaining, err := m.ReplicasOn(ctx, tiers.NodeID(*in.Evacuate))
		if err != nil {
			return err
		}
		out.Remaining = &remaining
	}
	for _, move := range moves {
		out.Moves = append(out.Moves, client.Move{
			Topic: move.Topic, Partition: move.Partition.Index, From: nodeNumbers(move.From), To: nodeNumbers(move.To),
			Blocked: move.Blocked,
		})
	}
	return writeJSON(w, http.StatusOK, out)
}

func planMoves(ctx context.Context, m *cluster.Member, in client.Rebalance) ([]cluster.Move, error) {
	invalid := func(text string) error { return tiers.E(tiers.InvalidRequest, "rebalance", "", "%s", text) }
	switch {
	case in.Throttle != nil && *in.Throttle < 0:
		return nil, invalid("the throttle must not be negative")
	case in.Cancel && (in.Evacuate != nil || in.ReplicationFactor != 0 || len(in.Topics) > 0):
		return nil, invalid("canceling applies to all reassignments, and takes no topics, node or replication factor")
	case in.Evacuate != nil && len(in.Topics) > 0:
		return nil, invalid("evacuating a node applies to all topics")
	case in.Cancel:
		return m.PlanCancel(ctx)
	}
	return m.Plan(ctx, cluster.Goal{
		Topics: in.Topics, Factor: in.ReplicationFactor, Evacuate: (*tiers.NodeID)(in.Evacuate),
	})
}
