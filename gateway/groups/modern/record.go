package modern

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// RecordVersion is the first byte of a record. Classic groups use other values.
// docs/internals/format/group-consumers.md describes the format.
const RecordVersion = 3

// Flags of a member's partition.
const (
	isTarget byte = 1 << iota
	isHeld
	isRevoked
	isNeighbour // has the same topic as the previous partition
)

// Record encodes the membership to persist when Unsaved is true. The epoch is stored separately.
func (g *Group) Record() []byte {
	b := append(make([]byte, 0, 64+g.bytes+8*len(g.holders)), RecordVersion)
	b = binary.AppendUvarint(b, uint64(len(g.members)))
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		b = appendMember(b, g.members[id])
	}
	return b
}

func appendMember(b []byte, m *member) []byte {
	for _, s := range []string{m.Member, m.Instance, m.client, m.host, m.rack, m.assignor, m.pattern.String()} {
		b = appendString(b, s)
	}
	b = binary.AppendUvarint(b, uint64(len(m.names)))
	for _, s := range m.names {
		b = appendString(b, s)
	}
	b = binary.AppendUvarint(b, uint64(m.rebalance.Milliseconds()))
	b = binary.AppendVarint(b, int64(m.epoch))
	b = binary.AppendVarint(b, int64(m.previous))
	all := maps.Clone(m.target)
	for id := range m.held {
		all[id] = true
	}
	b = binary.AppendUvarint(b, uint64(len(all)))
	var last tiers.TopicID
	for _, id := range slices.SortedFunc(maps.Keys(all), byID) {
		b = appendPartition(b, m, id, last)
		last = id.Topic
	}
	return b
}

func appendPartition(b []byte, m *member, id tiers.PartitionID, last tiers.TopicID) []byte {
	p, held := m.held[id]
	flags := flag(isTarget, m.target[id]) | flag(isHeld, held) | flag(isRevoked, p.revoked) | flag(isNeighbour, id.Topic == last)
	b = append(b, flags)
	if id.Topic != last {
		b = append(b, id.Topic[:]...)
	}
	b = binary.AppendUvarint(b, uint64(id.Index))
	if held {
		b = binary.AppendUvarint(b, uint64(p.gen))
		b = binary.AppendUvarint(b, uint64(p.since))
	}
	return b
}

func flag(f byte, is bool) byte {
	if is {
		return f
	}
	return 0
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Restore recreates a group from a record and restarts its members' session timeouts. On error
// the group is empty and its members must rejoin.
func Restore(now time.Time, id string, l Limits, epoch int32, record []byte) (*Group, error) {
	g := New(id, l, epoch)
	if err := g.restore(now, record); err != nil {
		return New(id, l, epoch), fmt.Errorf("decode the stored members of group %s: %w", id, err)
	}
	return g, nil
}

func (g *Group) restore(now time.Time, b []byte) error {
	r := reading{b: b, patterns: map[string]*pattern{}}
	if v := r.byte(); v != RecordVersion {
		return fmt.Errorf("unknown format version %d", v)
	}
	for range r.count() {
		m := r.member()
		switch {
		case r.err != nil:
			return r.err
		case g.members[m.Member] != nil || m.Instance != "" && g.instances[m.Instance] != nil:
			return errors.New("duplicate member")
		}
		g.members[m.Member] = m
		if m.Instance != "" {
			g.instances[m.Instance] = m
		}
		g.bytes += m.size()
		for id, p := range m.held {
			if g.holders[id] != nil {
				return fmt.Errorf("partition %s is assigned to two members", id)
			}
			g.holders[id] = m
			if p.revoked {
				m.revokeBy = now.Add(m.rebalance)
				g.due(m.revokeBy)
			}
		}
		m.deadline = now.Add(g.limits.Session)
		g.due(m.deadline)
	}
	if len(r.b) > 0 {
		return fmt.Errorf("%d unexpected bytes follow the end of the encoded data", len(r.b))
	}
	return r.err
}

// reading decodes a record. After an error, its methods return zero values.
type reading struct {
	b        []byte
	err      error
	patterns map[string]*pattern // patterns decoded so far, by text
}

func (r *reading) take(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.b, r.err = nil, errors.New("the group's stored member list is truncated")
		return nil
	}
	out := r.b[:n]
	r.b = r.b[n:]
	return out
}

func (r *reading) byte() byte {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *reading) number() uint64 {
	v, n := binary.Uvarint(r.b)
	if r.take(uint64(max(n, 0))); n <= 0 {
		r.take(math.MaxUint64)
	}
	return v
}

// int32 reads a non-negative number.
func (r *reading) int32() int32 { return int32(min(r.number(), math.MaxInt32)) }

func (r *reading) epoch() int32 {
	v, n := binary.Varint(r.b)
	if r.take(uint64(max(n, 0))); n <= 0 {
		r.take(math.MaxUint64)
	}
	return int32(v)
}

func (r *reading) string() string { return string(r.take(r.number())) }

// count reads the length of a list whose elements occupy at least one byte each.
func (r *reading) count() uint64 {
	n := r.number()
	if n > uint64(len(r.b)) {
		r.take(math.MaxUint64)
		return 0
	}
	return n
}

// pattern decodes a subscription pattern. One that only an older version accepted is dropped; the
// member gets an error when it sends it again.
func (r *reading) pattern() *pattern {
	text := r.string()
	p, known := r.patterns[text]
	if !known {
		p, _ = newPattern(text)
		r.patterns[text] = p
	}
	return p
}

func (r *reading) member() *member {
	m := &member{held: map[tiers.PartitionID]grant{}, target: map[tiers.PartitionID]bool{}}
	m.Member, m.Instance, m.client, m.host, m.rack, m.about.assignor = r.string(), r.string(), r.string(), r.string(), r.string(), r.string()
	m.pattern = r.pattern()
	var names []string
	for range r.count() {
		names = append(names, r.string())
	}
	m.list(names)
	m.rebalance = time.Duration(r.int32()) * time.Millisecond
	m.epoch, m.previous = r.epoch(), r.epoch()
	var id tiers.PartitionID
	for range r.count() {
		flags := r.byte()
		if flags&isNeighbour == 0 {
			copy(id.Topic[:], r.take(uint64(len(id.Topic))))
		}
		id.Index = r.int32()
		if flags&isTarget != 0 {
			m.target[id] = true
		}
		if flags&isHeld != 0 {
			m.held[id] = grant{gen: tiers.HistoryGen(r.int32()), since: r.int32(), taken: true, revoked: flags&isRevoked != 0}
		}
	}
	return m
}
