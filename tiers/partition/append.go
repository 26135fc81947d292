package partition

// Append: the caller's goroutine validates the batch. The loop writes all queued batches
// together, syncs once if the topic requires it, publishes the View and then acknowledges them.
// Followers may copy the batches during that sync (replicate.go).

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/produce"
	"github.com/strandline-io/strandline/tiers/wal"
)

// AppendRequest is one batch of a Produce request.
type AppendRequest struct {
	// Batch is exactly one record batch v2 as received from the client. Append modifies it in place,
	// and the caller may reuse its memory only after a success.
	Batch []byte
	// AllowZstd is false for Produce versions below 7, which do not support zstd.
	AllowZstd bool
	// All waits for every in-sync replica (acks=all).
	All bool
	// Transaction is required for a transactional batch. It comes from Owner.OpenTransaction or the
	// transaction coordinator.
	Transaction *Transaction
}

// AppendResult is the position of an appended batch.
type AppendResult struct {
	Base       tiers.Offset
	AppendTime int64 // Unix milliseconds, or -1 unless the topic uses LogAppendTime
	LogStart   tiers.Offset
}

// drainBytes limits one group commit. All its appends wait for one sync, so it should not greatly
// exceed what a disk can write during a sync.
const drainBytes = 4 << 20

// gatherBytes limits the batches that are copied into one write. Larger copies cost more than they save.
const gatherBytes = 256 << 10

// appendCall is an append in progress. The loop owns its fields from the send until done is
// closed; otherwise the caller does.
type appendCall struct {
	data   []byte
	header batch.Header
	all    bool
	txn    *Transaction // of a transactional batch or a marker
	abort  bool         // the batch is an abort marker
	result AppendResult
	err    error
	done   chan struct{}

	// claimed is set by the loop when it dequeues the call, or by the caller when it
	// withdraws the call. The first to set it releases the call's memory budget.
	claimed atomic.Bool
}

// appendQueueLength is how many appends can be queued while the loop writes or syncs.
// The queue lets the pipelined batches of one connection share a sync.
const appendQueueLength = 32

// Append validates the batch, assigns its offsets, writes it and returns once the topic's ack mode
// is satisfied. A duplicate of an idempotent producer's recent batch succeeds with the original
// offset. If ctx ends first, the outcome is unknown: the error is ReplicasTimedOut if the batch was
// written but is not fully replicated, and TimedOut otherwise.
func (o *Owner) Append(ctx context.Context, r AppendRequest) (AppendResult, error) {
	p, err := o.StartAppend(ctx, r)
	if err != nil {
		return AppendResult{}, err
	}
	return p.Wait(ctx)
}

// PendingAppend is a batch that was queued by StartAppend and is not acknowledged yet.
type PendingAppend struct {
	owner  *Owner
	call   appendCall
	began  time.Time
	commit *wal.Pending // nil unless the partition is sealed
}

// StartAppend is the first half of Append: it validates and queues the batch. Calls made
// in order are applied in order. It blocks only while the queue is full, disk space is low or a switch
// is pending. ctx has no effect after it returns. If it returns an error, nothing was written.
// Otherwise the caller must call Wait exactly once.
func (o *Owner) StartAppend(ctx context.Context, r AppendRequest) (*PendingAppend, error) {
	p, err := o.startAppend(ctx, r)
	if err == nil {
		return p, nil
	}
	for deadline := time.Now().Add(maxAppendHold); tiers.KindOf(err) == tiers.NotLeader && o.holdsAppends(); {
		if o = o.awaitSuccessor(ctx, deadline); o == nil {
			break
		}
		p, err = o.startAppend(ctx, r)
	}
	return p, err
}

func (o *Owner) startAppend(ctx context.Context, r AppendRequest) (*PendingAppend, error) {
	began := o.deps.Now()
	if err := cmp.Or(o.checkOpen("append"), o.appendsSuspended(r.All, r.Transaction)); err != nil {
		return nil, err
	}
	if !o.id.Leads() {
		return nil, tiers.E(tiers.NotLeader, "append", o.place, "the leader is node %d in leader epoch %d", o.id.Leader, o.id.Epoch)
	}
	h, err := o.check(ctx, &r, began)
	if err != nil {
		return nil, err
	}
	p := &PendingAppend{owner: o, began: began, call: appendCall{data: r.Batch, header: h, all: r.All, txn: r.Transaction, done: make(chan struct{})}}
	if err := p.start(ctx); err != nil {
		return nil, err
	}
	return p, nil
}

// start passes the batch to the WAL in a sealed partition, and otherwise to the loop.
func (p *PendingAppend) start(ctx context.Context) error {
	if err := p.beingRemoved(); err != nil {
		return err
	}
	if p.owner.wal != nil {
		return p.startWAL(ctx)
	}
	return p.owner.enqueue(ctx, &p.call)
}

// rules returns the current settings that batches are validated against.
func (o *Owner) rules() produce.Rules {
	c := o.config.Load()
	return produce.Rules{
		Place: o.place, MaxMessageBytes: c.MaxMessageBytes, MaxDecompressedBytes: c.MaxDecompressedBytes, Compression: c.Compression,
		TimestampBefore: c.TimestampBefore, TimestampAfter: c.TimestampAfter, LogAppendTime: c.LogAppendTime, Keyed: c.Keyed,
	}
}

// Wait is the second half of Append and returns what Append returns. If ctx ends while
// the batch is still queued, the batch is withdrawn.
func (p *PendingAppend) Wait(ctx context.Context) (AppendResult, error) {
	o, c := p.owner, &p.call
	var err error
	if p.commit != nil {
		err = p.waitWAL(ctx)
	} else {
		err = o.awaitWrite(ctx, c)
	}
	if err != nil {
		return AppendResult{}, err
	}
	if c.all && p.commit == nil {
		if err := o.awaitReplicas(ctx, c.result.Base+tiers.Offset(c.header.LastOffsetDelta)+1); err != nil {
			return AppendResult{}, err
		}
	}
	if err := o.fencedErr("append"); err != nil && !p.survivesFence() {
		return AppendResult{}, err // the batch is written, but a fenced node must not acknowledge it
	}
	if err := cmp.Or(o.appendsSuspended(c.all, c.txn), p.beingRemoved()); err != nil {
		return AppendResult{}, err
	}
	o.metrics.Appended(o.deps.Now().Sub(p.began), len(c.data))
	o.reportExpired(c.header, p.began)
	return c.result, nil
}

// awaitReplicas waits until the ISR has replicated up to end, then rechecks min.insync.replicas,
// since the ISR may have shrunk.
func (o *Owner) awaitReplicas(ctx context.Context, end tiers.Offset) error {
	if o.id.alone() {
		return nil
	}
	news := make(chan struct{}, 1)
	defer o.Subscribe(news)()
	for {
		switch v, fenced := o.View(), o.fencedErr("append"); {
		case fenced != nil:
			return fenced
		case v.HighWatermark >= end && v.InSync < o.id.minInSync(*o.config.Load()):
			return tiers.E(tiers.ReplicasTimedOut, "append", o.place, "the batch was written, but the number of in-sync replicas is %d and min.insync.replicas is %d", v.InSync, o.config.Load().MinInSync)
		case v.HighWatermark >= end:
			return nil
		case v.Err != nil:
			return tiers.E(tiers.Other, "append", o.place, "%w", v.Err)
		}
		select {
		case <-news:
		case <-o.fence:
			return o.fencedErr("append")
		case <-ctx.Done():
			return tiers.E(tiers.ReplicasTimedOut, "append", o.place, "the batch was written to the leader but is not fully replicated: %w", context.Cause(ctx))
		}
	}
}

// enqueue reserves disk space and memory budget for c, and adds it to the append queue.
func (o *Owner) enqueue(ctx context.Context, c *appendCall) error {
	if err := o.deps.Space.Admit(ctx, c.space(), o.fence); err != nil {
		return tiers.E(tiers.StorageFailed, "append", o.place, "%w", err)
	}
	if err := o.appendBudget.Acquire(ctx, o.budgetOf(c)); err != nil {
		o.deps.Space.Done(c.space())
		return tiers.E(tiers.TimedOut, "append", o.place, "the batch was not written because the partition's append queue of %d bytes stayed full: %w", o.appendBudgetSize, context.Cause(ctx))
	}
	if o.holdsAppends() {
		o.release(c)
		return errPending("append", o.place)
	}
	select {
	case o.appends <- c:
		return nil
	case <-ctx.Done():
	case <-o.closing:
	case <-o.fence:
	}
	return o.withdraw(ctx, c)
}

// budgetOf returns the part of the append memory budget that c occupies.
func (o *Owner) budgetOf(c *appendCall) int64 { return min(int64(len(c.data)), o.appendBudgetSize) }

// space returns the disk space that c waits for. A marker waits for none, because it allows uploads.
func (c *appendCall) space() int {
	if c.header.Control() {
		return 0
	}
	return len(c.data)
}

// release returns what enqueue has reserved.
func (o *Owner) release(c *appendCall) {
	o.appendBudget.Release(o.budgetOf(c))
	o.deps.Space.Done(c.space())
}

// withdraw releases a call that the loop will not process, and returns the reason.
func (o *Owner) withdraw(ctx context.Context, c *appendCall) error {
	o.release(c)
	c.data = nil
	switch {
	case isClosed(o.fence):
		return o.fencedErr("append")
	case isClosed(o.closing):
		return o.closed("append")
	}
	return tiers.E(tiers.TimedOut, "append", o.place, "the batch was not written: %w", context.Cause(ctx))
}

// awaitWrite waits until the loop has processed c, and returns the call's error.
func (o *Owner) awaitWrite(ctx context.Context, c *appendCall) error {
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
	case <-o.closing:
	case <-o.fence:
	}
	if c.claimed.CompareAndSwap(false, true) {
		return o.withdraw(ctx, c)
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		if !isClosed(c.done) {
			return tiers.E(tiers.TimedOut, "append", o.place, "the batch may have been written: %w", context.Cause(ctx))
		}
	}
	return c.err
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// drain claims c and the calls queued after it, up to drainBytes. A closing or fenced owner
// fails them instead, because their callers may have withdrawn an earlier batch.
func (o *Owner) drain(c *appendCall) (calls []*appendCall) {
	for size := 0; ; {
		switch {
		case !c.claimed.CompareAndSwap(false, true):
		case isClosed(o.closing) || isClosed(o.fence):
			c.err = o.withdraw(context.Background(), c)
			close(c.done)
		default:
			calls, size = append(calls, c), size+len(c.data)
		}
		if size >= drainBytes {
			return calls
		}
		select {
		case c = <-o.appends:
		default:
			return calls
		}
	}
}

// onAppend writes the batches of calls and sets their results, which the loop delivers after
// publishing the View. overlapped is Owner.commitOverlapped.
func (s *state) onAppend(calls []*appendCall, overlapped func(*state) error) {
	err := s.checkOpen()
	if err == nil {
		err = s.checkLeader("append")
	}
	if err != nil {
		for _, c := range calls {
			c.err = err
		}
		return
	}
	g := gathered{start: s.local.LogEnd(), next: s.local.LogEnd()}
	for _, c := range calls {
		s.onGather(&g, c)
	}
	s.onWrite(&g)
	s.onCommit(&g, overlapped)
}

// checkOpen returns an error if the partition is closing or offline.
func (s *state) checkOpen() error {
	if s.closing {
		return tiers.E(tiers.Closed, "append", s.place, "the partition is being closed on this node")
	}
	return s.offline()
}

// checkLeader returns an error unless the partition is online, this node leads it and no switch is pending.
func (s *state) checkLeader(op string) error {
	if s.id.Seal.Phase == seal.Pending {
		return errPending(op, s.place)
	}
	if err := s.offline(); err != nil || s.id.Leads() {
		return err
	}
	return tiers.E(tiers.NotLeader, op, s.place, "the leader is node %d in leader epoch %d", s.id.Leader, s.id.Epoch)
}

// gathered is the group commit of one loop step.
type gathered struct {
	start   tiers.Offset   // log end when the step began
	next    tiers.Offset   // offset of the next batch
	data    []byte         // concatenated batches that are stamped but not written
	group   *[]byte        // pooled buffer that backs data if there are several batches
	headers []batch.Header // of the batches in data
	calls   []*appendCall  // of the batches in data
	written []*appendCall  // written but not yet acknowledged
	repeats []*appendCall  // duplicates of a batch in the same step
	sync    bool           // whatever the ack mode
	err     error          // fails the remaining appends of the step
}

// onGather stamps a batch and adds it to the group commit, unless it is rejected or a duplicate.
func (s *state) onGather(g *gathered, c *appendCall) {
	if g.err != nil {
		c.err = g.err
		return
	}
	if s.config.Importing {
		s.rejectWhileImporting(c)
		return
	}
	if in := s.isr.InSync(); c.all && in < s.id.minInSync(s.config) {
		c.err = tiers.E(tiers.NotEnoughReplicas, "append", s.place, "the number of in-sync replicas is %d, but min.insync.replicas is %d", in, s.config.MinInSync)
		return
	}
	if c.txn != nil && c.header.Control() {
		s.onMarker(g, c)
		return
	}
	base, duplicate, err := s.local.Producers().Check(c.header, g.headers)
	switch {
	case c.all && tiers.KindOf(err) == tiers.DuplicateSequence && !s.isr.Known():
		c.err = tiers.E(tiers.ReplicasTimedOut, "append", s.place, "the batch is a duplicate, but the in-sync replicas have not confirmed the original yet: %w", err)
		return
	case err != nil:
		c.err = tiers.E(tiers.Other, "append", s.place, "%w", err)
		return
	case duplicate:
		// The append time of the original batch is not stored.
		c.result = AppendResult{Base: base, AppendTime: -1, LogStart: s.authority().Start}
		if base >= g.start {
			g.repeats = append(g.repeats, c)
		}
		return
	}
	if c.txn != nil {
		if c.err = s.admitTransactional(g, *c.txn); c.err != nil {
			return
		}
	}
	s.onAdd(g, c)
}

// onAdd adds an accepted batch to the group commit, after rolling the segment if that is due.
func (s *state) onAdd(g *gathered, c *appendCall) {
	roll := s.rollBefore(g, c.header)
	if roll || len(g.data)+len(c.data) > gatherBytes {
		s.onWrite(g)
	}
	if roll && g.err == nil {
		g.err = s.onRoll()
	}
	c.err = g.err
	if c.err == nil {
		s.stamp(g, c)
	}
}

// stamp sets the batch's offsets, its leader epoch and, for LogAppendTime topics, its timestamp. It
// then adds the batch to g.
func (s *state) stamp(g *gathered, c *appendCall) {
	if s.config.LogAppendTime {
		batch.StampAppendTime(c.data, s.now().UnixMilli())
	}
	batch.Stamp(c.data, g.next, s.id.Epoch)
	h, err := batch.Parse(c.data)
	if err != nil { // the batch was valid before, so the caller has modified it
		c.err = tiers.E(tiers.CorruptMessage, "append", s.place, "%w", err)
		return
	}
	c.header, c.result = h, s.result(h, g.next)
	g.next = h.Next()
	g.headers, g.calls = append(g.headers, h), append(g.calls, c)
	if len(g.calls) == 1 {
		g.data = c.data // avoids a copy in the common case of one batch
		return
	}
	if g.group == nil {
		g.group = s.buffers.Get()
		*g.group = append((*g.group)[:0], g.data...)
	}
	*g.group = append(*g.group, c.data...)
	g.data = *g.group
}

func (s *state) result(h batch.Header, base tiers.Offset) AppendResult {
	r := AppendResult{Base: base, AppendTime: -1, LogStart: s.authority().Start}
	if s.config.LogAppendTime {
		r.AppendTime = h.MaxTimestamp
	}
	return r
}

// onWrite writes the gathered batches with one append to the log.
func (s *state) onWrite(g *gathered) {
	if len(g.calls) == 0 {
		return
	}
	if err := s.local.Append(g.data, g.headers); err != nil {
		g.err = s.diskFailed("append", err)
		for _, c := range g.calls {
			c.err = g.err
		}
		g.next = s.local.LogEnd()
	} else {
		g.written = append(g.written, g.calls...)
	}
	if g.group != nil {
		s.buffers.Put(g.group)
	}
	g.data, g.group, g.headers, g.calls = nil, nil, nil, nil
}

// onWritten syncs the log or schedules a sync, as the ack mode requires.
func (s *state) onWritten() error {
	switch s.config.Ack {
	case AckFsync:
		return s.sync()
	case AckInterval:
		s.flusher.written(s)
	case AckOS:
	}
	return nil
}

// onCommit syncs as the ack mode requires before acknowledging. If that fails or the log is
// broken, the on-disk state is unknown and every append fails.
func (s *state) onCommit(g *gathered, overlapped func(*state) error) {
	switch {
	case len(g.written) == 0 || s.failed != nil:
	case s.sendsUnsynced():
		_ = s.syncWith(func() error { return overlapped(s) }) // the error is in s.failed, see below
	default:
		_ = s.onWritten() // as above
	}
	if g.sync && s.failed == nil && s.config.Ack != AckFsync {
		_ = s.sync() // as above
	}
	if s.failed != nil {
		g.err = s.failed
	}
	for _, c := range g.written {
		c.err = s.failed
	}
	for _, c := range g.repeats {
		c.err = g.err
	}
}
