package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
)

// Any node of a cluster accepts any request. A request about one partition or group is forwarded
// whole, and the node that runs it audits it. The others collect their parts with peerMethods.

// peerMethods are the parts of requests that run on a partition's leader or a group's coordinator.
type peerMethods struct {
	partition  mesh.Method[tiers.TopicPartition, client.Partition]
	policy     mesh.Method[tiers.TopicPartition, client.PartitionPolicy]
	compaction mesh.Method[tiers.TopicPartition, client.PartitionCompaction]
	switching  mesh.Method[string, client.SwitchStatus]
	produce    mesh.Method[remoteShare, []tiers.Offset]
	checkEmpty mesh.Method[string, struct{}]
	groups     mesh.Method[tiers.NodeID, []client.Group]
	groupLags  mesh.Method[tiers.NodeID, []client.Group]
	traffic    mesh.Method[tiers.NodeID, client.Cost]

	conditions  mesh.Method[tiers.NodeID, []client.Condition]
	recheckLost mesh.Method[tiers.NodeID, struct{}]
}

func (s *Server) registerMethods() {
	m := s.mesh
	s.peers = peerMethods{
		partition:  mesh.Register(m, "admin.partition", s.localPartition),
		policy:     mesh.Register(m, "admin.policy", s.localPolicy),
		compaction: mesh.Register(m, "admin.compaction", s.localCompaction),
		switching:  mesh.Register(m, "admin.switch", s.localSwitchStatus),
		produce:    mesh.Register(m, "admin.produce", s.produceShare),
		checkEmpty: mesh.Register(m, "admin.check-empty", s.checkGroupEmpty),
		groups:     mesh.Register(m, "admin.groups", s.localGroups),
		groupLags:  mesh.Register(m, "admin.group-lags", s.localGroupsWithLag),
		traffic:    mesh.Register(m, "admin.traffic", s.localTraffic),

		conditions:  mesh.Register(m, "admin.conditions", s.localConditions),
		recheckLost: mesh.Register(m, "admin.recheck-lost", s.recheckLost),
	}
	for _, rt := range s.routes() {
		method, path, _ := rt.split()
		m.Handle(method+" "+path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var caller forwardedCaller
			_ = json.Unmarshal([]byte(r.Header.Get(callerHeader)), &caller) // the zero grant allows nothing
			r.RemoteAddr = caller.Address
			resolveNames(r)
			if err := s.serveRoute(w, r, rt, caller.Grant); err != nil {
				s.fail(w, r, err)
			}
		}))
	}
}

// describePartitions asks the leaders about every partition of t.
func describePartitions[Out any](
	ctx context.Context, s *Server, m mesh.Method[tiers.TopicPartition, Out], t control.Topic,
) ([]Out, []error) {
	itself := func(tp tiers.TopicPartition) tiers.TopicPartition { return tp }
	return broker.OnLeaders(ctx, s.o.Broker, broker.Briefly, m, broker.PartitionsOf(t), itself)
}

// onEveryNode calls a method on this node and on the others that are online.
func onEveryNode[Out any](ctx context.Context, s *Server, m mesh.Method[tiers.NodeID, Out]) ([]Out, []error) {
	nodes := []tiers.NodeID{s.o.Broker.Node().ID}
	for _, n := range s.o.Broker.Nodes() {
		if !s.mesh.IsLocal(n.ID) && !n.Away() {
			nodes = append(nodes, n.ID)
		}
	}
	return m.Scatter(ctx, nodes, func(id tiers.NodeID) tiers.NodeID { return id })
}

// callerHeader carries a forwardedCaller. It is read only on inter-node connections.
const callerHeader = "Strandline-Caller"

type forwardedCaller struct {
	Grant   access.Grant
	Address string
}

// nodeFor returns the node that must run a request. Invalid requests stay here, and are rejected.
func (s *Server) nodeFor(r *http.Request) tiers.NodeID {
	b := s.o.Broker
	t, _ := b.Catalog().Topic(r.PathValue("topic"))
	index, err := strconv.ParseUint(r.PathValue("partition"), 10, 31)
	switch {
	case r.URL.Path == "/v1/sweep":
		return b.Cluster().State().Controller
	case strings.Contains(r.Pattern, "{group}"):
		return s.coordinatorOf(r.PathValue("group"))
	case err != nil || int(index) >= len(t.Partitions) || t.Partitions[index].Placement.Leaderless():
		return b.Node().ID
	case strings.HasSuffix(r.URL.Path, "/reopen") && !b.Cluster().State().HasLeader(t.Partitions[index]):
		return b.Node().ID // any node can hold the election
	case strings.HasSuffix(r.URL.Path, "/progress") && (r.Method == http.MethodPost || r.Method == http.MethodDelete):
		group, _ := reader(r)
		return s.coordinatorOf(group)
	}
	return t.Partitions[index].Leader
}

func (s *Server) coordinatorOf(group string) tiers.NodeID {
	if node, ok := s.o.Groups.Holder(group); ok {
		return node
	}
	return s.o.Broker.Node().ID
}

// forwardGrace is how long a stopping node waits for forwarded requests. The other node does not know
// of the stop, so a long poll there would not end by itself.
const forwardGrace = 2 * time.Second

// forward passes an authorized request to another node and copies the response. It returns a problem that
// intercept selects as an error instead.
func (s *Server) forward(
	w http.ResponseWriter, r *http.Request, node tiers.NodeID, grant access.Grant, intercept func(error) bool,
) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.life, func() { time.AfterFunc(forwardGrace, cancel) })()
	caller, err := json.Marshal(forwardedCaller{grant, r.RemoteAddr})
	if err != nil {
		return err
	}
	out := r.Clone(ctx)
	out.Header, out.Close = http.Header{callerHeader: {string(caller)}}, false
	for _, name := range []string{"Content-Type", "Content-Encoding", "X-Forwarded-For"} {
		out.Header[name] = r.Header[name]
	}
	if r.ContentLength == 0 {
		out.Body = nil
	}
	resp, err := s.mesh.Do(node, out)
	if err != nil && s.life.Err() != nil {
		return tiers.E(tiers.Closed, "forward request", "", "this node is stopping, and node %d has not responded", node)
	}
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if lacksRoute(resp) {
		return problem{http.StatusNotFound, "not found", fmt.Sprintf(
			"node %d must answer this request, but its release has no route for %s %s", node, r.Method, r.URL.Path)}
	}
	if err := errorOf(resp); err != nil && intercept(err) {
		return err
	}
	w.Header()["Content-Type"] = resp.Header["Content-Type"]
	w.Header()["Retry-After"] = resp.Header["Retry-After"]
	if _, err := io.Copy(beginResponse(w, resp.StatusCode), resp.Body); err != nil {
		panic(http.ErrAbortHandler) // the client must not take a truncated response for a whole one
	}
	return nil
}

// lacksRoute reports whether a response comes from a peer's router. Its handlers would send a problem.
func lacksRoute(resp *http.Response) bool {
	unrouted := resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusMethodNotAllowed
	return unrouted && resp.Header.Get("Content-Type") != problemType
}
