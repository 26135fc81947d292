package wal

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// linger lets requests that a producer sent together share an object.
	linger = 5 * time.Millisecond
	// The budget for early flushes is used only if producers are probably blocked: the buffer has
	// earlyFlushBytes, an idempotent producer has as many batches in flight as Kafka allows it
	// requests, or a Flow is waiting. A trickle of records meets none of these conditions.
	earlyFlushBytes = 64 << 10
	maxInFlight     = 5
	// maxFlushes limits the objects that are being uploaded or committed.
	maxFlushes = 32
	// maxAwaitingCommit is the number of uploaded objects at which a node of a cluster stops closing
	// objects that are not full. The nodes commit in turn, so more objects would only queue up.
	maxAwaitingCommit = 2
	// maxCommitDelay keeps a node from committing an object that a sweep may treat as an orphan.
	maxCommitDelay = 6 * time.Hour
)

// Pending is a batch that is waiting for its commit.
type Pending struct {
	log  *Log
	flow *Flow
	placedBatch
	data      []byte
	size      int64 // of data; unlike the header, it is never written by the commit loop
	serial    int32 // of the transaction, if the batch is transactional
	buffered  time.Time
	duplicate bool
	err       error
	done      chan struct{}
}

// buffer holds the batches of the next objects in arrival order.
type buffer struct {
	budget         *semaphore.Weighted // bytes that are not acknowledged yet
	wake           chan struct{}
	awaitingCommit atomic.Int32 // counted only in a cluster

	mu       sync.Mutex
	batches  []*Pending
	bytes    int64
	inFlight map[int64]int // unacknowledged batches by producer ID
	newest   *Pending      // the batch that was buffered last, or nil
	blocked  bool          // a buffered batch comes from a producer that can send no more
}

// Append buffers one validated batch, and waits while the node's buffer is full. Batches are
// committed in the order of their calls. data must not change until Wait reports an outcome other
// than a timeout.
func (l *Log) Append(ctx context.Context, data []byte, h batch.Header) (*Pending, error) {
	if h.Transactional() || h.Control() { // SEAL-W6
		return nil, tiers.E(tiers.InvalidRequest, "append", l.p.place(), "a transactional batch needs its transaction")
	}
	return l.buffer(ctx, data, h, 0)
}

func (l *Log) buffer(ctx context.Context, data []byte, h batch.Header, serial int32) (*Pending, error) {
	w, b := l.w, &l.w.buffer
	w.mu.RLock()
	full := w.index.overShare(w.index.logs[l.p.ID], 4*w.maxExtents)
	w.mu.RUnlock()
	if full {
		return nil, tiers.E(tiers.StorageFailed, "append", l.p.place(), "the write-ahead log index is full because the partition's segments are not being uploaded: check /readyz and remote.log.copy.disable")
	}
	if w.life.Err() != nil || b.budget.Acquire(ctx, min(h.Size(), w.o.BufferBytes)) != nil {
		return nil, tiers.E(tiers.Other, "append", l.p.place(), "the batch was not written because the write-ahead log buffer did not accept it: %w", w.interrupted(ctx))
	}
	w.metrics.buffered.Add(float64(h.Size()))
	p := &Pending{
		log: l, Header: h, data: data, size: h.Size(), serial: serial,
		buffered: time.Now(), done: make(chan struct{}),
	}
	p.flow = l.flowOf(ctx)
	waiting, report := p.flow.add(int64(h.LastOffsetDelta)+1, p.buffered)
	if report != nil {
		w.reportWaiting(l.p, *report)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.bytes
	b.batches, b.bytes, b.newest = append(b.batches, p), b.bytes+h.Size(), p
	if b.inFlight[h.ProducerID]++; !b.blocked && (waiting || h.ProducerID >= 0 && b.inFlight[h.ProducerID] >= maxInFlight) {
		b.blocked = true
		signal(b.wake)
	}
	for _, threshold := range [...]int64{1, earlyFlushBytes, w.o.ObjectBytes} {
		if before < threshold && threshold <= b.bytes {
			signal(b.wake)
		}
	}
	return p, nil
}

// Wait returns the base offset once the batch may be acknowledged. A duplicate of an idempotent
// producer's recent batch gets the offset of the original. If ctx ends first, the batch may still
// be committed.
func (p *Pending) Wait(ctx context.Context) (base tiers.Offset, duplicate bool, err error) {
	if err := p.log.w.wait(ctx, p.done); err != nil {
		return 0, false, tiers.E(tiers.Other, "append", p.log.p.place(), "the batch may have been written: %w", err)
	}
	if p.err != nil {
		return 0, false, p.err
	}
	return p.BaseOffset, p.duplicate, nil
}

// WaitUnless waits as long as Wait would, and then returns true. It returns false once stop is closed.
func (p *Pending) WaitUnless(ctx context.Context, stop <-chan struct{}) bool {
	select {
	case <-stop:
		return false
	case <-p.done:
	case <-ctx.Done():
	case <-p.log.w.life.Done():
	}
	return true
}

// take removes the batches of the next object if it is due. Otherwise it returns how long to wait.
func (b *buffer) take(c Config, lastFlush time.Time) ([]*Pending, time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.batches) == 0 || b.awaitingCommit.Load() >= maxAwaitingCommit && b.bytes < c.ObjectBytes {
		return nil, time.Hour
	}
	spacing := c.FlushInterval * 4 / 5 // leaves the rest of the interval for the upload
	if b.blocked || b.bytes >= earlyFlushBytes {
		spacing = min(spacing, time.Second/time.Duration(c.ObjectsPerSecond))
	}
	age := time.Since(b.batches[0].buffered)
	if wait := min(max(spacing-time.Since(lastFlush), linger-age), c.FlushInterval-age); wait > 0 && b.bytes < c.ObjectBytes {
		return nil, wait
	}
	n, size := 0, int64(0)
	for ; n < len(b.batches) && size < c.ObjectBytes; n++ {
		size += b.batches[n].Size()
	}
	taken := b.batches[:n]
	b.batches, b.bytes = append([]*Pending(nil), b.batches[n:]...), b.bytes-size
	b.blocked = b.blocked && len(b.batches) > 0
	return taken, 0
}

// release returns the buffer space of batches that are finished.
func (w *WAL) release(batches []*Pending) {
	b, now := &w.buffer, time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range batches {
		p.flow.finish(now)
		if b.inFlight[p.ProducerID]--; b.inFlight[p.ProducerID] == 0 {
			delete(b.inFlight, p.ProducerID)
		}
		b.budget.Release(min(p.size, w.o.BufferBytes))
		w.metrics.buffered.Sub(float64(p.size))
	}
}

// flushLoop closes objects. They are uploaded concurrently and committed in order.
func (w *WAL) flushLoop() {
	var last time.Time
	slots := semaphore.NewWeighted(maxFlushes)
	turn := make(chan struct{})
	close(turn)
	for slots.Acquire(w.life, 1) == nil {
		batches, wait := w.buffer.take(w.o.Config, last)
		if batches == nil {
			slots.Release(1)
			w.sleep(wait, w.buffer.wake)
			continue
		}
		f := &flush{id: newObjectID(time.Now()), turn: turn, committed: make(chan struct{})}
		last, turn = time.Now(), f.committed
		w.tasks.Go(func() {
			defer slots.Release(1)
			w.flush(f, batches)
		})
	}
}

// flush is one WAL object on its way to the commit.
type flush struct {
	id        objectID
	data      []byte
	runs      [][]*Pending // by partition, in the order of data
	uploaded  time.Time
	turn      <-chan struct{} // closed once the previous object is committed
	committed chan struct{}
}

func (w *WAL) flush(f *flush, batches []*Pending) {
	began := time.Now()
	w.flushing.Store(f.id.key(), nil)
	defer w.flushing.Delete(f.id.key())
	f.assemble(batches)
	err := w.store(f)
	w.release(batches)
	if err != nil && w.life.Err() != nil {
		return // the commit loop may still use the batches; Wait reports the stop
	}
	w.metrics.flushed(len(f.data), time.Since(began))
	for _, p := range batches {
		if err != nil {
			p.err = err
		}
		close(p.done)
	}
}

// assemble lays the batches out so that those of one partition are adjacent.
func (f *flush) assemble(batches []*Pending) {
	size, runOf := headerSize, map[tiers.PartitionID]int{}
	for _, p := range batches {
		i, ok := runOf[p.log.p.ID]
		if !ok {
			i, runOf[p.log.p.ID], f.runs = len(f.runs), len(f.runs), append(f.runs, nil)
		}
		f.runs[i], size = append(f.runs[i], p), size+len(p.data)
	}
	f.data = make([]byte, headerSize, size)
	for _, run := range f.runs {
		for _, p := range run {
			p.pos = int64(len(f.data))
			f.data, p.data = append(f.data, p.data...), nil
		}
	}
	putHeader(magicData, f.data)
}

// store uploads and commits the object, and waits until the commit is visible. Duplicates wait too,
// because the original may be in an entry that is not published yet.
func (w *WAL) store(f *flush) error {
	// The first checkpoint precedes the first object, so a rebuild can detect a deleted commit log.
	if err := w.await(w.life, &w.published, 1); err != nil {
		return err
	}
	err := w.retry(opUpload, func(ctx context.Context) error {
		f.uploaded = time.Now()
		return w.objectHedger(len(f.data)).do(ctx, w.metrics, func(ctx context.Context) error {
			return put(ctx, w.o.Bucket, f.id.key(), f.data)
		})
	})
	if err != nil {
		return err
	}
	seq, err := w.commitInTurn(f)
	if err != nil {
		return err
	}
	return w.await(w.life, &w.visible, seq)
}

func (w *WAL) commitInTurn(f *flush) (int64, error) {
	if b := &w.buffer; w.o.PollEvery > 0 {
		b.awaitingCommit.Add(1)
		defer func() { b.awaitingCommit.Add(-1); signal(b.wake) }()
	}
	if err := w.wait(w.life, f.turn); err != nil {
		return 0, err
	}
	defer close(f.committed)
	w.cache.addObject(f.id, f.data)
	return w.submit(w.life, tiers.PartitionID{}, f.plan)
}

// plan checks producer sequences and assigns offsets. A rejected batch consumes no offset.
func (f *flush) plan(x *index, e *entry) error {
	if x.objects[f.id] != nil || time.Since(f.uploaded) > maxCommitDelay {
		return tiers.E(tiers.TimedOut, opCommit, "", "the control database was unavailable; the batch may have been written")
	}
	e.object, e.size = f.id, int64(len(f.data))
	for _, run := range f.runs {
		ev, next := event{kind: eventAppend}, tiers.NoOffset
		accepted := map[int64][]batch.Header{} // by producer ID
		for _, p := range run {
			var l *logState
			if l, p.err = p.log.open(x); p.err != nil {
				continue
			}
			if p.BaseOffset, p.duplicate, p.err = l.producers.Check(p.Header, accepted[p.ProducerID]); p.duplicate || p.err != nil {
				continue
			}
			if p.err = p.checkTransaction(l, e); p.err != nil {
				continue
			}
			p.BaseOffset = max(next, l.end)
			next, accepted[p.ProducerID] = p.Next(), append(accepted[p.ProducerID], p.Header)
			ev.Partition, ev.batches = l.Partition, append(ev.batches, p.placedBatch)
		}
		if len(ev.batches) > 0 {
			e.events = append(e.events, ev)
		}
	}
	return nil
}

func put(ctx context.Context, b remote.Bucket, key string, data []byte) error {
	if _, err := b.Put(ctx, key, remote.WithCRC(remote.BytesBody(data), remote.CRC32C(data)), remote.PutOptions{}); err != nil {
		return unavailable(err)
	}
	return nil
}

func unavailable(err error) error { return tiers.E(tiers.RemoteUnavailable, "", "", "%w", err) }
