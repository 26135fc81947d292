package wal

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers/remote"
)

// fenceWidth is the number of consecutive commit-log numbers that a fence occupies.
//
// At format level 2, the object that ends with entry N has a key that depends only on N and the
// generation, and it is created with a conditional write. It also holds every earlier entry that its
// writer did not know to be published, so its existence proves that the bucket has all entries up to
// N. A new owner fills the next fenceWidth numbers of its predecessor before it replays the log.
//
// A node treats entry N as published without reading the claim only if N is at most fenceWidth above
// the last published entry. No such step can cross a fence, and everything before the fence is
// replayed. A fence of one object would do as well, but then each write would have to wait for all
// earlier ones, including those of other nodes. Fences are never deleted, because the predecessor may
// be paused for any length of time.
const fenceWidth = 8

// A fence is a header without a body, so a listing distinguishes it from a commit-log object.
func isFence(size int64) bool { return size == headerSize }

func encodeFence() []byte { return encode(magicFence, func(c *codec) { c.extended = true }) }

// canFence reports whether the store enforces conditional writes across processes.
func canFence(b remote.Bucket) bool {
	caps := b.Caps()
	return caps.ConditionalPut && !caps.SingleWriter
}

// Fence keeps the previous owner of the bucket from acknowledging further commits. A caller that has
// taken the claim must call it before Recover. checkClaim fails if the caller has lost the claim.
func Fence(ctx context.Context, b remote.Bucket, checkClaim func(context.Context) error) error {
	names, err := listCommitLog(ctx, b)
	if err != nil || !names.numbered || !canFence(b) {
		return err
	}
	return fence(ctx, b, names.head(), checkClaim)
}

// fence occupies the numbers after head. If the previous owner takes one first, it continues after it.
func fence(ctx context.Context, b remote.Bucket, head position, checkClaim func(context.Context) error) error {
	if err := checkClaim(ctx); err != nil { // otherwise head may be that of a later owner
		return err
	}
	for filled := head.seq; filled < head.seq+fenceWidth; {
		first, taken := filled+1, make([]bool, head.seq+fenceWidth-filled)
		g, ctx := errgroup.WithContext(ctx)
		for i := range taken {
			g.Go(func() (err error) {
				taken[i], err = putFence(ctx, b, position{head.generation, first + int64(i)})
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return unavailable(err)
		}
		for i := range taken {
			if filled++; taken[i] {
				head.seq = filled
			}
		}
	}
	return nil
}

// putFence occupies one number. taken is true if a commit-log object already has it.
func putFence(ctx context.Context, b remote.Bucket, at position) (taken bool, err error) {
	key := at.key(suffixCommit)
	err = create(ctx, b, key, encodeFence())
	if !mayExist(err) {
		return false, err
	}
	found, unread := b.Stat(ctx, key)
	if unread != nil {
		return false, errors.Join(err, unread)
	}
	return !isFence(found.Size), nil
}

// create stores an object unless its key exists.
func create(ctx context.Context, b remote.Bucket, key string, data []byte) error {
	body := remote.WithCRC(remote.BytesBody(data), remote.CRC32C(data))
	_, err := b.Put(ctx, key, body, remote.PutOptions{If: remote.Cond{Absent: true}})
	return err
}

// mayExist reports whether a failed create must be resolved by reading the object.
func mayExist(err error) bool {
	return errors.Is(err, remote.ErrPrecondition) || errors.Is(err, remote.ErrConflict) ||
		errors.Is(err, remote.ErrUnknownOutcome)
}
