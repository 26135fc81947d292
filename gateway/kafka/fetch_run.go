package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/fetchplan"
	"github.com/strandline-io/strandline/gateway/internal/relay"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
)

// pull is one partition of a fetch, with the records read so far. While a fetch waits for more, it
// keeps those records and continues after them, so that every byte is read once.
type pull struct {
	want    wanted
	log     fetchedLog
	dormant *dormant // set instead of log while the partition is dormant

	restored bool // see noteOriginal

	code      int16
	view      *partition.View // as of the last read; nil before the first
	readUnder *partition.View // of the last read that succeeded; a full response updates view without a read
	at        tiers.Offset    // next offset to read
	records   [][]byte
	tail      []byte // batches up to the log end that have no record for the consumer; see addTails
	size      int
	aborted   []aborted
	diverging *partition.EpochEnd
	beyond    *partition.Beyond // set only for a follower
	unsynced  bool              // as is this; see partition.Followed
	follower  *tiers.NodeID     // the replica that the consumer should fetch from instead

	rank      int64 // in the connection's line
	due       bool  // a read may find more records
	checked   bool  // a read has finished, so the request is known to be valid
	running   bool  // a read from the bucket is in progress
	oversized bool  // the next batch exceeded the last grant
	hadTurn   bool  // see fetchplan.Grant.Turn

	pointed             bool // leader and leaderEpoch are set
	leader, leaderEpoch int32
}

// aborted is an aborted transaction that a read_committed consumer must skip.
type aborted struct{ producer, first int64 }

// watermarks returns the log offsets that the response reports.
func (p *pull) watermarks() (high, start tiers.Offset) {
	if p.view == nil {
		return tiers.NoOffset, tiers.NoOffset
	}
	return p.view.HighWatermark, p.view.LogStart
}

// finished reports whether the partition needs no further reads.
func (p *pull) finished() bool { return p.code != codeNone || p.diverging != nil || p.log == nil }

// fetching is a Fetch in progress. The handler goroutine owns it.
//
// Local partitions are read in turn, and remote ones concurrently. Package fetchplan divides the response
// among them.
type fetching struct {
	srv      *Server
	gone     context.Context // ends when the client disconnects
	turns    *fetchTurns
	dormant  *dormantSet
	pulls    []*pull // in the order of the request, followed by those that woke during the wait
	order    []*pull // in the order of their turns
	iso      partition.Isolation
	version  int16
	hideTail bool // see failsOnEmptyBatches
	minBytes int
	maxBytes int
	deadline time.Time
	relayed  *relay.Fetch // the partitions that other nodes lead; nil if there are none
	zone     zone         // of the consumer's rack; nil until it is needed
	quota    fetchQuota

	slow     bool // the consumer is slow, or its rate is unknown
	size     int
	ready    bool // respond now: a partition has an error, or more records than were read
	expired  bool // the deadline has passed
	buffers  []buffer
	reserved int64

	colds        int  // running reads from the bucket
	promised     int  // response bytes reserved for those reads
	first        bool // one of those reads may return a batch above the limits
	coldDone     chan coldRead
	left         chan struct{} // closed when the fetch stops waiting for those reads
	wasted       bool          // see fetchplan.Fetch
	patientUntil time.Time     // zero before the first of those reads

	memoryCtx context.Context // limits a wait for memory
	hotCtx    context.Context
}

const (
	// minMemoryWait is the minimum time that a local read may wait for memory.
	minMemoryWait = 10 * time.Millisecond
	// maxAwaitedBytes limits a read that has to wait for memory.
	maxAwaitedBytes = 1 << 20
	// hotExtra is the additional time allowed for a read from local disk.
	hotExtra = time.Second
)

func (s *Server) newFetching(c *call, req *kmsg.FetchRequest, parts []wanted) *fetching {
	f := &fetching{
		srv: s, iso: partition.Isolation(req.IsolationLevel), version: req.Version, hideTail: failsOnEmptyBatches(req),
		maxBytes: min(max(int(req.MaxBytes), 0), s.lim.FetchMaxBytes, c.conn.pace.most()), slow: c.conn.pace.slow(),
		deadline: c.arrived.Add(s.fetchWait(req.MaxWaitMillis)),
		gone:     c.gone, turns: &c.conn.turns, dormant: &c.conn.dormant,
		coldDone: make(chan coldRead), left: make(chan struct{}),
		ready: len(parts) == 0 && !c.conn.dormant.incremental(), // for example, a request that only closes its session
	}
	if f.iso != partition.ReadCommitted {
		f.iso = partition.ReadUncommitted
	}
	f.minBytes = min(int(req.MinBytes), f.maxBytes)
	f.applyQuotas(c)
	block := make([]pull, len(parts))
	f.pulls = make([]*pull, 0, len(parts))
	for i, w := range parts {
		p := &block[i]
		p.want, p.at = w, w.offset
		f.pulls = append(f.pulls, p)
		if f.dormant.answer(p) {
			continue
		}
		if p.code = c.authorizeTopic(w.name, w.id); p.code == codeNone {
			p.code = f.noteOriginal(c, p)
		}
		if p.code == codeNone && (s.relay == nil || !f.route(c, p, req.Rack)) {
			p.log, p.code = s.locate(w)
		}
		f.ready = f.ready || p.code != codeNone
	}
	return f
}

// run reads until the response has enough data or the wait ends.
func (f *fetching) run(c *call) {
	if f.relayed != nil {
		f.relayed.Start(c.gone, f.deadline)
		defer f.relayed.Close()
	}
	var cancel, cancelMemory context.CancelFunc
	wait := max(time.Until(f.deadline), minMemoryWait)
	f.hotCtx, cancel = context.WithTimeout(c.gone, wait+hotExtra)
	defer cancel()
	f.memoryCtx, cancelMemory = context.WithTimeout(f.hotCtx, wait)
	defer cancelMemory()
	f.lineUp()
	defer f.endTurns()
	f.sweep()
	f.prefetch()
	c.usage.stopClock()
	f.expired = !time.Now().Before(f.deadline)
	if !f.responseDue() || f.colds > 0 {
		f.wait()
	}
	f.addTails()
	f.addStandIns()
}

// addTails adds the batches without records to the response. They move most consumers to the log
// end, but others fetch them again and again, so they must not end the wait (CMP-K12).
func (f *fetching) addTails() {
	for _, p := range f.pulls {
		if p.size > 0 || p.finished() {
			continue
		}
		if tail := f.fitting(p.tail); len(tail) > 0 {
			p.records, p.size, f.size = append(p.records, tail), len(tail), f.size+len(tail)
		}
	}
}

// wait repeatedly sleeps until a partition changes, and then reads it. It subscribes before
// reading, so that no change is missed.
func (f *fetching) wait() {
	news := make(chan struct{}, 1)
	for _, p := range f.pulls {
		if p.log != nil {
			defer p.log.Subscribe(news)()
		}
	}
	timer := time.NewTimer(time.Until(f.deadline))
	defer timer.Stop()
	for {
		for _, p := range f.addWoken() {
			defer p.log.Subscribe(news)()
		}
		now := time.Now() // before the sweep, so that no partition still yields when the fetch ends
		f.sweep()
		switch {
		case f.colds > 0 && now.Before(f.patientUntil):
			timer.Reset(time.Until(f.patientUntil))
		case f.responseDue():
			return
		default:
			timer.Reset(time.Until(f.deadline))
		}
		select {
		case <-news:
		case <-f.dormant.news:
		case <-timer.C:
		case r := <-f.coldDone:
			f.warmed(r)
		case r := <-f.turns.done:
			f.endLate(r)
		case <-f.srv.clients.draining.Done():
			return
		case <-f.gone.Done():
			return
		}
		f.expired = !time.Now().Before(f.deadline)
	}
}

// responseDue reports whether the response should go out once the fetch is no longer patient.
func (f *fetching) responseDue() bool {
	reading := f.colds > 0 || f.quota.needsBucket && len(f.turns.late) > 0
	return f.expired || f.ready || f.size > 0 && f.size >= f.minBytes || f.minBytes <= 0 && !reading
}

// fitting returns the whole batches of records that fit in the response. Another tier may have
// added an oversized batch in the meantime. Omitted batches remain cached for the next fetch.
func (f *fetching) fitting(records []byte) []byte {
	left := f.maxBytes - f.size
	if f.size == 0 || len(records) <= left {
		return records
	}
	f.ready = true
	n := 0
	for size := batchSize(records); size > 0 && n+size <= left; size = batchSize(records[n:]) {
		n += size
	}
	return records[:n]
}

// batchSize returns the size of the first batch, or 0 if it is incomplete.
func batchSize(records []byte) int {
	if len(records) < 12 {
		return 0
	}
	if n := int(int32(binary.BigEndian.Uint32(records[8:]))) + 12; n >= 27 && n <= len(records) {
		return n
	}
	return 0
}

// readHot reads a partition from local disk. If the response is full, it still reads once to detect
// errors.
func (f *fetching) readHot(p *pull, g fetchplan.Grant) {
	p.due = false
	if g.Bytes == 0 && !g.First && p.checked {
		return
	}
	if g.Bytes > 0 {
		if g.Bytes = f.reserve(g.Bytes); g.Bytes == 0 {
			p.due = f.colds > 0 // a remote read may release memory
			return
		}
	}
	f.bring(p, g, f.read(f.hotCtx, p.log, f.request(p, g)))
}

// readOutcome is the result of reading one partition.
type readOutcome struct {
	res      partition.ReadResult
	err      error
	buffers  []buffer
	reserved int64
}

// request returns the next read of a partition.
func (f *fetching) request(p *pull, g fetchplan.Grant) partition.ReadRequest {
	req := partition.ReadRequest{
		From: p.at, CurrentEpoch: p.want.current, FetchedEpoch: p.fetchedEpoch(), MaxBytes: g.Bytes, MinOne: g.First,
		Isolation: f.iso, HideEmptyTail: f.hideTail,
	}
	if p.size > 0 {
		req.FetchedEpoch = tiers.NoEpoch // the epoch applied only to the initial fetch offset
	}
	return req
}

// read performs a request whose bytes are reserved. It may be called on another goroutine.
func (f *fetching) read(ctx context.Context, log fetchedLog, req partition.ReadRequest) readOutcome {
	out := readOutcome{reserved: int64(req.MaxBytes)}
	req.Alloc = func(n int) []byte {
		b := f.srv.buffers.get(n)
		out.buffers = append(out.buffers, b)
		return b.bytes()
	}
	out.res, out.err = log.Read(ctx, req)
	out.reserved = f.reconcile(out.reserved, out.buffers)
	return out
}

// reconcile adjusts the reservation to the memory that was allocated. A single oversized batch may
// exceed the budget, because it must be delivered.
func (f *fetching) reconcile(reserved int64, bs []buffer) int64 {
	used := int64(0)
	for _, b := range bs {
		used += int64(cap(b.bytes()))
	}
	if used < reserved {
		f.srv.responses.free(reserved-used, f.slow)
		return used
	}
	if f.srv.responses.try(used-reserved, f.slow) {
		return used
	}
	return reserved
}

// bring adds what was read to the response.
func (f *fetching) bring(p *pull, g fetchplan.Grant, r readOutcome) {
	p.checked, p.due = true, false
	f.buffers = append(f.buffers, r.buffers...)
	f.reserved += r.reserved
	if r.res.Remote {
		f.quota.bucketRead += len(r.res.Records)
	}
	if r.res.View != nil {
		if had := p.size > 0; f.otherHistory(p, r.res.View) && had {
			return // the read continued a purged history; the change triggers another read
		}
		p.view = r.res.View
	}
	if r.err != nil {
		f.fail(p, r.err)
		return
	}
	p.readUnder, p.diverging = r.res.View, r.res.Diverging
	f.ready = f.ready || p.diverging != nil
	for _, t := range r.res.Aborted {
		p.abort(aborted{t.ProducerID, int64(t.First)})
	}
	p.oversized = len(r.res.Records) == 0 && !g.First && p.at < f.readable(p)
	p.due = p.oversized // it may still become the first
	p.tail = nil
	if p.size == 0 && !batch.HasRecordFrom(r.res.Records, p.at) {
		p.tail = r.res.Records
		return
	}
	if g.First && f.size > 0 && f.size+batchSize(r.res.Records) > f.maxBytes {
		f.displace()
	}
	records := f.fitting(r.res.Records)
	if n := len(records); n > 0 {
		p.records = append(p.records, records)
		p.size += n
		f.size += n
		p.hadTurn = p.hadTurn || g.Turn
		p.at = nextAfter(records, p.at)
		f.ready = f.ready || p.at < f.readable(p)
	}
}

// readable returns the end of the consumer's readable range. A fetch waits only there, because one
// remote read may return less than min_bytes.
func (f *fetching) readable(p *pull) tiers.Offset {
	switch {
	case p.view == nil:
		return tiers.NoOffset
	case f.iso == partition.ReadCommitted:
		return p.view.LastStable
	}
	return p.view.HighWatermark
}

// otherHistory discards the records read so far if the log's history has changed.
func (f *fetching) otherHistory(p *pull, v *partition.View) bool {
	if p.view == nil || p.view.History == v.History && p.view.Epoch == v.Epoch {
		return false
	}
	f.discard(p)
	return true
}

// discard removes a partition's records from the response.
func (f *fetching) discard(p *pull) {
	f.size -= p.size
	p.records, p.tail, p.size, p.aborted, p.at = nil, nil, 0, nil, p.want.offset
}

// fail completes a partition with an error, unless it already has records. Those are sent now, and
// the next fetch gets the error. A timeout is not an error.
func (f *fetching) fail(p *pull, err error) {
	code := codeOf(err)
	switch {
	case p.size > 0:
		f.ready = true
	case code == codeTimedOut:
	default:
		p.code, f.ready = code, true
	}
}

// recheck drops records that may no longer be served (R17), because a fetch may wait a long time
// for some partitions after it has read others.
func (f *fetching) recheck() {
	for _, p := range f.pulls {
		if p.size == 0 {
			continue
		}
		// A deleted topic's log stays open for its upload, and can still get a write that the trash will lack. A
		// consumer that had read it would be out of range after an undo.
		if _, code := f.srv.locate(p.want); code == codeUnknownPartition || code == codeUnknownTopicID ||
			code == codeInconsistentTopicID {
			p.records, p.size, p.aborted, p.code = nil, 0, nil, code
		} else if err := p.log.Stands(p.view, p.want.offset, p.want.current); err != nil {
			p.records, p.size, p.aborted = nil, 0, nil
			if !errors.Is(err, relay.ErrRewritten) { // then the consumer simply fetches again
				p.code = codeOf(err)
			}
		}
	}
}

// reauthorize drops the records of topics to which the client lost access while it waited.
func (f *fetching) reauthorize(c *call) {
	for _, p := range f.pulls {
		if p.size == 0 {
			continue
		}
		if denied := c.authorizeTopic(p.want.name, p.want.id); denied != codeNone {
			*p = pull{want: p.want, code: denied}
		}
	}
}

// abort adds an aborted transaction once.
func (p *pull) abort(t aborted) {
	if slices.Contains(p.aborted, t) {
		return
	}
	p.aborted = append(p.aborted, t)
}

// nextAfter returns the offset after the last complete batch.
func nextAfter(records []byte, at tiers.Offset) tiers.Offset {
	for n := batchSize(records); n > 0; n = batchSize(records) {
		base := int64(binary.BigEndian.Uint64(records))
		at = tiers.Offset(base + int64(int32(binary.BigEndian.Uint32(records[23:]))) + 1)
		records = records[n:]
	}
	return at
}

// reserve takes up to n bytes of the response budget. To avoid deadlock, only a fetch that holds
// nothing waits.
func (f *fetching) reserve(n int) int {
	n = min(n, f.srv.lim.InFlightResponseBytes)
	if f.slow {
		n = min(n, int(f.srv.responses.most))
	}
	if f.srv.responses.try(int64(n), f.slow) {
		return n
	}
	if f.reserved > 0 || f.colds > 0 {
		return 0
	}
	n = min(n, maxAwaitedBytes)
	if f.srv.responses.take(f.memoryCtx, int64(n), f.slow) != nil {
		return 0
	}
	return n
}

// release frees the response's memory.
func (f *fetching) release() {
	for _, b := range f.buffers {
		f.srv.buffers.put(b)
	}
	f.srv.responses.free(f.reserved, f.slow)
	f.buffers, f.reserved = nil, 0
}
