package read

import (
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// PollResult is the result of a poll.
type PollResult struct {
	Records  []batch.Record
	Gen      tiers.HistoryGen // the history that the offsets belong to
	From     tiers.Offset     // start offset of this poll
	Next     tiers.Offset     // start offset of the next poll
	Skipped  int64            // offsets between the committed offset and From that were deleted unread
	LogStart tiers.Offset
	End      tiers.Offset // readable end offset
}

// Since returns r without the records that the log start has passed since they were read, which must
// not be returned (R17).
func Since(r PollResult, start tiers.Offset) PollResult {
	if r.From >= start {
		return r
	}
	start = min(start, r.Next)
	for len(r.Records) > 0 && r.Records[0].Offset < start { // not in place: the caller shares the array
		r.Records = r.Records[1:]
	}
	r.Skipped += int64(start - r.From)
	r.From, r.LogStart = start, max(r.LogStart, start)
	return r
}

// Progress is the offset commit of a poll.
type Progress struct {
	Group string
	Since tiers.Offset      // the committed offset at the time of the read, or NoOffset
	Next  tiers.Offset      // the next offset to read
	Epoch tiers.LeaderEpoch // of the last record read
}
