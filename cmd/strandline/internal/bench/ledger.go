package bench

import (
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/bits"

	"github.com/strandline-io/strandline/gateway/human"
)

// maxProblems limits the problems that are listed individually.
const maxProblems = 10

// Verification is the result of checking every consumed record.
type Verification struct {
	Records   int64    `json:"records"`
	Producers int      `json:"producers"` // distinct producers seen, across all runs
	Foreign   int64    `json:"foreign"`   // not written by a benchmark: not checked
	Damaged   int64    `json:"damaged"`
	Doubled   int64    `json:"doubled"`
	Reordered int64    `json:"reordered"` // a lower number after a higher one of the same producer
	Missing   int64    `json:"missing"`   // gaps in the sequence numbers, or the shortfall from Expected
	Lost      int64    `json:"lost"`      // the part of Missing that a log start above 0 does not explain
	Expected  int64    `json:"expected,omitempty"`
	Excused   bool     `json:"excused"`  // the missing records were not read, or may have been deleted
	Problems  []string `json:"problems"` // the first few problems
}

// OK reports whether no record was corrupt, duplicated or reordered. The caller evaluates
// Missing, which retention may explain.
func (v *Verification) OK() bool { return v.Damaged == 0 && v.Doubled == 0 && v.Reordered == 0 }

// source identifies the producer of a record.
type source struct {
	run      uint64
	producer uint32
}

// place is a producer and a partition, within which records are ordered.
type place struct {
	source
	partition int32
}

// seen is the set of sequence numbers consumed from one producer.
type seen struct {
	bits []uint64
	next uint64 // the highest number plus one
}

// maxNumber bounds valid sequence numbers, and thereby the memory of a seen set.
const maxNumber = 1 << 36

func (s *seen) add(n uint64) (again bool) {
	word := int(n / 64)
	for len(s.bits) <= word {
		s.bits = append(s.bits, 0)
	}
	again = s.bits[word]&(1<<(n%64)) != 0
	s.bits[word] |= 1 << (n % 64)
	s.next = max(s.next, n+1)
	return again
}

// missing counts the absent numbers below a bound.
func (s *seen) missing(below uint64) (n uint64) {
	for i := range min(below, s.next) {
		if s.bits[i/64]&(1<<(i%64)) == 0 {
			n++
		}
	}
	return n
}

func (s *seen) count() (n uint64) {
	for _, w := range s.bits {
		n += uint64(bits.OnesCount64(w))
	}
	return n
}

// ledger checks records. It belongs to one goroutine.
type ledger struct {
	table   *crc32.Table
	sources map[source]*seen
	first   map[place]uint64 // the lowest number
	last    map[place]uint64 // the lowest number that may come next
	found   Verification
}

func newLedger() *ledger {
	return &ledger{table: castagnoli(), sources: map[source]*seen{}, first: map[place]uint64{}, last: map[place]uint64{}, found: Verification{Problems: []string{}}}
}

func (l *ledger) problem(format string, args ...any) {
	if len(l.found.Problems) < maxProblems {
		l.found.Problems = append(l.found.Problems, fmt.Sprintf(format, args...))
	}
}

// add checks the next record of a partition.
func (l *ledger) add(partition int32, offset int64, value []byte) {
	l.found.Records++
	st, err := open(value, l.table)
	switch {
	case errors.Is(err, errNoStamp):
		l.found.Foreign++
		return
	case err == nil && st.number >= maxNumber:
		err = fmt.Errorf("the record has sequence number %d, but the benchmark writes only numbers below %d", st.number, uint64(maxNumber))
	}
	if err != nil {
		l.found.Damaged++
		l.problem("partition %d, offset %d: the record is corrupt: %v", partition, offset, err)
		return
	}
	src := source{st.run, st.producer}
	if l.sources[src] == nil {
		l.sources[src] = &seen{}
	}
	if l.sources[src].add(st.number) {
		l.found.Doubled++
		l.problem("partition %d, offset %d: record %d of producer %d is duplicated", partition, offset, st.number, st.producer)
	}
	p := place{src, partition}
	if first, ok := l.first[p]; !ok || st.number < first {
		l.first[p] = st.number
	}
	if next := l.last[p]; st.number+1 < next {
		l.found.Reordered++
		l.problem("partition %d, offset %d: record %d of producer %d is out of order: it follows record %d", partition, offset, st.number, st.producer, next-1)
	}
	l.last[p] = max(l.last[p], st.number+1)
}

// merge adds a ledger of other partitions to l. A record in both counts as duplicated.
func (l *ledger) merge(o *ledger) {
	maps.Copy(l.first, o.first)
	for src, theirs := range o.sources {
		ours := l.sources[src]
		if ours == nil {
			l.sources[src] = theirs
			continue
		}
		for len(ours.bits) < len(theirs.bits) {
			ours.bits = append(ours.bits, 0)
		}
		for i, w := range theirs.bits {
			l.found.Doubled += int64(bits.OnesCount64(ours.bits[i] & w))
			ours.bits[i] |= w
		}
		ours.next = max(ours.next, theirs.next)
	}
	l.found.Records += o.found.Records
	l.found.Foreign += o.found.Foreign
	l.found.Damaged += o.found.Damaged
	l.found.Doubled += o.found.Doubled
	l.found.Reordered += o.found.Reordered
	for _, p := range o.found.Problems {
		l.problem("%s", p)
	}
}

// verification counts the missing records and returns the result. starts holds the log start
// offsets. expected is the total number of records, or 0 if unknown.
func (l *ledger) verification(starts map[int32]int64, expected int64) *Verification {
	v := l.found
	v.Producers, v.Expected = len(l.sources), expected
	var have, below, deleted int64
	for _, start := range starts {
		deleted += start
	}
	for src, s := range l.sources {
		have += int64(s.count())
		n := s.next - s.count()
		if n == 0 {
			continue
		}
		v.Missing += int64(n)
		below += int64(s.missing(l.explained(src, starts)))
		if len(v.Problems) < maxProblems {
			v.Problems = append(v.Problems, fmt.Sprintf("producer %d of run %016x: %d of its first %d records %s missing", src.producer, src.run, n, s.next, human.Plural(n, "is", "are")))
		}
	}
	v.Lost = v.Missing - min(below, deleted)
	if expected == 0 {
		return &v
	}
	if short := expected - have; short > v.Missing && len(v.Problems) < maxProblems {
		v.Problems = append(v.Problems, fmt.Sprintf("found %s, expected %d", human.Count(have, "record"), expected))
	}
	v.Missing, v.Lost = max(v.Missing, expected-have), max(v.Lost, expected-have-deleted)
	return &v
}

// explained returns the number below which a producer's records may have been deleted from the
// start of a log. It relies on their order within each partition.
func (l *ledger) explained(src source, starts map[int32]int64) (below uint64) {
	for p, start := range starts {
		first, ok := l.first[place{src, p}]
		switch {
		case start == 0:
		case ok:
			below = max(below, first)
		default:
			below = math.MaxUint64
		}
	}
	return below
}
