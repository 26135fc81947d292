package wal

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// maxStored limits the size of any object that is read into memory.
const maxStored = 1<<31 - 1

// maxValue limits the entries, commit-log objects and checkpoints that are written. It is below
// maxStored, and below the size of a row in SQLite (10^9 bytes) and PostgreSQL (1 GiB).
const maxValue = 999_000_000

func (e *entry) layout(c *codec) {
	c.level(&e.extended)
	varint(c, &e.generation, &e.seq, &e.published, &e.size)
	c.fixed(e.object[:])
	repeated(c, &e.events, e.eventLayout)
	if c.extended {
		e.offsets.layout(c)
	}
	c.require(0 <= e.published && e.published < e.seq && 0 <= e.size && e.size <= maxStored, "entry")
}

func (e *entry) eventLayout(c *codec, ev *event) {
	varint(c, &ev.kind)
	ev.identityLayout(c)
	switch ev.kind {
	case eventCreate, eventClose:
		ev.sealLayout(c)
		blob(c, &ev.producers)
		_, err := local.LoadProducers("", ev.producers, time.Time{})
		c.require(err == nil, "producer snapshot")
	case eventRegister:
		varint(c, &ev.LeaderEpoch)
	case eventAppend:
		repeated(c, &ev.batches, e.batchLayout)
	case eventPrune, eventSkip:
		varint(c, &ev.offset, &ev.LogStart)
	case eventMarker:
		ev.marker.layout(c)
	case eventDrop:
	default:
		c.require(false, "event kind")
	}
}

func (e *entry) batchLayout(c *codec, b *placedBatch) {
	varint(c, &b.BaseOffset)
	varint(c, &b.pos, &b.MaxTimestamp, &b.ProducerID)
	varint(c, &b.Length, &b.LastOffsetDelta, &b.BaseSequence)
	varint(c, &b.ProducerEpoch)
	if c.extended {
		varint(c, &b.Attributes)
	}
	c.require(0 <= b.BaseOffset && b.BaseOffset < b.Next() && inObject(b.pos, b.Size(), e.size), "batch")
}

func inObject(pos, size, objectSize int64) bool {
	return pos >= headerSize && size >= batch.HeaderSize && pos <= objectSize-size
}

func (p *Partition) identityLayout(c *codec) {
	c.fixed(p.ID.Topic[:])
	varint(c, &p.ID.Index)
	varint(c, &p.Gen)
	c.require(p.ID.Index >= 0 && p.Gen > 0, "partition")
}

func (p *Partition) sealLayout(c *codec) {
	blob(c, &p.Topic)
	varint(c, &p.Seal.Phase)
	varint(c, &p.LeaderEpoch, &p.Seal.Epoch)
	varint(c, &p.LogStart, &p.Seal.Offset)
	repeated(c, &p.Seal.Lineage, func(c *codec, e *tiers.EpochStart) {
		varint(c, &e.Epoch)
		varint(c, &e.Start)
	})
	c.require(p.Seal.Sealed() && p.Seal.Valid(p.LeaderEpoch) == nil, "seal")
}

func decodeEntry(raw []byte) (*entry, error) {
	e := new(entry)
	return e, decode(magicEntry, raw, e.layout)
}

// A commit-log object is a list of consecutive entries.
func encodeCommitLog(entries [][]byte) []byte {
	return encode(magicCommitLog, func(c *codec) { repeated(c, &entries, blob) })
}

func splitCommitLog(raw []byte) (entries [][]byte, err error) {
	err = decode(magicCommitLog, raw, func(c *codec) { repeated(c, &entries, blob) })
	return entries, err
}

func decodeCommitLog(raw []byte) ([]*entry, error) {
	encoded, err := splitCommitLog(raw)
	entries := make([]*entry, len(encoded))
	for i := 0; i < len(encoded) && err == nil; i++ {
		entries[i], err = decodeEntry(encoded[i])
	}
	return entries, err
}

// checkpoint is the stored form of an index.
type checkpoint struct {
	position
	extended bool
	objects  []object
	logs     []storedLog
	offsets  offsetChanges
}

type storedLog struct {
	Partition
	registration, closed int64
	start                tiers.Offset
	producers            []byte
	extents              []storedExtent
	markers              []marker // only if the checkpoint is extended
}

// storedExtent refers to its object by position in the checkpoint, counting from 1. Zero is a loss.
type storedExtent struct{ offsets, object, pos, size, maxTimestamp int64 }

func (k *checkpoint) layout(c *codec) {
	c.level(&k.extended)
	varint(c, &k.generation, &k.seq)
	repeated(c, &k.objects, func(c *codec, o *object) {
		c.fixed(o.id[:])
		varint(c, &o.size)
		c.require(0 < o.size && o.size <= maxStored, "object size")
	})
	repeated(c, &k.logs, func(c *codec, l *storedLog) {
		l.identityLayout(c)
		l.sealLayout(c)
		varint(c, &l.registration, &l.closed)
		varint(c, &l.start)
		blob(c, &l.producers)
		repeated(c, &l.extents, func(c *codec, e *storedExtent) {
			varint(c, &e.offsets, &e.object, &e.pos, &e.size, &e.maxTimestamp)
			stored := 0 < e.object && e.object <= int64(len(k.objects)) && inObject(e.pos, e.size, k.objects[e.object-1].size)
			c.require(e.offsets > 0 && (stored || e.object == 0 && e.size == 0), "extent")
		})
		if c.extended {
			repeated(c, &l.markers, storedMarkerLayout)
		}
	})
	if c.extended {
		k.offsets.layout(c)
	}
}

// checkpoint copies x. Equal indexes yield equal bytes.
func (x *index) checkpoint() *checkpoint {
	k := &checkpoint{position: x.position, extended: x.extended, offsets: x.offsets.all()}
	numbers := make(map[*object]int64, len(x.objects))
	for _, o := range slices.SortedFunc(maps.Values(x.objects), func(a, b *object) int { return cmp.Compare(a.at, b.at) }) {
		k.objects = append(k.objects, *o)
		numbers[o] = int64(len(k.objects))
	}
	for _, l := range x.sortedLogs() {
		s := storedLog{Partition: l.Partition, registration: l.registration, start: l.start, producers: l.producers.Snapshot(), extents: make([]storedExtent, len(l.extents))}
		if s.markers = slices.Clone(l.markers); l.closed {
			s.closed = 1
		}
		for i, e := range l.extents {
			s.extents[i] = storedExtent{int64(e.next - e.base), numbers[e.object], e.pos, e.size, e.maxTimestamp}
		}
		k.logs = append(k.logs, s)
	}
	return k
}

func (x *index) sortedLogs() []*logState {
	return slices.SortedFunc(maps.Values(x.logs), func(a, b *logState) int {
		return comparePartitions(a.ID, b.ID)
	})
}

func decodeCheckpoint(raw []byte) (*index, error) {
	var k checkpoint
	if err := decode(magicCheckpoint, raw, k.layout); err != nil {
		return nil, err
	}
	x, objects := newIndex(), []*object{nil}
	x.position, x.extended = k.position, k.extended
	x.offsets.apply(k.offsets, k.seq)
	for i := range x.offsets.changed { // any group may have been deleted
		x.offsets.changed[i] = k.seq
	}
	for _, o := range k.objects {
		objects = append(objects, x.addObject(o.id, o.size))
	}
	for _, s := range k.logs {
		producers, err := local.LoadProducers(s.place(), s.producers, time.Now())
		if err != nil {
			return nil, err
		}
		l := &logState{Partition: s.Partition, registration: s.registration, closed: s.closed != 0, start: s.start, end: s.start, producers: producers}
		for _, e := range s.extents {
			l.add(extent{l.end, l.end + tiers.Offset(e.offsets), objects[e.object], e.pos, e.size, e.maxTimestamp, k.seq, nil})
		}
		if !l.restoreMarkers(s.markers) {
			return nil, errors.New("invalid marker")
		}
		x.logs[s.ID], x.extents = l, x.extents+len(l.extents)
	}
	return x, nil
}
