package relay

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Aborted is an aborted transaction.
type Aborted = local.AbortedTxn

// request is the body of both messages. A read has exactly one query.
type request struct {
	isolation partition.Isolation
	wait      time.Duration // how long a locate may wait for a change
	maxBytes  int           // of a read

	localOnly, minOne, hideEmptyTail bool

	queries []query
}

// query is a position in one partition.
type query struct {
	id               tiers.PartitionID
	from             tiers.Offset
	current, fetched tiers.LeaderEpoch
	seen             uint64 // the version of the last answer; 0 if there was none
}

func (r *request) readRequest(q query) partition.ReadRequest {
	return partition.ReadRequest{
		From: q.from, CurrentEpoch: q.current, FetchedEpoch: q.fetched, Isolation: r.isolation,
		MaxBytes: r.maxBytes, MinOne: r.minOne, LocalOnly: r.localOnly, HideEmptyTail: r.hideEmptyTail,
	}
}

// response has an answer for each query whose version has changed.
type response struct {
	answers []answer
	records int // the number of bytes of records that follow the response to a read
}

type answer struct {
	query   int // index in the request
	version uint64
	kind    tiers.Kind
	failure string // empty after success
	partition.Location
}

func (a *answer) fail(err error) {
	if err != nil {
		a.kind, a.failure = tiers.KindOf(err), err.Error()
	}
}

func (a *answer) err() error {
	if a.failure == "" {
		return nil
	}
	return tiers.Unlabeled(a.kind, errors.New(a.failure))
}

func (r *request) layout(c *codec) {
	number(c, &r.isolation)
	number(c, &r.wait)
	number(c, &r.maxBytes)
	c.flags(&r.localOnly, &r.minOne, &r.hideEmptyTail)
	list(c, &r.queries, func(q *query) {
		c.partition(&q.id)
		number(c, &q.from)
		number(c, &q.current, &q.fetched)
		number(c, &q.seen)
	})
}

func (r *response) layout(c *codec) {
	number(c, &r.records)
	list(c, &r.answers, func(a *answer) {
		number(c, &a.query)
		number(c, &a.version)
		number(c, &a.kind)
		c.text(&a.failure)
		c.location(&a.Location)
	})
}

func (c *codec) location(l *partition.Location) {
	number(c, &l.LogStart, &l.LocalLogStart, &l.RemoteEnd, &l.LastStable, &l.HighWatermark, &l.LogEnd, &l.From, &l.End)
	number(c, &l.History)
	number(c, &l.Epoch)
	number(c, &l.Rewrites)
	c.flags(&l.InReplica, &l.InWAL)
	c.lineage(&l.Lineage)
	list(c, &l.Aborted, func(t *Aborted) {
		number(c, &t.ProducerID)
		number(c, &t.First, &t.Last, &t.LastStable)
	})
	optional(c, &l.Diverging, func(d *partition.EpochEnd) {
		number(c, &d.Epoch)
		number(c, &d.End)
	})
	optional(c, &l.Segment, c.segment)
}

func (c *codec) segment(s *tiers.RemoteSegment) {
	c.fixed(s.ID[:])
	c.partition(&s.Partition)
	number(c, &s.Gen)
	number(c, &s.Base, &s.End)
	c.lineage(&s.Epochs)
	number(c, &s.State)
	number(c, &s.MaxTimestamp, &s.Size, &s.MetaSize, &s.Generation)
	number(c, &s.CRC32C)
	c.flags(&s.HasAborted)
	number(c, &s.CopierEpoch)
	number(c, &s.Copier)
	seconds, nanoseconds := s.CreatedAt.Unix(), int64(s.CreatedAt.Nanosecond())
	if number(c, &seconds, &nanoseconds); c.decoding {
		s.CreatedAt = time.Unix(seconds, nanoseconds).UTC()
	}
}

func (c *codec) partition(id *tiers.PartitionID) {
	c.fixed(id.Topic[:])
	number(c, &id.Index)
}

func (c *codec) lineage(l *tiers.Lineage) {
	list(c, (*[]tiers.EpochStart)(l), func(e *tiers.EpochStart) {
		number(c, &e.Epoch)
		number(c, &e.Start)
	})
}

// codec encodes or decodes a message, so that one layout function defines both directions. Encoding
// never writes to the message.
type codec struct {
	decoding bool
	data     []byte // the output so far, or the remaining input
	bad      bool
}

var errMalformed = errors.New("malformed relay message")

func encode(layout func(*codec)) []byte {
	var c codec
	layout(&c)
	return c.data
}

// decode ignores trailing bytes, which a later release may add.
func decode(data []byte, layout func(*codec)) error {
	c := codec{decoding: true, data: data}
	if layout(&c); c.bad {
		return errMalformed
	}
	return nil
}

func number[T ~int | ~int8 | ~int32 | ~int64 | ~uint8 | ~uint32 | ~uint64](c *codec, values ...*T) {
	for _, v := range values {
		if !c.decoding {
			c.data = binary.AppendVarint(c.data, int64(*v))
			continue
		}
		x, n := binary.Varint(c.data)
		*v, c.data = T(x), c.data[max(n, 0):]
		c.bad = c.bad || n <= 0 || int64(*v) != x
	}
}

func (c *codec) flags(values ...*bool) {
	bits := 0
	for i, v := range values {
		if *v {
			bits |= 1 << i
		}
	}
	if number(c, &bits); c.decoding {
		for i, v := range values {
			*v = bits&(1<<i) != 0
		}
	}
}

func (c *codec) fixed(b []byte) {
	if !c.decoding {
		c.data = append(c.data, b...)
		return
	}
	n := copy(b, c.data)
	c.data, c.bad = c.data[n:], c.bad || n < len(b)
}

// length handles the length of a sequence whose elements have at least one byte each.
func (c *codec) length(n int) int {
	if number(c, &n); c.decoding && (c.bad || n < 0 || n > len(c.data)) {
		c.bad = true
		return 0
	}
	return n
}

func (c *codec) text(s *string) {
	if n := c.length(len(*s)); c.decoding {
		*s, c.data = string(c.data[:n]), c.data[n:]
	} else {
		c.data = append(c.data, *s...)
	}
}

func list[T any](c *codec, elements *[]T, layout func(*T)) {
	for i, n := 0, c.length(len(*elements)); i < n && !c.bad; i++ {
		if c.decoding {
			*elements = append(*elements, *new(T))
		}
		layout(&(*elements)[i])
	}
}

func optional[T any](c *codec, value **T, layout func(*T)) {
	present := *value != nil
	if c.flags(&present); !present {
		return
	}
	if c.decoding {
		*value = new(T)
	}
	layout(*value)
}
