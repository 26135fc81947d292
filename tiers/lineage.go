package tiers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// EpochStart is the first offset of a leader epoch.
type EpochStart struct {
	Epoch LeaderEpoch
	Start Offset
}

// Lineage maps leader epochs to the offsets at which they start: Kafka's leader
// epoch cache. It is a value: every operation returns a new one.
//
// Invariant (B5): entries strictly increase in epoch and in start, and no epoch
// or start is negative. The first entry starts at LogStart, so the lineage
// covers remote offsets too.
type Lineage []EpochStart

// Valid returns an error if an entry is negative or out of order.
func (l Lineage) Valid() error {
	for i, e := range l {
		if e.Epoch < 0 || e.Start < 0 {
			return fmt.Errorf("entry %d of the leader epoch list %s has a negative epoch or start offset", i, l)
		}
		if i > 0 && (e.Epoch <= l[i-1].Epoch || e.Start <= l[i-1].Start) {
			return fmt.Errorf("the leader epoch list %s is not in ascending order at entry %d", l, i)
		}
	}
	return nil
}

// String formats l as {epoch:start, ...}.
func (l Lineage) String() string {
	var b strings.Builder
	b.WriteByte('{')
	for i, e := range l {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%d:%d", e.Epoch, e.Start)
	}
	b.WriteByte('}')
	return b.String()
}

// Last returns the newest epoch, or NoEpoch if there is none.
func (l Lineage) Last() LeaderEpoch {
	if len(l) == 0 {
		return NoEpoch
	}
	return l[len(l)-1].Epoch
}

// EpochFor returns the epoch of the record at o, which is that of the last entry starting at or
// below o. It returns NoEpoch if o precedes all entries.
func (l Lineage) EpochFor(o Offset) LeaderEpoch {
	above, end := 0, len(l) // inlined search: a retention pass calls this four times per segment
	for above < end {
		if middle := (above + end) / 2; l[middle].Start <= o {
			above = middle + 1
		} else {
			end = middle
		}
	}
	if above == 0 {
		return NoEpoch
	}
	return l[above-1].Epoch
}

// EndFor implements OffsetForLeaderEpoch (KIP-101, KIP-279) for a log that ends at logEnd. It
// returns the largest epoch at or below q and its end offset. If all epochs are above q, it returns
// q and the start of the first. ok is false if q is NoEpoch or above all epochs.
func (l Lineage) EndFor(q LeaderEpoch, logEnd Offset) (e LeaderEpoch, end Offset, ok bool) {
	if q == NoEpoch || len(l) == 0 {
		return NoEpoch, NoOffset, false
	}
	if q == l.Last() {
		return q, logEnd, true
	}
	i := slices.IndexFunc(l, func(e EpochStart) bool { return e.Epoch > q })
	switch {
	case i < 0:
		return NoEpoch, NoOffset, false
	case i == 0:
		return q, l[0].Start, true
	default:
		return l[i-1].Epoch, l[i].Start, true
	}
}

// Assign records that e starts at s, like Kafka's cache. It changes nothing if e is the last epoch
// and s is not below its start. Otherwise it drops trailing entries with epoch >= e or start >= s.
func (l Lineage) Assign(e LeaderEpoch, s Offset) Lineage {
	if n := len(l); n > 0 && l[n-1].Epoch == e && s >= l[n-1].Start {
		return l
	}
	keep := len(l)
	for keep > 0 && (l[keep-1].Epoch >= e || l[keep-1].Start >= s) {
		keep--
	}
	return append(slices.Clone(l[:keep]), EpochStart{e, s})
}

// Append returns the lineage after a batch of epoch e is appended at base to a log that ended at
// logEnd (B7). It drops other epochs that have no records, and fails if e is below the last
// remaining one. An existing epoch's start never moves forward.
func (l Lineage) Append(e LeaderEpoch, base, logEnd Offset) (Lineage, error) {
	switch {
	case e < 0:
		return l, fmt.Errorf("cannot append the batch at offset %d because its leader epoch %d is negative", base, e)
	case base < logEnd:
		return l, fmt.Errorf("cannot append a batch of leader epoch %d at offset %d, which is below the log end offset %d", e, base, logEnd)
	}
	owners, _ := slices.BinarySearchFunc(l, logEnd, byStart)
	if i := slices.IndexFunc(l[owners:], func(s EpochStart) bool { return s.Epoch == e }); i >= 0 {
		base = min(base, l[owners+i].Start)
	}
	kept := l[:owners:owners]
	switch last := kept.Last(); {
	case last == e:
		return kept, nil
	case last > e:
		return l, fmt.Errorf("cannot append a batch of leader epoch %d at offset %d because the log already has the newer epoch %d", e, base, last)
	}
	if len(l) == owners+1 && l[owners] == (EpochStart{e, base}) {
		return l, nil
	}
	return append(kept, EpochStart{e, base}), nil
}

// TruncateEnd drops the entries that start at or above o.
func (l Lineage) TruncateEnd(o Offset) Lineage {
	i, _ := slices.BinarySearchFunc(l, o, byStart)
	return l[:i:i]
}

// TruncateStart drops the entries that start at or below o, except that the
// last of them stays and starts at o.
func (l Lineage) TruncateStart(o Offset) Lineage {
	i, found := slices.BinarySearchFunc(l, o, byStart)
	if found || i == 0 {
		return slices.Clip(l[i:])
	}
	out := slices.Clone(l[i-1:])
	out[0].Start = o
	return out
}

// Slice returns the lineage of the records in [base, end). Its first entry starts at base, or later
// if l does. An empty range has an empty lineage.
func (l Lineage) Slice(base, end Offset) Lineage {
	if end <= base {
		return nil
	}
	return l.TruncateEnd(end).TruncateStart(base)
}

func byStart(e EpochStart, o Offset) int { return cmp.Compare(e.Start, o) }
