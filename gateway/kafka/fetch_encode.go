package kafka

import (
	"cmp"
	"encoding/binary"
	"net"

	"github.com/strandline-io/strandline/tiers"
)

// fetchResponse is a Fetch response. Unlike kmsg's type, which copies all records into the message,
// it sends them directly from their read buffers.
type fetchResponse struct {
	version   int16
	code      int16
	session   int32
	throttle  int32 // throttle time in milliseconds
	committed bool  // encode the aborted transactions, even if the list is empty
	topics    []topicPulls
	nodes     places // addresses of the hinted leaders (v16+)
	freed     func()
}

// topicPulls holds adjacent partitions of one topic.
type topicPulls struct {
	name  string
	id    tiers.TopicID
	pulls []*pull
}

// release frees the record buffers after they were sent.
func (a *fetchResponse) release() {
	if a.freed != nil {
		a.freed()
	}
}

// fetchEncoder writes a response into out, and records the positions at which records are inserted.
type fetchEncoder struct {
	out   []byte
	flex  bool
	marks []recordsAt
	size  int // total size of the records
}

// recordsAt holds records that are inserted into out at position at.
type recordsAt struct {
	at      int
	records [][]byte
}

// encode appends the body to out, which already holds the header, and appends the pieces of the
// whole message to vec. It returns the size of the message.
func (a *fetchResponse) encode(out []byte, vec net.Buffers) ([]byte, net.Buffers, int) {
	e := fetchEncoder{out: out, flex: a.version >= 12}
	a.body(&e)
	from := 0
	for _, m := range e.marks {
		vec = append(vec, e.out[from:m.at:m.at])
		vec = append(vec, m.records...)
		from = m.at
	}
	vec = append(vec, e.out[from:])
	return e.out, vec, len(e.out) + e.size
}

func (a *fetchResponse) body(e *fetchEncoder) {
	e.int32(a.throttle)
	if a.version >= 7 {
		e.int16(a.code)
		e.int32(a.session)
	}
	e.count(len(a.topics))
	for i := range a.topics {
		t := &a.topics[i]
		if a.version >= 13 {
			e.out = append(e.out, t.id[:]...)
		} else {
			e.string(t.name)
		}
		e.count(len(t.pulls))
		for _, p := range t.pulls {
			a.partition(e, p)
		}
		e.noTags()
	}
	a.nodeTag(e)
}

func (a *fetchResponse) partition(e *fetchEncoder, p *pull) {
	high, start := p.watermarks()
	stable := tiers.NoOffset
	if p.view != nil {
		stable = p.view.LastStable
	}
	e.int32(p.want.index)
	e.int16(p.code)
	e.int64(int64(high))
	e.int64(int64(stable))
	if a.version >= 5 {
		e.int64(int64(start))
	}
	a.abortedList(e, p)
	if a.version >= 11 {
		e.int32(int32(*cmp.Or(p.follower, new(tiers.NodeID(-1))))) // preferred read replica
	}
	e.records(p.records, p.size)
	e.partitionTags(p)
}

// abortedList encodes the aborted transactions. The list is null for read_uncommitted.
func (a *fetchResponse) abortedList(e *fetchEncoder, p *pull) {
	if !a.committed {
		e.null()
		return
	}
	e.count(len(p.aborted))
	for _, t := range p.aborted {
		e.int64(t.producer)
		e.int64(t.first)
		e.noTags()
	}
}

// partitionTags encodes the diverging epoch (tag 0), the leader (tag 1) and, for a follower, the
// bounds of the log and the mark of unsynced records.
func (e *fetchEncoder) partitionTags(p *pull) {
	if !e.flex {
		return
	}
	n := byte(0)
	if p.diverging != nil {
		n++
	}
	if p.pointed {
		n++
	}
	if p.beyond != nil {
		n++
	}
	erased := p.beyond != nil && p.beyond.Erasure > 0
	if erased {
		n++
	}
	if p.unsynced {
		n++
	}
	e.out = append(e.out, n)
	if p.diverging != nil {
		e.out = append(e.out, 0, 13)
		e.int32(int32(p.diverging.Epoch))
		e.int64(int64(p.diverging.End))
		e.noTags()
	}
	if p.pointed {
		e.out = append(e.out, 1, 9)
		e.int32(p.leader)
		e.int32(p.leaderEpoch)
		e.noTags()
	}
	if p.beyond != nil {
		e.out = binary.AppendUvarint(binary.AppendUvarint(e.out, beyondTag), uint64(beyondSize+len(p.beyond.Producers)))
		e.out = appendBeyond(e.out, *p.beyond)
	}
	if erased {
		e.out = append(binary.AppendUvarint(e.out, excisionTag), 8)
		e.int64(p.beyond.Erasure)
	}
	if p.unsynced {
		e.out = append(binary.AppendUvarint(e.out, overlapTag), 0)
	}
}

// nodeTag encodes the list of nodes (tag 0).
func (a *fetchResponse) nodeTag(e *fetchEncoder) {
	if !e.flex {
		return
	}
	if len(a.nodes) == 0 || a.version < 16 {
		e.noTags()
		return
	}
	inner := fetchEncoder{flex: true}
	inner.count(len(a.nodes))
	for _, n := range a.nodes {
		inner.int32(int32(n.id))
		inner.string(n.host)
		inner.int32(n.port)
		if n.rack == nil {
			inner.null()
		} else {
			inner.string(*n.rack)
		}
		inner.noTags()
	}
	e.out = append(e.out, 1, 0)
	e.out = binary.AppendUvarint(e.out, uint64(len(inner.out)))
	e.out = append(e.out, inner.out...)
}

func (e *fetchEncoder) int16(v int16) { e.out = binary.BigEndian.AppendUint16(e.out, uint16(v)) }
func (e *fetchEncoder) int32(v int32) { e.out = binary.BigEndian.AppendUint32(e.out, uint32(v)) }
func (e *fetchEncoder) int64(v int64) { e.out = binary.BigEndian.AppendUint64(e.out, uint64(v)) }

// count encodes the length of an array.
func (e *fetchEncoder) count(n int) {
	if e.flex {
		e.out = binary.AppendUvarint(e.out, uint64(n)+1)
		return
	}
	e.int32(int32(n))
}

// null encodes a null array or, in flexible versions, a null string.
func (e *fetchEncoder) null() {
	if e.flex {
		e.out = append(e.out, 0)
		return
	}
	e.int32(-1)
}

func (e *fetchEncoder) string(s string) {
	if e.flex {
		e.out = binary.AppendUvarint(e.out, uint64(len(s))+1)
	} else {
		e.int16(int16(len(s)))
	}
	e.out = append(e.out, s...)
}

// records encodes the length of the records and marks where they are inserted. No records are an
// empty field and never null, which librdkafka rejects as malformed.
func (e *fetchEncoder) records(rs [][]byte, size int) {
	e.count(size) // a byte length is encoded like an array length
	if size > 0 {
		e.marks = append(e.marks, recordsAt{len(e.out), rs})
		e.size += size
	}
}

// noTags ends a structure, in flexible versions.
func (e *fetchEncoder) noTags() {
	if e.flex {
		e.out = append(e.out, 0)
	}
}
