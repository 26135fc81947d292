package broker

import (
	"context"
	"errors"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestDeletionResumesAfterARestart: the bucket rejects deletes, the node crashes, and the next
// start completes the deletion.
func TestDeletionResumesAfterARestart(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic, other := n.create("orders", 2), n.create("other", 1)
	n.fill("orders", 0, 3)
	n.fill("orders", 1, 3)
	n.fill("other", 0, 3)
	hits := r.bucket.Add(memory.Fault{Ops: memory.OpDelete, Key: topic.ID.Hex(), Sticky: true, Err: remote.ErrUnavailable})
	if err := n.DeleteTopic(t.Context(), topic.ID); err != nil {
		t.Fatal(err)
	}
	await.True(t, "a delete is tried", func() bool { return hits() > 0 })
	n.end()
	if keys := r.bucket.Keys(remote.TopicPrefix(topic.ID)); len(keys) != 4 {
		t.Fatalf("keys %v before the restart", keys)
	}
	r.bucket.Clear()
	r.start()
	await.True(t, "the objects go", func() bool { return len(r.bucket.Keys(remote.TopicPrefix(topic.ID))) == 0 })
	await.True(t, "the rows go", func() bool {
		d, err := r.store.Doomed(t.Context(), 10)
		return err == nil && len(d) == 0
	})
	if keys := r.bucket.Keys(remote.TopicPrefix(other.ID)); len(keys) != 2 {
		t.Errorf("the neighbour has %v", keys)
	}
}

func TestCrashInTheMiddleOfADeletionIsFinishedAtTheNextStart(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic, kept := n.create("orders", 2), n.create("kept", 1)
	if _, err := n.append("kept", 0, "v"); err != nil {
		t.Fatal(err)
	}
	r.faulty.Add(fsys.Fault{Kinds: fsys.OpRemoveAll, Name: topic.ID.Hex(), Sticky: true, Err: errors.New("the disk is gone")})
	if err := n.DeleteTopic(t.Context(), topic.ID); err != nil {
		t.Fatal(err)
	}
	n.end()
	dir := PartitionDir(dataDir, tiers.PartitionID{Topic: topic.ID, Index: 1})
	if _, err := r.disk.Stat(dir); err != nil {
		t.Fatalf("the fault did not strike: %v", err)
	}
	r.faulty.Clear()
	n = r.start()
	if _, err := r.disk.Stat(dir); err == nil {
		t.Error("the directory is left")
	}
	if files, _ := r.disk.ReadDir(dataDir); containsSuffix(files, removalSuffix) {
		t.Error("the note is left")
	}
	awaitTried(t.Context(), n.Catalog().slots())
	if v := n.owner("kept", 0).View(); v.LogEnd != 1 {
		t.Errorf("%s ends at %d", kept.Name, v.LogEnd)
	}
}

// TestIntentOfADeletionAloneDeletesNothing: the marker is written before the row is deleted, so a
// crash in between leaves the topic intact.
func TestIntentOfADeletionAloneDeletesNothing(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 1)
	if _, err := n.append("orders", 0, "v"); err != nil {
		t.Fatal(err)
	}
	if err := n.host.noteRemoval(topic.ID); err != nil {
		t.Fatal(err)
	}
	n.end()
	n = r.start()
	awaitTried(t.Context(), n.Catalog().slots())
	if v := n.owner("orders", 0).View(); v.LogEnd != 1 {
		t.Errorf("log end %d", v.LogEnd)
	}
	if files, _ := r.disk.ReadDir(dataDir); containsSuffix(files, removalSuffix) {
		t.Error("the note is left")
	}
}

// undeletable is a control database that is too busy to delete a topic.
type undeletable struct{ control.Store }

func (undeletable) DeleteTopic(context.Context, control.Session, tiers.TopicID) (control.Rev, error) {
	return 0, tiers.E(tiers.TimedOut, "delete topic", "", "nothing was changed")
}

// TestFailedDeletionLeavesNoNote: with a control database that predates the topic, a leftover marker
// would delete all of its records. Without the marker, startup fails instead.
func TestFailedDeletionLeavesNoNote(t *testing.T) {
	r := newRig(t)
	r.bucket = nil
	older := r.store
	r.store = model.New(model.Options{})
	r.change = func(o *Options) { o.Store = undeletable{o.Store} }
	n := r.start()
	topic := n.create("orders", 1)
	if _, err := n.append("orders", 0, "v"); err != nil {
		t.Fatal(err)
	}
	wantKind(t, "delete", n.DeleteTopic(t.Context(), topic.ID), tiers.TimedOut)
	n.end()
	r.store, r.change = older, nil
	_, err := r.tryStart()
	wantKind(t, "start with the older control database", err, tiers.StorageFailed, "control database is out of date")
	if _, err := r.disk.Stat(PartitionDir(dataDir, tiers.PartitionID{Topic: topic.ID})); err != nil {
		t.Errorf("the records are gone: %v", err)
	}
}
