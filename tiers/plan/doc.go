// Package plan holds a partition's decisions as pure functions: when to roll, upload, truncate or
// delete, and where to read. Callers own the state, pass in the time and apply the results.
//
// No decision deletes the only copy of a record unless retention or DeleteRecords requires it.
// End offsets are exclusive.
package plan

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// LocalSegment is the metadata of a segment on disk.
type LocalSegment struct {
	Base         tiers.Offset
	Next         tiers.Offset // base offset of the next segment; LogEnd for the active segment
	Size         int64
	IndexSize    int64     // bytes of the offset index
	MaxTimestamp int64     // milliseconds since 1970, -1 if none
	FirstAppend  time.Time // zero if the segment is empty
	Modified     time.Time // modification time of the .log file
	Active       bool
}

// Forever means no age or size limit, like Kafka's -1.
const Forever = -1
