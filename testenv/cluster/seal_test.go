package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const (
	nodeA tiers.NodeID = 1
	nodeB tiers.NodeID = 2
)

// nodePair is two nodes with one partition. A replica never leaves the in-sync set because of lag.
type nodePair struct {
	*Cluster
	objects *memory.Bucket
}

// startPair returns a nodePair in which A leads and both nodes have offsets [0,80).
func startPair(t *testing.T) nodePair {
	t.Helper()
	t.Parallel()
	objects := memory.New()
	c := nodePair{Start(t, Options{Nodes: 2, Bucket: objects, Lag: time.Hour}), objects}
	c.CreateTopic("r", 1, nil)
	c.write("both", 0, 80)
	return c
}

// records returns the values that write appends, each after its offset.
func records(author string, from, end tiers.Offset) (out []string) {
	for o := from; o < end; o++ {
		out = append(out, fmt.Sprint(o, ": ", author))
	}
	return out
}

// write appends offsets [from, end) in batches of ten records, with acks=all.
func (c nodePair) write(author string, from, end tiers.Offset) {
	c.t.Helper()
	c.append(author, from, end, true)
}

func (c nodePair) append(author string, from, end tiers.Offset, all bool) {
	c.t.Helper()
	_, o := c.Leader("r", 0)
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	for ; from < end; from += 10 {
		res, err := o.Append(ctx, partition.AppendRequest{Batch: c.batch(author), All: all})
		c.must(err)
		c.equal(res.Base, from)
	}
}

func (c nodePair) batch(author string) []byte {
	recs := make([]batch.Record, 10)
	for i := range recs {
		recs[i] = batch.Record{Offset: tiers.Offset(i), Timestamp: time.Now().UnixMilli(), Value: []byte(author)}
	}
	b, err := batch.Builder{ProducerID: -1}.Build(recs)
	c.must(err)
	return b
}

// wantConsumed checks what a Kafka consumer reads from the start of the log.
func (c nodePair) wantConsumed(parts ...[]string) {
	c.t.Helper()
	leader, _ := c.Leader("r", 0)
	client := c.Client(kgo.SeedBrokers(leader.Address), kgo.ConsumeTopics("r"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	var got []string
	want := slices.Concat(parts...)
	for len(got) < len(want) {
		fs := client.PollFetches(ctx)
		c.must(fs.Err())
		fs.EachRecord(func(r *kgo.Record) { got = append(got, fmt.Sprint(r.Offset, ": ", string(r.Value))) })
	}
	c.equal(got, want)
}

// equal compares the printed forms of two values.
func (c nodePair) equal(got, want any) {
	c.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		c.t.Fatalf("got %v, want %v\n%s", got, want, c.Picture())
	}
}

// rejected checks that a request is invalid and changes nothing.
func (c nodePair) rejected(message string, request func() error) {
	c.t.Helper()
	before := c.row()
	if err := request(); tiers.KindOf(err) != tiers.InvalidRequest || !strings.Contains(err.Error(), message) {
		c.t.Fatalf("got %v, want an invalid request with %q", err, message)
	}
	c.equal(c.row(), before)
}

func (c nodePair) row() control.Partition {
	_, row := c.Row("r", 0)
	return row
}

// current returns a node after it has applied all changes.
func (c nodePair) current(id tiers.NodeID) *Node {
	c.t.Helper()
	n := c.Node(id)
	c.must(n.Refresh(c.t.Context()))
	n.Settle(c.t.Context())
	return n
}

func (c nodePair) replica(id tiers.NodeID) *partition.Owner {
	c.t.Helper()
	o, err := c.current(id).Owner("r", 0)
	c.must(err)
	return o
}

func (c nodePair) status(id tiers.NodeID) broker.SwitchProgress {
	c.t.Helper()
	status, err := c.current(id).SwitchStatus("r")
	c.must(err)
	return status[0]
}

func (c nodePair) awaitPhase(phase seal.Phase) {
	c.t.Helper()
	c.await(phase.String(), func() bool {
		_, o := c.Leader("r", 0)
		return o.Identity().Seal.Phase == phase
	})
}

func (c nodePair) switchTo(phase seal.Phase) {
	c.t.Helper()
	c.must(c.current(nodeA).Switch(c.t.Context(), "r", broker.SwitchOptions{AllowOfflineReplicas: true}))
	c.awaitPhase(phase)
}

// holdUploads blocks the upload of segments, which keeps a switch in phase 1.
func (c nodePair) holdUploads() (release func()) {
	hold := make(chan struct{})
	c.objects.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Sticky: true, Hold: hold})
	release = sync.OnceFunc(func() { close(hold) })
	c.t.Cleanup(release)
	return release
}

// failOver kills the only running node and elects the other one uncleanly.
func (c nodePair) failOver(from, to tiers.NodeID) {
	c.t.Helper()
	c.Crash(from)
	c.Start(to)
	c.ElectUnclean("r", 0, to)
}

// fork leaves B offline with its own offsets [80,endB), and A as the leader with its own [80,100).
func (c nodePair) fork(endB tiers.Offset) {
	c.t.Helper()
	c.Stop(nodeA)
	c.Elect("r", 0, nodeB)
	c.write("B", 80, endB)
	c.failOver(nodeB, nodeA)
	c.write("A", 80, 100)
}

// returnAndLead switches at 100, lets B return in phase 2, and checks what B serves on its own.
func (c nodePair) returnAndLead() {
	c.t.Helper()
	c.equal(tiers.KindOf(c.current(nodeA).Switch(c.t.Context(), "r", broker.SwitchOptions{})), tiers.InvalidConfig)
	c.switchTo(seal.Phase2)
	c.equal(c.row().Seal.Offset, 100)
	c.write("WAL", 100, 130)
	c.Start(nodeB)
	c.AwaitInSync("r", 0, nodeA, nodeB)
	c.equal(c.replica(nodeB).View().LocalLogStart, 100)
	c.Crash(nodeA)
	c.Elect("r", 0, nodeB)
	c.write("WAL", 130, 140)
	c.wantConsumed(records("both", 0, 80), records("A", 80, 100), records("WAL", 100, 140))
}

func TestTVG1DivergedReplicaReturnsInPhase2(t *testing.T) {
	c := startPair(t)
	c.fork(100)
	c.returnAndLead()
}

func TestTVG3DivergedReplicaUploadedAcrossTheSeal(t *testing.T) {
	c := startPair(t)
	c.fork(120)
	c.failOver(nodeA, nodeB)
	c.copied(120)
	c.failOver(nodeB, nodeA)
	c.returnAndLead()
	id, row := c.Row("r", 0)
	c.await("the deletion of the crossing segment", func() bool {
		segments, err := c.store.Segments(t.Context(), id, row.Gen)
		c.must(err)
		return !slices.ContainsFunc(segments, func(s tiers.RemoteSegment) bool { return s.End == 120 && s.State == tiers.CopyFinished })
	})
}

// A leader that has no newer records continues after the uploaded ones, so nothing is discarded.
func TestSealFollowsRecordsUploadedBeforeAnUncleanElection(t *testing.T) {
	c := startPair(t)
	c.Stop(nodeA)
	c.Elect("r", 0, nodeB)
	c.write("B", 80, 120)
	c.copied(120)
	c.failOver(nodeB, nodeA)
	c.switchTo(seal.Phase2)
	c.write("WAL", 120, 130)
	c.failOver(nodeA, nodeB)
	c.wantConsumed(records("both", 0, 80), records("B", 80, 120), records("WAL", 120, 130))
}

// The replica check runs when an owner opens.
func TestTVG8OnlyALeaderEpochTriggersTheCheck(t *testing.T) {
	c := startPair(t)
	c.fork(100)
	c.switchTo(seal.Phase2)
	before := c.replica(nodeA)
	c.Start(nodeB)
	c.AwaitInSync("r", 0, nodeA, nodeB)
	c.equal(c.replica(nodeA) == before, true)
	c.Elect("r", 0, nodeA)
	c.equal(c.replica(nodeA) == before, false)
	c.equal(c.replica(nodeA).View().LocalLogStart, 0)
}

func TestTVG9FailedRecreateYieldsLeadership(t *testing.T) {
	c := startPair(t)
	c.fork(100)
	c.switchTo(seal.Phase2)
	disk := fsys.NewFaulty(c.machines[nodeB].fs)
	disk.Add(fsys.Fault{Kinds: fsys.OpRemove | fsys.OpRename, Name: ".log", Sticky: true})
	c.machines[nodeB].fs = disk
	c.Start(nodeB)
	c.ElectUnclean("r", 0, nodeB)
	c.AwaitInSync("r", 0, nodeA)
	c.equal(c.row().Leader, nodeA)
	_, err := c.current(nodeB).Owner("r", 0)
	c.equal(tiers.KindOf(err), tiers.StorageFailed)
	c.equal(len(c.Node(nodeB).Following()), 0)
	c.write("WAL", 100, 110)

	disk.Clear()
	c.must(c.Node(nodeB).Reopen(t.Context(), "r", 0, false))
	c.Elect("r", 0, nodeB)
	c.wantConsumed(records("both", 0, 80), records("A", 80, 100), records("WAL", 100, 110))
}

func (c nodePair) resealOnB(to tiers.Offset, acceptLoss bool) func() error {
	return func() error {
		_, err := c.current(nodeB).Reseal(c.t.Context(), "r", 0, to, acceptLoss)
		return err
	}
}

func TestTVS1Reseal(t *testing.T) {
	c := startPair(t)
	c.write("both", 80, 100)
	_, err := c.replica(nodeA).DeleteRecords(t.Context(), 20)
	c.must(err)
	release := c.holdUploads()
	c.switchTo(seal.Phase1)
	c.rejected("below the current seal offset 100", c.resealOnB(100, true))
	c.rejected("log start offset 20", c.resealOnB(10, true))
	c.rejected("batch boundary", c.resealOnB(95, true))
	c.rejected("discards the records at offsets [90,100)", c.resealOnB(90, false))
	c.must(c.resealOnB(90, true)())
	c.equal(c.row().Seal.Offset, 90)
	c.write("WAL", 90, 110)
	c.AwaitInSync("r", 0, nodeA, nodeB)
	c.rejected("already written", c.resealOnB(80, true))
	release()
	c.awaitPhase(seal.Phase2)
	for _, id := range []tiers.NodeID{nodeB, nodeA} {
		c.Elect("r", 0, id)
		c.wantConsumed(records("both", 20, 90), records("WAL", 90, 110))
	}
}

// sealAlone stops B and takes A to phase 1 with seal 100.
func (c nodePair) sealAlone() (releaseUploads func()) {
	c.t.Helper()
	c.Stop(nodeB)
	c.Elect("r", 0, nodeA)
	c.write("A", 80, 100)
	releaseUploads = c.holdUploads()
	c.switchTo(seal.Phase1)
	return releaseUploads
}

// forceWithLoss checks that phase 2 can be forced only by accepting the loss of these ranges.
func (c nodePair) forceWithLoss(id tiers.NodeID, ranges string) {
	c.t.Helper()
	c.rejected(ranges, func() error {
		_, err := c.current(id).ForcePhase2(c.t.Context(), "r", 0, false)
		return err
	})
	lost, err := c.current(id).ForcePhase2(c.t.Context(), "r", 0, true)
	c.must(err)
	c.equal(lost, ranges)
	c.awaitPhase(seal.Phase2)
}

func TestTVS3OnlyInSyncReplicaIsLost(t *testing.T) {
	c := startPair(t)
	release := c.sealAlone()
	c.write("WAL", 100, 110)
	c.Crash(nodeA)
	release()
	c.Start(nodeB)
	c.rejected("unclean elections are not allowed", func() error { return c.elect("r", 0, nodeB, true) })
	c.rejected("already written", c.resealOnB(80, true))
	c.equal(c.status(nodeB).Cause, "the leader, node 1, is offline")
	c.forceWithLoss(nodeB, "[[0,100)]")
	c.write("WAL", 110, 120)
	c.wantConsumed(records("both", 0, 80), records("WAL", 100, 120)) // B's own records are kept
	c.copied(120)
	c.Wipe(nodeA)
	c.failOver(nodeB, nodeA)
	c.wantConsumed(records("both", 0, 80), records("WAL", 100, 120))
}

// The leader is lost after the seal commit and before it has created the WAL.
func TestTVS4ForcePhase2WithoutAWAL(t *testing.T) {
	for _, covered := range []bool{false, true} {
		t.Run(fmt.Sprint("covered=", covered), func(t *testing.T) {
			c := startPair(t)
			if covered {
				c.copied(80)
			}
			lineage := c.replica(nodeA).View().Lineage
			c.Stop(nodeB)
			c.Crash(nodeA)
			c.Wipe(nodeB)
			id, _ := c.Row("r", 0)
			_, err := c.store.(control.SealStore).SwitchTopic(t.Context(), c.machines[nodeA].last, id.Topic, func(t *control.Topic) error {
				t.Configs = map[string]string{control.DisklessEnable: "true"}
				return t.Partitions[0].Switch(func(p *seal.Partition) error {
					c.must(p.Begin())
					return p.Advance(seal.Proposal{To: seal.Phase1, LeaderEpoch: p.LeaderEpoch, Start: 20, Offset: 80, Lineage: lineage})
				})
			})
			c.must(err)
			c.Start(nodeB)
			var prefix []string
			if covered {
				_, err := c.current(nodeB).ForcePhase2(t.Context(), "r", 0, false)
				c.must(err)
				prefix = records("both", 20, 80)
			} else {
				c.forceWithLoss(nodeB, "[[20,80)]")
			}
			c.write("WAL", 80, 90)
			c.wantConsumed(prefix, records("WAL", 80, 90))
		})
	}
}

func TestTVS5ShortLeaderYields(t *testing.T) {
	c := startPair(t)
	release := c.holdUploads()
	c.switchTo(seal.Phase1)
	c.Crash(nodeA)
	release()
	c.Wipe(nodeA)
	c.Start(nodeA)
	c.awaitPhase(seal.Phase2)
	c.equal(c.row().Leader, nodeB)
	c.write("WAL", 80, 90)
	c.Elect("r", 0, nodeA)
	c.wantConsumed(records("both", 0, 80), records("WAL", 80, 90))
}

func TestTVS5ShortLeaderWaitsAlone(t *testing.T) {
	c := startPair(t)
	release := c.sealAlone()
	c.Crash(nodeA)
	release()
	c.Lay(nodeA, "r", 0, c.row().Seal.Lineage, 60)
	c.Start(nodeA)
	c.Start(nodeB)
	if s := c.status(nodeA); s.View != nil || s.Leader != nodeA || !strings.Contains(s.Cause, "[60,100)") || !strings.Contains(s.Remedy, "--force-phase2") {
		t.Fatalf("the status is %+v", s)
	}
	c.must(c.resealOnB(80, true)())
	c.awaitPhase(seal.Phase2)
	c.write("WAL", 80, 90)
	c.wantConsumed(records("both", 0, 80), records("WAL", 80, 90))
}

func TestAbortSwitch(t *testing.T) {
	c := startPair(t)
	c.Pause(nodeB)
	c.append("A", 80, 90, false)
	c.switchTo(seal.Pending)
	c.equal(c.status(nodeA).Cause, "offsets [80,90) are not on all of the in-sync replicas [1 2]")
	abort := func() error { return c.current(nodeA).AbortSwitch(t.Context(), "r") }
	c.must(abort())
	c.Resume(nodeB)
	c.write("A", 90, 100)
	c.equal(c.row().Seal, seal.State{})
	c.equal(c.objects.Keys("wal/"), "[]")
	c.switchTo(seal.Phase2)
	c.rejected("no partition is in the pending phase", abort)
	c.write("WAL", 100, 110)
	c.wantConsumed(records("both", 0, 80), records("A", 80, 100), records("WAL", 100, 110))
}

// Leaders fail during and after a switch, while idempotent producers and a consumer run.
func TestClientsAcrossTheSwitch(t *testing.T) {
	c := Start(t, Options{Settings: map[string]string{"segment.bytes": "5000", "local.retention.bytes": "15000"}})
	c.CreateTopic("r", 2, map[string]string{"min.insync.replicas": "2"})
	w := c.begin("r", 2, 4)
	n, o := c.Leader("r", 0)
	c.await("classic records", func() bool { return o.View().HighWatermark > 100 })
	c.must(n.Switch(t.Context(), "r", broker.SwitchOptions{AllowOfflineReplicas: true}))
	rnd := rand.New(rand.NewPCG(1, 1))
	for range 8 {
		c.trouble(rnd, "r", int32(rnd.IntN(2)))
	}
	for p := range int32(2) {
		c.await("a pruned WAL in phase 2", func() bool {
			_, o := c.Leader("r", p)
			s := o.Identity().Seal
			return s.Phase == seal.Phase2 && o.View().WAL.Start > s.Offset
		})
	}
	w.stop()
}

// A batch that the previous leader had buffered is acknowledged after the new leader has opened.
// The new leader must not report an older log end, which consumers take for data loss.
func TestSealedLeaderSeesLateCommits(t *testing.T) {
	for _, request := range []string{"Fetch", "ListOffsets", "OffsetForLeaderEpoch"} {
		t.Run(request, func(t *testing.T) {
			c, ctx := startPair(t), t.Context()
			c.switchTo(seal.Phase2)
			hold := make(chan struct{})
			c.objects.Add(memory.Fault{Ops: memory.OpPut, Key: "wal/data/", Hold: hold})
			pending, err := c.replica(nodeA).StartAppend(ctx, partition.AppendRequest{Batch: c.batch("WAL")})
			c.must(err)
			c.Elect("r", 0, nodeB)
			_, o := c.Leader("r", 0)
			close(hold)
			_, err = pending.Wait(ctx)
			c.must(err)
			switch epoch := o.Identity().Seal.Epoch; request {
			case "Fetch":
				res, err := o.Read(ctx, partition.ReadRequest{From: 90, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: epoch})
				c.must(err)
				c.equal(res.Diverging, nil)
			case "ListOffsets":
				at, err := o.ListOffset(ctx, partition.Latest, partition.ReadUncommitted, tiers.NoEpoch)
				c.must(err)
				c.equal(at.Offset, 90)
			default:
				at, err := o.EpochEnd(tiers.NoEpoch, epoch)
				c.must(err)
				c.equal(at.End, 90)
			}
		})
	}
}
