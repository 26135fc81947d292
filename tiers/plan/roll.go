package plan

import (
	"fmt"
	"hash/fnv"
	"math"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// RollLimits are the settings that determine when the active segment rolls.
type RollLimits struct {
	Bytes      int64         // segment.bytes
	Age        time.Duration // segment.ms minus Jitter
	IndexBytes int64         // segment.index.bytes
}

// Jitter returns how much earlier than age a segment rolls (segment.jitter.ms), so that
// partitions do not all roll and upload together. It is uniform up to most and below age. Unlike
// in Kafka it is derived from the segment's name, so it is stable across restarts.
func Jitter(most, age time.Duration, id tiers.PartitionID, base tiers.Offset) time.Duration {
	most = min(most, age)
	if most <= 0 {
		return 0
	}
	sum := fnv.New64a()
	_, _ = fmt.Fprintf(sum, "%x %d %d", id.Topic, id.Index, base) // writing to a hash never fails
	mixed := sum.Sum64()
	mixed = (mixed ^ mixed>>32) * 0x9e3779b97f4a7c15 // spreads the last digits of the name over all bits
	return time.Duration((mixed ^ mixed>>29) % uint64(most))
}

// Incoming describes the next append. Use the zero value to check whether an idle segment should
// roll.
type Incoming struct {
	Bytes int64
	Last  tiers.Offset // offset of the last record
}

// Reason is the cause of a segment roll.
type Reason uint8

// The reasons to roll.
const (
	Stay          Reason = iota
	Full                 // the append would exceed segment.bytes
	Old                  // its first record was appended segment.ms ago
	IndexFull            // the offset index is full
	OffsetsTooFar        // a relative offset would overflow an index entry
)

// String returns the name of the reason in logs and metrics.
func (r Reason) String() string {
	return [...]string{"stay", "size", "time", "index", "offsets"}[r]
}

// indexEntry is the size of an entry of Kafka's offset index.
const indexEntry = 8

// Roll decides whether to roll the active segment a before appending in. An empty segment never
// rolls.
//
// Age is wall-clock time since the first append, so a future timestamp neither blocks rolling nor
// rolls on every append. After a restart the first record's timestamp is used, or the file's
// modification time if that is in the future.
func Roll(a LocalSegment, in Incoming, l RollLimits, now time.Time) Reason {
	if a.Size == 0 {
		return Stay
	}
	switch {
	case in.Bytes > 0 && in.Last-a.Base > math.MaxInt32:
		return OffsetsTooFar
	case a.Size+in.Bytes > l.Bytes:
		return Full
	case l.IndexBytes > 0 && a.IndexSize+indexEntry > l.IndexBytes:
		return IndexFull
	case l.Age > 0 && age(a, now) >= l.Age:
		return Old
	}
	return Stay
}

// age returns the time since the segment's first append, or 0 if that is unknown.
func age(a LocalSegment, now time.Time) time.Duration {
	first := a.FirstAppend
	if first.IsZero() || first.After(now) {
		first = a.Modified
	}
	if first.IsZero() {
		return 0
	}
	return max(now.Sub(first), 0)
}
