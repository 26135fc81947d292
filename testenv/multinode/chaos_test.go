package multinode

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

type fault struct {
	name   string
	inject func(l *load, id int32)
}

func faults() []fault {
	// during checks that the cluster serves without the node.
	during := func(l *load, id int32) {
		l.await("", without(id))
		l.awaitProgress()
	}
	return []fault{
		{"kill -9", func(l *load, id int32) { l.nodes[id].Kill(); during(l, id); l.start(id) }},
		{"restart within the lease", func(l *load, id int32) { l.nodes[id].Kill(); l.start(id) }},
		{"disk loss", func(l *load, id int32) { l.wipe(id); l.start(id) }},
		{"SIGSTOP", func(l *load, id int32) { l.signal(id, syscall.SIGSTOP); during(l, id); l.signal(id, syscall.SIGCONT) }},
		{"partition from the database", func(l *load, id int32) {
			l.nodes[id].db.Freeze(true)
			during(l, id)
			l.expectFenced(id)
			l.nodes[id].db.Freeze(false)
		}},
		{"partition from the followers", func(l *load, id int32) {
			l.nodes[id].peers.Freeze(true)
			l.await("classic", func(p control.Partition) bool { return p.Leader != tiers.NodeID(id) || len(p.InSync) == 1 })
			l.nodes[id].peers.Freeze(false)
		}},
		{"database restart", func(l *load, _ int32) { l.pg.Stop(); l.must(l.pg.Resume(l.ctx())) }},
		{"bucket 503s", func(l *load, _ int32) {
			l.s3.Clear()
			l.s3.Add(faultproxy.Rule{Action: faultproxy.Status, Times: 40})
			l.eventually(func() error {
				if n := l.s3.Hits(); n < 40 {
					return fmt.Errorf("%d requests failed", n)
				}
				return nil
			})
		}},
	}
}

// expectFenced sends acks=1 writes straight to a node that still believes it leads.
func (l *load) expectFenced(id int32) {
	record := kmsg.Record{Key: []byte("k"), Value: []byte("fenced")}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{Magic: 2, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, FirstTimestamp: now, MaxTimestamp: now, NumRecords: 1, Records: record.AppendTo(nil)}
	raw := b.AppendTo(nil)
	b.Length, b.CRC = int32(len(raw)-12), int32(remote.CRC32C(raw[21:]))
	c := l.client(kgo.SeedBrokers(l.nodes[id].kafka), kgo.MaxVersions(kversion.V3_0_0()), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	defer c.Close()
	for _, topic := range l.topics {
		req := &kmsg.ProduceRequest{Acks: 1, TimeoutMillis: 1000, Topics: []kmsg.ProduceRequestTopic{
			{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: id - 1, Records: b.AppendTo(nil)}}},
		}}
		resp, err := req.RequestWith(l.ctx(), c.SeedBrokers()[0])
		l.must(err)
		if code := resp.Topics[0].Partitions[0].ErrorCode; code != kerr.NotLeaderForPartition.Code {
			l.t.Errorf("fenced node %d responded to a write to %s with code %d", id, topic, code)
		}
	}
	if _, err := kmsg.NewPtrMetadataRequest().RequestWith(l.ctx(), c.SeedBrokers()[0]); err == nil {
		l.t.Errorf("fenced node %d returned its outdated metadata", id)
	}
}

// TestChaos injects each fault once, which takes about a minute, or for 30 minutes in `make soak`.
func TestChaos(t *testing.T) {
	t.Parallel()
	seed, until := uint64(1), time.Now()
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seed, until = rand.Uint64(), until.Add(30*time.Minute)
	}
	if s, err := strconv.ParseUint(os.Getenv("STRANDLINE_SEED"), 10, 64); err == nil {
		seed = s
	}
	t.Logf("STRANDLINE_SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	r := newRig(t, "STRANDLINE_CLUSTER_REPLICA_LAG=4s", "STRANDLINE_TOPICS_DEFAULTS_MIN_INSYNC_REPLICAS=2", "STRANDLINE_TOPICS_DEFAULTS_SEGMENT_MS=3000",
		"STRANDLINE_RETENTION_CHECK_INTERVAL=1s", "STRANDLINE_CLEANER_CHECK_INTERVAL=1s", "STRANDLINE_CLEANER_MAP_BYTES=65536", "STRANDLINE_SNAPSHOT_INTERVAL=5s")
	r.start(1, 2, 3)
	r.create("classic", spread(), "local.retention.ms=2000")
	r.create("compacted", spread(), "cleanup.policy=compact", "local.retention.ms=6000")
	r.create("object-first", spread(), "diskless.enable=true", "local.retention.ms=2000")
	switching := values("switching", 0, 2)
	for _, topic := range switching {
		r.create(topic, spread(), "local.retention.ms=2000")
	}
	l := r.startLoad(append(switching, "classic", "compacted", "object-first")...)
	for first := true; first || time.Now().Before(until); first = false {
		for step, i := range random.Perm(len(faults())) {
			l.awaitProgress()
			r.await("", healthy)
			if t.Failed() {
				return
			}
			f, id := faults()[i], 1+random.Int32N(3)
			if first && step%4 == 2 { // the fault hits the switch
				_, err := r.admin(id).Switch(r.ctx(), switching[step/4], client.Switch{Action: client.SwitchStart, AllowOfflineReplicas: true})
				r.must(err)
			}
			t.Logf("%s: %s, node %d", time.Now().UTC().Format(time.TimeOnly), f.name, id)
			f.inject(l, id)
		}
	}
	l.awaitProgress()
	r.await("", func(p control.Partition) bool { return healthy(p) && !p.Seal.Switching() })
	l.finish()
}

func TestRollingRestart(t *testing.T) {
	t.Parallel()
	r := newRig(t, "STRANDLINE_CLUSTER_LEASE=10s", "STRANDLINE_TOPICS_DEFAULTS_MIN_INSYNC_REPLICAS=2")
	r.start(1, 2, 3)
	r.create("classic", spread())
	r.create("object-first", spread(), "diskless.enable=true")
	l := r.startLoad("classic", "object-first")
	l.live = l.read(kgo.ConsumerGroup("g"), kgo.AutoCommitInterval(100*time.Millisecond), kgo.HeartbeatInterval(200*time.Millisecond))
	for id := int32(1); id <= 3; id++ {
		l.awaitProgress()
		r.stop(id)
		l.awaitProgress()
		r.start(id)
		r.await("", healthy)
	}
	l.finish()
	r.eventually(func() error {
		offsets, err := r.store.Offsets(r.ctx(), "g")
		var lag int64
		for _, end := range l.ends() {
			lag += end
		}
		for _, o := range offsets {
			lag -= int64(o.Offset)
		}
		if lag != 0 {
			return fmt.Errorf("the group lags by %d: %w", lag, err)
		}
		return nil
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	if g, err := r.store.Group(r.ctx(), "g"); err != nil || g.Generation > 2+l.live.rejoins {
		t.Errorf("moving the coordinator rebalanced the group: generation %d, %v", g.Generation, err)
	}
}
