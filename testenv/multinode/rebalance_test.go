package multinode

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
)

// awaitShares waits until the nodes lead and store these numbers of partitions, all in sync.
func (r *rig) awaitShares(via int32, want string) {
	r.t.Helper()
	r.eventually(func() error {
		c, err := r.admin(via).Cluster(r.ctx())
		got := fmt.Sprint(c.Reassigning+c.UnderReplicated, " pending;")
		for _, n := range c.Nodes {
			got += fmt.Sprintf(" %d:%d/%d", n.ID, n.Leaders, n.Replicas)
		}
		if err != nil {
			return err
		}
		return wantText(got, "0 pending; "+want)
	})
}

// A cluster grows from one node to three, and shrinks again, without Kafka's tools.
func TestRebalance(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease)
	r.start(1)
	at := "--admin=" + r.nodes[1].Admin
	r.create("classic", [][]int32{{1}, {1}, {1}}, "min.insync.replicas=2")
	r.create("wal", [][]int32{{1}, {1}}, "diskless.enable=true")
	records := make([]string, 6, 7)
	for i := range records {
		records[i] = rand.Text() + strings.Repeat("x", 100_000)
		r.produce("classic", records[i:i+1], kgo.ProducerBatchCompression(kgo.NoCompression()))
	}
	r.produce("wal", values("v", 0, 3))
	r.start(2)
	r.awaitShares(1, "1:4/4 2:1/1") // the object-first partitions spread by themselves
	r.must(r.tryStart(3, "STRANDLINE_TOPICS_DEFAULT_REPLICATION_FACTOR=2"))

	r.contains(r.cli("cluster", "rebalance", "classic", "--dry-run", at), "would reassign 3 partitions, with 6 new replicas")
	r.awaitShares(1, "1:4/4 2:1/1 3:0/0")
	r.contains(r.cli("cluster", "rebalance", "classic", "--throttle", "100B/s", at), "throttled to 100 B/s")
	r.await("classic", func(p control.Partition) bool { return p.Index == 0 || healthy(p) && p.Placement.IsZero() })
	records = append(records, "producers do not wait for the copy")
	r.produce("classic", records[6:])
	r.contains(r.cli("cluster", "rebalance", "--cancel", at), "reassigning 1 partition back") // it has records to copy
	r.await("classic", func(p control.Partition) bool { return p.Index > 0 || len(p.Replicas) == 1 })
	r.cli("cluster", "rebalance", "--throttle", "0", at)
	r.await("", func(p control.Partition) bool { return healthy(p) && len(p.Replicas) == 3 && p.Placement.IsZero() })
	r.contains(r.cli("cluster", "rebalance", at), "no partition needs")

	r.cli("topic", "create", "pair", "--admin", r.nodes[3].Admin)
	r.await("pair", func(p control.Partition) bool { return len(p.Replicas) == 2 })
	_, err := r.run("cluster", "remove", "1", "--reassign", at)
	r.rejected(err, "no other node can take the replica")
	_, err = r.run("cluster", "remove", "1", "--reassign", "-r", "2", at)
	r.rejected(err, "node 1 has no replicas now, but is still running")
	r.stop(1)
	r.contains(r.cli("cluster", "remove", "1", "--reassign", "--admin", r.nodes[2].Admin), "removed node 1")
	r.expect("classic", records)
	r.expect("wal", values("v", 0, 3))
}

func TestElectAndReopenReportTheRealState(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease, "STRANDLINE_CLUSTER_BALANCE_DELAY=0", "STRANDLINE_UPLOAD_ON_STOP=false")
	r.start(1, 2)
	r.create("a", [][]int32{{1, 2}, {1, 2}})
	r.create("b", [][]int32{{1, 2}})
	r.produce("a", values("v", 0, 5))
	at := "--admin=" + r.nodes[1].Admin
	r.cli("cluster", "drain", "1", at)
	_, err := r.run("topic", "elect", "b", at)
	r.rejected(err, "it is drained")
	r.cli("cluster", "undrain", "1", at)
	r.contains(r.cli("topic", "elect", "a/1", at), "a/1: elected node 1")
	r.contains(r.cli("topic", "elect", "a", at), "a/0: elected node 1", "a/1: node 1 is already the leader")

	r.stop(2)
	r.await("", without(2))
	r.stop(1) // releases its lease
	r.wipe(1)
	r.start(1, 2)
	at = "--admin=" + r.nodes[2].Admin
	r.eventually(func() error {
		c, _ := r.admin(2).Cluster(r.ctx())
		online := slices.DeleteFunc(c.Nodes, func(n client.Node) bool { return n.Status != "online" })
		return wantText(fmt.Sprint(c.Leaderless, len(online)), "3 2")
	})
	_, err = r.run("topic", "reopen", "a/0", at)
	r.rejected(err, "lost its data directory")
	_, err = r.run("topic", "elect", "b", at)
	r.rejected(err, "unclean election")
	r.contains(r.cli("topic", "elect", "b", "--unclean", "--dry-run", "--json", at), `"leader": 2`, `"discarded": []`)
	r.contains(r.cli("topic", "elect", "b", "--unclean", at), "b/0: elected node 2")
	r.contains(r.cli("topic", "reopen", "a", "--accept-loss", at), "a/0 is online", "the next offset is 5", "a/1 is online")
	r.expect("a", values("v", 0, 5))
}
