// Package drive has the steps and checks that tests of several subjects apply to a testenv.Node. Unless
// a function takes a topic, it works on partition 0 of the topic "log".
package drive

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// Start starts a node with a configuration that differs from testenv.Config.
func Start(t *testing.T, change func(*gateway.Config)) *testenv.Node {
	t.Helper()
	c := testenv.Config()
	change(&c)
	n, err := testenv.Open(t, c, mem.New(), memory.New())
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Client returns a Kafka client of the node, which is closed when the test ends.
func Client(t *testing.T, n *testenv.Node, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(n.KafkaAddr())}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

// Kept returns topic settings under which only the test deletes anything, and objects are deleted at
// once. The arguments are further names and values.
func Kept(more ...string) map[string]string {
	out := map[string]string{"segment.bytes": "2048", "retention.ms": "-1", "file.delete.delay.ms": "0"}
	for i := 0; i < len(more); i += 2 {
		out[more[i]] = more[i+1]
	}
	return out
}

// Alter changes settings of the topic over the Kafka protocol. The arguments are names and values.
func Alter(t *testing.T, n *testenv.Node, changes ...string) {
	t.Helper()
	if err := TryAlter(t, n, changes...); err != nil {
		t.Fatal(err)
	}
}

// TryAlter is Alter, but returns the node's refusal.
func TryAlter(t *testing.T, n *testenv.Node, changes ...string) error {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	var cs []kadm.AlterConfig
	for i := 0; i < len(changes); i += 2 {
		cs = append(cs, kadm.AlterConfig{Op: kadm.SetConfig, Name: changes[i], Value: &changes[i+1]})
	}
	got, err := kadm.NewClient(Client(t, n)).AlterTopicConfigs(ctx, cs, "log")
	if err != nil {
		t.Fatal(err)
	}
	if got[0].Err != nil {
		return fmt.Errorf("%w: %s", got[0].Err, got[0].ErrMessage)
	}
	return nil
}

// RollAndCopy closes the active segment, and waits until the closed ones are uploaded.
func RollAndCopy(t *testing.T, n *testenv.Node) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	if err := errors.Join(n.Admin().Roll(ctx, "log", 0), n.Admin().Copy(ctx, "log", 0, true)); err != nil {
		t.Fatal(err)
	}
}

// Retain runs a retention pass, and waits for it.
func Retain(t *testing.T, n *testenv.Node) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	if err := n.Admin().Retain(ctx, "log", 0, true); err != nil {
		t.Fatal(err)
	}
}

// InBucket creates the topic with count records, each in its own segment that is only in the bucket.
// It returns the keys of the segments' objects, by offset.
func InBucket(t *testing.T, n *testenv.Node, count int) (keys []string) {
	t.Helper()
	n.CreateTopic("log", 1, Kept("segment.bytes", "100", "local.retention.bytes", "0"))
	WriteAt(t, n, 0, Steps(count)...)
	RollAndCopy(t, n)
	Retain(t, n)
	for _, key := range n.Bucket.Keys("topics/") {
		if strings.HasSuffix(key, ".log") {
			keys = append(keys, key)
		}
	}
	if len(keys) != count {
		t.Fatalf("%d objects for %d records", len(keys), count)
	}
	return keys
}

// Switch switches a topic to object-first storage, and waits until that is done.
func Switch(t *testing.T, n *testenv.Node, topic string) {
	t.Helper()
	if _, err := n.Admin().Switch(t.Context(), topic, client.Switch{Action: client.SwitchStart}); err != nil {
		t.Fatal(err)
	}
	await.True(t, "the switch", func() bool {
		status, err := n.Admin().SwitchStatus(t.Context(), topic)
		return err == nil && status.Done
	})
}
