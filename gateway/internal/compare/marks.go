package compare

// A start leaves a mark in the bucket's claim, so every later copy of the bucket shows that it has followed that start.
// docs/internals/format/control-objects.md has the format.

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	marksPrefix = "starts:"
	markFormat  = "%d/%d/%d/%d/%d"
)

// ParseMarks returns the marks in the text of a claim. Progress is zero in those that lack it.
func ParseMarks(text string) (all Starts) {
	for entry := range strings.FieldsSeq(text) {
		list, ok := strings.CutPrefix(entry, marksPrefix)
		for mark := range strings.SplitSeq(list, ",") {
			var at int64
			var p Progress
			fields, err := fmt.Sscanf(mark, markFormat, &at, &p.Snapshots, &p.Commits, &p.Revision, &p.Uploaded)
			if err != nil {
				p = Progress{}
			}
			if ok && fields > 0 {
				all = append(all, Start{Progress: p, At: time.UnixMilli(at)})
			}
		}
	}
	return all
}

// Marked returns the text of a claim with the marks of starts. It is unchanged if it has them all. Only the latest
// marks keep their Progress, because nodes read the claim constantly.
func Marked(text string, starts Starts) string {
	marks := ParseMarks(text)
	for _, s := range starts {
		if i := marks.markOf(s); i < 0 {
			marks = append(marks, s)
		} else if marks[i].Progress == (Progress{}) {
			marks[i].Progress = s.Progress
		}
	}
	marks = marks[max(0, len(marks)-KeptStarts):]
	list := make([]string, len(marks))
	for i, s := range marks {
		list[i] = strconv.FormatInt(s.At.UnixMilli(), 10)
		if p := s.Progress; p != (Progress{}) && i >= len(marks)-KeptClusterStarts {
			list[i] = fmt.Sprintf(markFormat, s.At.UnixMilli(), p.Snapshots, p.Commits, p.Revision, p.Uploaded)
		}
	}
	entries, entry := strings.Fields(text), marksPrefix+strings.Join(list, ",")
	if slices.Contains(entries, entry) {
		return text
	}
	entries = slices.DeleteFunc(entries, func(e string) bool { return strings.HasPrefix(e, marksPrefix) })
	return strings.Join(append(entries, entry), " ")
}

// markOf returns the index of a start among marks, or -1.
func (all Starts) markOf(s Start) int {
	return slices.IndexFunc(all, func(mark Start) bool { return mark.At.UnixMilli() == s.At.UnixMilli() })
}

func (c *Claim) hasMark(s Start) bool { return c.Marks.markOf(s) >= 0 }

// unmarkedIn returns the starts that follow the last one that has marked a claim. It ends at one that has a holder.
func (all Starts) unmarkedIn(c *Claim) (later Starts) {
	for _, s := range slices.Backward(all) {
		if s.Holder != "" || c.hasMark(s) {
			break
		}
		later = append(later, s)
	}
	return later
}

// StartedWithout reports whether the bucket of c has had a start without some writes of an earlier copy, which has
// come as far as reached.
func (c *Claim) StartedWithout(copied *Claim, reached Progress) bool {
	return slices.ContainsFunc(c.Marks.unmarkedIn(copied), func(s Start) bool {
		return s.Progress != Progress{} && reached.Exceeds(s.Progress)
	})
}
