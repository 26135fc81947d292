// Package selection describes the records that an erase request selects. The request implements these
// types, and the cleaner and the write-ahead log use them without knowing keys, formats or schemas.
package selection

import (
	"context"
	"crypto/sha256"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Verdict is the result of comparing a record with the list of a request.
type Verdict uint8

// The verdicts.
const (
	Lacks       Verdict = iota // the record has nothing to compare
	Differs                    // nothing that it has is listed
	Matches                    // something that it has is listed
	Undecodable                // it may match
)

// Judge compares one record after another, and belongs to one goroutine. With Undecodable, the error
// is the cause, which has no part of the record. Any other error means that the verdict is not known yet.
type Judge func(*batch.Record) (Verdict, error)

// Judges has a constructor of judges for each of several topics.
type Judges map[tiers.TopicID]func(context.Context) Judge

// ByKey returns a Judge that calls match for each key that is not null.
func ByKey(match func(key []byte) bool) Judge {
	return func(r *batch.Record) (Verdict, error) {
		switch {
		case r.Key == nil:
			return Lacks, nil
		case match(r.Key):
			return Matches, nil
		}
		return Differs, nil
	}
}

// Records selects the records of one partition.
type Records struct {
	// NewJudge returns a Judge whose I/O ends with ctx.
	NewJudge func(ctx context.Context) Judge
	// Survivors, if not nil, also selects all records of each key whose survivor matches.
	Survivors SurvivorStore
	// StoreSurvivors makes a count store those keys, as a rewrite does.
	StoreSurvivors bool
	// Report receives the counts when a rewrite or a count ends, also after a failure. It may be nil.
	Report func(Tally)
	// Observe, if not nil, sees each record of a count right after the judge has. It also sees
	// those below the log start that a segment still holds.
	Observe func(r *batch.Record, selected bool) error
}

// KeyHash stands for a key, so that the memory for a set of keys does not depend on their length.
type KeyHash [16]byte

// HashKey returns the first half of a key's SHA-256.
func HashKey(key []byte) KeyHash {
	sum := sha256.Sum256(key)
	return KeyHash(sum[:])
}

// KeySet is a set of keys whose memory does not depend on their number. It belongs to one goroutine.
type KeySet interface {
	Has(key []byte) (bool, error)
	Close()
}

// KeyBuilder is a KeySet that is filled in the order of its own hashes.
type KeyBuilder interface {
	KeySet
	Hash(key []byte) KeyHash
	// Append adds results of Hash. They must ascend, also from one call to the next.
	Append([]KeyHash) error
	// Store stores the keys durably, unless some are stored already.
	Store(ctx context.Context) error
}

// SurvivorStore keeps the keys whose survivor matches, which the log no longer shows after a rewrite.
type SurvivorStore interface {
	// Load returns nil if no keys are stored.
	Load(ctx context.Context) (KeySet, error)
	New() KeyBuilder
}

// MaxRanges limits Tally.Offsets.
const MaxRanges = 100

// Tally counts the records of a partition.
type Tally struct {
	Matched  int64
	Others   int64 // selected only because their key's survivor matches
	Compared int64 // with the verdict Differs or Matches; exact only in a count

	// The records that stay because they are undecodable.
	Undecodable int64
	Offsets     []Range // of the first ones
	Cause       string  // for the first one
}

// Range is the offsets [Start,End).
type Range struct{ Start, End tiers.Offset }

// AddUndecodable counts a record. Offsets must ascend.
func (t *Tally) AddUndecodable(o tiers.Offset, cause error) {
	t.Undecodable++
	if t.Cause == "" {
		t.Cause = cause.Error()
	}
	if n := len(t.Offsets); n > 0 && t.Offsets[n-1].End == o {
		t.Offsets[n-1].End++
	} else if n < MaxRanges {
		t.Offsets = append(t.Offsets, Range{o, o + 1})
	}
}
