package local

import (
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Marker is a control batch that ends a transaction.
type Marker struct {
	ProducerID       int64
	Epoch            int16
	CoordinatorEpoch int32
	Commit           bool
}

// Batch returns the marker as an unstamped batch.
func (m Marker) Batch(at time.Time) ([]byte, error) {
	// The key is version 0 and the type; the value is version 0 and the coordinator epoch.
	record := batch.Record{
		Timestamp: at.UnixMilli(), Key: make([]byte, 4),
		Value: binary.BigEndian.AppendUint32(make([]byte, 2), uint32(m.CoordinatorEpoch)),
	}
	if m.Commit {
		record.Key[3] = 1
	}
	return batch.Builder{
		ProducerID: m.ProducerID, ProducerEpoch: m.Epoch, BaseSequence: noSequence, Transactional: true, Control: true,
	}.Build([]batch.Record{record})
}

// IsCommit reports whether a control batch commits a transaction.
func IsCommit(b []byte) (bool, error) {
	m, err := readMarker(batch.NewDecoder(0), b)
	return m.ends && !m.abort, err
}

// ProducerState describes one producer of a partition.
type ProducerState struct {
	ID               int64
	Epoch            int16
	LastSequence     int32        // -1 if the epoch has no batch
	LastTimestamp    int64        // of the last batch or marker
	CoordinatorEpoch int32        // of the last marker, or -1
	OpenFrom         tiers.Offset // first offset of the open transaction, or NoOffset
	// Decided is set if the snapshot that the log started from has the outcome of the open
	// transaction. Committed is that outcome.
	Decided, Committed bool
}

// State returns the state of a producer. ok is false if the producer is unknown.
func (p *Producers) State(id int64) (s ProducerState, ok bool) {
	one := p.byID[id]
	if one == nil {
		return ProducerState{ID: id, LastSequence: noSequence, CoordinatorEpoch: -1, OpenFrom: tiers.NoOffset}, false
	}
	return ProducerState{
		ID: id, Epoch: one.epoch, LastSequence: one.lastSequence(), LastTimestamp: one.timestamp,
		CoordinatorEpoch: one.coordinatorEpoch, OpenFrom: one.txnFirst,
		Decided: one.outcome.kind != 0, Committed: one.outcome.kind == outcomeCommit,
	}, true
}

// Ended reports whether the producer's last marker belongs to the transaction with the given serial or
// a later one. A marker stores that serial, which counts modulo 2^31, as its coordinator epoch.
func (s ProducerState) Ended(serial int32) bool {
	return s.CoordinatorEpoch >= 0 && (s.CoordinatorEpoch-serial)&math.MaxInt32 < 1<<30
}

// Orphan returns a replacement for the lost marker of the open transaction. It aborts the transaction
// unless the outcome is known.
func (s ProducerState) Orphan() Marker {
	return Marker{ProducerID: s.ID, Epoch: s.Epoch, CoordinatorEpoch: s.CoordinatorEpoch, Commit: s.Committed}
}

// End records a marker at an offset, and returns the first offset of the transaction that it ends, or
// NoOffset. A Log does this itself for its own producers.
func (p *Producers) End(m Marker, at tiers.Offset, timestamp int64, now time.Time) (first tiers.Offset) {
	before, _ := p.State(m.ProducerID)
	b, _ := m.Batch(time.UnixMilli(timestamp)) // an uncompressed batch of one record is always valid
	h, _ := batch.Parse(b)
	h.BaseOffset = at
	p.apply(h, marker{ends: true, abort: !m.Commit, coordinatorEpoch: m.CoordinatorEpoch}, now)
	p.release(at + 1)
	return before.OpenFrom
}

// FirstUndecided returns the first offset of the oldest open transaction, but at most end.
func (p *Producers) FirstUndecided(end tiers.Offset) tiers.Offset { return p.firstUndecided(end) }

// AddOpen adds the open transactions of other that p lacks or has from a later offset, and reports whether there were
// any. Both states must be of the same offset.
func (p *Producers) AddOpen(other *Producers) (added bool) {
	for id, first := range other.open {
		if own, open := p.open[id]; open && own <= first {
			continue
		}
		if p.byID[id] == nil {
			p.byID[id] = new(*other.byID[id])
		}
		p.byID[id].txnFirst, p.open[id], added = first, first, true
	}
	return added
}

// Open returns the producers that have an open transaction, in order of their IDs.
func (p *Producers) Open() []ProducerState { return p.List(true) }

// List returns the producers, or only those with an open transaction, in order of their IDs.
func (p *Producers) List(onlyOpen bool) []ProducerState {
	ids := slices.Sorted(maps.Keys(p.open))
	if !onlyOpen {
		ids = slices.Sorted(maps.Keys(p.byID))
	}
	out := make([]ProducerState, len(ids))
	for i, id := range ids {
		out[i], _ = p.State(id)
	}
	return out
}

// endedTxn is a transaction whose marker may not be below the high watermark yet.
type endedTxn struct{ first, marker tiers.Offset }

// release forgets the ended transactions whose markers are below the high watermark.
func (p *Producers) release(highWatermark tiers.Offset) {
	for len(p.ended) > 0 && p.ended[0].marker < highWatermark {
		p.ended = p.ended[1:]
	}
}

// LastStable returns the last stable offset for a high watermark. A transaction holds it back until
// the marker is below the high watermark, because a new leader might otherwise lack the marker.
func (l *Log) LastStable(highWatermark tiers.Offset) tiers.Offset {
	l.prods.release(highWatermark)
	stable := l.prods.firstUndecided(highWatermark)
	for _, t := range l.prods.ended {
		stable = min(stable, t.first)
	}
	return stable
}

// outcome is how a transaction that is open in a snapshot ends later in the log.
//
// A segment is uploaded once its transactions have ended, but their markers can be in a segment
// that is only on disk. The snapshot that is uploaded with the segment therefore has the outcomes.
// Each is an extra entry before the producer's last one, with the kind in place of the sequence
// and the offset of the marker as the last offset. Kafka and earlier releases ignore such an entry.
type outcome struct {
	kind   int32 // 0 if the outcome is unknown
	marker tiers.Offset
	epoch  int32 // the marker's leader epoch plus one, in place of the offset delta; 0 if it is unknown
}

const (
	outcomeCommit int32 = -2
	outcomeAbort  int32 = -3
)

func (e snapshotEntry) isOutcome() bool {
	return e.lastSequence == outcomeCommit || e.lastSequence == outcomeAbort
}

// withOutcomes adds to the snapshot at offset at the outcomes that the log has after that offset.
// A transaction whose marker is unreadable keeps an unknown outcome.
func (s *Snapshot) withOutcomes(snapshot []byte, at tiers.Offset) ([]byte, error) {
	p := newProducers(s.place)
	if err := p.loadSnapshot(snapshot, s.now()); err != nil || len(p.open) == 0 {
		return snapshot, err
	}
	missing, d := maps.Clone(p.open), batch.NewDecoder(0)
	for i := s.floor(at); i < len(s.segs) && len(missing) > 0; i++ {
		seg := s.segs[i]
		_, end := seg.extent()
		err := seg.eachBatch(max(at, seg.base), end, func(w *walker, h batch.Header, pos int64) (bool, error) {
			if _, wanted := missing[h.ProducerID]; !wanted || !h.Control() {
				return true, nil
			}
			b, err := w.view(pos, h.Size())
			if err != nil {
				return false, err
			}
			m, err := readMarker(d, b)
			if err != nil || !batch.VerifyCRC(b) {
				return false, damage{pos, "the control batch is corrupt"}
			}
			if m.ends {
				p.byID[h.ProducerID].outcome = m.outcomeAt(h.BaseOffset, h.LeaderEpoch)
				delete(missing, h.ProducerID)
			}
			return len(missing) > 0, nil
		})
		if errors.As(err, new(damage)) {
			break // the next marker that is readable may belong to a later transaction
		}
		if err != nil {
			return nil, err
		}
	}
	return p.snapshot(), nil
}

// Outcome is how a transaction ends.
type Outcome struct {
	ProducerID int64
	Commit     bool
	Marker     tiers.Offset
}

// AddOutcomes completes the producer snapshot of f with outcomes whose markers the log may lack. They
// must belong to the transactions that are open at the end of f.
func (s *Snapshot) AddOutcomes(f *SegmentFiles, outcomes []Outcome) error {
	if len(outcomes) == 0 {
		return nil
	}
	p := newProducers(s.place)
	if err := p.loadSnapshot(f.Producers, s.now()); err != nil {
		return err
	}
	p.Decide(outcomes)
	f.Producers = p.snapshot()
	return nil
}

// Decide records the outcomes of open transactions, for the next snapshot.
func (p *Producers) Decide(outcomes []Outcome) {
	for _, o := range outcomes {
		if _, open := p.open[o.ProducerID]; open {
			p.byID[o.ProducerID].outcome = marker{abort: !o.Commit}.outcomeAt(o.Marker, tiers.NoEpoch)
		}
	}
}

// Undecide makes the outcomes of those producers unknown.
func (p *Producers) Undecide(outcomes []Outcome) {
	for _, o := range outcomes {
		if one := p.byID[o.ProducerID]; one != nil {
			one.outcome = outcome{}
		}
	}
}

// Outcomes returns the recorded outcomes of the open transactions.
func (p *Producers) Outcomes() (out []Outcome) {
	for _, s := range p.Open() {
		if s.Decided {
			out = append(out, Outcome{s.ID, s.Committed, p.byID[s.ID].outcome.marker})
		}
	}
	return out
}

// MarkerEpoch returns the leader epoch of the marker of one of the Outcomes, or NoEpoch if it was not recorded.
func (p *Producers) MarkerEpoch(o Outcome) tiers.LeaderEpoch {
	if one := p.byID[o.ProducerID]; one != nil {
		return tiers.LeaderEpoch(one.outcome.epoch - 1)
	}
	return tiers.NoEpoch
}

// Undecided returns the producers with an open transaction whose outcome is unknown.
func (p *Producers) Undecided() []ProducerState {
	return slices.DeleteFunc(p.Open(), func(s ProducerState) bool { return s.Decided })
}

func (m marker) outcomeAt(o tiers.Offset, epoch tiers.LeaderEpoch) outcome {
	if m.abort {
		return outcome{outcomeAbort, o, int32(epoch) + 1}
	}
	return outcome{outcomeCommit, o, int32(epoch) + 1}
}

// AbortedLater returns the transactions that are open in an uploaded producer snapshot and were
// aborted afterwards. Their LastStable is not set. An invalid snapshot has none.
func AbortedLater(snapshot []byte) (out []AbortedTxn) {
	entries, _ := decodeSnapshot(snapshot)
	for i, e := range entries {
		if e.lastSequence == outcomeAbort && i+1 < len(entries) && entries[i+1].id == e.id {
			out = append(out, AbortedTxn{ProducerID: e.id, First: entries[i+1].txnFirst, Last: e.lastOffset})
		}
	}
	return out
}

// HasOpen reports whether a producer snapshot has an open transaction that begins below an offset.
func HasOpen(snapshot []byte, below tiers.Offset) bool {
	entries, _ := decodeSnapshot(snapshot)
	return slices.ContainsFunc(entries, func(e snapshotEntry) bool { return 0 <= e.txnFirst && e.txnFirst < below })
}

// DecodeTxnIndex parses the content of a .txnindex file.
func DecodeTxnIndex(b []byte) ([]AbortedTxn, error) { return decodeTxnIndex(b) }

// HasTransactions reports whether a producer in a snapshot has a marker or an open transaction.
func HasTransactions(snapshot []byte) bool {
	entries, _ := decodeSnapshot(snapshot)
	return slices.ContainsFunc(entries, func(e snapshotEntry) bool { return e.coordinatorEpoch >= 0 || e.txnFirst >= 0 })
}
