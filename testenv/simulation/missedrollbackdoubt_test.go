package simulation

// Disks whose object-first records nothing in the bucket can prove, and whose stamps show no rollback.

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// loseSegmentInPowerFailure stops all nodes and the database. The follower has only the second half of the lost
// segment, which is "last copy" at offset 1.
func (w *world) loseSegmentInPowerFailure(p *partition, follower *machine) {
	w.produce(p, "trimmed")
	w.awaitCopies("trimmed", follower)
	w.must(checked(follower.broker().ReplicaByID(p.id().Topic, p.index))(w).Roll(w.ctx))
	w.produce(p, "last copy")
	w.uploadWAL(p)
	checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
	w.awaitEqual("the follower's start", func() any { return follower.localStart(p) }, tiers.Offset(1))
	w.sleep(lease) // for the stamps
	w.crashNodes(w.machines...)
	w.restoreDatabase(w.database.Load())
	w.loseObjectsWith("last copy")()
	w.sleep(2 * lease)
}

func TestUnprovenLeaderAwaitsAnOfflineReplica(t *testing.T) {
	for _, accept := range []bool{false, true} {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOn("wal", settings{"diskless.enable": "true"}, a, b)
			w.loseSegmentInPowerFailure(p, b)
			w.startNodes(b, c)
			w.awaitEqual("the end of the lease", func() any { return p.row().Leader != a.nodeID() }, true)
			w.must(w.storeElection(p, b, true))
			w.retry("the advice", func() error {
				return containing(b.admin().Reopen(w.ctx, "wal", 0, false), "node 1 may have other records", "--accept-loss")
			})
			if !accept {
				w.startNodes(a)
			}
			w.retry("reopening", func() error { return b.admin().Reopen(w.ctx, "wal", 0, accept) })
			w.wantRecords(p, atOffsets(1, "last copy"))
			w.wantNothingSetAside()
		})
	}
}

func TestUnprovenFollowerSuppliesOnlyAnAcceptedLoss(t *testing.T) {
	for _, accept := range []bool{false, true} {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOn("wal", settings{"diskless.enable": "true"}, a, b, c)
			w.loseSegmentInPowerFailure(p, b)
			w.wipeNodes(a, c)
			w.startNodes(a)
			w.must(w.storeElection(p, a, true))
			w.awaitLeader(p)
			w.startNodes(b)
			w.sleep(lease) // for its comparison
			verify := func() error {
				_, err := w.awaitLeader(p).Verify(w.ctx, 0, false)
				return err
			}
			w.rejected(verify(), "node 2 has the records")
			w.await("the follower's condition", func() bool { return b.shows("consolidation-failing") })
			if accept {
				w.must(a.admin().Reopen(w.ctx, "wal", 0, true))
			} else {
				w.startNodes(c)
				w.retry("the repair", verify)
			}
			w.wantRecords(p, atOffsets(1, "last copy"))
			w.wantNothingSetAside()
		})
	}
}

func TestUnprovenLeaderAwaitsAReplicaThatCannotReadTheBucket(t *testing.T) {
	var outage atomic.Bool
	failOnFirstNode := intercepting(func(m *machine, d *gateway.Deps) {
		if m.id == 1 {
			d.Bucket = unreadableSegments{d.Bucket, &outage}
		}
	})
	directedAfter(t, failOnFirstNode, func(w *world, a, b, c *machine) {
		p := w.createOn("wal", settings{"diskless.enable": "true"}, a, b)
		w.loseSegmentInPowerFailure(p, b)
		outage.Store(true)
		w.startNodes(b, c)
		w.must(w.storeElection(p, b, true))
		w.startNodes(a)
		w.sleep(2 * lease)
		w.rejected(b.admin().Reopen(w.ctx, "wal", 0, false), "stop that node")
		outage.Store(false)
		w.wantRecords(p, atOffsets(1, "last copy"))
	})
}

type unreadableSegments struct {
	remote.Bucket
	outage *atomic.Bool
}

func (b unreadableSegments) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	if b.outage.Load() && strings.HasPrefix(key, remote.TopicsPrefix) {
		return 0, remote.ErrUnavailable
	}
	return b.Bucket.ReadAt(ctx, key, dst, off)
}

// reuseOffsets lets late miss a rollback, before and after which write appends to a new partition.
func (w *world) reuseOffsets(late, leader, third *machine, write func(*partition, string)) (*partition, stores) {
	p := w.createOn("wal", settings{"diskless.enable": "true"}, leader, third, late)
	w.produce(p, "first")
	w.sleep(lease) // for the replicas
	older := w.stores().clone()
	write(p, "discarded")
	w.awaitCopies("discarded", late)
	w.rollBackAllBut(late, older.clone())
	w.restoreDatabase(older.database)
	w.startNodes(leader, third)
	write(p, "continued")
	w.awaitCopies("continued", leader, third)
	return p, older
}

func TestDiskRefutesRecordsThatMatchTheWALIndex(t *testing.T) {
	directed(t, func(w *world, late, leader, third *machine) {
		atOnce := map[string][]byte{"discarded": batchOf("discarded"), "continued": batchOf("continued")}
		w.reuseOffsets(late, leader, third, func(p *partition, value string) {
			checked(w.awaitLeader(p).Append(w.ctx, owner.AppendRequest{Batch: atOnce[value], All: true}))(w)
		})
		defer w.loseObjectsWith("continued")()
		w.startNodes(late)
		w.wantSetAside(late, "discarded")
	})
}

// A second rollback leaves both histories only on the disks.
func TestRecoveryComparesTheLogsThatWereAheadOfTheWAL(t *testing.T) {
	directed(t, func(w *world, late, leader, third *machine) {
		p, older := w.reuseOffsets(late, leader, third, func(p *partition, value string) { w.produce(p, value) })
		w.produce(p, "longest")
		w.awaitCopies("longest", leader)
		w.crashNodes(leader, third)
		w.bucket = older.bucket
		w.recoverWithNewDatabase()
		w.wantSetAside(late, "discarded")
		w.wantRecordsOn(late, p, atOffsets(0, "first", "continued", "longest"))
	})
}

func TestLateReplicaDropsACommitThatTheClusterHasAborted(t *testing.T) {
	for _, upload := range []bool{false, true} {
		directed(t, func(w *world, late, leader, third *machine) {
			p := w.createOn("wal", settings{"diskless.enable": "true"}, leader, third, late)
			client := w.franz(kgo.TransactionalID("writer"))
			defer client.Close()
			w.must(client.BeginTransaction())
			w.must(client.ProduceSync(w.ctx, &kgo.Record{Topic: "wal", Key: []byte("aborted")}).FirstErr())
			w.sleep(lease) // for the replicas
			older := w.stores().clone()
			w.must(client.EndTransaction(w.ctx, kgo.TryCommit))
			w.awaitEqual("the marker", func() any {
				return checked(late.broker().ReplicaByID(p.id().Topic, p.index))(w).View().LocalLogEnd
			}, 2)
			w.rollBackAllBut(late, older)
			w.restoreDatabase(older.database)
			w.startNodes(leader, third)
			w.awaitEqual("the timeout of the transaction", func() any { return w.awaitLeader(p).View().LastStable }, 2)
			if upload {
				w.uploadWAL(p)
			}
			w.startNodes(late)
			w.await("the condition", func() bool { return late.shows("logs-set-aside") })
			w.elect(p, late)
			w.equal(w.committedKeys("wal"), map[tiers.Offset]string{})
		})
	}
}
