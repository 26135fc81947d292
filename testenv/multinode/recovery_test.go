package multinode

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/faultproxy"
)

func (r *rig) createBothKinds(replicas ...int32) {
	r.create("classic", [][]int32{replicas})
	r.create("wal", [][]int32{replicas}, "diskless.enable=true")
}

// extendBothKinds writes offsets [from, end) to both topics, and reads them from the beginning.
func (r *rig) extendBothKinds(from, end int) {
	r.t.Helper()
	for _, topic := range []string{"classic", "wal"} {
		r.produce(topic, values("v", from, end))
		r.expect(topic, values("v", 0, end))
	}
}

func TestDatabaseGoesBackInTime(t *testing.T) {
	t.Parallel()
	for name, running := range map[string]bool{"under running nodes": true, "after all nodes were killed": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.start(1, 2)
			r.createBothKinds(1, 2)
			r.extendBothKinds(0, 10)
			r.must(r.pg.Backup(r.ctx()))
			r.extendBothKinds(10, 20)
			if !running {
				r.nodes[1].Kill()
				r.nodes[2].Kill()
			}
			r.must(r.pg.Restore(r.ctx()))
			for _, id := range []int32{1, 2} {
				select {
				case <-r.nodes[id].Done():
				case <-r.ctx().Done():
					t.Fatalf("node %d still runs", id)
				}
			}
			r.rejected(r.tryStart(1), "has lost committed transactions")
			_, err := r.run("rebuild", "--in-place", "--control", r.pg.URL(r.schema))
			r.rejected(err, "already holds a cluster")
			r.useSchema("second")
			r.rejected(r.tryStart(1), "rebuild --in-place")
			r.cli("rebuild", "--in-place", "--control", r.pg.URL(r.schema))
			r.start(1, 2)
			r.extendBothKinds(20, 30)
			r.await("", healthy)
		})
	}
}

func TestRebuildAfterLosingEverythingButTheBucket(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(1, 2)
	r.createBothKinds(2, 1)
	r.extendBothKinds(0, 10)
	r.stop(1, 2)
	r.useSchema("second")
	r.cli("rebuild", "--control", r.pg.URL(r.schema))
	r.wipe(2)
	r.rejected(r.tryStart(1), "empty data directory")
	r.must(os.RemoveAll(r.nodes[1].dir))
	r.start(1, 2)
	r.extendBothKinds(10, 20)
	r.await("", healthy)

	// The same bucket also restores a single node.
	r.stop(2, 1)
	r.wipe(1)
	r.schema = ""
	r.cli("rebuild", "--data-dir", r.nodes[1].dir)
	r.start(1)
	r.extendBothKinds(20, 30)
}

func TestSingleNodeMovesToPostgres(t *testing.T) {
	t.Parallel()
	r := newRig(t, "STRANDLINE_UPLOAD_ON_STOP=false")
	r.schema = ""
	dir, stale, current := r.nodes[1].dir, t.TempDir()+"/stale", t.TempDir()+"/current"
	r.start(1)
	r.createBothKinds(1)
	_, err := r.run("control", "export", stale, "--data-dir", dir)
	r.rejected(err, "stop it first")
	r.stop(1)
	r.cli("control", "export", stale, "--data-dir", dir)
	r.start(1)
	r.extendBothKinds(0, 10)
	_, err = kadm.NewClient(r.client()).CommitOffsets(r.ctx(), "g", kadm.Offsets{"classic": {0: {At: 7, LeaderEpoch: -1}}})
	r.must(err)
	ids := func() (kadm.DescribedTransactions, error) {
		return kadm.NewClient(r.client()).DescribeTransactions(r.ctx(), "kept")
	}
	producer, _, err := r.client(kgo.TransactionalID("kept")).ProducerID(r.ctx())
	r.must(err)
	r.cli("quota", "set", "--user", "ana", "--produce", "3MiB", "--admin", r.nodes[1].Admin)
	r.stop(1)
	_, err = r.run("control", "import", stale, "--control", r.pg.URL("first"))
	r.rejected(err, "run `strandline control export` again")
	r.cli("control", "export", current, "--data-dir", dir)
	r.cli("control", "import", current, "--control", r.pg.URL("first"))
	r.rejected(r.tryStart(1), "start the node with --control")

	r.schema = "first"
	r.rejected(r.tryStart(1, "STRANDLINE_NODE_ID=7"), "check node.id")
	r.start(1, 2)
	r.contains(r.cli("quota", "list", "--admin", r.nodes[2].Admin), "3.0 MiB/s")
	r.extendBothKinds(10, 20)
	admin := kadm.NewClient(r.client())
	r.eventually(func() error {
		got, err := admin.FetchOffsets(r.ctx(), "g")
		if kerr.IsRetriable(err) {
			return err // coordinators move while the nodes join
		}
		if err != nil || got["classic"][0].At != 7 {
			t.Errorf("committed offsets: %v, %v", got, err)
		}
		return nil
	})
	r.eventually(func() error {
		if got, err := ids(); err != nil || got["kept"].Err != nil || got["kept"].ProducerID != producer {
			return fmt.Errorf("the transactional IDs are %+v, want producer %d: %w", got, producer, err)
		}
		return nil
	})
	r.rejected(r.tryStart(3, "STRANDLINE_NODE_ID=2"), "already running")
	r.rejected(r.tryStart(3, "STRANDLINE_BUCKET="+strings.Replace(r.bucket, "?", "/other?", 1)), "same bucket")
	r.stop(2)
	r.rejected(r.tryStart(2, "STRANDLINE_NODE_ID=3"), "belongs to node 2")
	r.schema = ""
	r.rejected(r.tryStart(2), "set the control setting")
}

func TestLastInSyncReplicaLosesItsDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(1, 2)
	r.create("t", [][]int32{{1, 2}})
	r.create("wal", [][]int32{{1}}, "diskless.enable=true")
	r.produce("t", values("v", 0, 10))
	r.produce("wal", values("v", 0, 10))
	r.await("", healthy)
	r.stop(2)
	r.produce("t", values("lost", 10, 20))
	r.wipe(1)
	r.start(2)
	r.expect("wal", values("v", 0, 10)) // any node can stand in for an object-first partition
	r.start(1)
	r.await("t", func(p control.Partition) bool { return p.Placement.DiskLost })
	r.rejected(r.admin(1).Reopen(r.ctx(), "t", 0, false), "--accept-loss")
	r.must(r.admin(1).Reopen(r.ctx(), "t", 0, true))
	r.await("", func(p control.Partition) bool { return healthy(p) && p.Placement.IsZero() })
	r.produce("t", values("v", 10, 15))
	r.expect("t", values("v", 0, 15))
}

func TestFailoverWhileTheBucketIsDown(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(1) // the controller
	r.start(2)
	r.create("t", [][]int32{{1, 2}})
	r.produce("t", values("v", 0, 10))
	r.await("t", healthy)
	r.s3.Add(faultproxy.Rule{Action: faultproxy.Status, Times: -1})
	r.nodes[1].Kill()
	r.produce("t", values("v", 10, 20))
	r.expect("t", values("v", 0, 20))

	// The new controller takes over the journal and the cleanup.
	r.s3.Clear()
	r.upload(2, "t")
	r.must(r.admin(2).DeleteTopic(r.ctx(), "t"))
	r.eventually(func() error {
		if st, err := r.store.Dump(r.ctx()); err != nil || len(st.Segments) > 0 {
			return fmt.Errorf("%d segments remain: %w", len(st.Segments), err)
		}
		return nil
	})
	r.start(1)
	if left, _ := filepath.Glob(r.nodes[1].dir + "/*-0"); len(left) > 0 {
		t.Errorf("the deleted topic is still on the node that was down: %v", left)
	}
}

func TestInPlaceRebuildAfterAnUnpublishedElection(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(1, 2, 3)
	r.create("t", [][]int32{{1, 2}})
	r.create("stranded", [][]int32{{3, 2}})
	r.produce("t", values("v", 0, 10))
	r.produce("stranded", values("v", 0, 10))
	r.await("", healthy)
	r.s3.Add(faultproxy.Rule{Action: faultproxy.Status, Times: -1})
	r.nodes[1].Kill()
	r.produce("t", values("v", 10, 20))
	r.nodes[2].Kill()
	r.nodes[3].Kill()
	r.s3.Clear()
	r.useSchema("second")
	r.cli("rebuild", "--in-place", "--control", r.pg.URL(r.schema))
	r.start(1) // the bucket names it as the leader
	r.start(2)
	r.await("t", func(p control.Partition) bool { return healthy(p) && p.Placement.IsZero() })
	r.produce("t", values("v", 20, 30))
	r.expect("t", values("v", 0, 30))

	// Node 3 never returns.
	r.rejected(r.admin(1).Reopen(r.ctx(), "stranded", 0, false), "--accept-loss")
	reopened := r.cli("topic", "reopen", "stranded/0", "--accept-loss", r.at(1))
	r.contains(reopened, "stranded/0 is online", "the next offset is 10")
	r.expect("stranded", values("v", 0, 10))
}
