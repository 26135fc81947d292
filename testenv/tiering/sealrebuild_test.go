package tiering

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// wipePartition restarts the node without the partition's directory.
func wipePartition(t *testing.T, n *testenv.Node) *testenv.Node {
	t.Helper()
	dir := broker.PartitionDir(testenv.DataDir, owner(t, n).Identity().ID)
	disk, bucket := n.PowerCut(1)
	succeeds(t, disk.RemoveAll(dir))
	n, err := testenv.Open(t, n.Config, disk, bucket)
	succeeds(t, err)
	return n
}

func rebuildFrom(t *testing.T, c gateway.Config, b *memory.Bucket, acceptLoss bool) (*testenv.Node, rebuild.Report) {
	t.Helper()
	disk := mem.New()
	report, err := gateway.Rebuild(t.Context(), c, gateway.RebuildDeps{FS: disk, Bucket: b, AcceptLoss: acceptLoss})
	succeeds(t, err)
	n, err := testenv.Open(t, c, disk, b)
	succeeds(t, err)
	return n, report
}

// readUpTo consumes the topic up to the offset last, and checks the values.
func readUpTo(t *testing.T, n *testenv.Node, last int64) (offsets []int64, epochs []int32) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	cl := drive.Client(t, n, kgo.ConsumeTopics("log"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	for !slices.Contains(offsets, last) {
		fetches := cl.PollFetches(ctx)
		succeeds(t, fetches.Err())
		for _, r := range fetches.Records() {
			if offsets, epochs = append(offsets, r.Offset), append(epochs, r.LeaderEpoch); string(r.Value) != fmt.Sprintf("%090d", r.Offset) {
				t.Fatalf("offset %d holds %s", r.Offset, r.Value)
			}
		}
	}
	return offsets, epochs
}

func wantOffsets(t *testing.T, n *testenv.Node, want ...int64) {
	t.Helper()
	if got, _ := readUpTo(t, n, want[len(want)-1]); !slices.Equal(got, want) {
		t.Fatalf("consumed %v, want %v", got, want)
	}
}

func epochEnd(t *testing.T, cl *kgo.Client, current, epoch int32) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	t.Helper()
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "log", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: current, LeaderEpoch: epoch}}}}
	resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
	succeeds(t, err)
	return resp.Topics[0].Partitions[0]
}

func TestEpochsAcrossTheSeal(t *testing.T) {
	n := walNode(t)
	for i := range 3 {
		n = n.Restart()
		write(t, n, 2*i, 2)
	}
	drive.Alter(t, n, "diskless.enable", "true")
	awaitPhase(t, n, "phase-2")
	write(t, n, 6, 2)
	for range 2 {
		if _, epochs := readUpTo(t, n, 7); !slices.Equal(epochs, []int32{1, 1, 2, 2, 3, 3, 4, 4}) {
			t.Errorf("record epochs %v", epochs)
		}
		cl := drive.Client(t, n)
		for epoch, want := range []int64{0, 2, 4, 6, 8, 8} {
			if got := epochEnd(t, cl, -1, int32(epoch)); got.ErrorCode != 0 || got.EndOffset != want {
				t.Errorf("epoch %d: %+v, want end offset %d", epoch, got, want)
			}
		}
		if got := epochEnd(t, cl, 4, 3); got.ErrorCode != kerr.FencedLeaderEpoch.Code {
			t.Errorf("stale current epoch: %+v", got)
		}
		n = wipePartition(t, n)
	}
}

func TestProducerSurvivesSwitchAndWipe(t *testing.T) {
	n := walNode(t)
	send := func(sequence int32) {
		t.Helper()
		b := drive.GoodBatch(t, batch.Builder{ProducerID: 7, BaseSequence: sequence}, 5)
		if code, base := drive.ProduceRaw(t, drive.Client(t, n), "log", b); code != 0 || base != int64(sequence) {
			t.Fatalf("sequence %d: code %d, offset %d", sequence, code, base)
		}
	}
	send(0)
	drive.Alter(t, n, "diskless.enable", "true")
	send(0) // held during the switch, then recognized as a duplicate
	send(5)
	awaitPhase(t, n, "phase-2")
	n = wipePartition(t, n)
	awaitPhase(t, n, "phase-2")
	send(5)
	send(10)
}

func TestPendingSwitchSurvivesARestart(t *testing.T) {
	n := walNode(t)
	write(t, n, 0, 3)
	n.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change/", Sticky: true, Err: remote.ErrDenied})
	if err := drive.TryAlter(t, n, "diskless.enable", "true"); err == nil {
		t.Fatal("a switch that is not in the bucket was confirmed")
	}
	write(t, n, 3, 2)
	if p := awaitPhase(t, n.Kill(), "phase-2"); p.Seal != 5 || p.RecordedEpoch != 0 {
		t.Fatalf("%+v", p)
	}
}

func TestEarliestOffset(t *testing.T) {
	n, times := walNode(t), drive.Steps(30)
	drive.WriteAt(t, n, 0, times...)
	drive.Alter(t, n, "diskless.enable", "true")
	awaitPhase(t, n, "phase-2")
	mustDeleteBelow(t, n, 17, 17)
	disk, bucket := n.PowerCut(1)
	succeeds(t, disk.Remove(testenv.DataDir+"/log-start-offset-checkpoint"))
	n, err := testenv.Open(t, n.Config, disk, bucket)
	succeeds(t, err)
	drive.Agree(t, "without the checkpoint", n, 17, times)
	drive.Agree(t, "wiped", wipePartition(t, n), 17, times)
}

func TestDiskLossInPhase1(t *testing.T) {
	n := walNode(t)
	write(t, n, 0, 2)
	drive.RollAndCopy(t, n)
	write(t, n, 2, 2)
	n.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Sticky: true, Err: remote.ErrDenied})
	drive.Alter(t, n, "diskless.enable", "true")
	write(t, n, 4, 2)
	await.True(t, "the cause is reported", func() bool {
		return strings.Contains(switchState(t, n).Cause, "uploads are failing")
	})
	for _, how := range []string{"rebuild", "reopen", client.SwitchForcePhase2} {
		t.Run(how, func(t *testing.T) {
			n, report := rebuildFrom(t, n.Config, n.Bucket.Clone(), how == "rebuild")
			if gaps := report.Partitions[0].Gaps; !slices.Equal(gaps, []rebuild.Gap{{Start: 2, End: 4}}) {
				t.Fatal(gaps)
			}
			switch force := (client.Switch{Action: how, Partition: new(int32(0))}); how {
			case "reopen":
				failsWith(t, n.Admin().Reopen(t.Context(), "log", 0, false), "[2,4)")
				succeeds(t, n.Admin().Reopen(t.Context(), "log", 0, true))
			case client.SwitchForcePhase2:
				_, err := n.Admin().Switch(t.Context(), "log", force)
				failsWith(t, err, "[2,4)")
				force.AcceptLoss = true
				_, err = n.Admin().Switch(t.Context(), "log", force)
				succeeds(t, err)
			}
			awaitPhase(t, n, "phase-2")
			write(t, n, 6, 1)
			if n, report = rebuildFrom(t, n.Config, n.Bucket.Clone(), false); !report.Whole() {
				t.Fatalf("the accepted loss is reported again: %+v", report)
			}
			wantOffsets(t, n, 0, 1, 4, 5, 6)
		})
	}
}

func TestRebuildWithMissingObjects(t *testing.T) {
	n := walNode(t)
	write(t, n, 0, 2)
	drive.Alter(t, n, "diskless.enable", "true")
	awaitPhase(t, n, "phase-2")
	write(t, n, 2, 3)
	t.Run("journal", func(t *testing.T) {
		b := n.Bucket.Clone()
		succeeds(t, b.Delete(t.Context(), b.Keys("cluster/")...))
		n, _ := rebuildFrom(t, n.Config, b, false)
		awaitPhase(t, n, "phase-2")
		write(t, n, 5, 1)
		expect(t, n.Rebuild(), 6)
	})
	t.Run("newest changes", func(t *testing.T) {
		b := n.Bucket.Clone()
		succeeds(t, b.Delete(t.Context(), b.Keys("cluster/change/")...))
		n, _ := rebuildFrom(t, n.Config, b, false)
		expect(t, n, 5)
	})
	t.Run("WAL object", func(t *testing.T) {
		b := n.Bucket.Clone()
		succeeds(t, b.Delete(t.Context(), n.Bucket.Calls(memory.OpPut, "wal/data/")[1].Key))
		_, err := gateway.Rebuild(t.Context(), n.Config, gateway.RebuildDeps{FS: mem.New(), Bucket: b})
		failsWith(t, err, "[3,4)")
		n, _ := rebuildFrom(t, n.Config, b, true)
		wantOffsets(t, n, 0, 1, 2, 4)
		drive.RollAndCopy(t, n)
		wantOffsets(t, n.Rebuild(), 0, 1, 2, 4)
	})
}

// A restored backup of the data directory must not assign offsets that the WAL has already used.
func TestRestoredBackupReusesNoOffset(t *testing.T) {
	n := walNode(t)
	write(t, n, 0, 2)
	classic, _ := n.PowerCut(1)
	drive.Alter(t, n, "diskless.enable", "true")
	awaitPhase(t, n, "phase-2")
	sealed, _ := n.PowerCut(1)
	write(t, n, 2, 2)
	for _, disk := range []*mem.FS{classic, sealed} {
		b := n.Bucket.Clone()
		if disk == classic {
			_, err := gateway.Start(t.Context(), n.Config, gateway.Deps{FS: disk, Bucket: b, TakeOver: true})
			failsWith(t, err, "strandline recover")
			_, err = gateway.Recover(t.Context(), n.Config, gateway.RecoverDeps{FS: disk, Bucket: b})
			succeeds(t, err)
		}
		restored, err := testenv.Open(t, n.Config, disk, b)
		succeeds(t, err)
		write(t, restored, 4, 1)
		expect(t, restored, 5)
	}
}

func TestWipedReplicaReadsOneObject(t *testing.T) {
	for _, segments := range []int{3, 30} {
		n := walNode(t)
		for i := range segments {
			writeBatch(t, n, 15*i, drive.Steps(15)...)
		}
		drive.Alter(t, n, "diskless.enable", "true")
		awaitPhase(t, n, "phase-2")
		n = wipePartition(t, n)
		awaitPhase(t, n, "phase-2")
		if reads := n.Bucket.Calls(memory.OpGet|memory.OpReadAt, "topics/"); len(reads) != 1 {
			t.Errorf("%d segments: %v", segments, reads)
		}
	}
}

func TestDeletedTopicIsNotRevivedFromTheWAL(t *testing.T) {
	n := walNode(t, "diskless.enable", "true")
	write(t, n, 0, 1)
	n.Bucket.Add(memory.Fault{Key: "wal/index/", Sticky: true, Err: remote.ErrDenied})
	succeeds(t, n.Admin().DeleteTopic(t.Context(), "log"))
	succeeds(t, n.Broker().Snapshot(t.Context()))
	if topics := n.Rebuild().Broker().Catalog().Topics(); len(topics) > 0 {
		t.Fatal(topics)
	}
}
