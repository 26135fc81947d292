package remote

import (
	"strings"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Counts holds request and byte counts. Each request counts in exactly one of the first four
// fields.
type Counts struct {
	Writes  int64 // class A requests: PUT, POST, LIST
	Reads   int64 // class B requests: GET, HEAD
	Deletes int64
	Refused int64 // requests that got a 429 or 5xx response

	BytesUp   int64 // body bytes, including failed attempts
	BytesDown int64
}

// Requests returns the total number of requests.
func (c Counts) Requests() int64 { return c.Writes + c.Reads + c.Deletes + c.Refused }

func (c *Counts) add(o Counts) {
	c.Writes += o.Writes
	c.Reads += o.Reads
	c.Deletes += o.Deletes
	c.Refused += o.Refused
	c.BytesUp += o.BytesUp
	c.BytesDown += o.BytesDown
}

// Tally is a snapshot of a Meter.
type Tally struct {
	Since   time.Time
	Topics  map[tiers.TopicID]Counts
	Deleted Counts // deleted topics
	Cluster Counts // keys outside of topics: claim, control database, self-test and WAL
	WAL     Counts // the part of Cluster that is for the write-ahead log
}

// Total returns the sum of all counts.
func (t Tally) Total() Counts {
	sum := t.Cluster
	sum.add(t.Deleted)
	for _, c := range t.Topics {
		sum.add(c)
	}
	return sum
}

// Meter counts requests and bytes by topic. It is safe for concurrent use.
type Meter struct {
	since time.Time

	mu      sync.Mutex
	topics  map[tiers.TopicID]*Counts
	deleted Counts
	cluster Counts
	wal     Counts
	exists  func(tiers.TopicID) bool
	foldAt  int // number of topics at which deleted ones are merged
}

const firstFold = 1024

func newMeter(now time.Time) *Meter {
	return &Meter{since: now, topics: map[tiers.TopicID]*Counts{}, foldAt: firstFold}
}

// KnowTopics sets the function that reports whether a topic exists. Counts of other topics are
// merged into Tally.Deleted, which bounds memory.
func (m *Meter) KnowTopics(exists func(tiers.TopicID) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.exists = exists
}

// add counts a request.
func (m *Meter) add(key string, class Class, rejected bool, up, down int64) {
	c := Counts{BytesUp: up, BytesDown: down}
	switch {
	case rejected:
		c.Refused = 1
	case class == ClassA:
		c.Writes = 1
	case class == ClassB:
		c.Reads = 1
	default:
		c.Deletes = 1
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.of(key).add(c)
	if strings.HasPrefix(key, WALPrefix) {
		m.wal.add(c)
	}
}

// of returns the counts that a key belongs to.
func (m *Meter) of(key string) *Counts {
	rest, ok := strings.CutPrefix(key, topicsPrefix)
	id, _, _ := strings.Cut(rest, "/")
	topic, err := tiers.ParseTopicID(id)
	if !ok || err != nil {
		return &m.cluster
	}
	c := m.topics[topic]
	if c == nil {
		if len(m.topics) >= m.foldAt {
			m.fold()
			m.foldAt = max(firstFold, 2*len(m.topics))
		}
		c = new(Counts)
		m.topics[topic] = c
	}
	return c
}

// fold merges the counts of deleted topics.
func (m *Meter) fold() {
	if m.exists == nil {
		return
	}
	for id, c := range m.topics {
		if !m.exists(id) {
			m.deleted.add(*c)
			delete(m.topics, id)
		}
	}
}

// Tally returns the current counts.
func (m *Meter) Tally() Tally {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fold()
	t := Tally{Since: m.since, Topics: make(map[tiers.TopicID]Counts, len(m.topics)), Deleted: m.deleted, Cluster: m.cluster, WAL: m.wal}
	for id, c := range m.topics {
		t.Topics[id] = *c
	}
	return t
}
