package restore

// A deleted topic whose records are still on their way to the trash.

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (s *site) kafka(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(s.KafkaAddr()))...)
	must(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

// deleteStuck adds records to a topic and deletes it. They cannot be uploaded until the bucket's faults are cleared.
func (s *site) deleteStuck(name string) (row control.Topic, contents []string) {
	s.t.Helper()
	row, _ = s.Broker().Catalog().Topic(name)
	s.rejectPuts("topics/" + row.ID.Hex())
	s.write(name)
	contents = s.contents(name)
	must(s.t, s.Admin().DeleteTopic(s.t.Context(), name))
	row, _ = s.Broker().Catalog().WithDeleted().TopicByID(row.ID)
	return row, contents
}

func (s *site) awaitObstacle(want string) {
	s.t.Helper()
	await.True(s.t, "the obstacle "+want, func() bool {
		return slices.ContainsFunc(s.trash(), func(e client.TrashEntry) bool {
			return e.Uploading && strings.Contains(e.Obstacle, want)
		})
	})
}

func (s *site) hasLog(t control.Topic) bool {
	_, err := s.FS.ReadDir(broker.PartitionDir(s.Config.DataDir, tiers.PartitionID{Topic: t.ID}) + "/h1")
	return err == nil
}

func TestDeletionTakesEffectBeforeItsUploadAndSurvivesACrash(t *testing.T) {
	t.Parallel()
	for _, diskless := range []string{"false", "true"} {
		s := start(t, nil)
		s.fill("t", settings{"diskless.enable": diskless})
		must(t, s.Admin().SetProgress(t.Context(), "t", 0, billing, 1, 1))
		row, want := s.deleteStuck("t")
		listed, err := kadm.NewClient(s.kafka()).ListTopics(t.Context())
		_, byName := s.Broker().Owner(row.Name, 0)
		_, byID := s.Broker().OwnerByID(row.ID, 0)
		if err != nil || len(listed) > 0 || byName == nil || byID == nil {
			t.Fatalf("clients see the topic: %v, %v, %v, %v", listed, err, byName, byID)
		}
		s.fill("t", nil)
		next := s.contents("t")
		s.awaitObstacle("denied")
		s.Node = s.Kill()
		s.Bucket.Clear()
		s.awaitDeletions()
		s.undo(client.NewRestore{Topic: "t", As: "back"})
		s.wantContents("back", want)
		s.wantContents("t", next)
		if p, err := s.Admin().Progress(t.Context(), "back", 0, billing); err != nil || p.Stored == nil || *p.Stored != 1 {
			t.Fatalf("%+v, %v", p, err)
		}
		await.True(t, "the removal of the files", func() bool { return !s.hasLog(row) })
	}
}

func TestNothingExpiresFromADeletedTopicUntilItsTrashDoes(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", settings{"retention.ms": "3600000"})
	row, _ := s.deleteStuck("t")
	s.ahead.Add(int64(2 * time.Hour))
	o, err := s.Broker().ReplicaByID(row.ID, 0)
	must(t, err)
	err = o.Retain(t.Context())
	if o.View().LogStart > 0 {
		t.Fatal(o.View().LogStart, err)
	}
	if h, err := s.Admin().Ready(t.Context()); err != nil || !strings.Contains(fmt.Sprint(h.Warnings), "deleted topic t") {
		t.Fatalf("%+v, %v", h, err)
	}
	s.ahead.Add(int64(month))
	s.awaitDeletions()
	s.awaitNoObjects("topics/")
}

func TestTrashHasWhatATopicAcceptsUntilItsDeletionIsPublished(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.rejectPuts("cluster/change/")
	if s.Admin().DeleteTopic(t.Context(), "t") == nil {
		t.Fatal("the deletion was published")
	}
	s.write("t")
	want := s.contents("t")
	s.Bucket.Clear()
	s.undo(client.NewRestore{Topic: "t"})
	s.wantContents("t", want)
}

func TestCommitsForADeletedTopicDoNotReachItsSuccessorOrItsTrash(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	c, join, sync := s.kafka(), kmsg.NewPtrJoinGroupRequest(), kmsg.NewPtrSyncGroupRequest()
	join.Group, join.InstanceID, join.ProtocolType = "g", new("one"), "consumer"
	join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 300_000, 300_000
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"t"}}
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}
	me, err := join.RequestWith(t.Context(), c)
	must(t, err)
	share := kmsg.ConsumerMemberAssignment{
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{0}}},
	}
	sync.Group, sync.MemberID, sync.Generation = "g", me.MemberID, me.Generation
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{
		{MemberID: me.MemberID, MemberAssignment: share.AppendTo(nil)},
	}
	_, err = sync.RequestWith(t.Context(), c)
	must(t, err)
	commit := func(epoch tiers.LeaderEpoch) error {
		r := kmsg.NewPtrOffsetCommitRequest()
		now, _ := s.Broker().Catalog().Topic("t")
		r.Group, r.MemberID, r.Generation = "g", me.MemberID, me.Generation
		r.Topics = []kmsg.OffsetCommitRequestTopic{{
			Topic: "t", TopicID: now.ID,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: int32(epoch)}},
		}}
		got, err := r.RequestWith(t.Context(), c)
		must(t, err)
		return kerr.ErrorForCode(got.Topics[0].Partitions[0].ErrorCode)
	}
	must(t, commit(tiers.NoEpoch))
	row, _ := s.deleteStuck("t")
	s.fill("t", nil)
	for _, epoch := range []tiers.LeaderEpoch{row.Partitions[0].Epoch, tiers.NoEpoch} {
		if err := commit(epoch); !errors.Is(err, kerr.IllegalGeneration) {
			t.Errorf("with leader epoch %d: %v", epoch, err)
		}
	}
}

func TestUnfinishedUploadCanBeEmptiedFromAFullBucket(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.deleteStuck("t")
	s.rejectPuts("")
	_, err := s.Admin().EmptyTrash(t.Context(), client.EmptyTrash{Topic: "t"})
	if err != nil || len(recordsIn(s.Bucket)) > 0 || len(s.trash()) > 0 {
		t.Fatal(err, s.Bucket.Keys("topics/"), s.trash())
	}
	s.Bucket.Clear()
	s.awaitDeletions()
	s.refuses(client.NewRestore{Topic: "t"}, "the trash has nothing")
}

// abandon fills the disk until the files of a deleted topic are gone.
func (s *site) abandon(t control.Topic) {
	s.t.Helper()
	s.fillDisk()
	s.ahead.Add(int64(time.Minute))
	await.True(s.t, "the removal of the files", func() bool { return !s.hasLog(t) })
	must(s.t, s.FS.Remove("/ballast"))
	await.True(s.t, "room on the disk", func() bool { return s.Broker().ReadOnly() == nil })
}

func TestAbandonedObjectFirstTopicIsUploadedFromTheWAL(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", settings{"diskless.enable": "true"})
	row, want := s.deleteStuck("t")
	s.abandon(row)
	s.Bucket.Clear()
	await.True(t, "the upload", func() bool {
		s.Broker().Reopen(t.Context(), row.Name, 0, false) // instead of its backoff
		return !s.uploading()
	})
	s.undo(client.NewRestore{Topic: "t", As: "back"})
	s.wantContents("back", want)
}

func TestReplicaThatIsAbandonedAfterItsUploadLeavesNoGap(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	row, _ := s.Broker().Catalog().Topic("t")
	want := s.contents("t")
	s.rejectPuts("trash/")
	must(t, s.Admin().DeleteTopic(t.Context(), "t"))
	s.awaitObstacle("denied")
	s.abandon(row)
	s.Bucket.Clear()
	s.awaitDeletions()
	s.undo(client.NewRestore{Topic: "t"})
	s.wantContents("t", want)
}

func TestFullDiskAbandonsTheUploadsThatAreNotHeld(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("held", nil)
	s.fill("t", nil)
	_, all := s.deleteStuck("held")
	row, want := s.deleteStuck("t")
	s.CreateTopic("held", 1, nil)
	s.rejectPuts("")
	if s.Admin().AlterConfigs(t.Context(), "held", map[string]*string{"strandline.legal.hold": new("true")}) == nil {
		t.Fatal("the hold was published")
	}
	s.abandon(row)
	s.Bucket.Clear()
	s.rejectPuts("trash/")
	s.Shutdown()
	s.Bucket.Clear()
	s.open(nil, s.FS, s.Bucket)
	s.awaitDeletions()
	s.refuses(client.NewRestore{Topic: "t"}, "any records from offset 2 on are lost")
	s.undo(client.NewRestore{Topic: "t", AcceptLoss: true})
	s.wantContents("t", want[:2])
	s.undo(client.NewRestore{Topic: "held", As: "back"})
	s.wantContents("back", all)
}

func TestDefaultLegalHoldKeepsTheTrashOfADeletedTopic(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	want := s.contents("t")
	s.remove("t")
	s.after(month, settings{"retention.ms": "-1", "strandline.legal.hold": "true"})
	s.undo(client.NewRestore{Topic: "t"})
	s.wantContents("t", want)
}

func TestBackupFromDuringAnUploadRestoresWhatTheBucketHad(t *testing.T) {
	t.Parallel()
	for diskless, records := range map[string]int{"false": 2, "true": 4} {
		s, target := start(t, forever), memory.New()
		s.fill("t", settings{"diskless.enable": diskless})
		_, want := s.deleteStuck("t")
		s.fill("t", nil)
		next := s.contents("t")
		cleanRound(t, s.Bucket.Clone(), target)
		s = s.promote(target)
		r, err := s.Admin().RestoreTopic(t.Context(), client.NewRestore{Topic: "t", As: "back", AcceptLoss: true})
		if err != nil || r.HasGaps != (records < len(want)) {
			t.Fatalf("%+v, %v", r, err)
		}
		s.awaitRestore(client.RestoreComplete)
		s.wantContents("back", want[:records])
		s.wantContents("t", next)
	}
}

func TestEraseRequestWaitsForTheUploadOfADeletedTopic(t *testing.T) {
	t.Parallel()
	s, erased := start(t, nil), record{"t", 2}
	s.fill("t", nil)
	s.deleteStuck("t")
	_, err := s.Admin().StartErase(t.Context(), "t", strings.NewReader(erased.String()), client.EraseOptions{})
	must(t, err)
	status := func() client.Erase {
		all, err := s.Admin().Erases(t.Context(), "t")
		must(t, err)
		return all[0]
	}
	await.True(t, "the obstacle", func() bool { return strings.Contains(fmt.Sprint(status()), "still being uploaded") })
	s.Bucket.Clear()
	await.True(t, "the erasure", func() bool { return status().State == client.EraseComplete })
	if got := recordsIn(s.Bucket); s.uploading() || got[erased] || !got[record{"t", 0}] {
		t.Fatal(got)
	}
}

func TestNoRecordIsAcknowledgedThatTheTrashWouldLack(t *testing.T) {
	t.Parallel()
	del := func(s *site, topic string) error { return s.Admin().DeleteTopic(t.Context(), topic) }
	for _, remove := range []func(*site, string) error{del, (*site).tryPurge} {
		s := start(t, nil)
		s.fill("t", nil)
		o, err := s.Broker().Owner("t", 0)
		must(t, err)
		write := func() error {
			b, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Timestamp: time.Now().UnixMilli()}})
			must(t, err)
			_, err = o.Append(t.Context(), partition.AppendRequest{Batch: b})
			return err
		}
		must(t, write())
		reached, resume, done := make(chan memory.Call), make(chan struct{}), make(chan error, 1)
		s.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "trash/", Reached: reached, Hold: resume})
		go func() { done <- remove(s, "t") }()
		<-reached
		if write() == nil {
			t.Error("the record was acknowledged")
		}
		close(resume)
		must(t, <-done)
	}
}

func TestTopicsOfOneNameKeepTheOrderOfTheirDeletions(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	_, first := s.deleteStuck("t")
	entry := s.trash()[0].ID
	s.fill("t", nil)
	second := s.contents("t")
	s.ahead.Add(int64(time.Second))
	must(t, s.Admin().DeleteTopic(t.Context(), "t"))
	await.True(t, "the second upload", func() bool { return len(s.Broker().Catalog().WithDeleted().Topics()) == 1 })
	s.Bucket.Clear()
	s.awaitDeletions()
	s.undo(client.NewRestore{Topic: "t"})
	s.wantContents("t", second)
	s.refuses(client.NewRestore{Topic: "t", Entry: entry}, "restore with --entry "+entry)
	if r := s.undo(client.NewRestore{Topic: "t", Entry: entry, As: "first"}); len(r.Notes) != 1 {
		t.Errorf("the later deletion is not named: %+v", r)
	}
	s.wantContents("first", first)
}
