package compat

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func objectFirst() map[string]*string { return map[string]*string{"diskless.enable": new("true")} }

// wantCommitted reads committed records up to the last wanted one, and compares all of them.
func (e ecosystem) wantCommitted(topic string, want ...string) {
	e.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(e.addr), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	e.must(err)
	defer client.Close()
	var got []string
	e.await(fmt.Sprint(want, " in ", topic), func() bool {
		client.PollFetches(e.ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		return slices.Contains(got, want[len(want)-1])
	})
	if !slices.Equal(got, want) {
		e.Fatalf("%s has the committed records %q, want %q", topic, got, want)
	}
}

// A worker with exactly-once sources is killed while a transaction is open. Its successor fences the
// task and resumes from the offsets of the last commit.
func TestEcosystemConnectExactlyOnce(t *testing.T) {
	e, rest := newEcosystem(t), "http://"+free(t)
	e.create("lines", objectFirst())
	in := e.file("a\nb\n")
	worker := e.connectWorker(rest, "exactly.once.source.support=enabled\nscheduled.rebalance.max.delay.ms=0\nsession.timeout.ms=6000\nheartbeat.interval.ms=1000\n")
	configure := func(boundary string) {
		body := fmt.Sprintf(`{"connector.class":"FileStreamSource","file":%q,"topic":"lines","exactly.once.support":"required",
			"transaction.boundary":%q,"transaction.boundary.interval.ms":"600000"}`, in, boundary)
		e.await("the configuration of the connector", func() bool {
			req, err := http.NewRequestWithContext(e.ctx, http.MethodPut, rest+"/connectors/source/config", strings.NewReader(body))
			e.must(err)
			req.Header.Set("Content-Type", "application/json")
			resp, err := http.DefaultClient.Do(req)
			return err == nil && resp.Body.Close() == nil && resp.StatusCode < http.StatusMultipleChoices
		})
	}
	signal := e.launch(worker...)
	configure("poll")
	e.wantCommitted("lines", "a", "b")
	configure("interval")
	e.must(os.WriteFile(in, []byte("a\nb\nc\n"), 0o600))
	e.consume("lines", "c")
	signal(syscall.SIGKILL)

	e.must(os.WriteFile(in, []byte("a\nb\nc\nd\n"), 0o600))
	e.launch(worker...)
	e.consume("lines", "d")
	configure("poll")
	e.wantCommitted("lines", "a", "b", "c", "d")
}
