package multinode

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// shortenings shorten a segment of two equal batches, in the second batch or before it.
var shortenings = map[string]func(size int64) int64{
	"short": func(size int64) int64 { return size / 2 },
	"torn":  func(size int64) int64 { return size - 7 },
}

// twoBatches starts nodes 1 and 2, and writes two batches to a topic.
func twoBatches(t *testing.T, replicas ...int32) *rig {
	t.Helper()
	r := newRig(t, "STRANDLINE_UPLOAD_ON_STOP=false")
	r.start(1, 2)
	r.create("events", [][]int32{replicas}, "min.insync.replicas=2")
	r.produce("events", values("v", 0, 1))
	r.produce("events", values("v", 1, 2))
	return r
}

// shorten resizes the only segment of node 1.
func (r *rig) shorten(to func(int64) int64) {
	r.t.Helper()
	files, err := filepath.Glob(r.nodes[1].dir + "/*-0/h1/*.log")
	if err != nil || len(files) != 1 {
		r.t.Fatal(files, err)
	}
	st, err := os.Stat(files[0])
	r.must(err)
	r.must(os.Truncate(files[0], to(st.Size())))
}

func TestShortReplicaReturnsFirstAfterAnOutage(t *testing.T) {
	t.Parallel()
	for name, to := range shortenings {
		t.Run(name, func(t *testing.T) {
			r := twoBatches(t, 1, 2)
			r.eventually(func() error {
				b, err := os.ReadFile(r.nodes[1].dir + "/recovery-point-offset-checkpoint")
				if err == nil && !strings.HasSuffix(string(b), " 2\n") {
					err = fmt.Errorf("the recovery points are %q", b)
				}
				return err
			})
			r.await("events", healthy)
			r.nodes[1].Kill()
			r.nodes[2].Kill()
			r.shorten(to)
			r.start(3) // a controller that drops node 2 from the ISR as soon as node 1 leads
			admin := kadm.NewClient(r.client())
			r.eventually(func() error {
				if online, err := admin.ListBrokers(r.ctx()); len(online) != 1 {
					return fmt.Errorf("online nodes: %v, %w", online, err)
				}
				return nil
			})
			r.start(1)
			if topics, err := r.store.Topics(r.ctx()); err != nil || !without(1)(topics[0].Partitions[0]) {
				t.Fatalf("node 1 went online as an in-sync replica: %+v, %v", topics, err)
			}
			r.start(2)
			r.await("events", healthy) // node 1 leads again
			r.produce("events", values("v", 2, 3))
			r.expect("events", values("v", 0, 3))
		})
	}
}

func TestLeaderWithACorruptSegmentIsRepairedByAFollower(t *testing.T) {
	t.Parallel()
	r := twoBatches(t, 1, 2)
	r.await("events", healthy)
	var size int64
	r.shorten(func(n int64) int64 { size = n; return n - 7 })
	r.shorten(func(int64) int64 { return size }) // the last bytes are zeros now
	r.expect("events", values("v", 0, 2))
	r.await("events", healthy)
	r.stop(2)
	r.expect("events", values("v", 0, 2))
}

func TestEligibleReplicaRestoresTheLastInSyncOne(t *testing.T) {
	t.Parallel()
	r := twoBatches(t, 1, 2)
	r.await("events", healthy)
	r.stop(2, 1)
	r.shorten(shortenings["short"])
	r.start(1, 2)
	r.produce("events", values("v", 2, 3))
	r.expect("events", values("v", 0, 3))
}

func TestLastInSyncReplicaLosesItsLogEnd(t *testing.T) {
	t.Parallel()
	for name, replicas := range map[string][]int32{"short": {1, 2}, "torn": {1}} {
		t.Run(name, func(t *testing.T) {
			r := twoBatches(t, replicas...)
			r.must(r.admin(1).AlterConfigs(r.ctx(), "events", map[string]*string{"min.insync.replicas": new("1")}))
			r.stop(2, 1)
			r.shorten(shortenings[name])
			r.start(1, 2)
			r.eventually(func() error {
				if health, err := r.admin(1).Ready(r.ctx()); !strings.Contains(fmt.Sprint(health, err), "offsets [1,2)") {
					return fmt.Errorf("the loss is not reported: %+v, %w", health, err)
				}
				return nil
			})
			r.must(r.admin(1).Reopen(r.ctx(), "events", 0, true))
			r.await("events", healthy)
			r.produce("events", []string{"next"})
			r.upload(1, "events")
			c := r.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"events": {0: kgo.NewOffset().At(1)}}))
			if got := c.PollFetches(r.ctx()).Records(); len(got) != 1 || got[0].Offset != 2 {
				t.Errorf("after the gap: %+v", got)
			}
		})
	}
}
