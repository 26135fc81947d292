package compare

// A start leaves a mark in the bucket's claim, so every later copy of the bucket shows that it has followed that start.
// docs/internals/format/control-objects.md has the format.

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	marksPrefix = "starts:"
	// droppedMarks begins a list that has lost its oldest marks.
	droppedMarks = "*,"

	keptMarks = 100
	// singleMarks is the number of the latest marks, which are never joined.
	singleMarks = 20
)

// burst is the longest pause between the starts of a crash loop, or of nodes that start together.
const burst = time.Minute

// mark stands for a rebuild, a start, or all starts of a burst.
type mark struct {
	first, last int64 // Unix times in milliseconds
	// began is the lowest progress of those starts. It is zero until a cluster's node has measured it.
	began Progress
}

// lacked reports whether a mark shows that its start lacked some writes. One without progress shows nothing, and need
// not: its node has written nothing since.
func (m mark) lacked(p Progress) bool { return m.isMeasured() && p.Exceeds(m.began) }

func (m mark) isMeasured() bool { return m.began != Progress{} }

func (m mark) overlaps(other mark) bool { return m.first <= other.last && other.first <= m.last }

// endsWith reports whether m is certain to have the last start of another mark. Starts of another history can fall
// between those of a joined mark.
func (m mark) endsWith(other mark) bool { return m.last == other.last }

// Marks are the last starts of a history, the oldest first. The methods do not change their receiver.
type Marks struct {
	list    []mark
	dropped bool // there were earlier ones
}

// ParseMarks returns the marks in the text of a claim.
func ParseMarks(text string) (all Marks) {
	for entry := range strings.FieldsSeq(text) {
		list, ok := strings.CutPrefix(entry, marksPrefix)
		if !ok {
			continue
		}
		all.dropped = all.dropped || strings.HasPrefix(list, droppedMarks)
		for item := range strings.SplitSeq(list, ",") {
			times, progress, _ := strings.Cut(item, "/")
			first, span, _ := strings.Cut(times, "+")
			if at, err := strconv.ParseInt(first, 10, 64); err == nil {
				spanMs, _ := strconv.ParseInt(span, 10, 64) // most marks have none
				all.list = append(all.list, mark{at, max(at, at+max(0, spanMs)), parseProgress(progress)})
			}
		}
	}
	return all
}

// String returns the entry of a claim, or "" if there are no marks.
func (all Marks) String() string {
	if all.IsEmpty() {
		return ""
	}
	items := make([]string, len(all.list))
	for i, m := range all.list {
		items[i] = strconv.FormatInt(m.first, 10)
		if m.last > m.first {
			items[i] += "+" + strconv.FormatInt(m.last-m.first, 10)
		}
		if m.isMeasured() {
			items[i] += "/" + m.began.format()
		}
	}
	if all.dropped {
		return marksPrefix + droppedMarks + strings.Join(items, ",")
	}
	return marksPrefix + strings.Join(items, ",")
}

// In returns the text of a claim with these marks in place of its own. They come last, so that they outlast the
// holders, also under a release that does not know them.
func (all Marks) In(text string) string {
	isMarks := func(entry string) bool { return strings.HasPrefix(entry, marksPrefix) }
	entries := append(slices.DeleteFunc(strings.Fields(text), isMarks), all.String())
	return strings.TrimSpace(strings.Join(entries, " "))
}

// IsEmpty reports whether there are no marks.
func (all Marks) IsEmpty() bool { return len(all.list) == 0 }

// With adds a start, or only its progress if it is already marked.
func (all Marks) With(at time.Time, began Progress) Marks {
	return all.with([]mark{{at.UnixMilli(), at.UnixMilli(), began}}, 0)
}

// Then adds the marks with which another record of the same history goes on. If the two have none in common, it
// returns only the later list, because one with a gap would vouch for the starts that it lacks.
func (all Marks) Then(other Marks) Marks {
	common := other.lastIn(all)
	switch {
	case other.IsEmpty(), common < 0 && all.beginAfter(other):
		return all
	case common < 0:
		return other
	}
	if end := other.list[common].last; slices.ContainsFunc(all.list, mark{first: end, last: end}.overlaps) {
		common++ // otherwise all has only a part of that joined mark
	}
	return all.with(other.list, common)
}

// with adds the marks from an index on, and takes the progress of any that it has without one.
func (all Marks) with(marks []mark, from int) Marks {
	all.list = slices.Clone(all.list)
	for n, m := range marks {
		switch i := slices.IndexFunc(all.list, m.endsWith); {
		case i < 0 && n >= from:
			all.list = append(all.list, m)
		case i >= 0 && !all.list[i].isMeasured():
			all.list[i].began = m.began
		}
	}
	for len(all.list) > keptMarks {
		if !all.joinBurst() {
			all.list, all.dropped = all.list[1:], true
		}
	}
	return all
}

// joinBurst joins the oldest two marks of a burst, if there are any, so that a crash loop does not displace the start
// that followed a backup's last round.
func (all *Marks) joinBurst() bool {
	for i := 1; i < len(all.list)-singleMarks; i++ {
		earlier, later := all.list[i-1], all.list[i]
		if max(later.first-earlier.last, earlier.first-later.last) > burst.Milliseconds() {
			continue
		}
		joined := mark{min(earlier.first, later.first), max(earlier.last, later.last), earlier.began}
		if !earlier.isMeasured() || later.lacked(earlier.began) { // nodes measure in any order
			joined.began = later.began
		}
		all.list = slices.Replace(all.list, i-1, i+1, joined)
		return true
	}
	return false
}

// replacing returns the marks of a store that had others before. If they do not continue those, as after the loss of
// the claim, the earlier ones count as dropped.
func (all Marks) replacing(earlier Marks) Marks {
	all.dropped = all.dropped || earlier.dropped || !earlier.IsEmpty() && earlier.lastIn(all) < 0
	return all
}

// lastIn returns the index of the last mark of which the other list may have a start, or -1.
func (all Marks) lastIn(other Marks) int {
	for i, m := range slices.Backward(all.list) {
		if slices.ContainsFunc(other.list, m.overlaps) {
			return i
		}
	}
	return -1
}

// Starts has the time of the last start of each of some stores, in Unix milliseconds, or 0 where that is unknown.
type Starts []int64

// LastStart returns an entry of Starts. The marks of the rebuilds that have followed that start do not count, because
// one that is interrupted is repeated.
func (c *Claim) LastStart() int64 {
	marks := c.Marks.list
	for _, h := range slices.Backward(c.Earlier) {
		if h.Reached == (Progress{}) || len(marks) == 0 || marks[len(marks)-1].began.Ran > 0 { // a start followed h
			break
		}
		marks = marks[:len(marks)-1]
	}
	if len(marks) == 0 {
		return 0
	}
	return marks[len(marks)-1].last
}

// LastBefore returns the last start that precedes a time, or none if that is unknown. Of a joined mark, it returns the
// last start even if that is later.
func (all Marks) LastBefore(t time.Time) Starts {
	var next mark // the next measured one
	for _, m := range slices.Backward(all.list) {
		switch {
		case m.first < t.UnixMilli() && next.isMeasured() && next.began.Ran == 0: // release 0.6.0 may have started between
			return nil
		case m.first < t.UnixMilli():
			return Starts{m.last}
		case m.isMeasured():
			next = m
		}
	}
	return nil
}

// FirstAfterRollback returns the time of the first start that is certain to have followed a rollback, given the claim
// of a directory that has noticed it. It is zero if there is none.
func (all Marks) FirstAfterRollback(seen *Claim) time.Time {
	unseen := all.list[all.lastIn(seen.Marks)+1:]
	switch ran := seen.Reached.Ran; {
	case len(unseen) == len(all.list): // as for a copy from before release 0.6.0 was upgraded
		unseen = slices.DeleteFunc(slices.Clone(unseen), func(m mark) bool { return ran == 0 || m.first <= ran })
	case len(unseen) > 0 && !all.BeganBehind(seen.Marks, seen.Reached):
		unseen = unseen[len(unseen)-1:] // the directory may have crashed before it recorded the others
	}
	if len(unseen) == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unseen[0].first).UTC()
}

// Outran reports whether c has run on from a start for longer than another history had at its next one. That start has
// then been on a copy, which lacks what c has written since.
func (c *Claim) Outran(other *Claim, start int64) bool {
	theirs := other.Marks.ranUntilNext(start)
	return theirs > 0 && cmp.Or(c.Marks.ranUntilNext(start), c.Reached.Ran) > theirs
}

// ranUntilNext returns the Progress.Ran that the next start after another has found, or 0.
func (all Marks) ranUntilNext(start int64) int64 {
	for _, m := range all.list[slices.IndexFunc(all.list, mark{last: start}.endsWith)+1:] {
		if m.began.Ran > 0 && m.last > start {
			return m.began.Ran
		}
	}
	return 0
}

// Saw reports whether c, which may be nil, is certain to have the marks of all of some starts. It is false for none.
func (c *Claim) Saw(starts Starts) bool {
	unseen := func(at int64) bool { return !slices.ContainsFunc(c.Marks.list, mark{last: at}.endsWith) }
	return c != nil && len(starts) > 0 && !slices.ContainsFunc(starts, unseen)
}

// beginAfter reports whether both lists have marks, and these are all later than the other's.
func (all Marks) beginAfter(other Marks) bool {
	return !all.IsEmpty() && !other.IsEmpty() && all.list[0].first > other.list[len(other.list)-1].last
}

// Since compares a history that has come at least as far as own with a copy of a bucket, which has come as far as
// reached. It returns Diverged if a start has lacked some of the copy's writes, and otherwise Same, unless the start
// that followed the copy may be missing. The result is then Forgotten if a list has had to drop or join it, and Unknown
// if the claim was lost. It is also Forgotten if the copy may have been restored from this history.
func (all Marks) Since(own Progress, copied Marks, reached Progress) Order {
	common := all.lastIn(copied)
	switch {
	case common < 0 && copied.dropped && copied.beginAfter(all): // any start would seem to lack its writes
		return Forgotten
	case slices.ContainsFunc(all.list[common+1:], func(m mark) bool { return m.lacked(reached) }):
		return Diverged
	case common >= 0 && !slices.ContainsFunc(copied.list, all.list[common].endsWith), common < 0 && all.dropped:
		return Forgotten
	case common < 0 && !copied.IsEmpty():
		return Unknown
	}
	// The copy has had a start of its own and has written since, while this history has gone on without that start. A
	// history can also have failed to record a mark, so this is no proof.
	if copied.firstAfter(all).lacked(reached) && (common+1 < len(all.list) || copied.BeganBehind(all, own)) {
		return Forgotten
	}
	return Same
}

// firstAfter returns the first measured mark that follows those of another list, or a zero one.
func (all Marks) firstAfter(other Marks) mark {
	later := all.list[all.lastIn(other)+1:]
	if i := slices.IndexFunc(later, mark.isMeasured); i >= 0 {
		return later[i]
	}
	return mark{}
}

// BeganBehind reports whether another store has gone on from the state of the first start that it has not seen: it has
// more writes, or has run for longer.
func (all Marks) BeganBehind(seen Marks, reached Progress) bool {
	common := all.lastIn(seen)
	if common < 0 {
		return false
	}
	later := all.list[common+1:]
	i := slices.IndexFunc(later, func(m mark) bool { return m.began.Ran > 0 }) // a rebuild has none
	return i >= 0 && reached.Ran > later[i].began.Ran || all.firstAfter(seen).lacked(reached)
}

// IsStarting reports whether starts have followed a copy, and none of them has recorded its progress.
func (all Marks) IsStarting(copied Marks) bool {
	return all.lastIn(copied)+1 < len(all.list) && !all.firstAfter(copied).isMeasured()
}

// Miss reports whether the marks of a cluster's database lack the last one that a directory has seen, although they
// reach back to it and the database has existed since before. The directory has then run on another state of it.
func (all Marks) Miss(seen Marks, since time.Time) bool {
	if all.IsEmpty() || seen.IsEmpty() {
		return false
	}
	oldest, last := max(all.list[0].first, since.UnixMilli()), seen.list[len(seen.list)-1]
	if all.dropped { // of the nodes that started with the oldest, it may have dropped a later one
		oldest = max(oldest, all.list[0].first+burst.Milliseconds())
	}
	return oldest < last.first && !slices.ContainsFunc(all.list, last.overlaps)
}
