package multinode

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// megabyte returns the values of a thousand records of 1,000 bytes.
func megabyte() []string { return slices.Repeat([]string{strings.Repeat("x", 1000)}, 1000) }

// withHistory starts three nodes. Nodes 1 and 2 have the topic "t" on their disks, with some megabytes
// that are uploaded and a tail that is not.
func withHistory(t testing.TB, uploadedMB, tailMB int) *rig {
	t.Helper()
	r := newRig(t, stableLease)
	r.direct = true
	r.start(1, 2, 3)
	r.create("t", [][]int32{{1, 2}}, fmt.Sprint("segment.bytes=", 64<<20))
	r.await("t", healthy)
	write := func(mb int) {
		for ; mb > 0; mb -= 32 {
			r.produce("t", slices.Repeat(megabyte(), min(mb, 32)), kgo.ProducerBatchCompression(kgo.NoCompression()))
		}
	}
	write(uploadedMB)
	r.must(r.admin(1).Roll(r.ctx(), "t", 0))
	r.eventually(func() error { return r.admin(1).Copy(r.ctx(), "t", 0, true) })
	write(tailMB)
	return r
}

// segmentBytes returns the size of a node's local segments.
func (r *rig) segmentBytes(id int32) (size int64) {
	for _, file := range result(filepath.Glob(r.nodes[id].dir + "/*/h*/*.log"))(r) {
		size += result(os.Stat(file))(r).Size()
	}
	return size
}

// timeInSync returns the time from the beginning of an action until the replicas of "t" are node 1 and
// another node, both in sync.
func (r *rig) timeInSync(id int32, action func()) time.Duration {
	r.t.Helper()
	began := time.Now()
	action()
	r.await("t", func(p control.Partition) bool {
		return healthy(p) && slices.Equal(p.Replicas, []tiers.NodeID{1, tiers.NodeID(id)})
	})
	return time.Since(began)
}

// replaceDisk restarts a follower of "t" with an empty data directory.
func (r *rig) replaceDisk(id int32) time.Duration {
	r.t.Helper()
	r.stop(id)
	r.wipe(id)
	r.await("t", without(id))
	return r.timeInSync(id, func() { r.start(id) })
}

// moveFollower reassigns the follower of "t" to a node.
func (r *rig) moveFollower(to int32) time.Duration {
	r.t.Helper()
	admin := kadm.NewClient(r.client())
	defer admin.Close()
	var move kadm.AlterPartitionAssignmentsReq
	move.Assign("t", 0, []int32{1, to})
	return r.timeInSync(to, func() { r.must(result(admin.AlterPartitionAssignments(r.ctx(), move))(r).Error()) })
}

func TestEmptyReplicaCopiesOnlyWhatIsNotUploaded(t *testing.T) {
	t.Parallel()
	r := withHistory(t, 2, 1)
	megabytes := func(id int32) int { return int(r.segmentBytes(id) / 1e6) }
	r.replaceDisk(2)
	r.equal("megabytes on the wiped node", megabytes(2), 1)
	r.moveFollower(3)
	r.equal("megabytes on the new replica", megabytes(3), 1)
	r.equal("megabytes on the leader", megabytes(1), 3)

	r.stop(1)
	r.expect("t", megabyte(), megabyte(), megabyte())
}

// BenchmarkEmptyReplica measures how much an empty follower copies, and how soon it is in sync. The leader's
// disk has the whole uploaded history, and 4 MB that are not uploaded. Each iteration restarts the follower
// with an empty data directory, and then reassigns its replica to the third node.
func BenchmarkEmptyReplica(b *testing.B) {
	for _, mb := range []int{30, 3000} {
		b.Run(fmt.Sprintf("uploaded=%dMB", mb), func(b *testing.B) {
			r := withHistory(b, mb, 4)
			var wipes, moves, wipeBytes, moveBytes []int64
			for follower, spare := int32(2), int32(3); b.Loop(); follower, spare = spare, follower {
				wipes = append(wipes, r.replaceDisk(follower).Milliseconds())
				wipeBytes = append(wipeBytes, r.segmentBytes(follower))
				moves = append(moves, r.moveFollower(spare).Milliseconds())
				moveBytes = append(moveBytes, r.segmentBytes(spare))
				// The next move must not find the old replica.
				r.eventually(func() error {
					if left, err := filepath.Glob(r.nodes[follower].dir + "/*/h*/*.log"); err != nil || len(left) == 0 {
						return err
					}
					return fmt.Errorf("node %d still has its replica", follower)
				})
			}
			b.Logf("milliseconds after each wipe %v, and for each reassignment %v", wipes, moves)
			b.ReportMetric(float64(r.segmentBytes(1))/1e6, "leader-MB")
			b.ReportMetric(float64(slices.Max(wipeBytes))/1e6, "max-wipe-MB")
			b.ReportMetric(float64(slices.Max(wipes)), "max-wipe-ms")
			b.ReportMetric(float64(slices.Max(moveBytes))/1e6, "max-reassign-MB")
			b.ReportMetric(float64(slices.Max(moves)), "max-reassign-ms")
		})
	}
}
