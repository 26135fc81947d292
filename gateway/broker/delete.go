package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// A topic is deleted in this order: a marker file is written, the row is deleted, the change is
// published, the owners close, and the directories and the marker are removed. After a crash, a
// marker without a topic completes the deletion. The collector deletes the objects last.

// removalSuffix ends the name of a deletion's marker file.
const removalSuffix = ".removing"

// retireTimeout bounds how long a deletion waits for the topic's uploads before it cancels them.
// The orphan sweep removes an object that the store commits after that.
const retireTimeout = 2 * time.Second

// withdrawTimeout limits the check of a failed deletion's outcome.
const withdrawTimeout = 10 * time.Second

// PartitionDir returns a partition's directory. Its name has the topic ID, so a recreated topic
// never sees old files.
func PartitionDir(dataDir string, id tiers.PartitionID) string {
	return fmt.Sprintf("%s/%s-%d", dataDir, id.Topic.Hex(), id.Index)
}

// retirements tracks the deleted topics whose owners or directories remain.
type retirements struct {
	mu     sync.Mutex
	topics map[tiers.TopicID]chan struct{} // each is closed when the removal ends
}

func (r *retirements) begin(id tiers.TopicID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.topics == nil {
		r.topics = map[tiers.TopicID]chan struct{}{}
	}
	r.topics[id] = make(chan struct{})
}

func (r *retirements) end(id tiers.TopicID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.topics[id])
	delete(r.topics, id)
}

// of returns a channel that is closed once the topic is removed, or nil if it is not being removed.
func (r *retirements) of(id tiers.TopicID) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.topics[id]
}

const opDelete = "delete topic"

// DeleteTopic removes a topic and its local files, and has its objects deleted in the background. A topic with a
// trash only gets control.DeletedMark: it is gone for clients, but its partitions stay open until FinishDeletion.
func (b *Broker) DeleteTopic(ctx context.Context, id tiers.TopicID) error {
	t, ok := b.Catalog().TopicByID(id)
	if !ok {
		return tiers.E(tiers.UnknownTopicID, opDelete, id.String(), "there is no such topic")
	}
	if _, err := b.o.Trash.BeginDeletion(ctx, t); err != nil { // writes its snapshot without holding the token
		return err
	}
	decide := func(c *Catalog) error {
		if t, ok = c.TopicByID(id); !ok {
			return errDone // an earlier request already deleted the topic
		}
		return b.CheckDeleteTopic(t)
	}
	return b.changeAndRetire(ctx, id, decide, func(ctx context.Context) error {
		var marked map[string]string
		session, err := b.updates.following(func() (err error) {
			marked, err = b.o.Trash.BeginDeletion(ctx, t)
			return err
		})
		if err != nil {
			return err
		}
		if marked == nil {
			return b.updates.removeRow(ctx, session, id)
		}
		_, err = b.o.Store.SetConfigs(ctx, session, id, 0, marked)
		return err
	})
}

// CheckDeleteTopic returns the error with which the deletion of a topic would be refused.
func (b *Broker) CheckDeleteTopic(t control.Topic) error {
	return b.configs.CheckHold(opDelete, t.Configs, t.Name)
}

// FinishDeletion removes a topic that has control.DeletedMark.
func (b *Broker) FinishDeletion(ctx context.Context, id tiers.TopicID) error {
	decide := func(c *Catalog) error {
		if t, _ := c.WithDeleted().TopicByID(id); !t.Deleted() {
			return errDone
		}
		return nil
	}
	remove := func(ctx context.Context) error { return b.updates.removeRow(ctx, b.updates.validated(), id) }
	return b.changeAndRetire(ctx, id, decide, remove)
}

// changeAndRetire makes a change. If that deletes the topic's row, it waits until the files are gone too.
func (b *Broker) changeAndRetire(
	ctx context.Context, id tiers.TopicID, decide func(*Catalog) error, act func(context.Context) error,
) error {
	err := b.updates.change(ctx, opDelete, id.String(), decide, act)
	if err != nil && !errors.Is(err, errDone) {
		return err
	}
	if gone := b.host.retiring.of(id); gone != nil {
		select {
		case <-gone:
		case <-ctx.Done(): // the removal continues in the background
		}
	}
	return nil
}

func (u *catalogUpdater) removeRow(ctx context.Context, s control.Session, id tiers.TopicID) error {
	err := u.host.noteRemoval(id)
	if err == nil {
		_, err = u.o.Store.DeleteTopic(ctx, s, id)
	}
	if err != nil {
		if err := u.host.withdrawNote(ctx, id); err != nil {
			u.o.Log.Warn("failed to remove the marker file of a topic deletion; retrying at the next startup", "topic_id", id, "err", err)
		}
	}
	return err
}

// withdrawNote removes the marker if the topic still exists. Otherwise, restoring an older control
// database would delete its directories.
func (h *host) withdrawNote(ctx context.Context, id tiers.TopicID) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	topics, err := h.o.Store.Topics(ctx)
	if err != nil || !slices.ContainsFunc(topics, func(t control.Topic) bool { return t.ID == id }) {
		return err
	}
	if err := h.o.FS.Remove(h.notePath(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return h.o.FS.SyncDir(h.o.DataDir)
}

func (h *host) notePath(id tiers.TopicID) string {
	return h.o.DataDir + "/" + id.Hex() + removalSuffix
}

func (h *host) noteRemoval(id tiers.TopicID) error {
	err := h.o.Disk.ForDeletion(func() error {
		f, err := h.o.FS.OpenFile(h.notePath(id), os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close(), h.o.FS.SyncDir(h.o.DataDir))
	})
	if err != nil {
		return tiers.E(tiers.StorageFailed, "delete topic", h.notePath(id), "nothing was deleted: %w", err)
	}
	return nil
}

// retire closes a deleted topic's owners, removes its directories and then wakes the collector.
func (h *host) retire(e *entry) {
	h.tasks.Go(func() {
		defer wake(h.deletions)
		defer h.retiring.end(e.topic.ID)
		ctx, cancel := context.WithTimeout(h.life, retireTimeout)
		defer cancel()
		if err := h.closeSlots(ctx, e.slots); err != nil {
			h.o.Log.Warn("failed to close the partitions of a deleted topic", "topic", e.topic.Name, "err", err)
		}
		ids := make([]tiers.PartitionID, len(e.slots))
		for i, s := range e.slots {
			ids[i] = s.identity.ID
		}
		if h.o.Peers { // another node may have deleted the topic, so there may be no marker yet
			if err := h.noteRemoval(e.topic.ID); err != nil {
				h.o.Log.Error("failed to write the marker file that lets a topic deletion resume after a restart", "topic", e.topic.Name, "err", err)
			}
		}
		if err := h.removeDirs(e.topic.ID, ids); err != nil {
			h.o.Log.Error("failed to remove a deleted topic's files; retrying at the next startup", "topic", e.topic.Name, "err", err)
		}
	})
}

// removeDirs removes the partitions' directories and checkpoint entries, then the marker. It is
// idempotent.
func (h *host) removeDirs(id tiers.TopicID, ids []tiers.PartitionID) error {
	var errs []error
	for _, p := range ids {
		errs = append(errs, h.o.FS.RemoveAll(PartitionDir(h.o.DataDir, p)))
	}
	errs = append(errs, h.o.Disk.Forget(ids...))
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := h.o.FS.SyncDir(h.o.DataDir); err != nil {
		return err
	}
	return h.o.FS.Remove(h.notePath(id))
}

// finishRemovals completes interrupted deletions. On a single node, a directory without a topic or
// marker is an error, because recreating that topic would reuse its offsets.
func (h *host) finishRemovals(topics []control.Topic) error {
	files, err := h.o.FS.ReadDir(h.o.DataDir)
	if err != nil {
		return tiers.E(tiers.StorageFailed, "list data directory", h.o.DataDir, "%w", err)
	}
	h.findAside(files)
	h.found = map[tiers.PartitionID]bool{}
	known := map[tiers.TopicID]bool{}
	for _, t := range topics {
		known[t.ID] = true
	}
	dirs := map[tiers.TopicID][]tiers.PartitionID{}
	removing := map[tiers.TopicID]bool{}
	for _, f := range files {
		if id, ok := ParsePartitionDir(f.Name()); ok {
			dirs[id.Topic] = append(dirs[id.Topic], id)
		}
		if id, err := tiers.ParseTopicID(strings.TrimSuffix(f.Name(), removalSuffix)); err == nil && strings.HasSuffix(f.Name(), removalSuffix) {
			removing[id] = true
		}
	}
	for id := range removing {
		if err := h.finishRemoval(id, known[id], dirs[id]); err != nil {
			return tiers.E(tiers.StorageFailed, "finish the topic deletion recorded in", h.notePath(id), "%w", err)
		}
		delete(dirs, id)
	}
	for id, ps := range dirs {
		switch {
		case known[id]:
			for _, p := range ps {
				h.found[p] = h.o.Cluster != nil
			}
		case h.o.Cluster != nil: // the topic was deleted while this node was offline
			if err := cmp.Or(h.noteRemoval(id), h.finishRemoval(id, false, ps)); err != nil {
				return tiers.E(tiers.StorageFailed, "finish the topic deletion recorded in", h.notePath(id), "%w", err)
			}
		case h.o.Peers: // another node deleted the topic while this one was offline
			h.o.Log.Warn("ignoring partition directories of an unknown topic", "topic_id", id, "dirs", len(ps), "dir", h.o.DataDir)
		default:
			return tiers.E(tiers.StorageFailed, "open partition directory", PartitionDir(h.o.DataDir, ps[0]),
				"the control database has no topic for this partition directory, so the control database is out of date: restore its latest state, or move the directory elsewhere to start without these records")
		}
	}
	return nil
}

func (h *host) finishRemoval(id tiers.TopicID, exists bool, dirs []tiers.PartitionID) error {
	if exists {
		return h.o.FS.Remove(h.notePath(id))
	}
	h.o.Log.Info("resuming an interrupted topic deletion", "topic_id", id, "dirs", len(dirs))
	return h.removeDirs(id, dirs)
}

// ParsePartitionDir parses a directory name that PartitionDir returned.
func ParsePartitionDir(name string) (tiers.PartitionID, bool) {
	hex, digits, ok := strings.Cut(name, "-")
	if !ok || len(hex) != 2*len(tiers.TopicID{}) {
		return tiers.PartitionID{}, false
	}
	id, err := tiers.ParseTopicID(hex)
	if err != nil {
		return tiers.PartitionID{}, false
	}
	index, err := strconv.ParseUint(digits, 10, 31)
	if err != nil || strconv.FormatUint(index, 10) != digits {
		return tiers.PartitionID{}, false
	}
	return tiers.PartitionID{Topic: id, Index: int32(index)}, true
}

// mustWait reports whether a segment's topic or history is still visible to clients or still
// closing.
func (h *host) mustWait(s tiers.RemoteSegment) bool {
	// The order of these checks matters: a topic retires before it leaves the catalog.
	if e := h.catalog.Load().byID[s.Partition.Topic]; e != nil {
		i := int(s.Partition.Index)
		return i >= len(e.slots) || e.slots[i].identity.Gen <= s.Gen || !e.slots[i].alone()
	}
	return h.retiring.of(s.Partition.Topic) != nil
}
