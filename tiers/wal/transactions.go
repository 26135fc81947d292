package wal

import (
	"context"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// One entry ends a transaction in all its partitions and commits its group offsets, so a rebuild finds
// all of that or none. A marker takes one offset and needs no object: readers build the control batch
// from the index, and every node builds the same bytes.

// markerSize is the size of a marker's control batch.
const markerSize = batch.HeaderSize + 17

// marker is a transaction marker in a partition's WAL.
type marker struct {
	local.Marker
	offset    tiers.Offset
	timestamp int64
	first     tiers.Offset // of the transaction, or NoOffset if it wrote nothing; derived by apply
}

func (m *marker) layout(c *codec) {
	commit := 0
	if m.Commit {
		commit = 1
	}
	varint(c, &m.offset)
	varint(c, &m.timestamp, &m.ProducerID)
	varint(c, &m.Epoch)
	varint(c, &m.CoordinatorEpoch)
	if varint(c, &commit); c.decoding {
		m.Commit = commit != 0
	}
	c.require(c.extended && m.offset >= 0 && m.offset+1 > 0 && m.ProducerID >= 0, "marker")
}

// storedMarkerLayout is for checkpoints, which do not have the batches that first is derived from.
func storedMarkerLayout(c *codec, m *marker) {
	m.layout(c)
	varint(c, &m.first)
}

// build fills dst with the stamped control batch.
func (m *marker) build(dst []byte, epoch tiers.LeaderEpoch) error {
	b, err := m.Batch(time.UnixMilli(m.timestamp))
	if err == nil {
		copy(dst, b)
		batch.Stamp(dst, m.offset, epoch)
	}
	return err
}

// mark appends a marker.
func (l *logState) mark(m marker, seq int64, now time.Time) {
	l.lose(m.offset, seq)
	m.first = l.producers.End(m.Marker, m.offset, m.timestamp, now)
	l.markers = append(l.markers, m)
	l.add(extent{base: m.offset, next: m.offset + 1, maxTimestamp: m.timestamp, seq: seq, marker: &m})
}

// abortOpen ends the open transactions with markers at offsets below end. It is for transactions
// whose own markers may be lost, because the producer's next commit would include aborted records.
func (l *logState) abortOpen(end tiers.Offset, seq int64) {
	for _, p := range l.producers.Open() {
		if l.end < end {
			l.mark(marker{Marker: p.Orphan(), offset: l.end, timestamp: p.LastTimestamp}, seq, time.Now())
		}
	}
}

// restoreMarkers links the extents of a checkpoint to its markers.
func (l *logState) restoreMarkers(markers []marker) bool {
	for i, m := range markers {
		at := l.find(m.offset)
		if at == len(l.extents) || i > 0 && m.offset <= markers[i-1].offset {
			return false
		}
		e := &l.extents[at]
		if e.marker = &m; e.object != nil || e.base != m.offset || e.next != m.offset+1 {
			return false
		}
	}
	l.markers = markers
	return true
}

// markersFrom returns the markers at or above o.
func (l *logState) markersFrom(o tiers.Offset) []marker {
	return l.markers[sort.Search(len(l.markers), func(i int) bool { return l.markers[i].offset >= o }):]
}

// stableBelow returns the last stable offset of the log that ends at end.
func (l *logState) stableBelow(end tiers.Offset) tiers.Offset {
	stable := l.producers.FirstUndecided(end)
	for _, m := range l.markersFrom(end) {
		if m.first != tiers.NoOffset {
			stable = min(stable, m.first)
		}
	}
	return stable
}

// StableBelow returns the first offset of the oldest transaction that has no marker below end, or
// else end.
//
// Deprecated: The node no longer calls it.
func (l *Log) StableBelow(end tiers.Offset) tiers.Offset {
	l.w.mu.RLock()
	defer l.w.mu.RUnlock()
	st, err := l.open(l.w.index)
	if err != nil {
		return min(end, l.p.Seal.Offset)
	}
	return st.stableBelow(end)
}

// Outcomes returns the markers of the transactions that are open at an offset. It fails while one of them is
// missing from the commit log, because a rebuild would then decide otherwise.
func (l *Log) Outcomes(at tiers.Offset) (out []local.Outcome, _ error) {
	l.w.mu.RLock()
	defer l.w.mu.RUnlock()
	st, err := l.open(l.w.index)
	if err != nil {
		return nil, err
	}
	published := st.endAt(l.w.published)
	for _, m := range st.markersFrom(at) {
		switch {
		case m.first == tiers.NoOffset || m.first >= at:
		case m.offset >= published:
			return nil, tiers.E(tiers.OffsetNotAvailable, "read outcomes of", l.p.place(),
				"the marker at offset %d is not in the bucket yet", m.offset)
		default:
			out = append(out, local.Outcome{ProducerID: m.ProducerID, Commit: m.Commit, Marker: m.offset})
		}
	}
	return out, nil
}

// Aborted returns the aborted transactions that overlap [from, end) and whose marker the WAL has. The
// caller has those whose marker is below known. If the WAL has been pruned beyond that, the error is
// ErrPruned. LastStable is not set in the result.
func (l *Log) Aborted(from, end, known tiers.Offset) (out []local.AbortedTxn, _ error) {
	l.w.mu.RLock()
	defer l.w.mu.RUnlock()
	st, err := l.from(max(from, known, l.p.Seal.Offset))
	if err != nil {
		return nil, err
	}
	for _, m := range st.markersFrom(from) {
		if !m.Commit && m.first != tiers.NoOffset && m.first < end {
			out = append(out, local.AbortedTxn{ProducerID: m.ProducerID, First: m.first, Last: m.offset})
		}
	}
	return out, nil
}

// AppendTransactional is Append for a batch of the transaction with the given serial. The commit
// rejects the batch if the partition has that transaction's marker by then (SEAL-W6).
func (l *Log) AppendTransactional(ctx context.Context, data []byte, h batch.Header, serial int32) (*Pending, error) {
	return l.buffer(ctx, data, h, serial)
}

// checkTransaction returns an error unless the entry may commit the batch.
func (p *Pending) checkTransaction(l *logState, e *entry) error {
	if !p.Transactional() {
		return nil
	}
	if !e.extended { // another node has only just raised the level
		return tiers.E(tiers.NotLeader, "append", l.place(), "format level 2 is not in force on this node yet: retry")
	}
	if s, _ := l.producers.State(p.ProducerID); s.Ended(p.serial) {
		return tiers.E(tiers.InvalidTxnState, "append", l.place(),
			"the transaction of producer %d ended before the batch was committed", p.ProducerID)
	}
	return nil
}

// Ending describes the end of a transaction.
type Ending struct {
	Marker     local.Marker // its CoordinatorEpoch is the transaction's serial
	Partitions []tiers.PartitionID
	Offsets    map[string][]GroupOffset // by group
	// Store, if set, replaces Store.Append for the entry. It must store the offsets in the control
	// database in the same database transaction, or CopyOffsets could separate them from the markers.
	Store func(ctx context.Context, seq int64, entry []byte) error
}

// EndTransaction commits the markers and offsets in one entry, and returns once that is visible. If
// the partitions already have the markers, it only waits.
func (w *WAL) EndTransaction(ctx context.Context, t Ending) error {
	seq, err := w.submitRequest(ctx, &request{store: t.Store, plan: t.plan})
	if err != nil {
		return err
	}
	return w.await(ctx, &w.visible, seq)
}

func (t Ending) plan(x *index, e *entry) error {
	const op = "end transaction"
	if !e.extended {
		return tiers.E(tiers.UnsupportedVersion, op, "", "format level 2 is not in force")
	}
	var events []event
	for _, id := range t.Partitions {
		l := x.logs[id]
		if l == nil || l.closed {
			return tiers.E(tiers.NotLeader, op, id.String(), "the partition's write-ahead log is not open")
		}
		if s, _ := l.producers.State(t.Marker.ProducerID); !s.Ended(t.Marker.CoordinatorEpoch) {
			events = append(events, l.markerEvent(t.Marker))
		}
	}
	if e.events = events; len(events) == 0 { // a repeated request must not bring back old offsets
		return nil
	}
	for _, group := range slices.Sorted(maps.Keys(t.Offsets)) {
		e.offsets.groups = append(e.offsets.groups, groupChange{group: group, set: t.Offsets[group]})
	}
	return nil
}

func (l *logState) markerEvent(m local.Marker) event {
	placed := marker{Marker: m, offset: l.end, timestamp: time.Now().UnixMilli()}
	return event{kind: eventMarker, Partition: l.Partition, marker: placed}
}

// Producers returns the producers of the partition, or only those with an open transaction.
func (l *Log) Producers(ctx context.Context, onlyOpen bool) ([]local.ProducerState, error) {
	var out []local.ProducerState
	_, err := l.w.submit(ctx, l.p.ID, func(x *index, _ *entry) error {
		st, err := l.open(x)
		if err == nil {
			out = st.producers.List(onlyOpen)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// EndOrphan ends a transaction that Producers returned, and reports whether it was still open.
func (l *Log) EndOrphan(ctx context.Context, seen local.ProducerState) (bool, error) {
	var ended bool
	seq, err := l.w.submit(ctx, l.p.ID, func(x *index, e *entry) error {
		st, err := l.open(x)
		if err != nil {
			return err
		}
		p, _ := st.producers.State(seen.ID)
		if ended = e.extended && p.OpenFrom != tiers.NoOffset && p.OpenFrom == seen.OpenFrom; ended {
			e.events = append(e.events, st.markerEvent(p.Orphan()))
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	return ended, l.w.await(ctx, &l.w.visible, seq)
}

// OpenTransactions counts the transactions of a partition that have no marker.
func (r *Recovery) OpenTransactions(id tiers.PartitionID, gen tiers.HistoryGen) int {
	if l := r.index.logs[id]; l != nil && l.Gen == gen {
		return len(l.producers.Open())
	}
	return 0
}

// Outcomes returns the markers of a partition's transactions that are open at an offset.
func (r *Recovery) Outcomes(id tiers.PartitionID, gen tiers.HistoryGen, at tiers.Offset) (out []local.Outcome) {
	l := r.index.logs[id]
	if l == nil || l.Gen != gen {
		return nil
	}
	for _, m := range l.markersFrom(at) {
		if m.first != tiers.NoOffset && m.first < at {
			out = append(out, local.Outcome{ProducerID: m.ProducerID, Commit: m.Commit, Marker: m.offset})
		}
	}
	return out
}
