package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

func TestTopicSwitchWaitsForTransactions(t *testing.T) {
	t.Parallel()
	var attempts atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body any = client.SwitchStatus{Topic: "t", Done: r.Method == http.MethodPost}
		if r.Method == http.MethodPost && attempts.Add(1) == 1 {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			body = client.Problem{
				Title: "Service Unavailable", Status: http.StatusServiceUnavailable,
				Kind: tiers.ConcurrentTransactions.String(), Detail: "a transaction is open",
			}
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	defer server.Close()
	s := &shell{t: t, admin: server.Listener.Addr().String()}
	out, progress, code := s.run("topic", "switch", "t")
	if code != 0 || !strings.Contains(out, "now uses") || !strings.Contains(progress, "a transaction is open; the next") {
		t.Errorf("status %d: %s%s", code, progress, out)
	}
}

func TestTopicSwitchFollowsAStoredRequest(t *testing.T) {
	t.Parallel()
	var drainMS atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		st := client.SwitchStatus{Topic: "t", Done: drainMS.Load() > 0}
		if r.Method == http.MethodPost {
			var in client.Switch
			_ = json.NewDecoder(r.Body).Decode(&in)
			drainMS.Store(in.DrainMS)
			st.Partitions = []client.SwitchPartition{{Phase: "classic"}}
			st.Waiting = &client.SwitchWaiting{
				Attempts: 1, Remedy: "be patient", Transactions: []client.SwitchTransaction{{ID: "sink-7"}},
			}
		}
		_ = json.NewEncoder(w).Encode(st)
	}))
	defer server.Close()
	s := &shell{t: t, admin: server.Listener.Addr().String()}
	out, progress, code := s.run("topic", "switch", "t", "--wait", "--drain", "70s")
	if code != 0 || drainMS.Load() != 70_000 || !strings.Contains(progress, "transaction of sink-7") {
		t.Errorf("status %d, drain_ms %d: %s%s", code, drainMS.Load(), progress, out)
	}
}
