package admin

import (
	"net/http"
	"strconv"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

func (s *Server) clusterRoutes() []route {
	const nodePath = "/v1/cluster/nodes/{node}"
	return append(s.rebalanceRoutes(), []route{
		{"POST " + nodePath + "/drain", scopeAdmin, s.drainNode(true), "Drain node", nil, returns(client.Cluster{})},
		{"POST " + nodePath + "/undrain", scopeAdmin, s.drainNode(false), "Undrain node", nil, returns(client.Cluster{})},
		{"DELETE " + nodePath, scopeAdmin, s.removeNode, "Remove node", nil, noContent()},
		{
			"POST /v1/cluster/format-level", scopeAdmin, s.raiseFormatLevel, "Raise format level",
			client.FormatLevel{},
			returns(client.Cluster{}),
		},
	}...)
}

// nodeOf returns the membership and the node that the path names.
func (s *Server) nodeOf(r *http.Request) (*cluster.Member, tiers.NodeID, error) {
	m, err := s.member(r, &struct{}{})
	if err != nil {
		return nil, 0, err
	}
	id, err := strconv.ParseUint(r.PathValue("node"), 10, 31)
	if err != nil {
		return nil, 0, tiers.E(tiers.InvalidRequest, "find node", "", "%q is not a node ID", r.PathValue("node"))
	}
	return m, tiers.NodeID(id), nil
}

func (s *Server) drainNode(drained bool) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		m, id, err := s.nodeOf(r)
		if err != nil {
			return err
		}
		ctx, done := s.longRequestContext(r)
		defer done()
		if err := m.Drain(ctx, id, drained); err != nil {
			return err
		}
		return s.getCluster(w, r)
	}
}

func (s *Server) removeNode(w http.ResponseWriter, r *http.Request) error {
	m, id, err := s.nodeOf(r)
	if err != nil {
		return err
	}
	if err := m.Remove(r.Context(), id); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) raiseFormatLevel(w http.ResponseWriter, r *http.Request) error {
	var body client.FormatLevel
	if err := readJSON(r, &body, false); err != nil {
		return err
	}
	level, gate := format.Level(body.Level), s.o.Broker.Format()
	if err := checkRequestedLevel(gate, level); err != nil {
		return err
	}
	ctx, done := s.longRequestContext(r)
	defer done()
	if err := gate.Require(ctx, level); err != nil {
		return err
	}
	return s.getCluster(w, r)
}

const opRaise = "raise format level"

// checkRequestedLevel rejects the levels that the gate would accept without any effect.
func checkRequestedLevel(gate *format.Gate, level format.Level) error {
	switch {
	case level < format.Base:
		return tiers.E(tiers.InvalidRequest, opRaise, "", "level must be between %d and %d", format.Base, format.Newest)
	case level == format.Base && level < gate.Level():
		// No raise leads to Base. Any other level is included in a higher one, so a script that asks
		// for it keeps working on a newer installation.
		return tiers.E(tiers.Conflict, opRaise, "", "the level is %d and cannot be lowered", gate.Level())
	}
	return nil
}

// withNodes adds the nodes and the state of replication, as this node last saw them.
func (s *Server) withNodes(c client.Cluster) client.Cluster {
	c.FormatLevel, c.NewestFormatLevel = int(s.o.Broker.Format().Level()), int(format.Newest)
	m := s.o.Broker.Cluster()
	if m == nil {
		self := client.Node{ID: c.NodeID, Status: string(cluster.Online), Controller: true, Rack: c.Rack, Version: c.Version, Leaders: c.Partitions, Replicas: c.Partitions, InSync: c.Partitions}
		self.NewestFormatLevel = c.NewestFormatLevel
		if len(c.Kafka) > 0 {
			self.Kafka = c.Kafka[0]
		}
		c.Nodes = []client.Node{self}
		return c
	}
	state := m.State()
	c.FormatLevel = int(state.Format) // older releases are locked out even if the raise is incomplete
	sum := state.Summarize(s.o.Broker.Catalog().Topics())
	c.Partitions, c.UnderReplicated, c.Leaderless, c.Reassigning, c.Stale = sum.Partitions, sum.UnderReplicated, sum.Leaderless, sum.Reassigning, message(m.Err())
	// A node without replicas may be discarded, so a deleted topic counts until its records are in the trash.
	stored := state.Summarize(s.o.Broker.Catalog().WithDeleted().Topics())
	for _, n := range state.Nodes {
		c.Nodes = append(c.Nodes, client.Node{
			ID: int32(n.ID), Status: string(n.Status), Drained: n.Drained, Controller: n.ID == state.Controller, Rack: n.Rack, Version: n.Version, Kafka: n.Kafka,
			Leaders: sum.Leaders[n.ID], Replicas: stored.Replicas[n.ID], InSync: stored.InSync[n.ID],
			NewestFormatLevel: int(n.Supports()), Unfit: n.Status == cluster.Online && n.Health.Unfit,
		})
	}
	return c
}

// assignmentsOf returns the replicas of a topic in a cluster, and an empty list on a single node.
func (s *Server) assignmentsOf(t control.Topic) []client.Assignment {
	out, m := []client.Assignment{}, s.o.Broker.Cluster()
	if m == nil {
		return out
	}
	for _, p := range t.Partitions {
		a := client.Assignment{Partition: p.Index, Leader: -1, Replicas: nodeNumbers(p.Replicas), InSync: nodeNumbers(p.InSync), Target: nodeNumbers(p.Placement.Target)}
		if m.State().HasLeader(p) {
			a.Leader = int32(p.Leader)
		} else {
			a.LeaderOffline = !p.Placement.Leaderless()
		}
		out = append(out, a)
	}
	return out
}
