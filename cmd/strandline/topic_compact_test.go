package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// watchedOutput calls seen when its contents include want.
type watchedOutput struct {
	text strings.Builder
	want string
	seen func()
}

func (w *watchedOutput) Write(b []byte) (int, error) {
	w.text.Write(b)
	if strings.Contains(w.text.String(), w.want) {
		w.seen()
	}
	return len(b), nil
}

// TestTopicCompactShowsProgress blocks the pass of the second partition until its progress is on
// standard error. Standard output must hold only the JSON result.
func TestTopicCompactShowsProgress(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	stderr := &watchedOutput{
		want: "compacting c/1 (1 of 2 partitions done): rewriting segments; 3.0 MiB read so far, including repeated reads\n",
		seen: sync.OnceFunc(func() { close(release) }),
	}
	mux := http.NewServeMux()
	respond := func(w http.ResponseWriter, body any) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(body) // the client may have canceled the request
	}
	mux.HandleFunc("GET /v1/topics/c", func(w http.ResponseWriter, _ *http.Request) {
		topic := client.TopicDetail{
			Detail: []client.Partition{{Index: 0}, {Index: 1}},
			Name:   "c",
		}
		respond(w, topic)
	})
	mux.HandleFunc("POST /v1/topics/c/partitions/0/compact", func(w http.ResponseWriter, _ *http.Request) {
		respond(w, client.CompactionPass{})
	})
	mux.HandleFunc("GET /v1/topics/c/partitions/1/compaction", func(w http.ResponseWriter, _ *http.Request) {
		respond(w, client.PartitionCompaction{Partition: 1, State: "rewriting", BytesRead: 3 << 20})
	})
	mux.HandleFunc("POST /v1/topics/c/partitions/1/compact", func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-release:
			respond(w, client.CompactionPass{Partition: 1, SegmentsWritten: 7})
		case <-r.Context().Done():
		}
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // only ends a failing test
	defer cancel()
	var stdout bytes.Buffer
	cmd := root()
	cmd.SetArgs([]string{"topic", "compact", "c", "--json", "--admin", server.Listener.Addr().String()})
	cmd.SetOut(&stdout)
	cmd.SetErr(stderr)
	if err := cmd.ExecuteContext(ctx); err != nil {
		t.Fatalf("%v; want %q on standard error, got %q", err, stderr.want, stderr.text.String())
	}
	var result struct {
		Topic      string                  `json:"topic"`
		Partitions []client.CompactionPass `json:"partitions"`
	}
	parse(t, stdout.String(), &result)
	if len(result.Partitions) != 2 || result.Partitions[1].SegmentsWritten != 7 {
		t.Errorf("result: %s", &stdout)
	}
}

func TestCompactionProgress(t *testing.T) {
	for state, want := range map[string]string{
		"queued":     "waiting for the log cleaner",
		"publishing": "recording the result in a metadata snapshot",
		"mapping":    "indexing keys; 2.0 KiB read so far, including repeated reads",
		"deciding":   "selecting the records to keep; 2.0 KiB read so far, including repeated reads",
		"rewriting":  "rewriting segments; 2.0 KiB read so far, including repeated reads",
		"idle":       "",
		"failed":     "",
		"blocked":    "",
		"offline":    "",
	} {
		if got := compactionProgress(client.PartitionCompaction{State: state, BytesRead: 2 << 10}); got != want {
			t.Errorf("%s: got %q, want %q", state, got, want)
		}
	}
}

func TestTopicCompactStopsWhenInterrupted(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			interrupt()
			_, _ = io.Copy(io.Discard, r.Body) // the server notices a disconnect only after the body
			<-r.Context().Done()
			return
		}
		_ = json.NewEncoder(w).Encode(client.TopicDetail{Detail: []client.Partition{{Index: 0}, {Index: 1}}})
	}))
	defer server.Close()
	cmd := root()
	cmd.SetArgs([]string{"topic", "compact", "c", "--admin", server.Listener.Addr().String()})
	cmd.SetErr(io.Discard)
	err := cmd.ExecuteContext(ctx)
	if !errors.Is(err, context.Canceled) || strings.Contains(err.Error(), "partitions/1") || strings.Contains(err.Error(), "--admin") {
		t.Fatalf("want one error without a hint about the address, got: %v", err)
	}
}

func TestTopicCompactFollowsALeaderChange(t *testing.T) {
	t.Parallel()
	var attempts atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body any = client.CompactionPass{Partition: 3, Kept: 2, Deferred: 1}
		if r.Method == http.MethodPost && attempts.Add(1) == 1 {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			body = client.Problem{Title: "Service Unavailable", Status: http.StatusServiceUnavailable, Kind: "not the leader"}
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	defer server.Close()
	out, err := run(t, "topic", "compact", "c/3", "--admin", server.Listener.Addr().String())
	if want := "c/3: 2 records kept, 0 superseded, 1 deferred to a later pass; no segment changed\n  deferred records are still stored"; err != nil || !strings.Contains(out, want) {
		t.Fatalf("got %q, %v", out, err)
	}
}

func TestCompactNowKnowsWhereEachLogEnds(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body any = client.CompactionPass{End: 5}
		if r.Method == http.MethodGet {
			body = client.TopicDetail{Name: "c", Partitions: 2, Detail: []client.Partition{
				{Index: 0, State: "offline", Reason: "no leader"},
				{Index: 1, State: "online", HighWatermark: 5, LastStable: 7, LogEnd: 7}, // no wait for stability
			}}
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	defer server.Close()
	_, err := run(t, "topic", "compact", "c", "--now", "--admin", server.Listener.Addr().String())
	for _, want := range []string{"c/0 was not fully compacted: it is offline", "c/1 was not fully compacted"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
