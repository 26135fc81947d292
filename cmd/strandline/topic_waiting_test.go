package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestTopicDescribeNamesWaitingProducers(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(client.TopicDetail{WaitingProducers: []client.WaitingProducer{
			{ClientID: "debezium", RecordsPerSecond: 61.7, RecordsInFlight: 5, Remedy: "raise batch.size"},
		}})
	}))
	defer server.Close()
	var stdout strings.Builder
	cmd := root()
	cmd.SetArgs([]string{"topic", "describe", "c", "--admin", server.Listener.Addr().String()})
	cmd.SetOut(&stdout)
	const want = `producer "debezium" is limited by latency to 62 records/s, with 5 records in flight: raise batch.size`
	if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.Contains(stdout.String(), want) {
		t.Fatalf("%v; want %q in:\n%s", err, want, &stdout)
	}
}
