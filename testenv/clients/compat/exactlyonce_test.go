package compat

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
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

// newestCheckpoint returns the directory of Flink's last complete checkpoint.
func (e ecosystem) newestCheckpoint(dir string) string {
	found, err := filepath.Glob(dir + "/*/chk-*/_metadata")
	if e.must(err); len(found) == 0 {
		e.Fatal("there is no checkpoint")
	}
	number := func(path string) int {
		n, _ := strconv.Atoi(strings.TrimPrefix(filepath.Base(filepath.Dir(path)), "chk-"))
		return n
	}
	return filepath.Dir(slices.MaxFunc(found, func(a, b string) int { return number(a) - number(b) }))
}

// Flink is killed twice and restored from the same checkpoint. Each time it commits the checkpoint's
// transactions again, by their saved producer IDs, and aborts those that came later.
func TestEcosystemFlink(t *testing.T) {
	e, checkpoints := newEcosystem(t), t.TempDir()
	e.create("source", nil)
	e.create("classic", nil)
	e.create("object-first", objectFirst())
	start := func(dir, interval string, settings ...string) func(os.Signal) {
		return e.launch("flink", append([]string{
			"-Djava.io.tmpdir=" + t.TempDir(), "../flink/Copy.java", e.addr, "restart-strategy.type=none",
			"rest.bind-address=127.0.0.1", "jobmanager.bind-host=127.0.0.1", "taskmanager.bind-host=127.0.0.1",
			"execution.checkpointing.dir=file://" + dir, "execution.checkpointing.interval=" + interval,
			"execution.checkpointing.min-pause=" + interval, "execution.checkpointing.externalized-checkpoint-retention=RETAIN_ON_CANCELLATION",
		}, settings...)...)
	}
	committed := func(want ...string) {
		e.wantCommitted("classic", want...)
		e.wantCommitted("object-first", want...)
	}
	e.produce("source", "a", "b")
	signal := start(checkpoints, "3s")
	committed("a", "b")
	signal(syscall.SIGKILL)
	restore := "execution.state-recovery.path=file://" + e.newestCheckpoint(checkpoints)

	e.produce("source", "c")
	signal = start(t.TempDir(), "1000h", restore) // never commits its own output
	e.consume("classic", "c")
	e.consume("object-first", "c")
	signal(syscall.SIGKILL)

	e.produce("source", "d")
	start(t.TempDir(), "500ms", restore)
	committed("a", "b", "c", "d")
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
	signal := e.launch("ecosystem", worker...)
	configure("poll")
	e.wantCommitted("lines", "a", "b")
	configure("interval")
	e.must(os.WriteFile(in, []byte("a\nb\nc\n"), 0o600))
	e.consume("lines", "c")
	signal(syscall.SIGKILL)

	e.must(os.WriteFile(in, []byte("a\nb\nc\nd\n"), 0o600))
	e.launch("ecosystem", worker...)
	e.consume("lines", "d")
	configure("poll")
	e.wantCommitted("lines", "a", "b", "c", "d")
}
