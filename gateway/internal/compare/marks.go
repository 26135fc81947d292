package compare

// A start leaves a mark in the bucket's claim, so every later copy of the bucket shows that it has followed that start.
// docs/internals/format/control-objects.md has the format.

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	marksPrefix = "starts:"
	// droppedMarks begins a list that has lost its oldest marks.
	droppedMarks = "*,"
)

// burst is the longest pause between the starts of a crash loop, or of nodes that start together.
const burst = time.Minute

// ParseMarks returns the marks in the text of a claim. Progress is zero in those that lack it.
func ParseMarks(text string) (all Starts) {
	for entry := range strings.FieldsSeq(text) {
		list, ok := strings.CutPrefix(entry, marksPrefix)
		for mark := range strings.SplitSeq(list, ",") {
			times, progress, _ := strings.Cut(mark, "/")
			first, span, _ := strings.Cut(times, "+")
			if at, err := strconv.ParseInt(first, 10, 64); ok && err == nil {
				spanMs, _ := strconv.ParseInt(span, 10, 64) // most marks have none
				all = append(all, Start{Progress: parseProgress(progress), At: time.UnixMilli(at), spanMs: max(0, spanMs)})
			}
		}
	}
	return all
}

// HasDroppedMarks reports whether the text of a claim has had older marks than those that it has now.
func HasDroppedMarks(text string) bool { return strings.Contains(text, marksPrefix+droppedMarks) }

// Marked returns the text of a claim with the marks of starts. It is unchanged if it has them all.
func Marked(text string, starts Starts) string {
	marks, prefix := ParseMarks(text), marksPrefix
	if HasDroppedMarks(text) {
		prefix += droppedMarks
	}
	for _, s := range starts {
		if i := marks.markOf(s); i < 0 {
			marks = append(marks, s)
		} else if marks[i].Progress == (Progress{}) {
			marks[i].Progress = s.Progress
		}
	}
	for len(marks) > KeptStarts {
		var joined bool
		if marks, joined = marks.joinBurst(); !joined {
			marks, prefix = marks[1:], marksPrefix+droppedMarks
		}
	}
	list := make([]string, len(marks))
	for i, s := range marks {
		list[i] = strconv.FormatInt(s.At.UnixMilli(), 10)
		if s.spanMs > 0 {
			list[i] += "+" + strconv.FormatInt(s.spanMs, 10)
		}
		if s.Progress != (Progress{}) {
			list[i] += "/" + s.Progress.format()
		}
	}
	entries, entry := strings.Fields(text), prefix+strings.Join(list, ",")
	if len(marks) == 0 || slices.Contains(entries, entry) {
		return text
	}
	entries = slices.DeleteFunc(entries, func(e string) bool { return strings.HasPrefix(e, marksPrefix) })
	return strings.Join(append(entries, entry), " ")
}

// joinBurst joins the oldest two marks of a burst, if there are any, so that a crash loop does not displace the start
// that followed a backup's last round. The latest marks stay as they are.
func (all Starts) joinBurst() (_ Starts, ok bool) {
	for i := 1; i < len(all)-KeptClusterStarts; i++ {
		earlier, later := all[i-1], all[i]
		first, last := min(earlier.At.UnixMilli(), later.At.UnixMilli()), max(earlier.lastMs(), later.lastMs())
		if last-first > earlier.spanMs+later.spanMs+burst.Milliseconds() {
			continue
		}
		joined := Start{Progress: earlier.Progress, At: time.UnixMilli(first), spanMs: last - first}
		if earlier.Progress == (Progress{}) || later.lacked(earlier.Progress) { // nodes measure in any order
			joined.Progress = later.Progress
		}
		return slices.Replace(all, i-1, i+1, joined), true
	}
	return all, false
}

// lastMs returns the Unix time in milliseconds of a mark's last start.
func (s Start) lastMs() int64 { return s.At.UnixMilli() + s.spanMs }

// lacked reports whether a mark shows that its start lacked some writes. One without progress shows nothing, and need
// not: its node has written nothing since.
func (s Start) lacked(p Progress) bool { return s.Progress != Progress{} && p.Exceeds(s.Progress) }

func (all Starts) lacked(p Progress) bool {
	return slices.ContainsFunc(all, func(s Start) bool { return s.lacked(p) })
}

// markOf returns the index of the mark that has a start, or any start of a joined mark, or else -1.
func (all Starts) markOf(s Start) int {
	return slices.IndexFunc(all, func(mark Start) bool {
		return mark.At.UnixMilli() <= s.lastMs() && s.At.UnixMilli() <= mark.lastMs()
	})
}

// MarksUpTo returns the marks of a remembered claim, which may be nil, in place of those of a lost one. It returns none
// if the journal has a later generation, because they would hide that holder's start.
func (c *Claim) MarksUpTo(generation int64) Starts {
	if c == nil || c.Generation < generation {
		return nil
	}
	return c.Marks
}

func (c *Claim) hasMark(s Start) bool { return c.Marks.markOf(s) >= 0 }

// unmarkedIn returns the starts that follow the last one that has marked a claim, the latest first. It ends at one that
// has a holder.
func (all Starts) unmarkedIn(c *Claim) (later Starts) {
	for _, s := range slices.Backward(all) {
		if s.Holder != "" || c.hasMark(s) {
			break
		}
		later = append(later, s)
	}
	return later
}

// Since compares the bucket of c with an earlier copy, which has come as far as reached. It returns Diverged if a start
// has lacked some of the copy's writes, and Unknown if c may have lost the start that followed the copy.
func (c *Claim) Since(copied *Claim, reached Progress) Order {
	later := c.Marks.unmarkedIn(copied)
	if later.lacked(reached) {
		return Diverged
	}
	if common := c.Marks[:len(c.Marks)-len(later)]; len(common) > 0 {
		if !copied.hasAllOf(common[len(common)-1]) {
			return Unknown
		}
	} else if c.DroppedMarks || len(copied.Marks) > 0 {
		return Unknown
	}
	return Same
}

// hasAllOf reports whether c has the first and the last start of a mark, which may be a joined one.
func (c *Claim) hasAllOf(mark Start) bool {
	return c.hasMark(Start{At: mark.At}) && c.hasMark(Start{At: time.UnixMilli(mark.lastMs())})
}

// IsStarting reports whether starts have followed a copy, and none of them has recorded its progress in c.
func (c *Claim) IsStarting(copied *Claim) bool {
	later := c.Marks.unmarkedIn(copied)
	return len(later) > 0 && !slices.ContainsFunc(later, func(s Start) bool { return s.Progress != Progress{} })
}
