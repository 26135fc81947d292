package admin

// This file gathers the facts that package health judges. The probes and the metric use only what the node has
// in memory. A request for the status also asks the other nodes and the database, each within a deadline.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/health"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// databasePatience is below peerPatience, so that a node can still tell another that the database hangs.
	databasePatience = 2 * time.Second
	peerPatience     = 3 * time.Second

	recheckPatience = 10 * time.Second

	databaseTestEvery = time.Minute
	// lossCheckEvery bounds how long a loss is still reported after a repair that no command has confirmed.
	lossCheckEvery = 5 * time.Minute
)

func (s *Server) nodeFacts(h broker.Health) health.Node {
	b := s.o.Broker
	n := health.Node{
		Broker: h, Damage: b.RepairableDamage(), Lost: b.KnownLost(),
		Issuer: s.o.Tokens.Warnings(), Other: s.o.Warnings(),
	}
	if b.Cluster() != nil {
		n.ID = new(int32(b.Node().ID))
	}
	if last := s.database.Load(); last != nil {
		n.Database = *last
	}
	if s.o.Observe != nil {
		s.o.Observe(&n)
	}
	return n
}

func (s *Server) sharedConditions(h broker.Health) []client.Condition {
	b := s.o.Broker
	topics := b.Catalog().Topics()
	return health.Shared{
		Self: int32(b.Node().ID), Member: b.Cluster(), Topics: topics, Publishing: h.Publishing,
		Suspension: s.o.Suspensions.Warning(topics), Deletions: s.o.Undo.Warnings(),
		Transactions: s.o.Transactions.Stalled(), ConfigFlags: s.nodeFacts(h).ConfigFlags,
	}.Conditions()
}

// knownConditions returns the conditions that this node knows without any I/O.
func (s *Server) knownConditions(h broker.Health) []client.Condition {
	return health.Combine(s.nodeFacts(h).Conditions(), s.sharedConditions(h))
}

// localConditions is this node's part of the status.
func (s *Server) localConditions(ctx context.Context, _ tiers.NodeID) ([]client.Condition, error) {
	s.testDatabase(ctx)
	n := s.nodeFacts(s.o.Broker.Health())
	// A segment with old records is late for a moment after every roll, so the probes leave this out.
	n.Late = slices.DeleteFunc(s.o.Broker.Lags(), func(l broker.TopicLag) bool {
		return s.o.Broker.Now().Sub(l.Oldest) < health.LateUpload
	})
	return n.Conditions(), nil
}

func (s *Server) getStatus(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), peerPatience)
	defer cancel()
	requests := make(chan []client.Condition, 1)
	go func() { requests <- s.requestConditions(ctx) }()

	nodes := s.onlineNodes()
	answers, errs := s.peers.conditions.Scatter(ctx, nodes, func(id tiers.NodeID) tiers.NodeID { return id })
	found := slices.Concat(answers...)
	for i, err := range errs {
		if err != nil {
			found = append(found, health.Incomplete(fmt.Sprint("the details of node ", nodes[i]), err)...)
		}
		// A node that has just crashed keeps its lease, and writes with acks=all wait for it. A node of an earlier
		// release has answered that it lacks the request.
		if err != nil && i > 0 && tiers.KindOf(err) != tiers.UnsupportedVersion {
			found = append(found, health.Unreachable(nodes[0], nodes[i])...)
		}
	}
	deadline, _ := ctx.Deadline()
	select {
	case blocked := <-requests:
		found = append(found, blocked...)
	case <-time.After(time.Until(deadline) + 100*time.Millisecond): // SQLite on a disk that hangs
		found = append(found, health.Incomplete(storedRequests, errors.New("the database does not respond"))...)
	}
	h := s.o.Broker.Health()
	return writeJSON(w, http.StatusOK, client.Status{
		Cluster: s.describeCluster(h), Conditions: health.Combine(found, s.sharedConditions(h)),
	})
}

// onlineNodes returns this node, followed by the others that are online.
func (s *Server) onlineNodes() []tiers.NodeID {
	nodes := []tiers.NodeID{s.o.Broker.Node().ID}
	if m := s.o.Broker.Cluster(); m != nil {
		for _, n := range m.State().Nodes {
			if !s.mesh.IsLocal(n.ID) && n.Status == cluster.Online {
				nodes = append(nodes, n.ID)
			}
		}
	}
	return nodes
}

const storedRequests = "the erase requests, restores and switches"

func (s *Server) requestConditions(ctx context.Context) []client.Condition {
	ctx, cancel := context.WithTimeout(ctx, databasePatience)
	defer cancel()
	var r health.Requests
	var err error
	if s.o.Erase != nil {
		r.Erasures, err = s.o.Erase.History(ctx)
	}
	if s.o.Erase != nil && err == nil {
		r.Reverted, err = s.o.Erase.Reverted(ctx)
	}
	if err == nil {
		r.Restores, err = s.o.Undo.Restores(ctx)
	}
	if err == nil {
		r.Switches, err = s.o.Switching.Blocked(ctx)
	}
	if err != nil {
		return append(r.Conditions(), health.Incomplete(storedRequests, err)...)
	}
	return r.Conditions()
}

func (s *Server) testDatabase(ctx context.Context) {
	if s.o.TestDatabase == nil {
		return
	}
	// A caller that gives up must not leave its cancellation behind as the database's fault.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), databasePatience)
	defer cancel()
	s.database.Store(new(s.o.TestDatabase(ctx)))
}

// watchConditions refreshes the facts that need I/O, until Shutdown.
func (s *Server) watchConditions() {
	if s.o.TestDatabase != nil {
		s.tasks.Go(func() {
			for pause.For(s.life, databaseTestEvery) {
				s.testDatabase(s.life)
			}
		})
	}
	s.tasks.Go(func() {
		for pause.For(s.life, lossCheckEvery) {
			_, _ = s.recheckLost(s.life, 0) // the losses stay known
		}
	})
}

func (s *Server) recheckLost(ctx context.Context, _ tiers.NodeID) (struct{}, error) {
	return struct{}{}, s.o.Broker.RecheckLost(ctx)
}

// recheckLostOn follows a command that may have ended a loss which one of the nodes has found. A node that misses
// it looks again by itself, so the command does not wait long.
func (s *Server) recheckLostOn(ctx context.Context, nodes []tiers.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, recheckPatience)
	defer cancel()
	s.peers.recheckLost.Scatter(ctx, nodes, func(id tiers.NodeID) tiers.NodeID { return id })
}

// ConditionMetrics returns the collector of strandline_conditions. Every series exists from the start.
func (s *Server) ConditionMetrics() prometheus.Collector {
	desc := prometheus.NewDesc("strandline_conditions",
		"Conditions that this node knows of, in itself or its cluster. `strandline status` describes them.",
		[]string{"code", "severity"}, nil)
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		counts := map[[2]string]float64{}
		for _, c := range s.knownConditions(s.o.Broker.Health()) {
			counts[[2]string{c.Code, c.Severity}]++
		}
		for _, k := range health.Kinds() {
			for _, severity := range k.Severities {
				labels := [2]string{k.Code, severity}
				out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, counts[labels], labels[:]...)
			}
		}
	})
}
