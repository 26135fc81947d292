package control

// A bucket that is rolled back reuses its revisions, snapshot numbers and claim generations, so its counters
// soon look like those of the state that it has lost. Each new holder of the claim therefore records how far
// the previous holder's journal went. A copy that has more of that journal is from another history.

import (
	"context"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// History returns the holders of the claim r, without the end of the current one's journal.
func (r ClaimRecord) History() *compare.Claim {
	return &compare.Claim{
		Holder:  compare.NewHolder(r.Generation, r.Instance),
		Earlier: compare.ParseHolders(r.Earlier), Marks: compare.ParseMarks(r.Earlier),
	}
}

// History is ClaimRecord.History of this claim.
func (c *Claim) History() *compare.Claim { return c.rec.History() }

// Evidence returns the history of the claim r, whose journal is in b.
func (r ClaimRecord) Evidence(ctx context.Context, b remote.Bucket) (*compare.Claim, error) {
	c := r.History()
	changes, err := listChanges(ctx, b) // first, because a snapshot replaces them
	if err != nil {
		return c, err
	}
	for _, change := range changes {
		if change.generation == r.Generation {
			c.Revisions = max(c.Revisions, int64(change.rev))
		}
	}
	snapshots, _, err := listSnapshots(ctx, b)
	for _, s := range snapshots {
		if s.generation == r.Generation {
			c.Revisions, c.Snapshots = max(c.Revisions, int64(s.rev)), max(c.Snapshots, s.seq+1)
		}
	}
	return c, err
}

// EvidenceFor is Evidence as the claim with which o replaces r records it.
func (r ClaimRecord) EvidenceFor(ctx context.Context, b remote.Bucket, o ClaimOptions) (*compare.Claim, error) {
	c, err := r.Evidence(ctx, b)
	if o.NewDatabase {
		c.Rebuilt, c.Offsets = true, o.Offsets
	}
	c.Reached = o.Reached
	if !o.CopiedAt.IsZero() {
		c.Copied = o.CopiedAt.UnixMilli()
	}
	return c, err
}

// nextEarlier returns the Earlier of the claim with which o replaces r in b at a time.
func (r ClaimRecord) nextEarlier(
	ctx context.Context, b remote.Bucket, o ClaimOptions, at time.Time,
) (text string, err error) {
	var held *compare.Claim
	if r.Instance != "" {
		if held, err = r.EvidenceFor(ctx, b, o); err != nil {
			return "", err
		}
		text = r.Earlier + " " + held.Holder.String()
	}
	marks := o.Remembered.MarksFor(held, r.Generation)
	if o.Began != nil {
		marks = marks.With(at, *o.Began)
	}
	all := strings.Fields(marks.In(text))
	return strings.Join(all[max(0, len(all)-compare.KeptEntries):], " "), nil
}

// Amend replaces what the claim has recorded about the previous holder, whose writes went on until it was fenced. The
// mark keeps its time, because a backup may already have it. The caller must not have written to the journal yet, or
// share c with another goroutine.
func (c *Claim) Amend(ctx context.Context, o ClaimOptions) error {
	const op = "update bucket claim"
	earlier, err := c.replaced.nextEarlier(ctx, c.bucket, o, c.acquired)
	if err != nil {
		return claimError(op, c.bucket, err)
	}
	c.rec.Earlier = earlier
	return c.rewrite(ctx, op, false)
}

// UpdateMarks changes the marks in the claim that a cluster holds in the given generation, and returns that claim.
func UpdateMarks(
	ctx context.Context, b remote.Bucket, generation int64, change func(compare.Marks) compare.Marks,
) (*compare.Claim, error) {
	const op = "record the start in the bucket's claim"
	for range claimTries {
		c, err := sharedClaim(ctx, op, b, generation)
		if err != nil {
			return nil, err
		}
		marked := change(compare.ParseMarks(c.rec.Earlier)).In(c.rec.Earlier)
		if marked == c.rec.Earlier {
			return c.History(), nil
		}
		c.rec.Earlier = marked
		switch won, err := c.write(ctx, remote.Cond{ETag: c.etag}, false, 0); {
		case err != nil:
			return nil, claimError(op, b, err)
		case won:
			return c.History(), nil
		}
	}
	return nil, tiers.E(tiers.RemoteUnavailable, op, b.String(), "the object store did not apply the write")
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
	return compare.Stores(compare.Store{Claim: r.History()}, compare.Store{Claim: copied}).Behind(), nil
}
