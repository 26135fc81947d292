package multinode

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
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

// awaitRefusal repeats a command until the leases of killed nodes have ended, and it refuses for the given reason.
func (r *rig) awaitRefusal(reason string, args ...string) {
	r.t.Helper()
	r.eventually(func() error {
		if _, err := r.run(args...); !strings.Contains(fmt.Sprint(err), reason) {
			return fmt.Errorf("want a refusal with %q, got %w", reason, err)
		}
		return nil
	})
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
			halted := r.pg.URL(r.schema)
			_, err := r.run("rebuild", "--in-place", "--control", halted)
			r.rejected(err, "already holds a cluster")
			r.useSchema("second")
			r.rejected(r.tryStart(1), "strandline recover")
			if running {
				r.cli("rebuild", "--in-place", "--control", r.pg.URL(r.schema))
			} else {
				r.awaitRefusal("--previous-control=", "recover", "--control", halted, "--yes")
				r.cli("recover", "--control", r.pg.URL(r.schema), "--previous-control", halted, "--yes")
			}
			r.start(1, 2)
			r.extendBothKinds(20, 30)
			r.await("", healthy)
		})
	}
}

func TestRecoverAfterLosingOnlyTheBucket(t *testing.T) {
	t.Parallel()
	bucket, target := t.TempDir(), "dir:"+t.TempDir()
	r := newRig(t, stableLease, "STRANDLINE_BUCKET=dir:"+bucket)
	r.env = slices.DeleteFunc(r.env, func(v string) bool { return strings.HasPrefix(v, "STRANDLINE_S3_") })
	r.start(1, 2)
	r.createBothKinds(1, 2)
	r.extendBothKinds(0, 10)
	r.cli("bucket", "copy", "dir:"+bucket, target)
	r.extendBothKinds(10, 20)
	r.create("late", [][]int32{{2}})
	r.produce("late", values("v", 0, 5))
	r.stop(1, 2)
	r.must(os.RemoveAll(bucket))
	r.rejected(r.tryStart(1), "next: strandline recover --backup BACKUP")

	_, err := r.run("recover", "--control", r.pg.URL(r.schema), "--backup", target, "--yes")
	r.rejected(err, "--previous-control=")
	previous := r.pg.URL(r.schema)
	r.useSchema("second")
	plan := r.cli("recover", "--control", r.pg.URL(r.schema), "--previous-control", previous, "--backup", target, "--yes")
	r.contains(plan, "keep the database's topics", "start nodes 1, 2")
	r.env = append(r.env, "STRANDLINE_BUCKET="+target)
	r.start(1, 2)
	r.extendBothKinds(20, 30)
	r.expect("late", values("v", 0, 5))
	r.await("", healthy)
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
