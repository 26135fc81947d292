package classic

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// History identifies the log that offsets refer to. Recreating a topic changes the id, and purging
// changes the generation. The zero value means that the partition does not exist.
type History struct {
	Topic tiers.TopicID
	Gen   tiers.HistoryGen
}

// Reads returns the history of a partition as assigned in this generation. ok is false if the
// partition is unassigned or the assignment has a custom format.
func (g *Group) Reads(p tiers.TopicPartition) (h History, ok bool) {
	h, ok = g.reads[p]
	return h, ok
}

// remember records the current histories for a new assignment. A member that keeps a partition
// keeps its position, and so its old history.
func (g *Group) remember(now func(tiers.TopicPartition) History) {
	before := g.reads
	g.reads = map[tiers.TopicPartition]History{}
	for _, m := range g.members {
		kept, reads := map[tiers.TopicPartition]History{}, map[tiers.TopicPartition]History{}
		for p := range owned(m.metadata(g.protocol)) {
			if h, known := before[p]; known {
				kept[p] = h
			}
		}
		r := wire{b: m.assignment}
		r.skip(2)
		for p := range r.partitions() {
			h, known := kept[p]
			if !known {
				h = now(p)
			}
			if h != (History{}) { // skip unknown partitions: a leader could list any number of them
				reads[p] = h
			}
		}
		if !r.short {
			maps.Copy(g.reads, reads)
		}
	}
}

// Outdated records that a member committed an offset from an ended history. Its later requests
// fail with IllegalGeneration, so it discards its position and rejoins.
func (g *Group) Outdated(who Identity, generation int32) {
	if m, err := g.current("commit offsets", who, generation); err == nil {
		m.outdated = true
	}
}

// appendHistories encodes the histories of the assigned partitions, by topic.
func appendHistories(b []byte, reads map[tiers.TopicPartition]History) []byte {
	ps := slices.SortedFunc(maps.Keys(reads), func(a, b tiers.TopicPartition) int {
		x, y := reads[a].Topic, reads[b].Topic
		return cmp.Or(strings.Compare(a.Topic, b.Topic), bytes.Compare(x[:], y[:]), cmp.Compare(a.Partition, b.Partition))
	})
	b = binary.AppendUvarint(b, uint64(len(ps)))
	for len(ps) > 0 {
		name, id := ps[0].Topic, reads[ps[0]].Topic
		n := slices.IndexFunc(ps, func(p tiers.TopicPartition) bool { return p.Topic != name || reads[p].Topic != id })
		if n < 0 {
			n = len(ps)
		}
		b = binary.AppendUvarint(append(appendString(b, name), id[:]...), uint64(n))
		for _, p := range ps[:n] {
			b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(uint32(p.Partition))), uint64(reads[p].Gen))
		}
		ps = ps[n:]
	}
	return b
}

func (r *reader) histories() map[tiers.TopicPartition]History {
	reads := map[tiers.TopicPartition]History{}
	for total := r.count(); len(reads) < total && r.err == nil; {
		name, h := r.string(), History{Topic: r.topicID()}
		for range r.count() {
			p := tiers.TopicPartition{Topic: name, Partition: int32(r.number())}
			h.Gen = tiers.HistoryGen(r.number())
			reads[p] = h
		}
	}
	return reads
}

func (r *reader) topicID() (id tiers.TopicID) {
	if len(r.b) < len(id) {
		r.fail()
		return id
	}
	r.b = r.b[copy(id[:], r.b):]
	return id
}
