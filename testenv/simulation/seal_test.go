package simulation

// The switch to object-first with replicas that have diverged, are short or are lost.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// nodePair is a partition on the nodes a and b. The third node is down, so it cannot take over in phase 2.
type nodePair struct {
	*world
	p    *partition
	a, b *machine
}

// pairScenario runs play when a leads and both nodes have the offsets [0,80).
func pairScenario(t *testing.T, play func(c nodePair)) {
	t.Helper()
	pairScenarioWith(t, tapFetches, play)
}

func pairScenarioWith(t *testing.T, intercept func(*machine, *gateway.Deps), play func(c nodePair)) {
	t.Helper()
	directedAfter(t, intercepting(intercept), func(w *world, a, b, third *machine) {
		w.stopNodes(third)
		c := nodePair{w, w.createOn("t", nil, a, b), a, b}
		c.write("both", 0, 80)
		play(c)
	})
}

// written describes the records that write appends.
func written(author string, from, end int64) []string {
	return atOffsets(from, slices.Repeat([]string{author}, int(end-from))...)
}

func tenBy(author string) []byte { return batchOf(slices.Repeat([]string{author}, 10)...) }

// write appends the offsets [from, end) in batches of ten records, with acks=all.
func (c nodePair) write(author string, from, end tiers.Offset) {
	ctx, cancel := context.WithTimeout(c.ctx, patience)
	defer cancel()
	for ; from < end; from += 10 {
		result, err := c.awaitLeader(c.p).Append(ctx, owner.AppendRequest{Batch: tenBy(author), All: true})
		c.must(err)
		c.equal(result.Base, from)
	}
}

// leaveAlone stops the other node, so that m is the leader and the only in-sync replica.
func (c nodePair) leaveAlone(m *machine) {
	c.stopNodes(map[*machine]*machine{c.a: c.b, c.b: c.a}[m])
	c.awaitInSync(c.p, m)
}

// wantInvalid checks that a request is invalid and changes nothing.
func (c nodePair) wantInvalid(message string, request func() error) {
	before, err := c.p.row(), request()
	c.require(tiers.KindOf(err) == tiers.InvalidRequest && strings.Contains(err.Error(), message),
		"got %v, want an invalid request with %q", err, message)
	c.equal(c.p.row(), before)
}

// current returns a node's broker after it has applied all changes.
func (c nodePair) current(m *machine) *broker.Broker {
	b := m.broker()
	c.must(b.Refresh(c.ctx))
	b.Settle(c.ctx)
	return b
}

func (c nodePair) replica(m *machine) *owner.Owner {
	o, err := c.current(m).Owner("t", 0)
	c.must(err)
	return o
}

func (c nodePair) status(m *machine) broker.SwitchProgress {
	status, err := c.current(m).SwitchStatus("t")
	c.must(err)
	return status[0]
}

func (c nodePair) awaitPhase(phase seal.Phase) {
	c.awaitEqual("the phase", func() any { return c.awaitLeader(c.p).Identity().Seal.Phase }, phase)
}

func (c nodePair) switchTo(phase seal.Phase) {
	c.must(c.current(c.a).Switch(c.ctx, "t", broker.SwitchOptions{AllowOfflineReplicas: true}))
	c.awaitPhase(phase)
}

// holdPuts blocks the bucket's writes below a prefix. Holding topics/ keeps a switch in phase 1.
func (c nodePair) holdPuts(prefix string) (release func()) {
	held, release := context.WithCancel(c.ctx)
	c.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: prefix, Sticky: true, Hold: held.Done()})
	return release
}

// crashBeforeUpload crashes a, and lets the uploads that release frees store nothing.
func (c nodePair) crashBeforeUpload(release func()) {
	c.crashNodes(c.a)
	before := c.bucket.Keys("topics/")
	release()
	c.sleep(time.Millisecond)
	for _, key := range c.bucket.Keys("topics/") {
		if !slices.Contains(before, key) {
			c.must(c.bucket.Delete(c.ctx, key))
		}
	}
}

// fork leaves b down with its own offsets [80,endB), and a as the leader with its own [80,100).
func (c nodePair) fork(endB tiers.Offset) {
	c.leaveAlone(c.b)
	c.write("B", 80, endB)
	c.failOver(c.p, c.a, c.b)
	c.write("A", 80, 100)
}

// returnAndLead switches at 100, lets b return in phase 2, and checks what b serves on its own.
func (c nodePair) returnAndLead() {
	c.equal(tiers.KindOf(c.current(c.a).Switch(c.ctx, "t", broker.SwitchOptions{})), tiers.InvalidConfig)
	c.switchTo(seal.Phase2)
	c.equal(c.p.row().Seal.Offset, 100)
	c.write("WAL", 100, 130)
	c.startNodes(c.b)
	c.awaitInSync(c.p, c.a, c.b)
	c.equal(c.replica(c.b).View().LocalLogStart, 100)
	c.crashNodes(c.a)
	c.elect(c.p, c.b)
	c.write("WAL", 130, 140)
	c.wantRecords(c.p, written("both", 0, 80), written("A", 80, 100), written("WAL", 100, 140))
}

func TestDivergedReplicaReturnsInPhase2(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.fork(100)
		c.returnAndLead()
	})
}

func TestDivergedReplicaUploadedAcrossTheSeal(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.fork(120)
		c.failOver(c.p, c.b, c.a)
		c.uploadAll(c.p, 120)
		c.failOver(c.p, c.a, c.b)
		c.returnAndLead()
		c.await("the deletion of the crossing segment", func() bool {
			return !slices.ContainsFunc(c.p.remoteSegments(), func(s tiers.RemoteSegment) bool {
				return s.End == 120 && s.State == tiers.CopyFinished
			})
		})
	})
}

// A leader that has no newer records continues after the uploaded ones, so nothing is discarded.
func TestSealFollowsRecordsUploadedBeforeAnUncleanElection(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.leaveAlone(c.b)
		c.write("B", 80, 120)
		c.uploadAll(c.p, 120)
		c.failOver(c.p, c.a, c.b)
		c.switchTo(seal.Phase2)
		c.write("WAL", 120, 130)
		c.failOver(c.p, c.b, c.a)
		c.wantRecords(c.p, written("both", 0, 80), written("B", 80, 120), written("WAL", 120, 130))
	})
}

// The replica check runs when an owner opens.
func TestOnlyALeaderEpochTriggersTheCheck(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.fork(100)
		c.switchTo(seal.Phase2)
		before := c.replica(c.a)
		c.startNodes(c.b)
		c.awaitInSync(c.p, c.a, c.b)
		c.equal(c.replica(c.a) == before, true)
		c.elect(c.p, c.a)
		c.equal(c.replica(c.a) == before, false)
		c.equal(c.replica(c.a).View().LocalLogStart, 0)
	})
}

func TestFailedRecreateYieldsLeadership(t *testing.T) {
	var broken, held atomic.Bool
	var disk *fsys.Faulty
	breakDisk := func(_ *machine, d *gateway.Deps) {
		d.Store = heldElections{d.Store.(*model.Store), &held}
		if broken.Load() {
			disk = fsys.NewFaulty(d.FS)
			disk.Add(fsys.Fault{Kinds: fsys.OpRemove | fsys.OpRename, Name: ".log", Sticky: true})
			d.FS = disk
		}
	}
	pairScenarioWith(t, breakDisk, func(c nodePair) {
		c.fork(100)
		c.switchTo(seal.Phase2)
		broken.Store(true)
		c.startNodes(c.b)
		held.Store(true) // b must yield without the controller
		c.must(c.storeElection(c.p, c.b, true))
		c.awaitInSync(c.p, c.a)
		c.equal(c.p.row().Leader, c.a.id)
		held.Store(false)
		_, err := c.current(c.b).Owner("t", 0)
		c.equal(tiers.KindOf(err), tiers.StorageFailed)
		c.equal(len(c.b.broker().Following()), 0)
		c.write("WAL", 100, 110)

		disk.Clear()
		c.must(c.b.broker().Reopen(c.ctx, "t", 0, false))
		c.elect(c.p, c.b)
		c.wantRecords(c.p, written("both", 0, 80), written("A", 80, 100), written("WAL", 100, 110))
	})
}

func (c nodePair) resealOnB(to tiers.Offset, acceptLoss bool) func() error {
	return func() error {
		_, err := c.current(c.b).Reseal(c.ctx, "t", 0, to, acceptLoss)
		return err
	}
}

func TestResealLowersTheSealOfARunningCluster(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.write("both", 80, 100)
		_, err := c.replica(c.a).DeleteRecords(c.ctx, 20)
		c.must(err)
		release := c.holdPuts("topics/")
		c.switchTo(seal.Phase1)
		c.wantInvalid("below the current seal offset 100", c.resealOnB(100, true))
		c.wantInvalid("log start offset 20", c.resealOnB(10, true))
		c.wantInvalid("batch boundary", c.resealOnB(95, true))
		c.wantInvalid("discards the records at offsets [90,100)", c.resealOnB(90, false))
		c.must(c.resealOnB(90, true)())
		c.equal(c.p.row().Seal.Offset, 90)
		c.write("WAL", 90, 110)
		c.awaitInSync(c.p, c.a, c.b)
		c.wantInvalid("already written", c.resealOnB(80, true))
		release()
		c.awaitPhase(seal.Phase2)
		for _, m := range []*machine{c.b, c.a} {
			c.elect(c.p, m)
			c.wantRecords(c.p, written("both", 20, 90), written("WAL", 90, 110))
		}
	})
}

// sealAlone stops b and takes a to phase 1 with seal 100.
func (c nodePair) sealAlone() (releaseUploads func()) {
	c.leaveAlone(c.a)
	c.write("A", 80, 100)
	releaseUploads = c.holdPuts("topics/")
	c.switchTo(seal.Phase1)
	return releaseUploads
}

// awaitOfflineLeader waits until b reports that a has lost its lease.
func (c nodePair) awaitOfflineLeader() {
	c.awaitEqual("the cause", func() any { return c.status(c.b).Cause }, "the leader, node 1, is offline")
}

// forceWithLoss checks that phase 2 can be forced only by accepting the loss of these ranges.
func (c nodePair) forceWithLoss(m *machine, ranges string) {
	c.wantInvalid(ranges, func() error {
		_, err := c.current(m).ForcePhase2(c.ctx, "t", 0, false)
		return err
	})
	lost, err := c.current(m).ForcePhase2(c.ctx, "t", 0, true)
	c.must(err)
	c.equal(lost, ranges)
	c.awaitPhase(seal.Phase2)
}

func TestOnlyInSyncReplicaIsLost(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		release := c.sealAlone()
		c.write("WAL", 100, 110)
		c.crashBeforeUpload(release)
		c.startNodes(c.b)
		c.wantInvalid("unclean elections are not allowed", func() error { return c.storeElection(c.p, c.b, true) })
		c.wantInvalid("already written", c.resealOnB(80, true))
		c.awaitOfflineLeader()
		c.forceWithLoss(c.b, "[[0,100)]")
		c.write("WAL", 110, 120)
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 100, 120)) // b's own records are kept
		c.uploadAll(c.p, 120)
		c.wipeNodes(c.a)
		c.failOver(c.p, c.a, c.b)
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 100, 120))
	})
}

// The leader is lost after the seal commit and before it has created the WAL.
func TestForcePhase2WithoutAWAL(t *testing.T) {
	for _, covered := range []bool{false, true} {
		t.Run(fmt.Sprint("covered=", covered), func(t *testing.T) {
			pairScenario(t, func(c nodePair) {
				if covered {
					c.uploadAll(c.p, 80)
				}
				lineage := c.replica(c.a).View().Lineage
				c.leaveAlone(c.a)
				c.crashNodes(c.a)
				c.wipeNodes(c.b)
				commitSeal := func(t *control.Topic) error {
					t.Configs = map[string]string{control.DisklessEnable: "true"}
					return t.Partitions[0].Switch(func(p *seal.Partition) error {
						return errors.Join(p.Begin(), p.Advance(seal.Proposal{
							To: seal.Phase1, LeaderEpoch: p.LeaderEpoch, Start: 20, Offset: 80, Lineage: lineage,
						}))
					})
				}
				_, err := c.database.Load().SwitchTopic(c.ctx, c.sessionOf(c.a), c.p.id().Topic, commitSeal)
				c.must(err)
				c.startNodes(c.b)
				c.awaitOfflineLeader()
				var prefix []string
				if covered {
					_, err := c.current(c.b).ForcePhase2(c.ctx, "t", 0, false)
					c.must(err)
					prefix = written("both", 20, 80)
				} else {
					c.forceWithLoss(c.b, "[[20,80)]")
				}
				c.write("WAL", 80, 90)
				c.wantRecords(c.p, prefix, written("WAL", 80, 90))
			})
		})
	}
}

func TestShortLeaderYields(t *testing.T) {
	var held atomic.Bool
	hold := func(m *machine, d *gateway.Deps) {
		tapFetches(m, d)
		d.Store = heldElections{d.Store.(*model.Store), &held}
	}
	pairScenarioWith(t, hold, func(c nodePair) {
		release := c.holdPuts("topics/")
		c.switchTo(seal.Phase1)
		c.crashNodes(c.a)
		c.wipeNodes(c.a)
		c.a.muted.Store(true)
		c.startNodes(c.a)
		held.Store(true) // a must yield without the controller
		// The controller has noticed the empty disk and elected b. Undo that, as if the loss had been silent.
		_, err := c.database.Load().EditReplicas(c.ctx, c.sessionOf(c.a), nil, func(_ []byte, all []control.Topic) error {
			row := &all[0].Partitions[0]
			row.Leader, row.InSync, row.Epoch = c.a.nodeID(), row.Replicas, row.Epoch+1
			return nil
		})
		c.must(err)
		c.await("a to yield", func() bool { return c.leaderOf(c.p) == c.b })
		held.Store(false)
		c.a.muted.Store(false)
		release()
		c.awaitPhase(seal.Phase2)
		c.equal(c.p.row().Leader, c.b.id)
		c.write("WAL", 80, 90)
		c.elect(c.p, c.a)
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 80, 90))
	})
}

func TestShortLeaderWaitsAlone(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		release := c.sealAlone()
		c.crashBeforeUpload(release)
		c.layLog(c.a, c.p, replicaLog{c.p.row().Seal.Lineage, 60})
		c.startNodes(c.a)
		c.startNodes(c.b)
		s := c.status(c.a)
		c.require(s.View == nil && s.Leader == c.a.nodeID() && strings.Contains(s.Cause, "[60,100)") &&
			strings.Contains(s.Remedy, "--force-phase2"), "the status is %+v", s)
		c.must(c.resealOnB(80, true)())
		c.awaitPhase(seal.Phase2)
		c.write("WAL", 80, 90)
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 80, 90))
	})
}

func TestAbortSwitch(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.b.muted.Store(true)
		_, err := c.replica(c.a).Append(c.ctx, owner.AppendRequest{Batch: tenBy("A")})
		c.must(err)
		c.switchTo(seal.Pending)
		c.equal(c.status(c.a).Cause, "offsets [80,90) are not on all of the in-sync replicas [1 2]")
		abort := func() error { return c.current(c.a).AbortSwitch(c.ctx, "t") }
		c.must(abort())
		c.b.muted.Store(false)
		c.write("A", 90, 100)
		c.equal(c.p.row().Seal, seal.State{})
		c.equal(c.bucket.Keys("wal/"), "[]")
		c.switchTo(seal.Phase2)
		c.wantInvalid("no partition is in the pending phase", abort)
		c.write("WAL", 100, 110)
		c.wantRecords(c.p, written("both", 0, 80), written("A", 80, 100), written("WAL", 100, 110))
	})
}

// A batch that the previous leader had buffered is acknowledged after the new leader has opened.
// The new leader must not report an older log end, which consumers take for data loss.
func TestSealedLeaderSeesLateCommits(t *testing.T) {
	for _, request := range []string{"Fetch", "ListOffsets", "OffsetForLeaderEpoch"} {
		t.Run(request, func(t *testing.T) {
			pairScenario(t, func(c nodePair) {
				o := c.commitLate()
				switch epoch := o.Identity().Seal.Epoch; request {
				case "Fetch":
					res, err := o.Read(c.ctx, owner.ReadRequest{From: 90, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: epoch})
					c.must(err)
					c.equal(res.Diverging, nil)
				case "ListOffsets":
					at, err := o.ListOffset(c.ctx, owner.Latest, owner.ReadUncommitted, tiers.NoEpoch)
					c.must(err)
					c.equal(at.Offset, 90)
				default:
					at, err := o.EpochEnd(tiers.NoEpoch, epoch)
					c.must(err)
					c.equal(at.End, 90)
				}
			})
		})
	}
}
