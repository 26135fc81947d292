package wal

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// position orders entries and checkpoints across restarts and rebuilds.
type position struct{ generation, seq int64 }

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.generation, q.generation), cmp.Compare(p.seq, q.seq))
}

// index is the result of applying the entries up to its position.
type index struct {
	position
	logs    map[tiers.PartitionID]*logState
	objects map[objectID]*object // includes released objects until they are deleted
	extents int                  // of all logs
	written int64                // the value of object.at for the next object
	offsets offsetTable
	// extended is set once anything of format level 2 was seen, which proves that the level is in force.
	extended bool
}

func newIndex() *index {
	x := &index{logs: map[tiers.PartitionID]*logState{}, objects: map[objectID]*object{}}
	x.offsets.groups = map[string]map[tiers.PartitionID]copiedOffset{}
	return x
}

// beginGeneration moves the index to the claim's generation and returns it. A claim that was deleted
// can start again at a lower one, which a replay would ignore.
func (x *index) beginGeneration(claim int64) int64 {
	if claim < x.generation {
		claim = x.generation + 1
	}
	x.generation = claim
	return claim
}

// overShare reports whether the index has more than limit extents, and l at least the average.
func (x *index) overShare(l *logState, limit int) bool {
	return x.extents > limit && l.extentCount() >= x.extents/len(x.logs)
}

func (x *index) addObject(id objectID, size int64) *object {
	x.objects[id] = &object{id: id, size: size, at: x.written, released: x.seq}
	x.written += size
	return x.objects[id]
}

// object is a committed WAL object. id and size never change.
type object struct {
	id       objectID
	size     int64
	at       int64 // bytes of the objects that were committed before it, from an arbitrary origin
	refs     int   // extents in it
	released int64 // the last entry that changed refs
}

// extent is a run of adjacent batches of one partition in one object.
type extent struct {
	base, next   tiers.Offset
	object       *object // nil for a marker, or if the operator accepted the loss of these offsets
	pos, size    int64
	maxTimestamp int64
	seq          int64   // of the entry that committed it
	marker       *marker // nil unless the extent is a transaction marker
}

// logState is the WAL of one partition.
type logState struct {
	Partition
	registration int64 // the entry that registered the leader: its fencing token (SEAL-P10)
	closed       bool  // the seal is being moved, so commits are rejected
	start, end   tiers.Offset
	extents      []extent
	bytes        int64
	producers    *local.Producers
	markers      []marker // of the extents, in order
}

func (l *logState) extentCount() int {
	if l == nil {
		return 0
	}
	return len(l.extents)
}

// endAt returns the end offset as of entry seq.
func (l *logState) endAt(seq int64) tiers.Offset {
	end := l.end
	for i := len(l.extents) - 1; i >= 0 && l.extents[i].seq > seq; i-- {
		end = l.extents[i].base
	}
	return end
}

// lastCommit returns the entry that committed the newest extent, or zero if there is no extent.
func (l *logState) lastCommit() int64 {
	if len(l.extents) == 0 {
		return 0
	}
	return l.extents[len(l.extents)-1].seq
}

// find returns the index of the first extent that ends above o.
func (l *logState) find(o tiers.Offset) int {
	return sort.Search(len(l.extents), func(i int) bool { return l.extents[i].next > o })
}

// add appends e. Offsets are skipped only when an incomplete commit log is replayed.
func (l *logState) add(e extent) {
	l.lose(e.base, e.seq)
	l.end, l.bytes = e.next, l.bytes+e.size
	if n := len(l.extents); n > 0 && e.object != nil {
		if last := &l.extents[n-1]; last.object == e.object && last.pos+last.size == e.pos && last.size+e.size <= blockSize {
			last.next, last.size, last.maxTimestamp = e.next, last.size+e.size, max(last.maxTimestamp, e.maxTimestamp)
			return
		}
	}
	if e.object != nil {
		e.object.refs++
	}
	l.extents = append(l.extents, e)
}

// lose marks the offsets from the end of the log up to o as lost.
func (l *logState) lose(o tiers.Offset, seq int64) {
	if l.end < o {
		l.abortOpen(o, seq)
	}
	if l.end < o {
		l.extents = append(l.extents, extent{base: l.end, next: o, maxTimestamp: -1, seq: seq})
		l.end = o
	}
}

// prune drops the extents that end at or below o.
func (l *logState) prune(o tiers.Offset, seq int64) {
	n := l.find(o)
	for i := range n {
		l.start = l.extents[i].next
		l.release(&l.extents[i], seq)
	}
	l.extents, l.markers = slices.Clone(l.extents[n:]), slices.Clone(l.markersFrom(l.start))
}

// release detaches e from its object.
func (l *logState) release(e *extent, seq int64) {
	if e.object != nil {
		e.object.refs, e.object.released = e.object.refs-1, seq
		l.bytes -= e.size
		*e = extent{base: e.base, next: e.next, maxTimestamp: -1, seq: e.seq}
	}
}

// entry is one atomic change of the index. It records effects rather than requests, so applying it
// involves no decision.
type entry struct {
	position
	published int64 // the last entry that the writer knew to be published
	object    objectID
	size      int64 // of the committed object; zero if the entry commits none
	events    []event
	extended  bool          // the entry has the layout of format level 2
	offsets   offsetChanges // only if extended
}

func (e *entry) empty() bool {
	return e.size == 0 && len(e.events) == 0 && len(e.offsets.groups) == 0 && e.offsets.complete == 0
}

type eventKind uint8

// The kinds of events. The values are stored.
const (
	eventCreate   eventKind = iota + 1 // start an empty WAL at the seal and register its leader
	eventRegister                      // register a leader
	eventAppend                        // add batches of the entry's object
	eventPrune                         // drop the extents below offset
	eventSkip                          // drop all extents and continue at offset
	eventClose                         // reject commits until the next eventCreate
	eventDrop                          // the topic was deleted
	eventMarker                        // end a transaction
)

// event is the part of an entry that concerns one partition. The kind selects the fields in use.
type event struct {
	kind eventKind
	Partition
	offset    tiers.Offset
	producers []byte
	batches   []placedBatch
	marker    marker
}

// placedBatch is an accepted batch with its assigned base offset and its position in the object.
type placedBatch struct {
	batch.Header
	pos int64
}

func (x *index) apply(e *entry, now time.Time) {
	x.position, x.extended = e.position, x.extended || e.extended
	x.offsets.apply(e.offsets, e.seq)
	if e.size > 0 {
		x.addObject(e.object, e.size)
	}
	for _, ev := range e.events {
		x.extents -= x.logs[ev.ID].extentCount()
		switch l := x.logs[ev.ID]; {
		case ev.kind == eventCreate || ev.kind == eventClose:
			x.create(ev, now)
		case l != nil && l.Gen == ev.Gen: // false only if the commit log lacks the eventCreate
			x.update(l, ev, x.objects[e.object], now)
		}
		x.extents += x.logs[ev.ID].extentCount()
	}
}

func (x *index) create(ev event, now time.Time) {
	l := &logState{Partition: ev.Partition, registration: x.seq, closed: ev.kind == eventClose, start: ev.Seal.Offset, end: ev.Seal.Offset}
	l.producers, _ = local.LoadProducers(ev.place(), ev.producers, now) // validated when the entry was decoded
	if old := x.logs[ev.ID]; old != nil {
		old.prune(math.MaxInt64, x.seq)
		if old.Gen < ev.Gen { // producers keep their sequence numbers across a purge
			l.producers = old.producers
			l.producers.Purge()
		}
	}
	l.abortOpen(math.MaxInt64, x.seq) // a reseal has discarded their markers
	x.logs[ev.ID] = l
}

func (x *index) update(l *logState, ev event, o *object, now time.Time) {
	switch ev.kind {
	case eventRegister:
		l.LeaderEpoch, l.registration = ev.LeaderEpoch, x.seq
	case eventAppend:
		for _, b := range ev.batches {
			l.add(extent{b.BaseOffset, b.Next(), o, b.pos, b.Size(), b.MaxTimestamp, x.seq, nil})
			l.producers.Add(b.Header, now)
		}
	case eventMarker:
		l.mark(ev.marker, x.seq, now)
	case eventPrune:
		l.prune(ev.offset, x.seq)
		l.LogStart = max(l.LogStart, ev.LogStart)
	case eventSkip:
		l.prune(math.MaxInt64, x.seq)
		l.start, l.end = ev.offset, ev.offset
	case eventDrop:
		l.prune(math.MaxInt64, x.seq)
		delete(x.logs, ev.ID)
	case eventCreate, eventClose:
	}
}

// Partition identifies one history of an object-first partition. The WAL stores all of it, so that
// a rebuild can recognize the partition even if the control database's journal is incomplete.
type Partition struct {
	ID          tiers.PartitionID
	Gen         tiers.HistoryGen
	Topic       string
	Seal        seal.State
	LeaderEpoch tiers.LeaderEpoch
	LogStart    tiers.Offset // the cross-tier start as last reported by the leader
}

func (p Partition) place() string {
	return tiers.TopicPartition{Topic: p.Topic, Partition: p.ID.Index}.String()
}
