package multinode

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestDisablingRemoteStorageKeepsACompactedLogOnEveryReplica(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease)
	r.start(1, 2, 3)
	r.create("customers", [][]int32{{1, 2, 3}}, "cleanup.policy=compact", "file.delete.delay.ms=0")
	c := r.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for _, key := range []string{"42/email", "7/email"} {
		r.must(c.ProduceSync(r.ctx(), &kgo.Record{Topic: "customers", Key: []byte(key), Value: []byte(key + " value")}).FirstErr())
	}
	r.stop(3)
	for _, args := range [][]string{
		{"policy", "activate", "customers", "key-prefix", "--config", `{"prefixes":["42/"]}`, "--yes"},
		{"topic", "roll", "customers"},
		{"topic", "copy", "customers"},
		{"topic", "compact", "customers"},
		{"topic", "config", "customers", "--unset", "strandline.compaction.policy"},
		{"topic", "config", "customers", "--set", "remote.storage.enable=false", "--set", "remote.log.delete.on.disable=true", "--yes"},
	} {
		r.eventually(func() error {
			_, err := r.run(append(args, "--admin", r.nodes[1].Admin)...)
			return err
		})
	}
	if !r.storedOn(3, "42/email") {
		t.Fatal("the stopped replica does not have the key, so the test proves nothing")
	}
	r.start(3)
	r.eventually(func() error { // compaction is rejected until the remote segments are deleted
		_, err := r.admin(1).Compact(r.ctx(), "customers", 0)
		for id := int32(1); id <= 3; id++ {
			if erased, kept := r.storedOn(id, "42/email"), r.storedOn(id, "7/email value"); erased || !kept {
				err = errors.Join(err, fmt.Errorf("node %d stores the erased key: %t, the kept key: %t", id, erased, kept))
			}
		}
		return err
	})
	r.stop(1)
	if got := r.client(kgo.ConsumeTopics("customers")).PollRecords(r.ctx(), 1).Records(); len(got) != 1 || string(got[0].Key) != "7/email" {
		t.Fatalf("the new leader's log starts with %+v", got)
	}
}

func TestFailoverWhileDisablingRemoteStorageLosesNoKey(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease, "STRANDLINE_RETENTION_CHECK_INTERVAL=100ms", "STRANDLINE_CLEANER_CHECK_INTERVAL=100ms")
	r.start(1, 2)
	// No follower can leave the ISR, so the deletion is still pending at the failover.
	r.create("customers", [][]int32{{1, 2}}, "cleanup.policy=compact", "min.insync.replicas=2")
	c := r.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for _, value := range []string{"old value", "current value"} {
		r.must(c.ProduceSync(r.ctx(), &kgo.Record{Topic: "customers", Key: []byte("a"), Value: []byte(value)}).FirstErr())
	}
	for _, command := range []string{"roll", "copy", "compact"} {
		r.eventually(func() error {
			_, err := r.run("topic", command, "customers", "--admin", r.nodes[1].Admin)
			return err
		})
	}
	r.eventually(func() error {
		if r.storedOn(1, "old value") || r.storedOn(2, "current value") {
			return errors.New("the leader has not compacted, or the follower has not evicted its segment")
		}
		return nil
	})
	disable := []string{"topic", "config", "customers", "--set", "remote.storage.enable=false", "--set", "remote.log.delete.on.disable=true", "--admin", r.nodes[1].Admin}
	_, err := r.run(disable...)
	r.rejected(err, "customers/0: no records")
	_, err = r.run(append(disable, "--yes")...)
	r.must(err)
	r.stop(1)
	r.eventually(func() error {
		_, err := r.admin(2).Compact(r.ctx(), "customers", 0)
		return wantText(fmt.Sprint(err), "make node 1 the leader")
	})
	if got := r.client(kgo.ConsumeTopics("customers")).PollRecords(r.ctx(), 1).Records(); len(got) != 1 || string(got[0].Value) != "current value" {
		t.Fatalf("the new leader's log starts with %+v", got)
	}
}
