// Package restoreplan decides the settings and group offsets of a restored topic. Its source is the trash or a
// backup, which differ only in the facts that they supply and in how their records are copied.
//
// The restored records survive the next retention pass, unless the user's own settings remove them. Every setting
// that differs from the original's, and every offset that is lowered, has a note.
package restoreplan

import (
	"maps"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/tiers"
)

// Source describes the topic that is restored.
type Source struct {
	Settings   map[string]string // whatever they omit is a default of the table
	Partitions []Partition
	Now        time.Time // by which retention measures ages

	// The removals that the restore undoes. A backup has none.
	Shortened bool              // a change of settings has let records expire
	ByPolicy  bool              // a retention policy has expired records
	Earlier   map[string]string // the values before retention was last shortened
	// CompactedSince means that the records were removed before the topic became a compacted one.
	CompactedSince bool
	// Rewind moves the groups back to the removed records that they had not read.
	Rewind bool
}

// Partition describes the restored log of one partition.
type Partition struct {
	Start, End tiers.Offset
	// FirstTimestamp decides when the first segment with records expires. It is negative if there is none.
	FirstTimestamp int64
	// LaterBytes is the size of the other segments. It is negative if the log has no records.
	LaterBytes int64
	// Commits are the positions that the groups have had, the oldest first.
	Commits []Commit
}

// Commit is a group's committed offset.
type Commit struct {
	Group    string
	Offset   tiers.Offset
	Metadata string
	// Passed means that a trim or an expiry then removed records which the group had not read.
	Passed bool
}

// PartitionOf describes the part of a log that ends at end, as far as its segments have it.
func PartitionOf(l *storedlog.Log, end tiers.Offset) Partition {
	out := Partition{Start: l.Truth.Start, End: end, FirstTimestamp: -1, LaterBytes: -1}
	for p := range l.Pieces(out.Start, end) {
		s := p.Segment
		if out.FirstTimestamp < 0 { // an erasure or an accepted loss can leave a segment without a record
			out.FirstTimestamp = s.MaxTimestamp
		}
		if out.LaterBytes < 0 {
			out.LaterBytes = 0
			continue
		}
		out.LaterBytes += int64(float64(s.Size) * float64(p.End-p.From) / float64(s.End-s.Base))
	}
	return out
}

// Plan is what a restored topic gets besides its records.
type Plan struct {
	// Changes are the settings that differ from the source's. They include none that the user has given.
	Changes map[string]string
	Commits [][]Commit // by partition, and sorted by group
	Notes   []string
}

// New plans a restore. The given settings are the user's, and win over all others.
func New(table *topicconfig.Table, s Source, given map[string]string) Plan {
	set := settings{table: table, given: given, all: map[string]string{}, changes: map[string]string{}}
	maps.Copy(set.all, s.Settings)
	maps.Copy(set.all, given)
	set.undoRemovals(s)
	set.liftLimits(s)
	commits, notes := groupOffsets(s)
	return Plan{Changes: set.changes, Commits: commits, Notes: append(set.notes, notes...)}
}
