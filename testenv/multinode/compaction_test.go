package multinode

import (
	"errors"
	"fmt"
	"testing"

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
	compactUntil(2, "untiered", 2, 1)
}
