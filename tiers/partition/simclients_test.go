package partition

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/wal"
)

// The simulation's clients: consumers, whose reads take so long that anything can happen
// meanwhile (CH4), and idempotent producers, whose batches overtake each other and are
// sent again until they are acknowledged (CH3).

type clients struct {
	reads []reading
	shown map[spot]string // what consumers were given
	sends [2]sender
}

// spot is where a consumer was given a record.
type spot struct {
	gen tiers.HistoryGen
	at  tiers.Offset
}

// reading is a consumer's read in flight.
type reading struct {
	node tiers.NodeID
	by   *Owner
	view *View
	drop func()
	ReadRequest
}

// sender is a producer that has batches below acked acknowledged, and has sent those
// below next.
type sender struct {
	acked, next int
	known       map[int]bool // rejected as duplicates, which Kafka's clients treat as written
	epoch       int16
	began       int // the first batch of the epoch
}

// batch returns a producer's batch with that number. It has one to three records, numbered
// consecutively across batches like the sequences of an epoch. The sequences of the first epoch
// soon wrap around.
func (p *sender) batch(id, n int) (b batch.Builder, records []string) {
	from := func(n int) int { return 2*n + n%2 } // 0, 3, 4, 7, 8
	for i := from(n); i < from(n+1); i++ {
		records = append(records, fmt.Sprintf("%d of producer %d", i, id))
	}
	seq := from(n) - from(p.began)
	if p.epoch == 0 {
		seq = (seq + math.MaxInt32 - 20) & math.MaxInt32
	}
	return batch.Builder{ProducerID: int64(id), ProducerEpoch: p.epoch, BaseSequence: int32(seq)}, records
}

// maxInFlight is how many batches an idempotent producer has in flight, as in Kafka.
const maxInFlight = 5

// consume has a consumer begin to read somewhere, also just outside of the log.
func (s *sim) consume(n tiers.NodeID) {
	m := s.nodes[n]
	if s.asleep[n] {
		return
	}
	v, drop := m.pinned()
	from := v.LogStart - 1 + tiers.Offset(s.rnd.IntN(int(v.LogEnd-v.LogStart)+3))
	r := readAt(from)
	r.MaxBytes = 1 + s.rnd.IntN(900)
	s.note("a consumer reads from %d at node %d", from, n)
	s.reads = append(s.reads, reading{n, m.Owner, v, drop, r})
}

// response ends one of the reads.
func (s *sim) response() {
	if len(s.reads) == 0 {
		return
	}
	i := s.rnd.IntN(len(s.reads))
	r := s.reads[i]
	if s.asleep[r.node] {
		return
	}
	s.reads = slices.Delete(s.reads, i, i+1)
	defer r.drop()
	res, err := r.by.reader.ReadUnder(s.t.Context(), &r.view.log, read.Request(r.ReadRequest))
	if stale := r.by.reader.Validate(&r.view.log, read.Request(r.ReadRequest), res); stale != nil {
		s.note("node %d rejects what was read from %d: %v", r.node, r.From, stale)
		return
	}
	v := r.view
	outside := r.From < v.LogStart || r.From > v.LogEnd
	switch {
	case r.by.reader.MovedSince(&v.log, err):
		return // Read tries again
	case v.Epoch < s.epoch && (errors.Is(err, wal.ErrPruned) || tiers.KindOf(err) == tiers.HistoryChanged):
		return // a later leader has pruned or purged the WAL
	case outside != (tiers.KindOf(err) == tiers.OffsetOutOfRange), !outside && err != nil:
		s.t.Fatalf("CH4: node %d reads from %d of [%d,%d): %v", r.node, r.From, v.LogStart, v.LogEnd, err)
	}
	got := part(values(s.t, res.Records), r.From) // the batch may begin below; fails if it is torn
	s.note("node %d responds from %d: %v", r.node, r.From, got)
	for o, value := range got {
		at := spot{r.by.id.Gen, o}
		if had, twice := s.shown[at]; o < r.by.View().LogStart || o >= v.HighWatermark || twice && had != value {
			s.t.Fatalf("CH4: node %d gives %q at %d, which was %q; the log is [%d,%d)", r.node, value, o, had, r.by.View().LogStart, v.HighWatermark)
		}
		s.shown[at] = value
	}
}

// send has a producer send one of the batches that are not acknowledged, or the next.
func (s *sim) send(n tiers.NodeID) {
	id := s.rnd.IntN(len(s.sends))
	p := &s.sends[id]
	s.learn(id)
	most := min(p.next+3, p.acked+maxInFlight)
	if p.acked == 0 {
		most = 1 // a log that has not heard of a producer takes any sequence
	}
	if p.acked == p.next && p.acked > 0 && s.rnd.IntN(8) == 0 {
		p.epoch, p.began = p.epoch+1, p.next // as Kafka's clients do after an unknown outcome
		most = p.acked + 1
	}
	from := p.acked + s.rnd.IntN(most-p.acked)
	_ = s.sendSome(n, id, from, from+1+s.rnd.IntN(most-from)) // their producer will send them again
}

// sendSome sends a producer's batches [from,to) to a possible leader, which handles them in one
// step. It returns the result of the last batch.
func (s *sim) sendSome(n tiers.NodeID, id, from, to int) error {
	m, p := s.nodes[n], &s.sends[id]
	var data [][]byte
	for seq := from; seq < to; seq++ {
		b, records := p.batch(id, seq)
		data = append(data, build(b, 1000, records...))
	}
	var last error
	for i, c := range m.appendFor(true, data...) {
		seq := from + i
		_, records := p.batch(id, seq)
		s.note("producer %d sends %d to node %d, %d sequences from %d of epoch %d: at %d, %v", id, seq, n, len(records), c.header.BaseSequence, c.header.ProducerEpoch, c.result.Base, c.err)
		last = c.err
		switch {
		case c.err == nil && m.s.id.Gen < s.first.id.Gen && c.result.Base < m.View().HighWatermark:
			p.known[seq] = true // a sleeping node has acknowledged a record that a purge has since deleted
		case c.err == nil:
			p.next = max(p.next, seq+1)
			s.writes = append(s.writes, written{m.Owner, n, c.result.Base + tiers.Offset(len(records)) - 1, records[len(records)-1]})
		case tiers.KindOf(c.err) == tiers.DuplicateSequence:
			p.known[seq], last = true, nil
		}
	}
	return last
}

// learn brings a producer its acknowledgements.
func (s *sim) learn(id int) {
	p := &s.sends[id]
	all := slices.Collect(maps.Values(s.acked))
	for {
		_, records := p.batch(id, p.acked)
		if !p.known[p.acked] && !slices.Contains(all, records[len(records)-1]) {
			return
		}
		p.acked++
	}
}

// drainClients completes every read and resends every unacknowledged batch. Each must now be
// accepted, or reported as a duplicate once all replicas have it.
func (s *sim) drainClients(whole bool) {
	for len(s.reads) > 0 {
		s.response()
	}
	if s.phase() == seal.Pending {
		return // the producers wait for the seal
	}
	for id := range s.sends {
		s.learn(id)
		for seq := s.sends[id].acked; seq < s.sends[id].next; seq++ {
			if err := s.sendSome(s.leads, id, seq, seq+1); err != nil && (whole || tiers.KindOf(err) != tiers.ReplicasTimedOut) {
				s.t.Fatalf("CH3: producer %d cannot go on with %d: %v", id, seq, err)
			}
		}
	}
}

// verifyClients holds what clients have seen and sent against the log.
func (s *sim) verifyClients(log map[tiers.Offset]string) {
	v := s.nodes[s.leads].View()
	for at, value := range s.shown {
		if at.gen == s.first.id.Gen && at.at >= v.LogStart && log[at.at] != value {
			s.t.Fatalf("CH4: a consumer was given %q at %d, the log has %q", value, at.at, log[at.at])
		}
	}
	last := map[int]int{}
	for _, o := range slices.Sorted(maps.Keys(log)) {
		var seq, id int
		if _, err := fmt.Sscanf(log[o], "%d of producer %d", &seq, &id); err != nil {
			continue
		}
		if before, ok := last[id]; ok && seq != before+1 {
			s.t.Fatalf("CH3: at %d is %q, behind %d", o, log[o], before)
		}
		last[id] = seq
	}
}

// TestSimulationReplays: a seed is deterministic, which debugging depends on.
func TestSimulationReplays(t *testing.T) {
	for seed := range uint64(10) {
		var first []string
		for range 2 {
			s := newSim(t, seed)
			for range simEvents {
				s.event()
			}
			s.heal()
			s.end()
			if first != nil && !slices.Equal(s.log, first) {
				t.Errorf("seed %d:\n%s\nand then\n%s", seed, strings.Join(first, "\n"), strings.Join(s.log, "\n"))
			}
			first = s.log
		}
	}
}
