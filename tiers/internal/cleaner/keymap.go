package cleaner

import (
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"math"
	"math/bits"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Survivor chooses among the records of a key. The zero value chooses the highest offset, which
// also breaks ties.
type Survivor struct {
	Timestamp bool   // the highest timestamp survives
	Header    string // the highest value of this header, a big-endian int64, survives
}

func (s Survivor) ranked() bool { return s.Timestamp || s.Header != "" }

func (s Survivor) rank(r *batch.Record) int64 {
	if s.Header == "" {
		return r.Timestamp
	}
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == s.Header && len(h.Value) == 8 {
			return int64(binary.BigEndian.Uint64(h.Value))
		}
	}
	return math.MinInt64
}

// KeyMap is a fixed-size, open-addressed table from keys to their surviving records. A key is
// identified by a 128-bit hash with random seeds, so producers cannot precompute collisions.
type KeyMap struct {
	seeds       [2]maphash.Seed
	slots       []slot
	ranks       []int64  // parallel to slots; nil if the offset alone decides
	counts      []uint32 // parallel to slots: the key's records that are not decided yet; may be nil
	used, limit int
	prefetched  uint64 // keeps the compiler from removing the loads in prefetch
}

type keyHash struct{ hi, lo uint64 }

type slot struct {
	hash  keyHash
	state uint64 // the survivor's offset plus one, and pinnedBit; 0 if the slot is free
}

// pinnedBit is set if another record of the key may outlast the survivor's segment rewrite.
// Removing the survivor would then make that record the key's value.
const pinnedBit = 1 << 63

func (s *slot) offset() tiers.Offset { return tiers.Offset(s.state&^pinnedBit) - 1 }
func (s *slot) pinned() bool         { return s != nil && s.state&pinnedBit != 0 }
func (s *slot) pin()                 { s.state |= pinnedBit }

// NewKeyMap returns a map of at most size bytes, or less if that is enough for maxKeys keys.
func NewKeyMap(size, maxKeys int64, s Survivor) *KeyMap { return newKeyMap(size, maxKeys, s, false) }

// MapBytesFor returns the size, up to limit, that is enough for any kind of map with maxKeys keys. A
// small log may grow while its pass waits, so the size has a minimum.
func MapBytesFor(maxKeys, limit int64) int64 {
	const largestSlot, smallest = 36, 1 << 20
	return min(limit, max(smallest, min(maxKeys, limit)*largestSlot*4/3))
}

// newKeyMap is NewKeyMap for the rules of l.
func (l *Log) newKeyMap(size, maxKeys int64) *KeyMap {
	if l.Uncompacted && !l.CountNewer {
		size = 0
	}
	return newKeyMap(size, maxKeys, l.Survivor, l.CountNewer)
}

func newKeyMap(size, maxKeys int64, s Survivor, counted bool) *KeyMap {
	slotSize := int64(24)
	if s.ranked() {
		slotSize += 8
	}
	if counted {
		slotSize += 4
	}
	n := max(2, min(size/slotSize, 2*min(maxKeys, size)))
	m := &KeyMap{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, slots: make([]slot, n), limit: int(n * 4 / 5)}
	if s.ranked() {
		m.ranks = make([]int64, n)
	}
	if counted {
		m.counts = make([]uint32, n)
	}
	return m
}

func (m *KeyMap) reset() {
	clear(m.slots)
	clear(m.counts)
	m.used = 0
}

func (m *KeyMap) hash(key []byte) keyHash {
	return keyHash{maphash.Bytes(m.seeds[0], key), maphash.Bytes(m.seeds[1], key)}
}

func (m *KeyMap) home(hash keyHash) uint64 {
	i, _ := bits.Mul64(hash.hi, uint64(len(m.slots)))
	return i
}

// prefetch loads the first slots of several keys. The loads are independent, so their cache misses
// overlap. Taken one at a time, they would be most of the cost of a pass.
func (m *KeyMap) prefetch(hashes []keyHash) {
	var sum uint64
	for _, hash := range hashes {
		i := m.home(hash)
		sum += m.slots[i].hash.hi + m.slots[min(i+2, uint64(len(m.slots)-1))].state
	}
	m.prefetched = sum
}

// probe returns the index of the key's slot, or of the free slot where the key belongs.
func (m *KeyMap) probe(hash keyHash) uint64 {
	i, n := m.home(hash), uint64(len(m.slots))
	for m.slots[i].state != 0 && m.slots[i].hash != hash {
		if i++; i == n {
			i = 0
		}
	}
	return i
}

// find returns nil if the key is not mapped.
func (m *KeyMap) find(hash keyHash) *slot {
	if i := m.probe(hash); m.slots[i].state != 0 {
		return &m.slots[i]
	}
	return nil
}

// offer records a candidate survivor and reports whether the key is mapped afterwards.
func (m *KeyMap) offer(hash keyHash, o tiers.Offset, rank int64, insert bool) bool {
	i := m.probe(hash)
	s := &m.slots[i]
	next := slot{hash, uint64(o) + 1}
	if s.state == 0 && (!insert || m.used == m.limit) {
		return false
	}
	if m.counts != nil && m.counts[i] < math.MaxUint32 {
		m.counts[i]++
	}
	switch {
	case s.state == 0:
		m.used++
	case m.ranks == nil:
	case cmp.Or(cmp.Compare(rank, m.ranks[i]), cmp.Compare(o, s.offset())) < 0:
		if o > s.offset() {
			s.pin()
		}
		return true
	case !insert: // a clean record outranks the dirty ones that follow it
		next.pin()
	}
	*s = next
	if m.ranks != nil {
		m.ranks[i] = rank
	}
	return true
}

// takeNewer returns how many records of a key follow the current one. It must be called once for
// each offered record, in offset order. Without counts it returns 0.
func (m *KeyMap) takeNewer(hash keyHash) uint32 {
	if m.counts == nil {
		return 0
	}
	n := &m.counts[m.probe(hash)]
	*n -= min(*n, 1)
	return *n
}
