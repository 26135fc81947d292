package multinode

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/control"
)

func TestKeyDeletedDuringAnOutageStaysDeleted(t *testing.T) {
	r := newRig(t)
	r.start(1, 2)
	topics := map[string]bool{"tiered": true, "untiered": false}
	send := func(topic, key string, value []byte) {
		r.must(r.client().ProduceSync(r.ctx(), &kgo.Record{Topic: topic, Key: []byte(key), Value: value}).FirstErr())
	}
	compactUntil := func(id int32, topic string, kept, deferred int64) {
		r.eventually(func() error {
			rollErr := r.admin(id).Roll(r.ctx(), topic, 0)
			pass, err := r.admin(id).Compact(r.ctx(), topic, 0)
			if pass.Kept != kept || pass.Deferred != deferred {
				return errors.Join(fmt.Errorf("%s on node %d: %+v", topic, id, pass), rollErr, err)
			}
			return nil
		})
	}
	for topic, tiered := range topics {
		r.create(topic, [][]int32{{1, 2}}, "cleanup.policy=compact", "delete.retention.ms=0", "min.insync.replicas=1", fmt.Sprint("remote.storage.enable=", tiered))
		send(topic, "deleted", []byte("v"))
	}
	r.stop(2)
	for topic := range topics {
		send(topic, "deleted", nil)
		send(topic, "kept", []byte("v"))
	}
	compactUntil(1, "tiered", 1, 0)
	compactUntil(1, "untiered", 2, 1)
	r.start(2)
	r.await("", func(p control.Partition) bool { return len(p.InSync) == 2 })
	compactUntil(1, "untiered", 1, 0)
	r.stop(1)
	c := r.client(kgo.ConsumeTopics("tiered"))
	if got := c.PollRecords(r.ctx(), 1).Records(); len(got) != 1 || string(got[0].Key) != "kept" {
		t.Fatalf("the new leader's log starts with %+v", got)
	}
	compactUntil(2, "untiered", 1, 0)
}

// storedOn reports whether a file in a node's data directory contains text.
func (r *rig) storedOn(id int32, text string) (found bool) {
	r.must(filepath.WalkDir(r.nodes[id].dir, func(name string, e fs.DirEntry, err error) error {
		var content []byte
		if err == nil && e.Type().IsRegular() {
			content, err = os.ReadFile(name)
		}
		found = found || bytes.Contains(content, []byte(text))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
	return found
}

func TestErasedKeyLeavesEveryUntieredReplica(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease)
	r.start(1, 2, 3)
	r.create("customers", [][]int32{{1, 2, 3}}, "cleanup.policy=compact", "remote.storage.enable=false")
	c := r.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for _, key := range []string{"42/email", "7/email", "42/email"} {
		r.must(c.ProduceSync(r.ctx(), &kgo.Record{Topic: "customers", Key: []byte(key), Value: []byte("v")}).FirstErr())
	}
	assign := func(replicas ...int32) {
		r.must(r.reassign(kadm.NewClient(r.client()), "customers", replicas...))
		r.await("customers", func(p control.Partition) bool { return len(p.Replicas) == len(replicas) })
	}
	r.stop(3)
	assign(1, 2)
	// An acknowledged record proves that node 2 has fetched in the new leader epoch, which an erasure needs.
	r.must(c.ProduceSync(r.ctx(), &kgo.Record{Topic: "customers", Key: []byte("8/email"), Value: []byte("v")}).FirstErr())
	for _, args := range [][]string{
		{"policy", "activate", "customers", "key-prefix", "--config", `{"prefixes":["42/"]}`, "--yes"},
		{"topic", "roll", "customers"},
		{"topic", "compact", "customers"},
		{"topic", "config", "customers", "--unset", "strandline.compaction.policy"},
	} {
		r.eventually(func() error {
			_, err := r.run(append(args, "--admin", r.nodes[1].Admin)...)
			return err
		})
	}
	if !r.storedOn(3, "42/email") {
		t.Fatal("the unassigned replica does not have the key, so the test proves nothing")
	}
	assign(1, 2, 3)
	r.stop(1)
	firstKey := func() string {
		return string(r.client(kgo.ConsumeTopics("customers")).PollRecords(r.ctx(), 1).Records()[0].Key)
	}
	if got := firstKey(); got != "7/email" {
		t.Fatalf("node 2 serves %s after the failover", got)
	}
	r.start(3)
	r.await("customers", func(p control.Partition) bool { return slices.Contains(p.InSync, 3) })
	r.stop(2)
	if got := firstKey(); got != "7/email" {
		t.Fatalf("node 3 serves %s after it was assigned again", got)
	}
	r.stop(3)
	for _, id := range []int32{2, 3} {
		if r.storedOn(id, "42/email") {
			t.Errorf("the data directory of node %d has the erased key", id)
		}
	}
}
