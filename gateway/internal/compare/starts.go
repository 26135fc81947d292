package compare

// If a node's disk, its database and its bucket are restored together, as from a snapshot of the machine, nothing shows
// that. The node assigns the later offsets again, and so diverges from every later backup. Each start therefore marks
// the bucket's claim, and then records how far the writes had come. A copy that lacks the mark, and yet has come
// further, is from another history.

import (
	"fmt"
	"slices"
	"time"
)

// Progress is how far the writes of a history have come.
type Progress struct {
	Snapshots int64   `json:"snapshots"` // of the metadata
	Commits   int64   `json:"commits"`   // the entries of the write-ahead log
	Revision  int64   `json:"revision"`  // of the topics
	Uploads   Uploads `json:"uploads,omitzero"`
}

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

// progressFormat is that of a Progress in a claim.
const progressFormat = "%d/%d/%d/%d/%d/%d"

func (p Progress) format() string {
	u := p.Uploads
	return fmt.Sprintf(progressFormat, p.Snapshots, p.Commits, p.Revision, u.Epochs, u.Offsets, u.Newest)
}

// parseProgress is the reverse of Progress.format. It returns zero for any other text.
func parseProgress(text string) (p Progress) {
	u := &p.Uploads
	_, err := fmt.Sscanf(text, progressFormat, &p.Snapshots, &p.Commits, &p.Revision, &u.Epochs, &u.Offsets, &u.Newest)
	if err != nil {
		return Progress{}
	}
	return p
}

// Start is the Progress with which a single node, or the first node of a cluster, has started.
type Start struct {
	Progress
	Holder string    `json:"holder,omitempty"` // the claim of a single node, as in Holder.String
	At     time.Time `json:"at,omitzero"`      // names a mark, and the start of a cluster

	spanMs int64 // in a mark that stands for several starts, from At to the last one
}

// Starts are in order, the oldest first.
type Starts []Start

const (
	// KeptClusterStarts limits the starts in a cluster's record, which every lease renewal rewrites.
	KeptClusterStarts = 20
	// KeptStarts limits those in a data directory and in a claim.
	KeptStarts = 100
)

// With returns the latest starts up to a limit, which end with the given ones.
func (all Starts) With(limit int, later ...Start) Starts {
	all = append(slices.DeleteFunc(slices.Clone(all), Starts(later).Has), later...)
	return all[max(0, len(all)-limit):]
}

// Has reports whether a start is in the list.
func (all Starts) Has(s Start) bool {
	return slices.ContainsFunc(all, func(own Start) bool { return own.Holder == s.Holder && own.At.Equal(s.At) })
}

// Miss reports whether a cluster's starts reach back beyond the last one that a directory has seen, and lack it. The
// directory has then run on another state of the database.
func (all Starts) Miss(seen Starts) bool {
	if len(all) == 0 || len(seen) == 0 {
		return false
	}
	oldest, last := all[0].At, seen[len(seen)-1]
	if len(all) >= KeptClusterStarts { // of the nodes that started with the oldest, it may have dropped a later one
		oldest = oldest.Add(burst)
	}
	return oldest.Before(last.At) && !all.Has(last)
}

// History is what a data directory or a cluster's database remembers. It is zero for one that has never run, or only
// under release 0.6.0.
type History struct {
	Claim  *Claim // under which it last ran
	Starts Starts
}

// Against returns Diverged if h has continued from an earlier state than a bucket has, so that the two may have
// different records at the same offsets. It returns Unknown if h cannot place the bucket in its past, and otherwise
// Same, however far either is ahead. bucket is nil if it has no claim, and has come as far as now.
func (h History) Against(bucket *Claim, now Progress) Order {
	if h.Claim == nil {
		return Same
	}
	if bucket == nil {
		return Unknown
	}
	start, beyond := h.Starts.firstUnknownTo(bucket, h.Claim)
	if h.Claim.HasLeft(bucket) || beyond && now.Exceeds(start.Progress) {
		return Diverged
	}
	own, theirs := h.Claim.lastCommon(bucket)
	if len(theirs) > 0 && theirs[0].Reached != (Progress{}) { // what followed their rebuild makes h a late replica
		now = theirs[0].Reached
	}
	// The marks outlast the holders in a crash loop. Without a common mark, the bucket may have dropped them all.
	if later := h.Claim.Marks.unmarkedIn(bucket); len(later) < len(h.Claim.Marks) && later.lacked(now) {
		return Diverged
	}
	if len(theirs) == 0 {
		return Unknown
	}
	if own.Rebuilt && (Start{Progress: own.Resumed}).lacked(now) { // h keeps that holder longer than the rebuild's mark
		return Diverged
	}
	unknown := h.Starts.unmarkedIn(bucket)
	switch {
	case slices.ContainsFunc(unknown, func(s Start) bool { return now.Exceeds(s.Progress) }):
		return Diverged
	case len(unknown) >= max(KeptClusterStarts, len(h.Starts)): // h may have forgotten the one that followed the copy
		return Unknown
	}
	return Same
}

// firstUnknownTo returns the start with which a single node's history goes beyond a bucket's claim. own is the node's
// claim. There is none if the bucket knows the last start, or if the two claims have nothing in common.
func (all Starts) firstUnknownTo(bucket, own *Claim) (_ Start, ok bool) {
	if i := slices.IndexFunc(all, bucket.hasMark); i >= 0 { // the node has since become a cluster that the bucket knows
		all = all[i:]
	}
	all = slices.DeleteFunc(slices.Clone(all), func(s Start) bool { return s.Holder == "" })
	if len(all) == 0 {
		return Start{}, false
	}
	known, isOwn := bucket.holders(), slices.ContainsFunc(own.holders(), bucket.Is)
	for i, s := range slices.Backward(all) {
		h := ParseClaim(s.Holder)
		if h == nil || !slices.ContainsFunc(known, h.Is) {
			continue
		}
		if i+1 == len(all) || isOwn && !bucket.Is(h.Holder) { // a rebuild of its own can have followed later starts
			return Start{}, false
		}
		return all[i+1], true
	}
	return all[0], isOwn
}
