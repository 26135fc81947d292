package compare

// If a node's disk, its database and its bucket are restored together, as from a snapshot of the machine, nothing shows
// that. The node assigns the later offsets again, and so diverges from every later backup. Each start therefore marks
// the bucket's claim, and then records how far the writes had come. A copy that lacks the mark, and yet has come
// further, is from another history.

import (
	"slices"
	"time"
)

// Progress is how far the writes of a history have come.
type Progress struct {
	Snapshots int64 `json:"snapshots"` // of the metadata
	Commits   int64 `json:"commits"`   // the entries of the write-ahead log
	Revision  int64 `json:"revision"`  // of the topics
	Uploaded  int64 `json:"uploaded"`  // the Unix time in milliseconds of the newest segment
}

// Exceeds reports whether a copy at p has writes that a start lacked.
func (p Progress) Exceeds(start Progress) bool {
	// A start with a higher revision may have deleted the copy's newest segment.
	uploads := p.Revision == start.Revision && p.Uploaded > start.Uploaded
	return p.Snapshots > start.Snapshots || p.Commits > start.Commits || p.Revision > start.Revision || uploads
}

// Start is the Progress with which a single node, or the first node of a cluster, has started.
type Start struct {
	Progress
	Holder string    `json:"holder,omitempty"` // the claim of a single node, as in Holder.String
	At     time.Time `json:"at,omitzero"`      // names a mark, and the start of a cluster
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
	last := seen[len(seen)-1]
	return all[0].At.Before(last.At) && !all.Has(last)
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
	_, theirs := h.Claim.lastCommon(bucket)
	if len(theirs) == 0 {
		return Unknown
	}
	if len(theirs) > 1 { // the writes of a later holder make h a late replica
		now = theirs[0].Progress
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
