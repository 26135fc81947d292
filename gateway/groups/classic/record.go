package classic

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// Record is a group's persistent state. docs/internals/format/group-members.md describes Members.
type Record struct {
	Generation   int32
	ProtocolType string
	Since        time.Time // time of the last state change
	Size         int       // number of members
	Members      []byte    // nil if there are none
}

// recordVersion is the first byte of Members. Other group types use other values. Version 1 lacked
// the assigned histories, so its members must rejoin.
const recordVersion = 2

// Record returns the state to persist when Unsaved is true.
func (g *Group) Record() Record {
	r := Record{Generation: g.generation, ProtocolType: g.protocolType, Since: g.since, Size: len(g.members)}
	if r.Size == 0 {
		return r
	}
	b := append(make([]byte, 0, 64+g.bytes), recordVersion, byte(g.state))
	b = appendString(appendString(b, g.protocol), g.leader)
	b = binary.AppendUvarint(b, uint64(len(g.members)))
	for _, m := range g.members {
		b = appendMember(b, m)
	}
	r.Members = appendHistories(b, g.reads)
	return r
}

func appendMember(b []byte, m *member) []byte {
	var flags byte
	if m.needsSync {
		flags = 1
	}
	b = append(b, flags)
	for _, s := range []string{m.Member, m.Instance, m.client, m.host} {
		b = appendString(b, s)
	}
	b = binary.AppendUvarint(b, uint64(m.session.Milliseconds()))
	b = binary.AppendUvarint(b, uint64(m.rebalance.Milliseconds()))
	b = binary.AppendUvarint(b, uint64(len(m.protocols)))
	for _, p := range m.protocols {
		b = appendString(appendString(b, p.Name), p.Metadata)
	}
	return appendString(b, m.assignment)
}

func appendString[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Restore recreates a group from a record and restarts its members' session timeouts. On error
// the group is empty and its members must rejoin.
func Restore(now time.Time, id string, l Limits, r Record) (*Group, error) {
	g := New(id, l)
	g.generation, g.protocolType, g.since = r.Generation, r.ProtocolType, r.Since
	if len(r.Members) == 0 {
		return g, nil
	}
	if err := g.restore(now, r.Members); err != nil {
		empty := New(id, l)
		empty.generation, empty.protocolType, empty.since = r.Generation, r.ProtocolType, now
		return empty, fmt.Errorf("decode the stored members of group %s: %w", id, err)
	}
	return g, nil
}

func (g *Group) restore(now time.Time, b []byte) error {
	r := reader{b: b}
	if v := r.byte(); v != recordVersion {
		return fmt.Errorf("unknown format version %d", v)
	}
	g.state = State(r.byte())
	g.protocol, g.leader = r.string(), r.string()
	for range r.count() {
		m := r.member()
		if g.byID[m.Member] != nil || m.Member == "" || m.Instance != "" && g.instances[m.Instance] != nil {
			return errors.New("duplicate member")
		}
		m.idSent = true
		m.needsSync = m.needsSync && g.state == Completing
		g.add(m)
		g.renew(now, m)
	}
	g.reads = r.histories()
	switch {
	case r.err != nil:
		return r.err
	case len(r.b) > 0:
		return fmt.Errorf("%d unexpected bytes follow the end of the encoded data", len(r.b))
	case g.state != Completing && g.state != Stable:
		return fmt.Errorf("the stored group state %d is neither CompletingRebalance nor Stable", g.state)
	case g.byID[g.leader] == nil:
		return fmt.Errorf("the stored group leader %q is not a member", g.leader)
	case !g.common(Protocol{Name: g.protocol}):
		return fmt.Errorf("the stored protocol %q is not supported by every member", g.protocol)
	}
	if g.state == Completing {
		g.syncBy = now.Add(g.rebalanceTimeout())
	}
	g.rewake(now)
	return nil
}

// reader decodes a record. After an error, its methods return zero values.
type reader struct {
	b   []byte
	err error
}

var errShort = errors.New("the stored data is truncated")

func (r *reader) fail() {
	if r.err == nil {
		r.err = errShort
	}
	r.b = nil
}

func (r *reader) byte() byte {
	if len(r.b) == 0 {
		r.fail()
		return 0
	}
	c := r.b[0]
	r.b = r.b[1:]
	return c
}

func (r *reader) number() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) bytes() []byte {
	n := r.number()
	if n > uint64(len(r.b)) {
		r.fail()
		return nil
	}
	out := r.b[:n:n]
	r.b = r.b[n:]
	return out
}

func (r *reader) string() string { return string(r.bytes()) }

// count reads the length of a list whose elements occupy at least one byte each.
func (r *reader) count() int {
	n := r.number()
	if n > uint64(len(r.b)) {
		r.fail()
		return 0
	}
	return int(n)
}

func (r *reader) timeout() time.Duration {
	return time.Duration(min(r.number(), math.MaxInt32)) * time.Millisecond
}

func (r *reader) member() *member {
	m := &member{needsSync: r.byte()&1 != 0}
	m.Member, m.Instance, m.client, m.host = r.string(), r.string(), r.string(), r.string()
	m.session, m.rebalance = r.timeout(), r.timeout()
	for range r.count() {
		m.protocols = append(m.protocols, Protocol{r.string(), r.bytes()})
	}
	m.assignment = r.bytes()
	return m
}
