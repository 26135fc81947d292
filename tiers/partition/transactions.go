package partition

// The leader's part of Kafka transactions.
//
// The coordinator numbers the transactions of a producer, and a marker stores that serial in its
// coordinator epoch field. Once the coordinator lists a partition in a transaction, it delivers the
// transaction's marker there before the next transaction can begin. The serial of the producer's last
// marker therefore decides both races without another call to the coordinator: a batch that lost the
// race with its marker is rejected, and a repeated marker cannot end a later transaction.
//
// That fails if the log loses a marker, because batches do not carry the serial. The coordinator
// therefore also bounds each transaction's position in the log, by leader epoch and offset. Positions
// only rise, even across an unclean election, so an open transaction outside the bounds is another one.

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// Transaction identifies a transaction in which the coordinator has listed a partition.
type Transaction struct {
	ProducerID int64
	Epoch      int16             // of the transaction's batches
	Serial     int32             // counts the producer's transactions, modulo 2^31
	JoinedIn   tiers.LeaderEpoch // the partition's leader epoch when it was listed
	// JoinedAt is the end of the producer's last abort marker if that was written in JoinedIn, and
	// otherwise zero.
	JoinedAt tiers.Offset
	// Before, unless it is zero, is above the leader epochs of all batches of the transaction.
	Before tiers.LeaderEpoch
}

// place compares the open transaction of p with t. The result is negative if it is an earlier one, and
// positive if it is a later one.
func (t Transaction) place(p ProducerState, l tiers.Lineage) int {
	if p.Decided || p.Epoch != t.Epoch {
		return cmp.Or(cmp.Compare(p.Epoch, t.Epoch), -1)
	}
	if len(l) == 0 {
		return 0
	}
	first := max(p.OpenFrom, l[0].Start) // a trim may have passed it
	switch began := l.EpochFor(first); {
	case began < t.JoinedIn || began == t.JoinedIn && first < t.JoinedAt:
		return -1
	case t.Before > 0 && began >= t.Before:
		return 1
	}
	return 0
}

// Marker ends a transaction in one partition.
type Marker struct {
	Transaction
	Commit bool
	Fence  bool // raise the producer's epoch, which rejects its later batches
}

// Written returns the content of the control batch.
func (m Marker) Written() local.Marker {
	if m.Fence {
		m.Epoch++
	}
	return local.Marker{ProducerID: m.ProducerID, Epoch: m.Epoch, CoordinatorEpoch: m.Serial, Commit: m.Commit}
}

// ProducerState describes one producer of a partition.
type ProducerState = local.ProducerState

// openTransactions holds the transactions that this owner has appended to and not ended. The loop
// writes it, and the callers of Append read it.
type openTransactions struct {
	mu   sync.Mutex
	byID map[int64]Transaction
}

func (o *openTransactions) put(t Transaction) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byID == nil {
		o.byID = map[int64]Transaction{}
	}
	o.byID[t.ProducerID] = t
}

func (o *openTransactions) remove(producer int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.byID, producer)
}

// OpenTransaction returns the transaction for a producer's next batch, if an earlier batch has
// established it. Otherwise the caller must ask the coordinator.
func (o *Owner) OpenTransaction(producer int64, epoch int16) (t Transaction, ok bool) {
	o.transactions.mu.Lock()
	defer o.transactions.mu.Unlock()
	t, ok = o.transactions.byID[producer]
	return t, ok && t.Epoch == epoch
}

// check validates the batch of r, and that it may be appended under r.Transaction.
func (o *Owner) check(ctx context.Context, r *AppendRequest, now time.Time) (batch.Header, error) {
	rules := o.rules()
	rules.Transactional = r.Transaction != nil
	h, err := rules.Check(ctx, o.deps.Disk, &r.Batch, r.AllowZstd, now)
	return h, cmp.Or(err, o.checkTransaction(r.Transaction, h))
}

func (o *Owner) checkTransaction(t *Transaction, h batch.Header) error {
	switch {
	case t == nil:
	case !h.Transactional() || h.ProducerID != t.ProducerID || h.ProducerEpoch != t.Epoch:
		return tiers.E(tiers.InvalidRequest, "append", o.place, "the batch does not belong to the given transaction")
	case o.wal == nil && t.JoinedIn > o.id.Epoch: // the next leader would take the batch for an orphan's
		return tiers.E(tiers.NotLeader, "append", o.place, "the partition has moved on to leader epoch %d", t.JoinedIn)
	}
	return nil
}

// StartMarker queues a marker, which is acknowledged like a batch with acks=all. A marker that the
// log already has is not appended again. If it returns no error, the caller must call Wait once.
func (o *Owner) StartMarker(ctx context.Context, m Marker) (*PendingAppend, error) {
	const op = "end transaction"
	if err := cmp.Or(o.checkOpen(op), o.suspended()); err != nil {
		return nil, err
	}
	if o.wal != nil {
		return nil, tiers.E(tiers.InvalidRequest, op, o.place, "the partition is object-first")
	}
	p := &PendingAppend{owner: o, began: o.deps.Now()}
	c := &p.call
	var err error
	if c.data, c.header, err = markerBatch(m.Written(), p.began); err != nil {
		return nil, err
	}
	c.all, c.done, c.txn, c.abort = true, make(chan struct{}), &m.Transaction, !m.Commit
	if err := o.enqueue(ctx, c); err != nil {
		return nil, err
	}
	return p, nil
}

func markerBatch(m local.Marker, now time.Time) ([]byte, batch.Header, error) {
	b, err := m.Batch(now)
	if err != nil {
		return nil, batch.Header{}, err
	}
	h, err := batch.Parse(b)
	return b, h, err
}

// onMarker appends a marker unless the log has it. It writes the marker at once, so that the
// producer state is current for the other calls of the step.
func (s *state) onMarker(g *gathered, c *appendCall) {
	s.onWrite(g)
	p, _ := s.local.Producers().State(c.txn.ProducerID)
	g.sync = g.sync || c.abort // the log must not shrink below the next transaction's JoinedAt
	later := p.OpenFrom != tiers.NoOffset && c.txn.place(p, s.local.Lineage()) > 0
	if p.Ended(c.txn.Serial) || later { // the original is somewhere below the log end, or lost
		c.result = AppendResult{Base: g.next - 1, AppendTime: -1, LogStart: s.authority().Start}
		g.repeats = append(g.repeats, c)
		return
	}
	if s.endIfOrphaned(g, p, *c.txn); g.err != nil {
		c.err = g.err
		return
	}
	s.onAdd(g, c)
	s.onWrite(g)
	s.transactions.remove(p.ID)
}

// admitTransactional returns an error unless the transaction of a new batch is still open.
func (s *state) admitTransactional(g *gathered, t Transaction) error {
	p, _ := s.local.Producers().State(t.ProducerID)
	if p.Ended(t.Serial) {
		return tiers.E(tiers.InvalidTxnState, "append", s.place,
			"the transaction of producer %d ended before the batch arrived", t.ProducerID)
	}
	if s.endIfOrphaned(g, p, t); g.err == nil {
		s.transactions.put(t)
	}
	return g.err
}

// endIfOrphaned ends the producer's open transaction if it is older than t. Its marker was lost with
// the tail of the log, and its records must not share the outcome of t.
func (s *state) endIfOrphaned(g *gathered, p ProducerState, t Transaction) {
	if p.OpenFrom == tiers.NoOffset || g.err != nil || t.place(p, s.local.Lineage()) >= 0 {
		return
	}
	if s.onWrite(g); g.err != nil {
		return
	}
	if err := s.endOrphan(p); err != nil {
		g.err = s.diskFailed("append", err)
	}
	g.next = s.local.LogEnd()
}

// endOrphan ends a transaction whose marker will never arrive. It aborts the transaction unless the
// bucket had its outcome.
func (s *state) endOrphan(p ProducerState) error { return s.endOrphanIn(p, s.id.Epoch) }

// endOrphanIn is endOrphan for a marker that belongs to the given leader epoch.
func (s *state) endOrphanIn(p ProducerState, epoch tiers.LeaderEpoch) error {
	b, _, err := markerBatch(p.Orphan(), s.now())
	if err != nil {
		return err
	}
	batch.Stamp(b, s.local.LogEnd(), epoch)
	if err := s.appendStamped(b); err != nil {
		return err
	}
	s.transactions.remove(p.ID)
	if p.Decided {
		s.log.Info("restored a transaction marker from the bucket",
			"producer_id", p.ID, "first_offset", p.OpenFrom, "committed", p.Committed)
	} else {
		s.log.Warn("aborted a transaction that the coordinator does not know",
			"producer_id", p.ID, "first_offset", p.OpenFrom)
	}
	return s.local.Sync()
}

// adoptOutcomes takes the outcomes from an upload that ends where the local log does, like a log that begins there.
// Readers rely on that: see plan.MarkerVerdict.
func (s *state) adoptOutcomes(o opening) error {
	log, end := s.authority().Whole(), s.local.LogEnd()
	if len(s.local.Producers().Undecided()) == 0 {
		return nil
	}
	if last, _ := s.index().Find(end-1, log); last.Segment.End != end {
		return nil
	}
	uploaded, err := s.producersBefore(o, log, end)
	if err == nil {
		s.local.Producers().Decide(uploaded.Outcomes())
	}
	return err
}

// restoreMarkers ends the open transactions whose outcome came from the bucket. While the disk is
// full, they are left to EndOrphan.
func (s *state) restoreMarkers() error {
	for _, p := range s.local.Producers().Open() {
		if !p.Decided {
			continue
		}
		if err := s.endOrphan(p); err != nil && !errors.Is(err, local.ErrFull) {
			return tiers.E(tiers.StorageFailed, "open", s.place, "restore a transaction marker: %w", err)
		}
	}
	return nil
}

// endLostTransactions ends the open transactions of the local log, which the lost offsets of an epoch
// below end follow. Their markers may have been among those offsets.
func (s *state) endLostTransactions(end tiers.Offset, epoch tiers.LeaderEpoch) error {
	for _, p := range s.local.Producers().Open() {
		if s.local.LogEnd() < end {
			if err := s.endOrphanIn(p, epoch); err != nil {
				return err
			}
		}
	}
	return nil
}

// AwaitMarkers waits until the View of an object-first partition includes the markers that are
// visible in this node's WAL. They are committed even if the owner fails or is replaced meanwhile.
func (o *Owner) AwaitMarkers(ctx context.Context) {
	if o.wal != nil && o.wal.Status().End > o.View().LogEnd {
		_ = o.do(ctx, "end transaction", func(*state) {}) // any step publishes the WAL's end
	}
}

// Producers returns the producers of a classic partition, or only those with an open transaction.
func (o *Owner) Producers(ctx context.Context, onlyOpen bool) ([]ProducerState, error) {
	const op = "describe producers"
	return query(ctx, o, op, func(s *state) ([]ProducerState, error) {
		if err := s.checkLeader(op); err != nil {
			return nil, err
		}
		return s.local.Producers().List(onlyOpen), nil
	})
}

// EndOrphan ends a transaction that Producers returned, and reports whether it was still open.
// After that call, the caller must have seen that no transaction of the producer lists the partition.
func (o *Owner) EndOrphan(ctx context.Context, seen ProducerState) (ended bool, _ error) {
	const op = "end transaction"
	return query(ctx, o, op, func(s *state) (bool, error) {
		p, _ := s.local.Producers().State(seen.ID)
		err := cmp.Or(s.checkOpen(), s.checkLeader(op))
		if err != nil || s.sealed() || p.OpenFrom == tiers.NoOffset || p.OpenFrom != seen.OpenFrom {
			return false, err
		}
		if err := s.endOrphan(p); err != nil {
			return false, s.diskFailed("append", err)
		}
		return true, nil
	})
}
