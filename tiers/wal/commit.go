package wal

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// maxUnpublished is how far the commit log may lag behind acknowledgements with AckCommit.
const maxUnpublished = time.Second

// request is a change of the index that is submitted to the commit loop.
type request struct {
	// partition is the only partition that plan reads or changes. It is zero for an object commit.
	partition tiers.PartitionID
	// plan adds the request's events to e, or returns why it is rejected. It must not change x, and
	// it runs again if another node commits first.
	plan func(x *index, e *entry) error
	// store, if set, replaces Store.Append. partition must then be zero.
	store func(ctx context.Context, seq int64, entry []byte) error

	seq  int64 // the outcome holds as of this entry
	err  error
	done chan struct{}
}

// appliedEntry is an entry that is not known to be published.
type appliedEntry struct {
	*entry
	raw []byte
	at  time.Time
	own bool // this node stored the entry, so it publishes it
}

// submit commits a change and returns its entry number. If ctx ends first, the outcome is unknown.
func (w *WAL) submit(ctx context.Context, partition tiers.PartitionID, plan func(*index, *entry) error) (int64, error) {
	return w.submitRequest(ctx, &request{partition: partition, plan: plan})
}

func (w *WAL) submitRequest(ctx context.Context, r *request) (int64, error) {
	r.done = make(chan struct{})
	select {
	case w.requests <- r:
	case <-ctx.Done():
	case <-w.life.Done():
	}
	if err := w.wait(ctx, r.done); err != nil {
		return 0, err
	}
	return r.seq, r.err
}

// commitLoop is the only goroutine that applies entries.
func (w *WAL) commitLoop() {
	var poll <-chan time.Time
	if w.o.PollEvery > 0 {
		t := time.NewTicker(w.o.PollEvery)
		defer t.Stop()
		poll = t.C
	}
	for {
		select {
		case next := <-w.requests:
			for next != nil {
				var group []*request
				if group, next = w.gather(next); w.commit(group) != nil {
					return
				}
			}
		case <-poll:
			_ = w.retry(opCommit, w.catchUp) // fails only when the WAL stops
		case <-w.life.Done():
			return
		}
	}
}

// gather groups first with the waiting requests of other partitions, which can share an entry. next
// is a request that was received and cannot join the group.
func (w *WAL) gather(first *request) (group []*request, next *request) {
	group = []*request{first}
	taken := map[tiers.PartitionID]bool{{}: true, first.partition: true}
	for first.partition != (tiers.PartitionID{}) {
		select {
		case r := <-w.requests:
			if taken[r.partition] {
				return group, r
			}
			group, taken[r.partition] = append(group, r), true
		default:
			return group, nil
		}
	}
	return group, nil
}

// commit stores and applies one entry for the group. It fails only when the WAL stops.
func (w *WAL) commit(group []*request) error {
	store := group[0].store
	if store == nil {
		store = w.o.Store.Append
	}
	for stale, stored := w.o.PollEvery > 0, false; !stored; stale = true {
		if stale {
			if err := w.retry(opCommit, w.catchUp); err != nil {
				return err
			}
		}
		e, raw := w.plan(group)
		if e == nil {
			break
		}
		// Repeating the same bytes resolves an unknown outcome, so an object is committed once.
		err := w.retry(opCommit, func(ctx context.Context) error {
			err := store(ctx, e.seq, raw)
			if stored = err == nil; tiers.KindOf(err) == tiers.Conflict {
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
		if stored {
			w.apply(e, raw, true)
		}
	}
	for _, r := range group {
		r.seq = w.index.seq
		close(r.done)
	}
	return nil
}

// plan returns the entry for the group, or nil if there is nothing to store.
func (w *WAL) plan(group []*request) (*entry, []byte) {
	w.mu.RLock()
	e := &entry{position: position{w.o.Generation, w.index.seq + 1}, published: w.published, extended: w.extended()}
	for _, r := range group {
		r.err = r.plan(w.index, e)
	}
	w.mu.RUnlock()
	if e.empty() {
		return nil, nil
	}
	// The node applies what a replay will read, and never stores an entry that it cannot read.
	raw, err := encodeReadable(magicEntry, e.layout, w.maxValue)
	if err == nil {
		e, err = decodeEntry(raw)
	}
	if err != nil {
		for _, r := range group {
			r.err = tiers.E(tiers.InvalidRequest, opCommit, "", "%w", err)
		}
		return nil, nil
	}
	return e, raw
}

// catchUp applies the stored entries that this node has not seen.
func (w *WAL) catchUp(ctx context.Context) error {
	checkpoint, entries, err := w.o.Store.Read(ctx, w.index.seq)
	if err != nil {
		return err
	}
	if len(checkpoint) > 0 {
		x, err := decodeCheckpoint(checkpoint)
		if err != nil {
			return unreadable(err)
		}
		w.mu.Lock()
		w.index = x
		w.advance(x.seq, x.seq) // a checkpoint is published before it is stored
		for _, c := range w.watchers {
			signal(c)
		}
		w.mu.Unlock()
	}
	for _, raw := range entries {
		e, err := decodeEntry(raw)
		if err == nil && e.seq != w.index.seq+1 {
			err = tiers.E(tiers.Other, "", "", "write-ahead log entries are not consecutive: entry %d follows entry %d", e.seq, w.index.seq)
		}
		if err != nil {
			return unreadable(err)
		}
		w.apply(e, raw, false)
	}
	return nil
}

// ErrCorruptIndex means that the index in a Store cannot be decoded.
var ErrCorruptIndex = errors.New("the control database is corrupt")

func unreadable(err error) error {
	if tiers.KindOf(err) == tiers.UnsupportedVersion {
		return err
	}
	return tiers.E(tiers.StorageFailed, "read the write-ahead log index", "",
		"%w (%w): stop all nodes and run `strandline recover`", ErrCorruptIndex, err)
}

func (w *WAL) apply(e *entry, raw []byte, own bool) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.index.apply(e, now)
	w.index.assert()
	w.unpublished = append(w.unpublished, appliedEntry{e, raw, now, own})
	visible := e.published
	if w.o.Ack == AckCommit && now.Sub(w.unpublished[0].at) < maxUnpublished {
		visible = e.seq
	}
	w.advance(visible, e.published)
	signal(w.appended)
}

// advance raises the visible and published marks and wakes their waiters. The caller holds mu.
func (w *WAL) advance(visible, published int64) {
	if visible <= w.visible && published <= w.published {
		return
	}
	for _, e := range w.unpublished {
		if e.seq <= published || w.visible < e.seq && e.seq <= visible {
			for _, ev := range e.events {
				signal(w.watchers[ev.ID])
			}
		}
	}
	w.visible, w.published = max(w.visible, visible), max(w.published, published)
	w.unpublished = slices.DeleteFunc(w.unpublished, func(e appliedEntry) bool { return e.seq <= published })
	close(w.progress)
	w.progress = make(chan struct{})
}

func (w *WAL) markPublished(seq int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advance(seq, seq)
}

// await waits until mark, which is w.visible or w.published, reaches seq.
func (w *WAL) await(ctx context.Context, mark *int64, seq int64) error {
	for first := true; ; first = false {
		w.mu.RLock()
		reached, progress := *mark >= seq, w.progress
		w.mu.RUnlock()
		if reached {
			return nil
		}
		if first {
			signal(w.urgent)
		}
		if err := w.wait(ctx, progress); err != nil {
			return err
		}
	}
}
