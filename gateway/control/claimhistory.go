package control

// A bucket that is rolled back reuses its revisions, snapshot numbers and claim generations, so its counters
// soon look like those of the state that it has lost. Each new holder of the claim therefore records how far
// the previous holder's journal went. A copy that has more of that journal is from another history.

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// keptHolders limits ClaimRecord.Earlier to about 2 KiB, because nodes read the claim constantly.
	keptHolders  = 100
	holderFormat = "%d:%x:%d:%d"
)

// holder is one generation of the claim, and the end of its part of the journal.
type holder struct {
	generation int64
	instance   [4]byte // the start of its SHA-256
	rev        Rev
	snapshots  int64 // one more than the highest number in a snapshot's key
}

func (h holder) String() string {
	return fmt.Sprintf(holderFormat, h.generation, h.instance[:], h.rev, h.snapshots)
}

func parseHolder(text string) (h holder, ok bool) {
	var instance []byte
	_, err := fmt.Sscanf(text, holderFormat, &h.generation, &instance, &h.rev, &h.snapshots)
	copy(h.instance[:], instance)
	return h, err == nil && h.String() == text
}

func (h holder) evidence() compare.Holder {
	return compare.Holder{Generation: h.generation, Instance: h.instance, Revisions: int64(h.rev), Snapshots: h.snapshots}
}

func (r ClaimRecord) holder() holder {
	sum := sha256.Sum256([]byte(r.Instance))
	return holder{generation: r.Generation, instance: [4]byte(sum[:])}
}

// holderIn describes the holder of r by the keys of its journal in b.
func (r ClaimRecord) holderIn(ctx context.Context, b remote.Bucket) (holder, error) {
	h := r.holder()
	changes, err := listChanges(ctx, b) // first, because a snapshot replaces them
	if err != nil {
		return h, err
	}
	for _, c := range changes {
		if c.generation == r.Generation {
			h.rev = max(h.rev, c.rev)
		}
	}
	snapshots, _, err := listSnapshots(ctx, b)
	for _, s := range snapshots {
		if s.generation == r.Generation {
			h.rev, h.snapshots = max(h.rev, s.rev), max(h.snapshots, s.seq+1)
		}
	}
	return h, err
}

// history returns the Earlier of the claim that replaces r in b.
func (r ClaimRecord) history(ctx context.Context, b remote.Bucket) (string, error) {
	if r.Instance == "" {
		return "", nil
	}
	h, err := r.holderIn(ctx, b)
	all := append(strings.Fields(r.Earlier), h.String())
	return strings.Join(all[max(0, len(all)-keptHolders):], " "), err
}

// Evidence returns the history of the claim r, whose journal is in b.
func (r ClaimRecord) Evidence(ctx context.Context, b remote.Bucket) (*compare.Claim, error) {
	h, err := r.holderIn(ctx, b)
	return r.evidence(h), err
}

func (r ClaimRecord) evidence(current holder) *compare.Claim {
	c := &compare.Claim{Holder: current.evidence()}
	for text := range strings.FieldsSeq(r.Earlier) {
		if h, ok := parseHolder(text); ok {
			c.Earlier = append(c.Earlier, h.evidence())
		}
	}
	return c
}

// DivergesFrom reports whether the claim r proves that its bucket does not continue an earlier copy, whose
// claim is was. It proves nothing while the holder is the same, or if Earlier does not reach back that far.
//
// Deprecated: A backup's round compares its source itself.
func (r ClaimRecord) DivergesFrom(ctx context.Context, earlier remote.Bucket, was ClaimRecord) (bool, error) {
	copied, err := was.Evidence(ctx, earlier)
	if err != nil {
		return false, err
	}
	return compare.Stores(compare.Store{Claim: r.evidence(r.holder())}, compare.Store{Claim: copied}).Behind(), nil
}
