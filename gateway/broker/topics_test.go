package broker

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestCreateTopicOpensItsPartitions(t *testing.T) {
	n := newRig(t).start()
	topic := n.create("orders", 3, "segment.bytes", "4096")
	if topic.ID.IsZero() || len(topic.Partitions) != 3 || topic.Configs["segment.bytes"] != "4096" {
		t.Fatalf("got %+v", topic)
	}
	for i := range int32(3) {
		o := n.owner("orders", i)
		if id := o.Identity(); id.ID != (tiers.PartitionID{Topic: topic.ID, Index: i}) || id.Node != 1 {
			t.Errorf("partition %d is owned as %+v", i, id)
		}
		same, err := n.OwnerByID(topic.ID, i)
		if err != nil || same != o {
			t.Errorf("by id: %v, %v", same, err)
		}
		if at, err := n.append("orders", i, "v"); err != nil || at != 0 {
			t.Errorf("append: %d, %v", at, err)
		}
	}
	if got, ok := n.Catalog().TopicByID(topic.ID); !ok || got.Name != "orders" {
		t.Errorf("catalog: %+v, %v", got, ok)
	}
	n.create("a-first", 1)
	if ts := n.Catalog().Topics(); len(ts) != 2 || ts[0].Name != "a-first" {
		t.Errorf("topics are not by name: %+v", ts)
	}
}

func TestOwnerOfNothing(t *testing.T) {
	n := newRig(t).start()
	topic := n.create("orders", 1)
	_, err := n.Owner("other", 0)
	wantKind(t, "no topic", err, tiers.UnknownTopicOrPartition)
	for _, i := range []int32{-1, 1} {
		_, err = n.Owner("orders", i)
		wantKind(t, "no partition", err, tiers.UnknownTopicOrPartition)
		_, err = n.OwnerByID(topic.ID, i)
		wantKind(t, "no partition by id", err, tiers.UnknownTopicOrPartition)
	}
	_, err = n.OwnerByID(tiers.TopicID{1}, 0)
	wantKind(t, "no id", err, tiers.UnknownTopicID)
}

func TestCreateTopicRejections(t *testing.T) {
	n := newRig(t).start()
	n.create("a.b", 1)
	node := []tiers.NodeID{1}
	for name, c := range map[string]struct {
		r     CreateTopic
		kind  tiers.Kind
		words []string
	}{
		"name":            {CreateTopic{Name: "../x", Partitions: 1, Replication: 1}, tiers.InvalidTopic, nil},
		"exists":          {CreateTopic{Name: "a.b", Partitions: 1, Replication: 1}, tiers.TopicExists, nil},
		"clash":           {CreateTopic{Name: "a_b", Partitions: 1, Replication: 1}, tiers.InvalidTopic, []string{"a.b"}},
		"no partitions":   {CreateTopic{Name: "t", Partitions: 0, Replication: 1}, tiers.InvalidPartitions, []string{"1 to 100000"}},
		"too many":        {CreateTopic{Name: "t", Partitions: 100_001, Replication: 1}, tiers.InvalidPartitions, nil},
		"below -1":        {CreateTopic{Name: "t", Partitions: -2, Replication: 1}, tiers.InvalidPartitions, nil},
		"three copies":    {CreateTopic{Name: "t", Partitions: 1, Replication: 3}, tiers.InvalidReplicationFactor, []string{"needs a cluster: on a single node, use 1 or -1"}},
		"no copy":         {CreateTopic{Name: "t", Partitions: 1, Replication: 0}, tiers.InvalidReplicationFactor, nil},
		"config":          {CreateTopic{Name: "t", Partitions: 1, Replication: 1, Configs: map[string]*string{"segment.byte": new("1")}}, tiers.InvalidConfig, []string{"segment.bytes"}},
		"both":            {CreateTopic{Name: "t", Partitions: 1, Replication: -1, Assignment: map[int32][]tiers.NodeID{0: node}}, tiers.InvalidRequest, nil},
		"empty":           {CreateTopic{Name: "t", Partitions: -1, Replication: -1, Assignment: map[int32][]tiers.NodeID{}}, tiers.InvalidPartitions, nil},
		"gap":             {CreateTopic{Name: "t", Partitions: -1, Replication: -1, Assignment: map[int32][]tiers.NodeID{0: node, 2: node}}, tiers.InvalidReplicaAssignment, []string{"partition 1 is missing"}},
		"another node":    {CreateTopic{Name: "t", Partitions: -1, Replication: -1, Assignment: map[int32][]tiers.NodeID{0: {2}}}, tiers.InvalidReplicaAssignment, []string{"the only node is 1"}},
		"two nodes":       {CreateTopic{Name: "t", Partitions: -1, Replication: -1, Assignment: map[int32][]tiers.NodeID{0: {1, 2}}}, tiers.InvalidReplicaAssignment, nil},
		"check only, too": {CreateTopic{Name: "a.b", Partitions: 1, Replication: 1, CheckOnly: true}, tiers.TopicExists, nil},
		"check clash":     {CreateTopic{Name: "a_b", Partitions: 1, Replication: 1, CheckOnly: true}, tiers.InvalidTopic, nil},
	} {
		_, err := n.CreateTopic(t.Context(), c.r)
		wantKind(t, name, err, c.kind, c.words...)
	}
	if ts := n.Catalog().Topics(); len(ts) != 1 {
		t.Errorf("something was created: %+v", ts)
	}
}

func TestCreateTopicDefaultsAndCheckOnly(t *testing.T) {
	r := newRig(t)
	r.change = func(o *Options) { o.DefaultPartitions, o.AnyReplication = 5, true }
	n := r.start()
	checked, err := n.CreateTopic(t.Context(), CreateTopic{Name: "t", Partitions: -1, Replication: -1, CheckOnly: true, Configs: map[string]*string{"segment.ms": nil}})
	if err != nil || len(checked.Partitions) != 5 || len(checked.Configs) != 0 {
		t.Errorf("check only: %+v, %v", checked, err)
	}
	if _, ok := n.Catalog().Topic("t"); ok {
		t.Error("check only created the topic")
	}
	topic, err := n.CreateTopic(t.Context(), CreateTopic{Name: "t", Partitions: -1, Replication: 3})
	if err != nil || len(topic.Partitions) != 5 {
		t.Errorf("any replication factor: %+v, %v", topic, err)
	}
	topic, err = n.CreateTopic(t.Context(), CreateTopic{Name: "u", Partitions: -1, Replication: -1, Assignment: map[int32][]tiers.NodeID{0: {1}, 1: {1}}})
	if err != nil || len(topic.Partitions) != 2 {
		t.Errorf("by assignment: %+v, %v", topic, err)
	}
}

func TestTopicsAndRecordsSurviveARestart(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 2)
	for range 10 {
		if _, err := n.append("orders", 1, "v"); err != nil {
			t.Fatal(err)
		}
	}
	n.end()
	n = r.start()
	got, ok := n.Catalog().Topic("orders")
	if !ok || got.ID != topic.ID {
		t.Fatalf("after the restart: %+v, %v", got, ok)
	}
	awaitTried(t.Context(), n.Catalog().slots())
	if v := n.owner("orders", 1).View(); v.LogEnd != 10 || v.Epoch != 1 {
		t.Errorf("log end %d, epoch %d, want 10 and 1", v.LogEnd, v.Epoch)
	}
}

func TestAutoCreate(t *testing.T) {
	n := newRig(t).start()
	var wg sync.WaitGroup
	ids := make([]tiers.TopicID, 20)
	for i := range ids {
		wg.Go(func() {
			topic, err := n.AutoCreate(t.Context(), "made")
			if err != nil {
				t.Error(err)
			}
			ids[i] = topic.ID
		})
	}
	wg.Wait()
	for _, id := range ids {
		if id != ids[0] || id.IsZero() {
			t.Fatalf("more than one topic was made: %v", ids)
		}
	}
	if topic, _ := n.Catalog().Topic("made"); len(topic.Partitions) != 1 {
		t.Errorf("%d partitions", len(topic.Partitions))
	}
	_, err := n.AutoCreate(t.Context(), "not/legal")
	wantKind(t, "bad name", err, tiers.InvalidTopic)
	n.create("x.y", 1)
	_, err = n.AutoCreate(t.Context(), "x_y")
	wantKind(t, "clash", err, tiers.InvalidTopic)
}

func TestAutoCreateMayBeOff(t *testing.T) {
	r := newRig(t)
	r.change = func(o *Options) { o.AutoCreate = false }
	n := r.start()
	_, err := n.AutoCreate(t.Context(), "made")
	wantKind(t, "off", err, tiers.UnknownTopicOrPartition)
	_, err = n.AutoCreate(t.Context(), "not/legal")
	wantKind(t, "bad name", err, tiers.InvalidTopic)
	n.create("there", 1)
	if _, err := n.AutoCreate(t.Context(), "there"); err != nil {
		t.Error(err)
	}
}

func TestAddPartitions(t *testing.T) {
	n := newRig(t).start()
	n.create("orders", 2)
	for _, bad := range []int32{-1, 0, 1, 2, 100_001} {
		_, err := n.AddPartitions(t.Context(), "orders", bad, false)
		wantKind(t, fmt.Sprint(bad), err, tiers.InvalidPartitions)
	}
	_, err := n.AddPartitions(t.Context(), "other", 3, false)
	wantKind(t, "no topic", err, tiers.UnknownTopicOrPartition)
	kept := n.owner("orders", 1)
	if checked, cerr := n.AddPartitions(t.Context(), "orders", 4, true); cerr != nil || len(checked.Partitions) != 4 {
		t.Errorf("check only: %+v, %v", checked, cerr)
	}
	if topic, _ := n.Catalog().Topic("orders"); len(topic.Partitions) != 2 {
		t.Errorf("check only added partitions: %+v", topic)
	}
	topic, err := n.AddPartitions(t.Context(), "orders", 4, false)
	if err != nil || len(topic.Partitions) != 4 {
		t.Fatalf("got %+v, %v", topic, err)
	}
	if n.owner("orders", 1) != kept {
		t.Error("an old partition was reopened")
	}
	if _, err := n.append("orders", 3, "v"); err != nil {
		t.Error(err)
	}
}

func TestAlterConfigsReachesThePartitions(t *testing.T) {
	r := newRig(t)
	n := r.start()
	n.create("orders", 2)
	alter := func(name, v string) error {
		return n.AlterConfigs(t.Context(), "orders", setting(name, &v), false, false)
	}
	if _, err := n.append("orders", 1, "v"); err != nil {
		t.Fatal(err)
	}
	if err := alter("max.message.bytes", "10"); err != nil {
		t.Fatal(err)
	}
	_, err := n.append("orders", 1, "v")
	wantKind(t, "append after the limit fell", err, tiers.MessageTooLarge)

	err = n.AlterConfigs(t.Context(), "orders", []ConfigOp{{Name: "max.message.bytes", Op: OpDelete}}, false, true)
	if err != nil {
		t.Error(err)
	}
	if topic, _ := n.Catalog().Topic("orders"); topic.Configs["max.message.bytes"] != "10" {
		t.Errorf("check only changed something: %+v", topic)
	}
	n.end()
	n = r.start()
	awaitTried(t.Context(), n.Catalog().slots())
	_, err = n.append("orders", 1, "v")
	wantKind(t, "append after a restart", err, tiers.MessageTooLarge)
	if err = n.AlterConfigs(t.Context(), "orders", nil, true, false); err != nil {
		t.Fatal(err)
	}
	if _, err = n.append("orders", 1, "v"); err != nil {
		t.Error(err)
	}
	err = n.AlterConfigs(t.Context(), "other", nil, true, false)
	wantKind(t, "no topic", err, tiers.UnknownTopicOrPartition)
	v := "10"
	err = n.AlterConfigs(t.Context(), "other", setting("max.message.bytes", &v), false, false)
	wantKind(t, "a setting of no topic", err, tiers.UnknownTopicOrPartition)
	_, err = n.TopicConfigs("other")
	wantKind(t, "describe no topic", err, tiers.UnknownTopicOrPartition)
}

func TestNodeConfigsAreReadOnlyAndSorted(t *testing.T) {
	r := newRig(t)
	r.change = func(o *Options) {
		o.Settings = []ConfigEntry{{Name: "node.id", Value: "1", ReadOnly: true}}
		o.Defaults = map[string]string{"segment.bytes": "5000"}
	}
	var last string
	found := map[string]ConfigEntry{}
	for _, e := range r.start().NodeConfigs() {
		if e.Name <= last || !e.ReadOnly {
			t.Errorf("%s after %s, read only %v", e.Name, last, e.ReadOnly)
		}
		last = e.Name
		found[e.Name] = e
	}
	if e := found["log.segment.bytes"]; e.Value != "5000" || e.Source != SourceStatic {
		t.Errorf("log.segment.bytes: %+v", e)
	}
	if found["node.id"].Value != "1" || found["log.retention.ms"].Source != SourceDefault {
		t.Errorf("found %+v", found)
	}
}

func TestChangesAreInTheBucketBeforeTheResponse(t *testing.T) {
	r := newRig(t)
	n := r.start()
	read := func() map[string]control.Topic {
		t.Helper()
		st, _, err := control.ReadJournal(t.Context(), r.bucket.Clone())
		if err != nil {
			t.Fatal(err)
		}
		out := map[string]control.Topic{}
		for _, topic := range st.Topics {
			out[topic.Name] = topic
		}
		return out
	}
	topic := n.create("orders", 1)
	if got := read()["orders"]; got.ID != topic.ID {
		t.Errorf("create: the bucket has %+v", got)
	}
	if err := n.AlterConfigs(t.Context(), "orders", setting("segment.ms", new("5")), false, false); err != nil {
		t.Fatal(err)
	}
	if got := read()["orders"]; got.Configs["segment.ms"] != "5" {
		t.Errorf("alter: the bucket has %+v", got)
	}
	if _, err := n.AddPartitions(t.Context(), "orders", 3, false); err != nil {
		t.Fatal(err)
	}
	if got := read()["orders"]; len(got.Partitions) != 3 {
		t.Errorf("add partitions: the bucket has %+v", got)
	}
	if err := n.DeleteTopic(t.Context(), topic.ID); err != nil {
		t.Fatal(err)
	}
	if got := read(); len(got) != 0 {
		t.Errorf("delete: the bucket has %+v", got)
	}
}

// TestUnpublishedChangeIsInvisibleUntilItIsInTheBucket: the error is retriable, the change is
// published in the background, and a retry finds it.
func TestUnpublishedChangeIsInvisibleUntilItIsInTheBucket(t *testing.T) {
	n := newRig(t)
	b := n.start()
	hits := n.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change", Sticky: true, Err: remote.ErrUnavailable})
	_, err := b.CreateTopic(t.Context(), CreateTopic{Name: "orders", Partitions: 1, Replication: 1})
	wantKind(t, "create", err, tiers.RemoteUnavailable, "takes effect only after it has been written")
	if _, ok := b.Catalog().Topic("orders"); ok {
		t.Error("the topic is visible before it is in the bucket")
	}
	if b.Health().Publishing == nil {
		t.Error("health does not report it")
	}
	_, err = b.AutoCreate(t.Context(), "orders")
	wantKind(t, "auto-create while the bucket is unavailable", err, tiers.RemoteUnavailable)
	// The next change is not stored, so its error must not promise that it takes effect.
	_, err = b.CreateTopic(t.Context(), CreateTopic{Name: "others", Partitions: 1, Replication: 1})
	wantKind(t, "another", err, tiers.RemoteUnavailable, "this change was not made, because an earlier change is not in the bucket yet; try again")
	if strings.Contains(err.Error(), "takes effect only after") || !strings.Contains(b.Health().Publishing.Error(), "takes effect only after") {
		t.Errorf("%v; health %v", err, b.Health().Publishing)
	}
	if hits() < 2 {
		t.Errorf("only %d tries", hits())
	}
	n.bucket.Clear()
	await.True(t, "the topic becomes visible", func() bool { _, ok := b.Catalog().Topic("orders"); return ok })
	topic, err := b.AutoCreate(t.Context(), "orders")
	if err != nil || topic.ID.IsZero() {
		t.Errorf("after the bucket is back: %+v, %v", topic, err)
	}
	if _, ok := b.Catalog().Topic("others"); ok {
		t.Error("a rejected change was applied")
	}
	await.True(t, "health recovers", func() bool { return b.Health().Publishing == nil })
}

// TestUnpublishedDeletionKeepsTheObjects: until the deletion is in the bucket a
// rebuild would bring the topic back, and must find its objects.
func TestUnpublishedDeletionKeepsTheObjects(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 1)
	n.fill("orders", 0, 3)
	r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change", Sticky: true, Err: remote.ErrUnavailable})
	err := n.DeleteTopic(t.Context(), topic.ID)
	wantKind(t, "delete", err, tiers.RemoteUnavailable)
	wake(n.deletions)
	if err := n.gc.DeleteReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	if keys := r.bucket.Keys(remote.TopicPrefix(topic.ID)); len(keys) != 2 {
		t.Errorf("keys %v: objects went before the deletion was in the bucket", keys)
	}
	r.bucket.Clear()
	await.True(t, "the objects go", func() bool { return len(r.bucket.Keys(remote.TopicPrefix(topic.ID))) == 0 })
	if _, ok := n.Catalog().Topic("orders"); ok {
		t.Error("the topic is still there")
	}
}

func TestDeleteTopic(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic, other := n.create("orders", 2), n.create("other", 1)
	n.fill("orders", 0, 3)
	n.fill("other", 0, 3)
	owner := n.owner("orders", 0)
	if err := n.DeleteTopic(t.Context(), topic.ID); err != nil {
		t.Fatal(err)
	}
	_, err := n.Owner("orders", 0)
	wantKind(t, "owner", err, tiers.UnknownTopicOrPartition)
	_, err = n.OwnerByID(topic.ID, 0)
	wantKind(t, "owner by id", err, tiers.UnknownTopicID)
	if owner.View().Err == nil {
		t.Error("the owner is still open")
	}
	for i := range int32(2) {
		if _, err := r.disk.Stat(PartitionDir(dataDir, tiers.PartitionID{Topic: topic.ID, Index: i})); err == nil {
			t.Errorf("the directory of partition %d is left", i)
		}
	}
	await.True(t, "the objects go", func() bool { return len(r.bucket.Keys(remote.TopicPrefix(topic.ID))) == 0 })
	if keys := r.bucket.Keys(remote.TopicPrefix(other.ID)); len(keys) != 2 {
		t.Errorf("the neighbour has %v", keys)
	}
	if files, _ := r.disk.ReadDir(dataDir); containsSuffix(files, removalSuffix) {
		t.Error("the note of the deletion is left")
	}
	wantKind(t, "again", n.DeleteTopic(t.Context(), topic.ID), tiers.UnknownTopicID)
	again := n.create("orders", 1)
	if again.ID == topic.ID {
		t.Error("the new topic has the old id")
	}
	if at, err := n.append("orders", 0, "v"); err != nil || at != 0 {
		t.Errorf("the new topic begins at %d, %v", at, err)
	}
}

// TestDirectoriesOfUnknownTopics: the control database has lost a topic, which a client would soon recreate. If
// other nodes can delete topics, this node may just have been offline.
func TestDirectoriesOfUnknownTopics(t *testing.T) {
	for _, peers := range []bool{false, true} {
		r := newRig(t)
		r.change = func(o *Options) { o.Peers = peers }
		stray := PartitionDir(dataDir, tiers.PartitionID{Topic: tiers.TopicID{9}, Index: 0})
		if err := r.disk.MkdirAll(stray, 0o755); err != nil {
			t.Fatal(err)
		}
		if peers {
			r.start()
		} else {
			_, err := r.tryStart()
			wantKind(t, "start", err, tiers.StorageFailed, "control database is out of date", "move the directory elsewhere")
		}
		if _, err := r.disk.Stat(stray); err != nil {
			t.Errorf("an unrelated directory was deleted: %v", err)
		}
	}
}

func TestPartitionsOfAnotherNodeAreRejected(t *testing.T) {
	r := newRig(t)
	n := r.start()
	n.create("orders", 1)
	n.end()
	r.change = func(o *Options) { o.Node.ID = 2 }
	_, err := r.tryStart()
	wantKind(t, "start as node 2", err, tiers.InvalidConfig, "start with node.id 1")
}

func TestProducerIDsAreNeverGivenTwice(t *testing.T) {
	r := newRig(t)
	seen := map[int64]bool{}
	for range 3 {
		n := r.start()
		var (
			wg sync.WaitGroup
			mu sync.Mutex
		)
		for range 4 {
			wg.Go(func() {
				for range producerBlock/4 + 100 {
					id, err := n.ProducerID(t.Context())
					mu.Lock()
					if err != nil || seen[id] {
						t.Errorf("id %d, %v", id, err)
					}
					seen[id] = true
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		n.end()
	}
}

func TestEndedContextsChangeNothing(t *testing.T) {
	n := newRig(t).start()
	if err := n.updates.enter(t.Context(), "test", ""); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := n.CreateTopic(ctx, CreateTopic{Name: "orders", Partitions: 1, Replication: 1})
	wantKind(t, "while another change is in progress", err, tiers.TimedOut, "nothing was changed")
	n.updates.leave()
	n.end()
	_, err = n.CreateTopic(t.Context(), CreateTopic{Name: "orders", Partitions: 1, Replication: 1})
	wantKind(t, "after Close", err, tiers.Closed)
}

func containsSuffix[T interface{ Name() string }](files []T, suffix string) bool {
	for _, f := range files {
		if name := f.Name(); len(name) >= len(suffix) && name[len(name)-len(suffix):] == suffix {
			return true
		}
	}
	return false
}

func TestTopicNames(t *testing.T) {
	for _, name := range []string{"a", "A.b_c-9", "...", strings.Repeat("x", 249), "__consumer_offsets"} {
		if err := CheckTopicName(name); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
	for _, name := range []string{"", ".", "..", strings.Repeat("x", 250), "a/b", "../../etc/passwd", "a\x00", "a b", "tоpic" /* a Cyrillic o */, "a\n", "a:b", "%2e%2e"} {
		if err := CheckTopicName(name); tiers.KindOf(err) != tiers.InvalidTopic {
			t.Errorf("%q: got %v", name, err)
		}
	}
}

func TestPartitionDirIsReadBack(t *testing.T) {
	id := tiers.PartitionID{Topic: tiers.TopicID{0xab, 15: 1}, Index: 12}
	dir := PartitionDir("/data", id)
	if dir != "/data/ab000000000000000000000000000001-12" {
		t.Errorf("directory %s: data directories of earlier versions would not be found", dir)
	}
	if got, ok := ParsePartitionDir(strings.TrimPrefix(dir, "/data/")); !ok || got != id {
		t.Errorf("read back as %v, %v", got, ok)
	}
	for _, name := range []string{"control.db", "ab000000000000000000000000000001", "ab000000000000000000000000000001-", "ab000000000000000000000000000001-01", "ab000000000000000000000000000001-1x", "ab000000000000000000000000000001--1", "topic-1"} {
		if id, ok := ParsePartitionDir(name); ok {
			t.Errorf("%s is taken for %v", name, id)
		}
	}
}

// TestSettingsAreText: invalid UTF-8 would grow in a snapshot beyond the topic's limit, and make
// that snapshot unreadable.
func TestSettingsAreText(t *testing.T) {
	r := newRig(t)
	n := r.start()
	n.create("orders", 1)
	err := n.set("leader.replication.throttled.replicas", strings.Repeat("\xff", 500_000))
	wantKind(t, "bytes", err, tiers.InvalidConfig, "not UTF-8")
	if err := n.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, rep, err := control.ReadJournal(t.Context(), r.bucket); err != nil || len(rep.Damaged) > 0 {
		t.Errorf("%v, %.200q", err, rep.Damaged)
	}
}
