package control

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The bucket records a format level above the base in two places, both with an envelope flag that
// release 0.2.0 rejects.
//
// The claim has the level, so an older release fails before it takes the claim and fences the
// running nodes. Updating the claim is also a conditional write, which orders the raise with a
// concurrent rebuild. An operator may delete the claim, however, so the level is repeated in the key
// of a guard. The guard is a change of a generation that no claim reaches, so every replay by 0.2.0
// reads it and no snapshot makes it obsolete. Release 0.1.0 skips both objects as corrupt, and then
// fails at the downgrade guard.
const levelGeneration = guardGeneration - 1

// NewFormatGate returns the format gate of a cluster that holds the given generation of the claim
// on b. nodes is the mark in its cluster record.
func NewFormatGate(nodes format.Voter, b remote.Bucket, s Store, generation int64) *format.Gate {
	stored, _ := s.(format.Mark)
	return format.NewGate(nodes, bucketMark{newJournal(b, s, generation, nil), nil}, stored)
}

// bucketMark is the format.Mark in the bucket of a journal.
type bucketMark struct {
	journal *Journal
	held    *Claim // nil in a cluster, where any node may update the claim
}

// claim returns the claim under which the journal is written.
func (m bucketMark) claim(ctx context.Context) (*Claim, error) {
	if m.held != nil {
		return m.held, nil
	}
	return sharedClaim(ctx, "read format level", m.journal.bucket, m.journal.generation)
}

// sharedClaim reads a cluster's claim, so that one of its nodes can update it.
func sharedClaim(ctx context.Context, op string, b remote.Bucket, generation int64) (*Claim, error) {
	rec, etag, err := readClaim(ctx, b)
	if err != nil {
		return nil, claimError(op, b, err)
	}
	if !rec.Shared() || rec.Generation != generation {
		return nil, tiers.E(tiers.StaleFence, op, b.String(),
			"the bucket has belonged to another control database since %s", rec.At.Format(time.RFC3339))
	}
	since := func() time.Time { return rec.At }
	return &Claim{bucket: b, now: since, rec: rec, etag: etag, level: rec.FormatLevel}, nil
}

func (m bucketMark) FormatLevel(ctx context.Context) (format.Level, error) {
	c, err := m.claim(ctx)
	if err != nil {
		return 0, err
	}
	if err := c.lock(ctx, "read format level"); err != nil {
		return 0, err
	}
	defer c.turn.Release()
	return max(format.Base, format.Level(c.level)), nil
}

func (m bucketMark) RaiseFormatLevel(ctx context.Context, to format.Level) error {
	const op = "raise format level"
	c, err := m.claim(ctx)
	if err != nil {
		return err
	}
	if err := c.raiseLevel(ctx, op, int(to)); err != nil {
		return err
	}
	if err := m.journal.GuardDowngrade(ctx); err != nil {
		return err
	}
	raw, err := encodeLevelGuard(to)
	if err != nil {
		return err
	}
	b, key := m.journal.bucket, changeKey(Rev(to), levelGeneration)
	if _, err := b.Put(ctx, key, remote.BytesBody(raw), remote.PutOptions{}); err != nil {
		return claimError(op, b, err)
	}
	return nil
}

// raiseLevel stores a format level in the claim, unless it has that level.
func (c *Claim) raiseLevel(ctx context.Context, op string, to int) (err error) {
	if err := c.lock(ctx, op); err != nil {
		return err
	}
	defer c.turn.Release()
	if c.level < to {
		err = c.rewriteLocked(ctx, op, false, to)
	}
	if c.level >= to { // even if the writes lost to those of other nodes of the cluster
		return nil
	}
	return err
}

func encodeLevelGuard(level format.Level) ([]byte, error) {
	raw, err := kindChange.seal(fmt.Appendf(nil, `{"format_level":%d}`, level), false)
	if err != nil {
		return nil, err
	}
	return withLevelFlag(raw), nil
}

// withLevelFlag sets flagLevel in the header of an envelope.
func withLevelFlag(raw []byte) []byte {
	binary.BigEndian.PutUint32(raw[8:], binary.BigEndian.Uint32(raw[8:])|flagLevel)
	binary.BigEndian.PutUint32(raw[24:], sum(raw[:24]))
	return raw
}

// guardedLevel returns the highest level that has a guard, or 0 if there is no guard.
func guardedLevel(ctx context.Context, b remote.Bucket) (level int, err error) {
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: changePrefix}) {
		if err != nil {
			return 0, err
		}
		if rev, generation, ok := parseChangeKey(o.Key); ok && generation == levelGeneration {
			level = max(level, int(rev))
		}
	}
	return level, format.Level(level).Supported()
}
