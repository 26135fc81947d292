package compare

// If a node's disk, its database and its bucket are restored together, as from a snapshot of the machine, nothing shows
// that. The node assigns the later offsets again, and so diverges from every later backup. Each start therefore records
// how far the writes had come. A copy that precedes the start, and yet has come further, is from another history.

import (
	"slices"
	"time"
)

// Progress counts the writes of a history.
type Progress struct {
	Snapshots int64 `json:"snapshots"` // of the metadata
	Commits   int64 `json:"commits"`   // the entries of the write-ahead log
}

// Start is the Progress with which a single node, or the first node of a cluster, has started.
type Start struct {
	Progress
	Holder string    `json:"holder,omitempty"` // the claim of a single node, as in Holder.String
	At     time.Time `json:"at,omitzero"`      // for a cluster, whose claim stays the same
}

// Starts are in order, the oldest first.
type Starts []Start

const (
	// keptClusterStarts is low, because nodes read the cluster record constantly.
	keptClusterStarts = 20
	// clockTolerance is how much earlier than a cluster's start a later write can seem.
	clockTolerance = time.Minute
)

// With returns the latest starts, which end with the given ones.
func (all Starts) With(later ...Start) Starts {
	all = append(slices.DeleteFunc(slices.Clone(all), Starts(later).Has), later...)
	kept := KeptEntries
	if len(all) > 0 && all[len(all)-1].Holder == "" {
		kept = keptClusterStarts
	}
	return all[max(0, len(all)-kept):]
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

// FirstUnknownTo returns the start with which a single node's history goes beyond a bucket's claim. own is the node's
// claim. There is none if the bucket knows the last start, or if the two claims have nothing in common.
func (all Starts) FirstUnknownTo(bucket, own *Claim) (_ Start, ok bool) {
	all = slices.DeleteFunc(slices.Clone(all), func(s Start) bool { return s.Holder == "" })
	if bucket == nil || own == nil || len(all) == 0 {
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

// Exceeds reports whether p has writes that other lacks.
func (p Progress) Exceeds(other Progress) bool {
	return p.Snapshots > other.Snapshots || p.Commits > other.Commits
}

// Extent is the Progress of a copy, with the Unix times in milliseconds by which it had its last snapshot and commit.
type Extent struct {
	Progress
	SnapshotAt, CommitAt int64
}

// Lack reports whether a cluster has started without some of the writes that a copy had before then. A start after now
// had a wrong clock.
func (all Starts) Lack(r Extent, now time.Time) bool {
	return slices.ContainsFunc(all, func(s Start) bool {
		if s.At.IsZero() || s.At.After(now.Add(clockTolerance)) {
			return false
		}
		before := s.At.Add(-clockTolerance).UnixMilli()
		return r.Snapshots > s.Snapshots && r.SnapshotAt < before || r.Commits > s.Commits && r.CommitAt < before
	})
}

// LackRebuild is Lack for the copies from which a bucket has been rebuilt since a directory's claim, which may be nil.
func (all Starts) LackRebuild(bucket, own *Claim, now time.Time) bool {
	return slices.ContainsFunc(bucket.RebuildsSince(own), func(h Holder) bool { return all.Lack(h.Extent, now) })
}
