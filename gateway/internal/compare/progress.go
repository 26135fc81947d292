package compare

// If a node's disk, its database and its bucket are restored together, as from a snapshot of the machine, nothing shows
// that. The node assigns the later offsets again, and so diverges from every later backup. Each start therefore marks
// the bucket's claim, and then records how far the writes had come. A copy that lacks the mark, and yet has come
// further, is from another history.

import (
	"fmt"
	"time"
)

// Progress is how far the writes of a history have come.
type Progress struct {
	Snapshots int64 // of the metadata
	Commits   int64 // the entries of the write-ahead log
	Revision  int64 // of the topics
	Uploads   Uploads
	// Ran is the Unix time in milliseconds until which the nodes are known to have run, or 0. It stands for the writes
	// that no counter shows, such as classic records that are only on the disks. A bucket has none, so Exceeds omits it.
	Ran int64
}

// RanUntil returns the Progress.Ran that follows another. It rises even if the clock has stepped back.
func RanUntil(previous int64, now time.Time) int64 { return max(previous+1, now.UnixMilli()) }

// Uploads describes the current leaders' uploads in the classic partitions, whose writes move no other counter until
// the next snapshot. Offsets and Newest each cover the other's blind spot: an unfinished or damaged segment can cancel
// out another partition's offsets, and a wrong clock can date a segment in the future.
type Uploads struct {
	Epochs  int64 `json:"epochs"`  // the leader epochs that have begun
	Offsets int64 `json:"offsets"` // from each log start to the end of those uploads
	Newest  int64 `json:"newest"`  // the Unix time in milliseconds of the last one
}

// Exceeds reports whether a copy at p has writes that a start lacked.
func (p Progress) Exceeds(start Progress) bool {
	sameLeaders := p.Revision == start.Revision && p.Uploads.Epochs == start.Uploads.Epochs
	uploads := sameLeaders && (p.Uploads.Offsets > start.Uploads.Offsets || p.Uploads.Newest > start.Uploads.Newest)
	return p.Snapshots > start.Snapshots || p.Commits > start.Commits || p.Revision > start.Revision || uploads
}

// progressFormat is that of a Progress in a claim. Ran follows, unless it is 0.
const progressFormat = "%d/%d/%d/%d/%d/%d"

func (p Progress) format() string {
	u := p.Uploads
	text := fmt.Sprintf(progressFormat, p.Snapshots, p.Commits, p.Revision, u.Epochs, u.Offsets, u.Newest)
	if p.Ran != 0 {
		text += fmt.Sprintf("/%d", p.Ran)
	}
	return text
}

// parseProgress is the reverse of Progress.format. It returns zero for any other text.
func parseProgress(text string) (p Progress) {
	u := &p.Uploads
	_, err := fmt.Sscanf(text+"/0", progressFormat+"/%d",
		&p.Snapshots, &p.Commits, &p.Revision, &u.Epochs, &u.Offsets, &u.Newest, &p.Ran)
	if err != nil {
		return Progress{}
	}
	return p
}
