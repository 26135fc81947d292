package classic

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// topics is the group's subscription. known is false for other protocol types or custom metadata.
type topics struct {
	names map[string]bool
	known bool
}

func (t topics) equal(o topics) bool { return t.known == o.known && maps.Equal(t.names, o.names) }

// covers reports whether any member may subscribe to a topic.
func (t topics) covers(name string) bool { return !t.known || t.names[name] }

// topicsOf returns the members' subscriptions under the group's protocol.
func (g *Group) topicsOf(ms ...*member) topics {
	t := topics{names: map[string]bool{}, known: g.protocolType == ConsumerProtocol}
	for _, m := range ms {
		t.known = t.known && subscription(m.metadata(g.protocol), t.names)
	}
	return t
}

// subscription adds the topics in a consumer's metadata to names. Every version of the metadata
// begins with the version and the topic list; the rest is not needed here.
func subscription(b []byte, names map[string]bool) bool {
	r := wire{b: b}
	r.skip(2)
	for range r.count() {
		if name := r.string(); !r.short {
			names[name] = true
		}
	}
	return !r.short
}

// wire decodes the consumer protocol, which uses Kafka's non-flexible encoding. After a truncated
// field, its methods return zero values.
type wire struct {
	b     []byte
	short bool
}

func (r *wire) skip(n int) []byte {
	if n > len(r.b) {
		r.b, r.short = nil, true
		return make([]byte, min(n, 4))
	}
	out := r.b[:n]
	r.b = r.b[n:]
	return out
}

func (r *wire) uint32() uint32 { return binary.BigEndian.Uint32(r.skip(4)) }

func (r *wire) string() string {
	s := string(r.skip(int(binary.BigEndian.Uint16(r.skip(2)))))
	if r.short {
		return ""
	}
	return s
}

// count reads the length of an array whose elements occupy at least two bytes each.
func (r *wire) count() uint32 {
	n := r.uint32()
	if int64(n) > int64(len(r.b)/2) {
		r.skip(len(r.b) + 1)
		return 0
	}
	return n
}

// Assigned parses a consumer assignment into partitions and reports whether it is valid.
func Assigned(b []byte) ([]tiers.TopicPartition, bool) {
	r := wire{b: b}
	r.skip(2)
	out := slices.Collect(r.partitions())
	return out, !r.short
}

// owned returns the owned partitions in a cooperative consumer's metadata (KIP-429), whose
// positions it keeps across the rebalance.
func owned(b []byte) iter.Seq[tiers.TopicPartition] {
	r := wire{b: b}
	if version := binary.BigEndian.Uint16(r.skip(2)); version == 0 {
		return slices.Values[[]tiers.TopicPartition](nil)
	}
	for range r.count() {
		r.string()
	}
	r.skip(max(0, int(int32(r.uint32())))) // the assignor's user data
	return r.partitions()
}

// partitions reads a list of partitions by topic. Only the request size limits their number.
func (r *wire) partitions() iter.Seq[tiers.TopicPartition] {
	return func(yield func(tiers.TopicPartition) bool) {
		for range r.count() {
			topic := r.string()
			for range r.count() {
				if !yield(tiers.TopicPartition{Topic: topic, Partition: int32(r.uint32())}) {
					return
				}
			}
		}
	}
}

// MayForget reports whether an operator may delete the offsets of a topic, which requires that no
// member may be consuming it.
func (g *Group) MayForget(topic string) bool {
	if g.state == Empty {
		return true
	}
	if g.wanted == nil { // cached, because this parses the metadata of all members
		g.wanted = new(g.topicsOf(g.members...))
	}
	return g.protocolType == ConsumerProtocol && !g.wanted.covers(topic)
}

// Expired reports whether a committed offset is past its retention. The period starts when the
// last member left or, if members consume only other topics, at the commit. Nothing expires
// during a rebalance.
func (g *Group) Expired(now time.Time, keep time.Duration, topic string, at time.Time) bool {
	switch {
	case g.state == Empty:
		if len(g.pending) > 0 {
			return false
		}
		if g.generation > 0 && g.since.After(at) {
			at = g.since
		}
	case g.state != Stable || !g.MayForget(topic):
		return false
	}
	return now.Sub(at) >= keep
}
