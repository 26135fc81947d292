package wal

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// maxExtents is the number of extents, over all partitions, above which the largest partitions roll
// early. At four times as many, their appends are rejected.
const maxExtents = 1 << 20

// Log is the WAL of one partition, as used by one owner of that partition.
type Log struct {
	w            *WAL
	p            Partition
	changed      chan struct{}
	registration int64 // set by Register, before the Log is shared
	damage       damageLog
	anonymous    Flow
}

// Attach returns the partition's Log. It takes over change notifications from an earlier Log.
func (w *WAL) Attach(p Partition) *Log {
	l := &Log{w: w, p: p, changed: make(chan struct{}, 1)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watchers[p.ID] = l.changed
	return l
}

// Writer returns a Log for appends on a node that does not lead the partition. It needs no Detach.
func (w *WAL) Writer(p Partition) *Log { return &Log{w: w, p: p} }

// Detach ends change notifications. Appends that have started still complete.
func (l *Log) Detach() {
	l.EndTurn()
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	if l.w.watchers[l.p.ID] == l.changed {
		delete(l.w.watchers, l.p.ID)
	}
}

// Changed receives a value when Status may have changed.
func (l *Log) Changed() <-chan struct{} { return l.changed }

// Status describes the WAL of a partition. Before the first leader registers, it is an empty log at
// the seal.
type Status struct {
	Start     tiers.Offset // first offset that is not pruned
	End       tiers.Offset // end of the acknowledged records
	Published tiers.Offset // end of the records that a rebuild would recover
	LogStart  tiers.Offset // lower bound of the cross-tier start
	Prunable  tiers.Offset // the lowest bound at which Prune has an effect, or NoOffset
	Bytes     int64
	Crowded   bool // the partition exceeds its share of the index and should upload a segment
	// Unstable is how far the last stable offset is below End.
	Unstable tiers.Offset
}

// Status returns the current state of the log.
func (l *Log) Status() Status {
	w := l.w
	w.mu.RLock()
	defer w.mu.RUnlock()
	at := l.p.Seal.Offset
	s := Status{Start: at, End: at, Published: at, LogStart: l.p.LogStart, Prunable: tiers.NoOffset}
	if st, err := l.open(w.index); err == nil {
		s.Start, s.End, s.Published, s.LogStart = st.start, st.endAt(w.visible), st.endAt(w.published), max(s.LogStart, st.LogStart)
		s.Bytes, s.Crowded = st.bytes, w.index.overShare(st, w.maxExtents)
		s.Unstable = s.End - st.stableBelow(s.End)
		if len(st.extents) > 0 {
			s.Prunable = st.extents[0].next
		}
	}
	return s
}

// open returns the partition's state if it is open, and has the history and seal of l.
func (l *Log) open(x *index) (*logState, error) {
	switch st := x.logs[l.p.ID]; {
	case st != nil && st.Gen > l.p.Gen:
		return nil, tiers.E(tiers.HistoryChanged, "use the write-ahead log of", l.p.place(), "the partition was purged")
	case st == nil || st.Gen < l.p.Gen || st.closed || st.Seal.Offset != l.p.Seal.Offset || st.Seal.Epoch != l.p.Seal.Epoch:
		return nil, tiers.Unlabeled(tiers.NotLeader, tiers.E(tiers.Other, "use the write-ahead log of", l.p.place(), "the partition's write-ahead log, which must start at offset %d, is not open; retry", l.p.Seal.Offset))
	default:
		return st, nil
	}
}

// superseded returns an error if a later history or leader than p has registered.
func (p Partition) superseded(st *logState) error {
	if st != nil && (st.Gen > p.Gen || st.Gen == p.Gen && st.LeaderEpoch > p.LeaderEpoch) {
		return tiers.E(tiers.FencedLeaderEpoch, "use the write-ahead log of", p.place(), "leader epoch %d was replaced by leader epoch %d", p.LeaderEpoch, st.LeaderEpoch)
	}
	return nil
}

// Register makes l the only Log that may prune the partition (SEAL-P10). The first leader of a
// history creates the WAL at the seal, with the given snapshot of the producer state there.
func (l *Log) Register(ctx context.Context, producers []byte) error {
	return l.RegisterAt(ctx, tiers.NoOffset, producers)
}

// RegisterAt is Register for a leader whose local log ends at an offset beyond the WAL, which has lost commits. The
// same entry releases all extents, and continues the WAL at that offset with the producer state there.
func (l *Log) RegisterAt(ctx context.Context, at tiers.Offset, producers []byte) (err error) {
	l.registration, err = l.w.submit(ctx, l.p.ID, func(x *index, e *entry) error {
		st := x.logs[l.p.ID]
		if err := l.p.superseded(st); err != nil {
			return err
		}
		ev := event{kind: eventRegister, Partition: l.p}
		if st == nil || st.Gen < l.p.Gen || st.closed {
			ev.kind, ev.producers = eventCreate, producers
		} else if _, err := l.open(x); err != nil { // SEAL-W5
			return tiers.E(tiers.Conflict, "use the write-ahead log of", l.p.place(), "the write-ahead log and the "+
				"control database disagree on where object-first storage begins (offset %d in leader epoch %d versus "+
				"offset %d in leader epoch %d): stop all nodes and run `strandline recover`",
				st.Seal.Offset, st.Seal.Epoch, l.p.Seal.Offset, l.p.Seal.Epoch)
		} else if at > st.end { // the old state would abort transactions that the lost commits have ended
			ev.kind, ev.producers, ev.LogStart = eventCreate, producers, max(ev.LogStart, st.LogStart)
		}
		e.events = append(e.events, ev)
		if ev.kind == eventCreate && at > l.p.Seal.Offset {
			e.events = append(e.events, event{kind: eventSkip, ID: l.p.ID, Gen: l.p.Gen, offset: at})
		}
		return nil
	})
	return err
}

// CheckRegistered returns an error unless the leader of l's epoch, or a later one, has registered.
func (l *Log) CheckRegistered() error {
	l.w.mu.RLock()
	defer l.w.mu.RUnlock()
	st, err := l.open(l.w.index)
	if err == nil && st.LeaderEpoch < l.p.LeaderEpoch {
		return tiers.E(tiers.NotLeader, "use the write-ahead log of", l.p.place(),
			"no leader has opened the partition since the recovery; retry")
	}
	return err
}

// Sync waits until Status includes every batch that another node has acknowledged.
func (l *Log) Sync(ctx context.Context) error {
	if l.w.o.PollEvery == 0 {
		return nil
	}
	var last int64
	_, err := l.w.submit(ctx, l.p.ID, func(x *index, _ *entry) error {
		if st := x.logs[l.p.ID]; st != nil {
			last = st.lastCommit()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return l.w.await(ctx, &l.w.published, last)
}

// Prune releases the extents that end at or below bound, and records the cross-tier start. The
// caller must have verified that remote segments serve the offsets between the two (SEAL-W7).
func (l *Log) Prune(ctx context.Context, bound, logStart tiers.Offset) error {
	return l.asLeader(ctx, eventPrune, bound, logStart)
}

// SkipTo releases all extents and continues the log at an offset above its end. It keeps offsets
// from being reused after commits were lost.
func (l *Log) SkipTo(ctx context.Context, offset tiers.Offset) error {
	return l.asLeader(ctx, eventSkip, offset, 0)
}

func (l *Log) asLeader(ctx context.Context, kind eventKind, offset, logStart tiers.Offset) error {
	_, err := l.w.submit(ctx, l.p.ID, func(x *index, e *entry) error {
		switch st, err := l.open(x); {
		case err != nil:
			return err
		case st.registration != l.registration:
			return tiers.E(tiers.StaleFence, "trim the write-ahead log of", l.p.place(), "a newer leader took over the partition's write-ahead log in leader epoch %d", st.LeaderEpoch)
		case kind == eventSkip && offset <= st.end:
			return nil
		}
		e.events = append(e.events, event{kind: kind, ID: l.p.ID, Gen: l.p.Gen, LogStart: logStart, offset: offset})
		return nil
	})
	return err
}

// CloseForReseal rejects commits to the partition until a leader of epoch p.LeaderEpoch or later
// registers, whose seal then applies. It fails if a record was ever committed.
func (w *WAL) CloseForReseal(ctx context.Context, p Partition) error {
	seq, err := w.submit(ctx, p.ID, func(x *index, e *entry) error {
		st := x.logs[p.ID]
		if err := p.superseded(st); err != nil {
			return err
		}
		if st != nil && st.end > st.Seal.Offset {
			return tiers.E(tiers.InvalidRequest, "move the end of the disk-first log (the seal offset) of", p.place(), "offsets [%d,%d) were already written after the switch to object-first storage", st.Seal.Offset, st.end)
		}
		e.events = append(e.events, event{kind: eventClose, Partition: p})
		return nil
	})
	if err != nil {
		return err
	}
	return w.await(ctx, &w.published, seq) // a rebuild must not find the new seal beside an open WAL
}

// Has reports whether the WAL knows this history of the partition, or a later one.
func (w *WAL) Has(id tiers.PartitionID, gen tiers.HistoryGen) bool {
	w.mu.RLock()
	defer w.mu.RUnlock()
	st := w.index.logs[id]
	return st != nil && st.Gen >= gen
}

// Usage returns the bytes of records in the WAL for each topic that it knows, and the total size of
// the WAL objects.
func (w *WAL) Usage() (topics map[tiers.TopicID]int64, bytes int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	topics = map[tiers.TopicID]int64{}
	for id, l := range w.index.logs {
		topics[id.Topic] += l.bytes
	}
	for _, o := range w.index.objects {
		bytes += o.size
	}
	return topics, bytes
}

// DropTopic releases all extents of a topic. The topic's deletion must already be recorded in the
// bucket.
func (w *WAL) DropTopic(ctx context.Context, topic tiers.TopicID) error {
	_, err := w.submit(ctx, tiers.PartitionID{}, func(x *index, e *entry) error {
		for id, l := range x.logs {
			if id.Topic == topic {
				e.events = append(e.events, event{kind: eventDrop, Partition: l.Partition})
			}
		}
		return nil
	})
	return err
}
