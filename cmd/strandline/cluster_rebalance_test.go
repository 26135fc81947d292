package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/bubble"
)

// leavingNode is the admin API of a cluster whose node 2 is being removed, and shows no replicas.
type leavingNode struct {
	status     string
	moves      []client.Move
	rejects    bool          // the moves, although their dry run passes
	hidden     time.Duration // for which a deleted topic moves, which release 0.6.0 omits from the status
	remaining  *int          // the node's replicas during that move; nil as in that release
	conditions []client.Condition

	began   time.Time
	changes string // the requests that have changed something, without repetitions
}

func (n *leavingNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w, route := httptest.NewRecorder(), path.Base(r.URL.Path)
	nodes := []client.Node{{ID: 2, Status: n.status}}
	var body any = client.Status{Nodes: nodes, Conditions: n.conditions}
	changes := route == "drain"
	if route == "rebalance" {
		var in client.Rebalance
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			return nil, err
		}
		out := client.Rebalanced{Moves: n.moves}
		if time.Since(n.began) < n.hidden {
			out.Reassigning, out.Remaining = 1, n.remaining
		}
		body, changes = out, !in.DryRun && !n.rejects
		if !in.DryRun && n.rejects {
			w.WriteHeader(http.StatusConflict)
			body = client.Problem{Detail: "the throttle needs format level 2"}
		}
	}
	if changes && !strings.Contains(n.changes, route) {
		n.changes = strings.TrimSpace(n.changes + " " + route)
	}
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

func TestEvacuationDrainsOnlyIfItProceedsAndWaitsForEveryMove(t *testing.T) {
	leaderless := []client.Move{{Topic: "t", From: []int32{2}, To: []int32{1}, Blocked: "it has no leader"}}
	aside := []client.Condition{{Code: "logs-set-aside", Node: new(int32(2)), Cause: "a log was set aside"}}
	for name, tc := range map[string]struct {
		node         leavingNode
		err, changes string
	}{
		"refused throttle":  {leavingNode{status: "online", rejects: true}, "format level", ""},
		"no leader":         {leavingNode{status: "online", moves: leaderless}, "it has no leader", ""},
		"lost leader":       {leavingNode{status: "offline", moves: leaderless}, "it has no leader", "rebalance"},
		"deleted topic":     {leavingNode{status: "online", hidden: time.Minute}, "no replicas now", "rebalance drain"},
		"log was set aside": {leavingNode{status: "online", conditions: aside}, "keep its disk", "rebalance drain"},
	} {
		bubble.Test(t, func(t *testing.T) {
			c, node := &cobra.Command{}, &tc.node
			c.SetContext(t.Context())
			c.SetErr(io.Discard)
			node.began = time.Now()
			api := client.New("127.0.0.1:0", &http.Client{Transport: node})
			err := evacuate(c, api, client.Rebalance{Evacuate: new(int32(2))})
			waited := time.Since(node.began)
			if !strings.Contains(fmt.Sprint(err), tc.err) || node.changes != tc.changes || waited < node.hidden {
				t.Errorf("%s: after %s and the changes %q: %v", name, waited, node.changes, err)
			}
		})
	}
}

func TestEvacuationWaitsOnlyForTheNodesOwnDeletedTopics(t *testing.T) {
	for _, remaining := range []int{0, 1} {
		bubble.Test(t, func(t *testing.T) {
			c := &cobra.Command{}
			c.SetContext(t.Context())
			c.SetErr(io.Discard)
			node := &leavingNode{status: "offline", hidden: time.Minute, remaining: &remaining, began: time.Now()}
			api := client.New("127.0.0.1:0", &http.Client{Transport: node})
			err := evacuate(c, api, client.Rebalance{Evacuate: new(int32(2))})
			if waited := time.Since(node.began); err != nil || (waited >= node.hidden) != (remaining > 0) {
				t.Errorf("with %d replicas, after %s: %v", remaining, waited, err)
			}
		})
	}
}
