package local

import (
	"sync"

	"github.com/strandline-io/strandline/tiers"
)

// A retention pass can raise thousands of log start offsets, and each must be on disk before it
// takes effect (C6). Updates that queue for the disk's lock are combined into one write by the
// first caller to get it.
//
// Each write replaces the whole file: with 10,000 partitions, 2 ms of CPU time and 8 ms including
// the fsync. Even if every partition deleted a segment in every five-minute pass, that is about
// 40 writes a second, a tenth of a core. An incremental format is not worth its complexity.

// pendingUpdates holds the checkpoint updates waiting for the lock.
type pendingUpdates struct {
	mu           sync.Mutex
	raises       []*raise
	removalQueue []*removal
}

// raise is a log start offset to write and then apply with set.
type raise struct {
	log  *Log
	to   tiers.Offset
	set  func()
	done bool // guarded by the disk's lock, as is err
	err  error
}

// removal is a request to remove partitions from the checkpoints.
type removal struct {
	ids  []tiers.PartitionID
	done bool // guarded by the disk's lock, as is err
	err  error
}

func (w *pendingUpdates) takeRaises() []*raise {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := w.raises
	w.raises = nil
	return out
}

func (w *pendingUpdates) takeRemovals() []*removal {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := w.removalQueue
	w.removalQueue = nil
	return out
}

// raiseStart writes a new log start offset and then applies it with set. The log's owner blocks
// here, so set may run on another goroutine.
func (d *Disk) raiseStart(l *Log, o tiers.Offset, set func()) error {
	r := &raise{log: l, to: o, set: set}
	d.pendingUpdates.mu.Lock()
	d.pendingUpdates.raises = append(d.pendingUpdates.raises, r)
	d.pendingUpdates.mu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !r.done {
		d.raiseAll(d.pendingUpdates.takeRaises())
	}
	return r.err
}

// raiseAll writes the pending log start offsets, including the caller's, and no other checkpoint.
// The caller holds the lock.
func (d *Disk) raiseAll(all []*raise) {
	for _, e := range d.parts {
		if e.log != nil {
			e.start = e.log.LogStart()
		}
	}
	was := map[*diskEntry]tiers.Offset{}
	for _, r := range all {
		if e := d.entryOf(r.log); e != nil {
			was[e], e.start = e.start, r.to // a log has at most one pending raise
		}
	}
	err := d.putStarts(len(was) > 0)
	if err != nil {
		for e, start := range was {
			e.start = start
		}
	}
	for _, r := range all {
		r.done = true
		if d.entryOf(r.log) != nil && err != nil {
			r.err = err
			continue
		}
		r.set()
	}
}

// putStarts writes the log start checkpoint. No records below a new start offset are deleted before
// it succeeds.
func (d *Disk) putStarts(changed bool) error {
	if !changed {
		return nil
	}
	if err := d.usable(); err != nil {
		return err
	}
	b := d.encode(startsAt)
	return d.ForDeletion(func() error { return d.putFile(startsAt, logStartFile, b) })
}

// Forget permanently removes partitions from the checkpoints (C6), even if their logs are still
// open.
func (d *Disk) Forget(ids ...tiers.PartitionID) error {
	f := &removal{ids: ids}
	d.pendingUpdates.mu.Lock()
	d.pendingUpdates.removalQueue = append(d.pendingUpdates.removalQueue, f)
	d.pendingUpdates.mu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !f.done {
		d.removeAll(d.pendingUpdates.takeRemovals())
	}
	return f.err
}

func (d *Disk) removeAll(all []*removal) {
	for _, f := range all {
		for _, id := range f.ids {
			delete(d.parts, id)
		}
	}
	d.order = nil
	err := d.ForDeletion(d.write)
	for _, f := range all {
		f.done, f.err = true, err
	}
}
