// Package compare decides which of two stores of one cluster is the newer one. A store is a control database, a
// bucket, a backup or a data directory. The package is pure, and the only owner of that decision: starts, rebuilds,
// backups and the verification of a database differ only in the evidence that they gather.
//
// A store is older if it lacks something that the other one shows to have been written to it. Evidence that could not
// be read never makes two stores the same.
package compare

import (
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Order is the age of one store relative to another.
type Order uint8

// The orders.
const (
	Unknown  Order = iota // the evidence is incomplete, and shows no difference
	Same                  // neither lacks anything that it should have by now
	Older                 // the first store lacks something, and the second nothing
	Newer                 // the reverse
	Diverged              // each lacks something
	// Forgotten means that the marks show neither one history nor two; see Marks.Since. Stores never returns it.
	Forgotten
)

func (o Order) String() string {
	return [...]string{"unknown", "same", "older", "newer", "diverged", "forgotten"}[o]
}

// Result is the outcome of a comparison. The subject of each reason is the store that it is about.
type Result struct {
	Order Order
	// First and Second are why each store is behind the other, strongest evidence first.
	First, Second []string
	// Unread is the evidence that is incomplete. It can hide further differences, whatever the order is.
	Unread []string
}

// Behind reports whether the first store is known to lack something.
func (r Result) Behind() bool { return len(r.First) > 0 }

// Differ reports whether either store is known to lack something.
func (r Result) Differ() bool { return len(r.First)+len(r.Second) > 0 }

// Why returns the strongest reason for the order, or "" if the stores are the same.
func (r Result) Why() string {
	if all := slices.Concat(r.First, r.Second, r.Unread); len(all) > 0 {
		return all[0]
	}
	return ""
}

// Stores returns the age of first relative to second.
func Stores(first, second Store) Result {
	if first.Cluster != second.Cluster && first.Cluster != "" && second.Cluster != "" {
		return Result{Unread: []string{
			fmt.Sprintf("they belong to different clusters, %s and %s", first.Cluster, second.Cluster),
		}}
	}
	// A clean stop writes everything to the bucket before it releases the claim, so no other evidence is needed.
	if first.stoppedLast(second) || second.stoppedLast(first) {
		return Result{Order: Same}
	}
	r := Result{First: first.lacks(second), Second: second.lacks(first)}
	r.Unread = slices.Concat(first.Unread, second.Unread)

	// Objects are also deleted, so they decide only if nothing else does. An older bucket still has segments whose
	// rows are gone, and a newer one has deleted segments whose rows an older database still has.
	if !r.Differ() {
		r.First, r.Second = second.Unregistered, first.Unregistered
	}
	if !r.Differ() {
		r.First, r.Second = first.Missing, second.Missing
	}
	switch {
	case len(r.First) > 0 && len(r.Second) > 0:
		r.Order = Diverged
	case len(r.First) > 0:
		r.Order = Older
	case len(r.Second) > 0:
		r.Order = Newer
	case len(r.Unread) == 0:
		r.Order = Same
	}
	return r
}

func (s Store) stoppedLast(bucket Store) bool {
	return s.LastStart != "" && s.LastStart == bucket.ReleasedBy
}

// lacks returns the evidence, other than objects, that s is behind other.
func (s Store) lacks(other Store) (reasons []string) {
	for _, c := range []struct {
		format    string
		own, peer Count
	}{
		{"its metadata snapshots end at number %d, expected %d", s.Snapshots, other.Snapshots},
		{"its metadata ends at revision %d, expected %d", s.Revisions, other.Revisions},
		{"its producer IDs end at %d, expected %d", s.Producers, other.Producers},
		{"its write-ahead log ends at entry %d, expected %d", s.Commits, other.Commits},
	} {
		// What is unreadable may be the very part that would make up the difference.
		if c.own.Has < c.peer.Expects && len(s.Unread) == 0 {
			reasons = append(reasons, fmt.Sprintf(c.format, c.own.Has, c.peer.Expects))
		}
	}
	if s.Claim != nil && other.Claim != nil && !s.Claim.continues(other.Claim.Holder) {
		reasons = append(reasons, fmt.Sprintf("it lacks writes of generation %d of the claim", other.Claim.Generation))
	}
	if s.Topics != nil {
		reasons = append(reasons, s.lacksLogs(other.Logs)...)
	}
	return append(reasons, s.Lacks...)
}

// lacksLogs describes the logs of a data directory that the metadata of s has not reached.
func (s Store) lacksLogs(logs map[tiers.PartitionID]Log) (reasons []string) {
	const unserved = " is on the disk, but is missing from the metadata, and will not be served"
	for id, log := range logs {
		switch t, known := s.Topics[id.Topic]; {
		case t.Deleted:
		case !known:
			reasons = append(reasons, "the topic of the directories "+id.Topic.Hex()+"-*"+unserved)
		case int(id.Index) >= len(t.Histories): // a topic never loses a partition
			reasons = append(reasons, fmt.Sprintf("partition %s-%d", t.Name, id.Index)+unserved)
		case log.History > t.Histories[id.Index]:
			reasons = append(reasons, fmt.Sprintf(
				"partition %s-%d was purged on the disk, but the purge is missing from the metadata", t.Name, id.Index))
		}
	}
	slices.Sort(reasons)
	return slices.Compact(reasons)
}
