package simulation

// The ledger of loss stories. It knows what was acknowledged and which bytes have survived, and derives from these what
// a partition must serve. It imports nothing from the product, and never asks it.
//
// Unclean elections make a partition's records a tree, in which each record follows the last one that the partition
// served when it was written. A history is one path through that tree, without the records of which no copy is left.
// One leader writes at a time, so the later of two records never has the older leader epoch.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
)

// entry is an acknowledged record.
type entry struct {
	serial      int   // ascends over the whole story
	offset, end int64 // end includes the marker of its transaction
	epoch       int   // of its leader; unknown on a single node
	aborted     bool
	previous    *entry // nil for the first record
}

// value is unique, so it identifies the record in any file or object.
func (e *entry) value() string { return fmt.Sprintf("record-%04d", e.serial) }

// age orders records, and puts nil before all of them.
func (e *entry) age() int {
	if e == nil {
		return 0
	}
	return e.serial
}

// path returns the records up to and including e.
func (e *entry) path() (path []*entry) {
	for ; e != nil; e = e.previous {
		path = append(path, e)
	}
	slices.Reverse(path)
	return path
}

// follows reports whether earlier is on the path to e. Every path begins with nil.
func (e *entry) follows(earlier *entry) bool {
	return earlier == nil || slices.Contains(e.path(), earlier)
}

func lastOf(history []*entry) *entry {
	if len(history) == 0 {
		return nil
	}
	return history[len(history)-1]
}

// holding is what one disk or bucket has of a partition.
type holding struct {
	records map[*entry]bool
	epoch   int    // of the newest leader that has left a trace in it, or -1
	last    *entry // where that leader's log ends in it; a disk may have evicted this record
}

// remains is everything that is left of a partition.
type remains struct {
	disks  []holding
	bucket holding
	// withUnfinished also has the uploads that lack their metadata object. Only a rebuild regenerates that.
	withUnfinished holding
	// backup can fill a gap. Only a promotion, which makes it the bucket, continues a log from it.
	backup holding
}

// live returns the copies that the nodes use.
func (r remains) live() []holding { return append(slices.Clone(r.disks), r.bucket) }

// history returns the records up to last of which a copy is left.
func (r remains) history(last *entry) []*entry {
	copies := append(r.live(), r.backup)
	return slices.DeleteFunc(last.path(), func(e *entry) bool {
		return !slices.ContainsFunc(copies, func(h holding) bool { return h.records[e] })
	})
}

// furthest returns the newest record in the copies that is accepted, or from if that is newer.
func furthest(from *entry, copies []holding, accept func(*entry) bool) *entry {
	for _, h := range copies {
		for _, e := range append(slices.Collect(maps.Keys(h.records)), h.last) {
			if e.age() > from.age() && accept(e) {
				from = e
			}
		}
	}
	return from
}

// partitionLedger is the ledger of one partition.
type partitionLedger struct {
	entries []*entry // oldest first, including the discarded ones
	served  []*entry // the history that the partition was last required to serve
	// permitted has the histories of which it must serve one next. There is a second one if a discarded history
	// survives, and the records do not prove that it was discarded. The metadata may, so either is right. There is also
	// one with the records of an unfinished upload.
	permitted [][]*entry
}

// acknowledge adds a record to the history that was just served.
func (l *partitionLedger) acknowledge(e *entry) error {
	if e.previous = lastOf(l.served); e.previous != nil && e.offset < e.previous.end {
		return breachf("reused offset", "%s got offset %d, but %s has %d", e.value(), e.offset, e.previous.value(),
			e.previous.offset)
	}
	l.entries, l.served = append(l.entries, e), append(slices.Clone(l.served), e)
	l.permitted = [][]*entry{l.served}
	return nil
}

// current reports whether a record is not discarded.
func (l *partitionLedger) current(e *entry) bool { return lastOf(l.served).follows(e) }

// endingAt returns the last record of a log that has only its end offset left, and that record's epoch unless it is -1.
func (l *partitionLedger) endingAt(end int64, epoch int) (last *entry) {
	for _, e := range l.entries {
		if e.end == end && (last == nil || epoch < 0 && !l.current(last) || e.epoch <= epoch) {
			last = e
		}
	}
	return last
}

// lose applies the loss of a store. Whatever survives of the history is served. A discarded history may return only
// if the newest leader of which a trace is left had it. Uploads alone do not show where that leader's log ended, so
// they prove nothing against a disk that continues them.
func (l *partitionLedger) lose(r remains) {
	l.permitted = nil
	l.permitSurvivors(r)
	if len(r.withUnfinished.records) > len(r.bucket.records) {
		r.bucket = r.withUnfinished
		l.permitSurvivors(r)
	}
}

func (l *partitionLedger) permitSurvivors(r remains) {
	l.permitted = append(l.permitted, r.history(furthest(nil, r.live(), l.current)))
	newest := slices.MaxFunc(r.live(), func(a, b holding) int {
		return cmp.Or(cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.last.age(), b.last.age()))
	})
	if !l.current(newest.last) {
		l.permitContinued(r, newest.last, r.live())
	} else if !slices.ContainsFunc(r.disks, func(h holding) bool { return h.epoch >= r.bucket.epoch }) {
		l.permitted = append(l.permitted, r.history(furthest(newest.last, r.disks, func(e *entry) bool {
			return e.follows(newest.last)
		})))
	}
}

// electUncleanly applies an election among the disks in r (docs/operate/failures.md). The replica with the newest
// record wins, and the bucket continues its log.
func (l *partitionLedger) electUncleanly(r remains) {
	winner := furthest(nil, r.disks, func(*entry) bool { return true })
	bucket := []holding{r.bucket}
	l.permitted = nil
	// A later leader has uploaded more than the winner has, so the newest history survives the election.
	if last := r.bucket.last; !l.current(winner) && l.current(last) && last.age() > winner.age() && last.end > winner.end {
		l.permitted = [][]*entry{r.history(last)}
		return
	}
	if !l.current(winner) {
		l.permitContinued(r, winner, bucket)
		return
	}
	l.permitted = [][]*entry{r.history(furthest(winner, bucket, l.current))}
	if last := r.bucket.last; !l.current(last) && last.follows(winner) {
		l.permitted = append(l.permitted, r.history(last))
	}
}

// permitContinued permits a discarded history, with or without the later records that were discarded with it.
func (l *partitionLedger) permitContinued(r remains, last *entry, copies []holding) {
	continued := furthest(last, copies, func(e *entry) bool { return e.follows(last) })
	l.permitted = append(l.permitted, r.history(continued), r.history(last))
}

// judge checks the values, by offset, that a read_committed consumer has read. If they are one of two permitted
// histories, the partition must keep to that one.
func (l *partitionLedger) judge(got map[int64]string) error {
	for _, history := range l.permitted {
		if l.compare(got, history) == nil {
			l.served, l.permitted = history, [][]*entry{history}
			return nil
		}
	}
	if len(l.permitted) == 0 {
		return l.compare(got, nil)
	}
	return l.compare(got, l.permitted[0])
}

func (l *partitionLedger) compare(got map[int64]string, want []*entry) error {
	for _, offset := range slices.Sorted(maps.Keys(got)) {
		i := slices.IndexFunc(l.entries, func(e *entry) bool { return e.offset == offset && e.value() == got[offset] })
		switch {
		case i < 0:
			return breachf("unknown record", "offset %d has %s", offset, got[offset])
		case l.entries[i].aborted:
			return breachf("uncommitted record", "offset %d has %s", offset, got[offset])
		case !slices.Contains(want, l.entries[i]):
			return breachf("discarded record", "offset %d has %s; want %s", offset, got[offset], describeEntries(want))
		}
	}
	for _, e := range want {
		if _, present := got[e.offset]; !present && !e.aborted {
			return breachf("lost record", "a copy of %s at offset %d had survived; got %v", e.value(), e.offset, got)
		}
	}
	return nil
}

func describeEntries(entries []*entry) string {
	var values []string
	for _, e := range entries {
		values = append(values, fmt.Sprint(e.offset, ":", e.value()))
	}
	return fmt.Sprint(values)
}

// Records 1 to 3 were written, an unclean election discarded 2 and 3, and record 4 took the offset of 2.
func TestLossLedgerPermitsOnlyWhatTheRemainsShow(t *testing.T) {
	first := &entry{serial: 1, offset: 0, end: 1}
	second := &entry{serial: 2, offset: 1, end: 2, previous: first}
	third := &entry{serial: 3, offset: 2, end: 3, previous: second}
	fourth := &entry{serial: 4, offset: 1, end: 2, previous: first}
	has := func(epoch int, records ...*entry) holding {
		h := holding{records: map[*entry]bool{}, epoch: epoch, last: lastOf(records)}
		for _, e := range records {
			h.records[e] = true
		}
		return h
	}
	lose, elect := (*partitionLedger).lose, (*partitionLedger).electUncleanly
	for _, c := range []struct {
		name  string
		event func(*partitionLedger, remains)
		left  remains
		want  [][]*entry
	}{
		{"only an upload", lose, remains{bucket: has(0, first)}, [][]*entry{{first}}},
		{
			"an unfinished upload", lose,
			remains{bucket: has(0, first), withUnfinished: has(1, first, fourth)},
			[][]*entry{{first}, {first, fourth}},
		},
		{"a gap", lose, remains{disks: []holding{has(1, fourth)}}, [][]*entry{{fourth}}},
		{
			"a gap that the backup fills", lose,
			remains{disks: []holding{has(1, fourth)}, backup: has(0, first)},
			[][]*entry{{first, fourth}},
		},
		{
			"a newer leader without records", lose,
			remains{disks: []holding{has(0, first, second, third), has(1, first)}},
			[][]*entry{{first}},
		},
		{
			"only an upload of that leader", lose,
			remains{disks: []holding{has(0, first, second, third)}, bucket: has(1, first)},
			[][]*entry{{first}, {first, second, third}},
		},
		{
			"an upload of its own record", lose,
			remains{disks: []holding{has(0, first, second, third)}, bucket: has(1, first, fourth)},
			[][]*entry{{first, fourth}},
		},
		{
			"no trace of the newer leader", lose,
			remains{bucket: has(0, first, second)},
			[][]*entry{{first}, {first, second}},
		},
		{
			"the newest record beats the longest log", elect,
			remains{disks: []holding{has(0, first, second, third), has(1, first, fourth)}},
			[][]*entry{{first, fourth}},
		},
		{
			"the bucket continues the winner", elect,
			remains{disks: []holding{has(0, first)}, bucket: has(1, first, fourth)},
			[][]*entry{{first, fourth}},
		},
		{
			"the winner replaces an upload", elect,
			remains{disks: []holding{has(0, first, second)}, bucket: has(1, first, fourth)},
			[][]*entry{{first, second}},
		},
	} {
		histories := [][]*entry{{}, {first}, {fourth}, {first, second}, {first, second, third}, {first, fourth}}
		for _, history := range histories {
			l := partitionLedger{entries: []*entry{first, second, third, fourth}, served: []*entry{first, fourth}}
			c.event(&l, c.left)
			got := map[int64]string{}
			for _, e := range history {
				got[e.offset] = e.value()
			}
			want := slices.ContainsFunc(c.want, func(h []*entry) bool { return slices.Equal(h, history) })
			if err := l.judge(got); (err == nil) != want {
				t.Errorf("%s: serving %v is judged as %v", c.name, got, err)
			}
		}
	}
}
