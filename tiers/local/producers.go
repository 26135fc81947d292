package local

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// keptBatches is how many batches are tracked per producer. A producer may have that many in flight
// and retry any of them.
const keptBatches = 5

// noSequence stands for the sequence of a producer without batches.
const noSequence int32 = -1

// Producers is a partition's producer state: for each producer ID, its epoch, last five batches and
// open transaction. Only the owner of the log may use it.
type Producers struct {
	place string
	byID  map[int64]*producer
	open  map[int64]tiers.Offset // first offset of the open transaction, by producer id
	ended []endedTxn             // in the order of their markers
}

// producer is the state of one producer ID.
type producer struct {
	epoch            int16
	coordinatorEpoch int32
	timestamp        int64        // newest of its last batch or marker
	txnFirst         tiers.Offset // NoOffset: no open transaction
	outcome          outcome      // of the open transaction, if a snapshot had it
	seen             time.Time    // when it last wrote, or was read from disk
	// whole is set if this epoch's batches were seen from sequence 0 on, so that any sequence below
	// the last one is known to be in the log.
	whole   bool
	batches [keptBatches]producerBatch
	n       int
}

type producerBatch struct {
	lastSequence int32
	last         tiers.Offset // below 0: purged, -n if n purges ago
	delta        int32        // number of records minus one
	timestamp    int64
}

func (b producerBatch) firstSequence() int32 { return wrap(int64(b.lastSequence) - int64(b.delta)) }
func (b producerBatch) base() tiers.Offset   { return b.last - tiers.Offset(b.delta) }

// wrap reduces a sequence number to [0, 2^31), so that 0 follows the largest.
func wrap(s int64) int32 { return int32(s & math.MaxInt32) }

func newProducers(place string) *Producers {
	return &Producers{place: place, byID: map[int64]*producer{}, open: map[int64]tiers.Offset{}}
}

// Check reports whether a client's batch may be appended. If the batch was appended before,
// duplicate is true and base is its original offset. The error kinds are InvalidProducerEpoch,
// OutOfOrderSequence, DuplicateSequence, and InvalidRecord for a non-transactional batch during an
// open transaction. A batch without a producer ID always passes. pending holds the headers of
// batches that will be appended first.
//
// Retrying a batch from before a purge is also a DuplicateSequence if the producer has written
// later batches since.
//
// As in Kafka, an unknown producer may begin with any sequence:
// its records may have been removed by retention.
func (p *Producers) Check(h batch.Header, pending []batch.Header) (base tiers.Offset, duplicate bool, err error) {
	if h.ProducerID < 0 {
		return 0, false, nil
	}
	var now producer
	known := p.byID[h.ProducerID]
	if known != nil {
		now = *known
	}
	for _, q := range pending {
		if q.ProducerID != h.ProducerID {
			continue
		}
		if known == nil {
			now, known = producer{txnFirst: tiers.NoOffset}, &now
		}
		now.expect(q)
	}
	if known == nil {
		return 0, false, nil
	}
	switch i := now.find(h); {
	case i < 0:
		return 0, false, now.check(h, p.place)
	case now.batches[i].last >= 0:
		return now.batches[i].base(), true, nil
	case now.wroteAfterPurge(i):
		return 0, false, tiers.E(tiers.DuplicateSequence, "check producer", p.place,
			"the batch is a duplicate: producer %d wrote sequence numbers %d to %d before the partition was purged, and has written later ones since", h.ProducerID, h.BaseSequence, h.LastSequence())
	}
	return 0, false, nil // purged before the producer saw the response: append it again
}

// wroteAfterPurge reports whether a later batch was written after batch i was purged.
func (p *producer) wroteAfterPurge(i int) bool {
	return slices.ContainsFunc(p.batches[i+1:p.n], func(b producerBatch) bool { return b.last > p.batches[i].last })
}

// find returns the index of the remembered batch with exactly these sequences, else -1.
func (p *producer) find(h batch.Header) int {
	if h.ProducerEpoch != p.epoch {
		return -1
	}
	return slices.IndexFunc(p.batches[:p.n], func(b producerBatch) bool {
		return b.firstSequence() == h.BaseSequence && b.lastSequence == h.LastSequence()
	})
}

// check is Kafka's ProducerAppendInfo for data batches of clients.
func (p *producer) check(h batch.Header, place string) error {
	const op = "check producer"
	last := p.lastSequence()
	switch {
	case h.ProducerEpoch < p.epoch:
		return tiers.E(tiers.InvalidProducerEpoch, op, place, "producer %d sent epoch %d, but its current epoch is %d: a newer producer took over", h.ProducerID, h.ProducerEpoch, p.epoch)
	case p.txnFirst != tiers.NoOffset && !h.Transactional():
		return tiers.E(tiers.InvalidRecord, op, place, "producer %d sent a non-transactional batch while its transaction from offset %d is open", h.ProducerID, p.txnFirst)
	case h.ProducerEpoch > p.epoch && h.BaseSequence != 0:
		return tiers.E(tiers.OutOfOrderSequence, op, place, "producer %d began epoch %d with sequence %d, expected 0", h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	case h.ProducerEpoch > p.epoch || h.BaseSequence == p.nextSequence():
		return nil
	case p.alreadyWritten(h):
		return tiers.E(tiers.DuplicateSequence, op, place, "producer %d already wrote sequence numbers %d to %d; its last sequence number is %d", h.ProducerID, h.BaseSequence, h.LastSequence(), last)
	}
	return tiers.E(tiers.OutOfOrderSequence, op, place, "producer %d sent sequence %d, expected %d after %d", h.ProducerID, h.BaseSequence, p.nextSequence(), last)
}

func (p *producer) lastSequence() int32 {
	if p.n == 0 {
		return noSequence
	}
	return p.batches[p.n-1].lastSequence
}

// nextSequence returns the expected sequence number. It is 0 after the largest sequence, and for a
// producer that has written only a marker.
func (p *producer) nextSequence() int32 { return wrap(int64(p.lastSequence()) + 1) }

// alreadyWritten reports whether the sequences of h are known to be in the log. Sequences wrap
// around, so those more than half the range below the last one may be new.
func (p *producer) alreadyWritten(h batch.Header) bool {
	first, last := h.BaseSequence, h.LastSequence()
	return p.whole && first <= last && last <= p.lastSequence() && p.lastSequence()-first < math.MaxInt32/2
}

// add records an appended data batch.
func (p *producer) add(h batch.Header) {
	p.setEpoch(h.ProducerEpoch)
	if i := p.find(h); i >= 0 { // a retry after a purge also replaces the later batches
		p.n = i
	}
	if p.n == 0 {
		p.whole = h.BaseSequence == 0
	}
	if p.n == keptBatches {
		copy(p.batches[:], p.batches[1:])
		p.n--
	}
	p.batches[p.n] = producerBatch{h.LastSequence(), h.Last(), h.LastOffsetDelta, h.MaxTimestamp}
	p.n++
	p.timestamp = h.MaxTimestamp
	if h.Transactional() && p.txnFirst == tiers.NoOffset {
		p.txnFirst = h.BaseOffset
	}
}

// expect applies a batch that is about to be appended.
func (p *producer) expect(h batch.Header) {
	if !h.Control() {
		p.add(h)
		return
	}
	p.setEpoch(h.ProducerEpoch)
	p.txnFirst = tiers.NoOffset
}

// setEpoch switches to a producer epoch and drops the batches of any other.
func (p *producer) setEpoch(epoch int16) {
	if epoch != p.epoch {
		p.epoch, p.n = epoch, 0
	}
}

// marker is the record of a control batch that ends a transaction.
type marker struct {
	ends             bool // the record is a commit or abort marker
	abort            bool
	coordinatorEpoch int32
}

// readMarker reads the record of a control batch. Other control records, and batches emptied by
// compaction, end no transaction.
func readMarker(d *batch.Decoder, b []byte) (m marker, err error) {
	be := binary.BigEndian
	err = d.Records(b, func(r batch.Record) bool {
		if len(r.Key) < 4 || len(r.Value) < 6 { // version and type; version and coordinator epoch
			return false
		}
		kind := be.Uint16(r.Key[2:])
		m = marker{ends: kind <= 1, abort: kind == 0, coordinatorEpoch: int32(be.Uint32(r.Value[2:]))}
		return false
	})
	return m, err
}

// apply updates the state with a batch of the log. If the batch aborts a transaction, apply returns
// the entry for the transaction index.
func (p *Producers) apply(h batch.Header, m marker, now time.Time) (aborted AbortedTxn, ok bool) {
	if h.ProducerID < 0 || h.Control() && !m.ends {
		return AbortedTxn{}, false
	}
	one := p.byID[h.ProducerID]
	if one == nil {
		one = &producer{epoch: h.ProducerEpoch, coordinatorEpoch: -1, txnFirst: tiers.NoOffset}
		p.byID[h.ProducerID] = one
	}
	one.seen = now
	if !h.Control() {
		one.add(h)
		if one.txnFirst != tiers.NoOffset {
			p.open[h.ProducerID] = one.txnFirst
		}
		return AbortedTxn{}, false
	}
	first := one.txnFirst
	delete(p.open, h.ProducerID)
	one.setEpoch(h.ProducerEpoch)
	one.coordinatorEpoch, one.timestamp, one.txnFirst = m.coordinatorEpoch, h.MaxTimestamp, tiers.NoOffset
	if one.outcome = (outcome{}); first != tiers.NoOffset {
		p.ended = append(p.ended, endedTxn{first, h.BaseOffset})
	}
	if first == tiers.NoOffset || !m.abort {
		return AbortedTxn{}, false
	}
	return AbortedTxn{h.ProducerID, first, h.BaseOffset, p.firstUndecided(h.BaseOffset + 1)}, true
}

// purged drops all offsets but keeps each producer's next sequence, because in-flight batches may
// arrive out of order after a purge (H10).
func (p *Producers) purged() {
	clear(p.open)
	p.ended = nil
	for _, one := range p.byID {
		one.txnFirst, one.outcome = tiers.NoOffset, outcome{}
		for i := range one.batches[:one.n] {
			one.batches[i].last = min(one.batches[i].last, 0) - 1
		}
	}
}

// firstUndecided returns the first offset of the oldest open transaction, or end if there is none.
func (p *Producers) firstUndecided(end tiers.Offset) tiers.Offset {
	for _, first := range p.open {
		end = min(end, first)
	}
	return end
}

// HasTransactions reports whether a known producer has begun or ended a transaction.
func (p *Producers) HasTransactions() bool {
	for _, one := range p.byID {
		if one.txnFirst != tiers.NoOffset || one.coordinatorEpoch >= 0 {
			return true
		}
	}
	return false
}

// Expire removes producers idle since before and returns their number. Producers with an open
// transaction are kept. A restart resets the idle time.
func (p *Producers) Expire(before time.Time) int {
	n := len(p.byID)
	maps.DeleteFunc(p.byID, func(_ int64, one *producer) bool {
		return one.txnFirst == tiers.NoOffset && one.seen.Before(before)
	})
	return n - len(p.byID)
}

// Len returns the number of tracked producers.
func (p *Producers) Len() int { return len(p.byID) }

// producerExpiry is the default of Config.ProducerExpiry, as for Kafka's producer.id.expiration.ms.
const producerExpiry = 24 * time.Hour

// ExpireProducers removes producers idle for Config.ProducerExpiry and returns their number. It
// runs before every snapshot, so snapshots never restore expired producers.
func (l *Log) ExpireProducers() int {
	after := l.o.Config.ProducerExpiry
	if after <= 0 {
		after = producerExpiry
	}
	return l.prods.Expire(l.o.Now().Add(-after))
}

// snapshot encodes the state as a .snapshot file, ordered by producer ID.
func (p *Producers) snapshot() []byte {
	var entries []snapshotEntry
	for _, id := range slices.Sorted(maps.Keys(p.byID)) {
		one := p.byID[id]
		e := snapshotEntry{id: id, epoch: one.epoch, coordinatorEpoch: one.coordinatorEpoch, txnFirst: tiers.NoOffset}
		for _, b := range one.batches[:max(one.n, 1)-1] {
			e.lastSequence, e.lastOffset, e.offsetDelta, e.timestamp = b.lastSequence, b.last, b.delta, b.timestamp
			entries = append(entries, e)
		}
		if one.outcome.kind != 0 {
			e.lastSequence, e.lastOffset, e.offsetDelta = one.outcome.kind, one.outcome.marker, one.outcome.epoch
			entries = append(entries, e)
		}
		e.lastSequence, e.lastOffset, e.offsetDelta = noSequence, tiers.NoOffset, 0
		if one.n > 0 {
			b := one.batches[one.n-1]
			e.lastSequence, e.lastOffset, e.offsetDelta = b.lastSequence, b.last, b.delta
		}
		e.timestamp, e.txnFirst = one.timestamp, one.txnFirst
		entries = append(entries, e)
	}
	return encodeSnapshot(entries)
}

// loadSnapshot replaces the state by that of a .snapshot file.
func (p *Producers) loadSnapshot(b []byte, now time.Time) error {
	entries, err := decodeSnapshot(b)
	if err != nil {
		return err
	}
	p.byID, p.open, p.ended = make(map[int64]*producer, len(entries)), map[int64]tiers.Offset{}, nil
	for _, e := range entries {
		one := p.byID[e.id]
		if one == nil || one.epoch != e.epoch {
			one = &producer{epoch: e.epoch, seen: now}
			p.byID[e.id] = one
		}
		one.coordinatorEpoch, one.timestamp, one.txnFirst = e.coordinatorEpoch, e.timestamp, max(e.txnFirst, tiers.NoOffset)
		if one.txnFirst != tiers.NoOffset {
			p.open[e.id] = one.txnFirst
		}
		if e.isOutcome() {
			one.outcome = outcome{e.lastSequence, e.lastOffset, e.offsetDelta}
		}
		if e.lastSequence < 0 {
			continue
		}
		if one.n == keptBatches {
			copy(one.batches[:], one.batches[1:])
			one.n--
		}
		one.batches[one.n] = producerBatch{e.lastSequence, e.lastOffset, e.offsetDelta, e.timestamp}
		one.n++
		one.whole = one.n == 1 && one.batches[0].firstSequence() == 0 || one.n > 1 && one.whole
	}
	return nil
}
