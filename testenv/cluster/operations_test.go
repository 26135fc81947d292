package cluster

import (
	"context"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/wasm"
)

// moduleDeletions calls before when a policy module is about to be deleted.
type moduleDeletions struct {
	remote.Bucket
	before func()
}

func (b *moduleDeletions) Delete(ctx context.Context, keys ...string) error {
	if len(keys) == 1 && strings.HasSuffix(keys[0], ".wasm") {
		b.before()
	}
	return b.Bucket.Delete(ctx, keys...)
}

func TestPolicyIsNotAttachedWhileAnotherNodeDeletesIt(t *testing.T) {
	bucket := &moduleDeletions{Bucket: memory.New()}
	c := Start(t, Options{Nodes: 2, Bucket: bucket})
	module, err := os.ReadFile("../../cmd/strandline/testdata/faulty.wasm")
	c.must(err)
	module, err = wasm.Attach(module, plugins.Manifest{Name: "faulty", Version: "1", Kinds: []plugins.Kind{plugins.Compaction}})
	c.must(err)
	_, err = client.New(c.Node(1).process.AdminAddr(), nil).PushPolicy(t.Context(), module, "", false)
	c.must(err)
	c.CreateTopic("r", 1, map[string]string{"cleanup.policy": "compact"})
	const setting = "strandline.compaction.policy"
	digest, other := wasm.DigestOf(module), c.Node(2)
	ops := []broker.ConfigOp{{Name: setting, Value: &digest}}
	c.must(other.AlterConfigs(t.Context(), "r", ops, false, true)) // compiles the module
	results := make(chan error, 2)
	bucket.before = func() {
		go func() { results <- other.AlterConfigs(t.Context(), "r", ops, false, false) }()
		go func() {
			_, err := other.CreateTopic(t.Context(), broker.CreateTopic{Name: "new", Partitions: 1, Replication: -1, Configs: map[string]*string{"cleanup.policy": new("compact"), setting: &digest}})
			results <- err
		}()
		time.Sleep(300 * time.Millisecond) // widens the race; the expected result does not depend on it
	}
	c.must(c.Node(1).DeletePolicy(t.Context(), digest))
	for range 2 {
		if err := <-results; err == nil || !strings.Contains(err.Error(), "not found") {
			t.Errorf("attaching the deleted policy: %v", err)
		}
	}
}

// logWatch records whether a log line has contained text.
type logWatch struct {
	text string
	seen atomic.Bool
}

func (w *logWatch) Write(line []byte) (int, error) {
	if strings.Contains(string(line), w.text) {
		w.seen.Store(true)
	}
	return len(line), nil
}

func TestReplicaEventsAreLogged(t *testing.T) {
	for name, text := range map[string]string{"saved files": "files=1 bytes=5", "ISR": "in_sync=[1, 2]"} {
		t.Run(name, func(t *testing.T) {
			w := &logWatch{text: text}
			c := Start(t, Options{Nodes: 2, Log: hclog.New(&hclog.LoggerOptions{Output: w})})
			c.CreateTopic("r", 1, nil)
			c.Node(2).Settle(t.Context())
			c.Stop(2)
			c.Elect("r", 0, 1)
			id, _ := c.Row("r", 0)
			m := c.machines[2]
			c.must(fsys.WriteFileAtomic(m.fs, broker.PartitionDir(m.dir, id)+"/h1/00000000000000000000.truncated.stray", []byte("saved"), 0o600))
			c.Start(2)
			c.await("a log line with "+text, w.seen.Load)
		})
	}
}
