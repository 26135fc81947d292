package wal

// Publication at format level 2. fence.go explains why it is safe.

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// maxConditional is the drivers' limit for a conditional write. A larger object gets another
	// key, where it cannot overwrite a fence, and is confirmed by reading the claim.
	maxConditional = 256 << 10
	// adoptAfter is how long a node waits for another node to publish its own entry.
	adoptAfter = publishDelay * 3 / 2
)

// startWrite begins to publish the newest entry of this node. Writes overlap, and a later one also
// publishes the entries of the earlier ones.
func (p *publisher) startWrite() {
	if p.writes.Acquire(p.life, 1) != nil {
		return
	}
	var seq int64
	p.mu.RLock()
	for _, e := range p.unpublished {
		if e.own {
			seq = e.seq
		}
	}
	p.mu.RUnlock()
	if seq > p.started.Load() {
		p.started.Store(seq)
		p.tasks.Go(func() {
			defer p.writes.Release(1)
			_ = p.retry(opPublish, func(ctx context.Context) error { return p.write(ctx, seq) }) // fails when the WAL stops
		})
	} else {
		p.writes.Release(1)
	}
	signal(p.foreign)
}

// write publishes the entries up to seq.
func (p *publisher) write(ctx context.Context, seq int64) error {
	if p.checkpointed.Load() == 0 { // the first entries ever: replay starts from a checkpoint
		return p.publishCheckpoint(ctx)
	}
	var entries [][]byte
	p.mu.RLock()
	for _, e := range p.unpublished {
		if e.seq <= seq {
			entries = append(entries, e.raw)
		}
	}
	p.mu.RUnlock()
	if len(entries) == 0 {
		return nil
	}
	raw, key := encodeCommitLog(entries), position{p.o.Generation, seq}.key(suffixCommit)
	if len(raw) > p.maxValue {
		return p.publishCheckpoint(ctx)
	}
	if len(raw) > maxConditional {
		if err := put(ctx, p.o.Bucket, position{p.o.Generation, seq}.key(suffixLarge), raw); err != nil {
			return err
		}
		return p.confirmByClaim(ctx, seq)
	}
	attempts, cancel := context.WithCancel(ctx)
	err := p.commitWrites.do(attempts, p.metrics, func(ctx context.Context) error {
		if !canFence(p.o.Bucket) {
			return put(ctx, p.o.Bucket, key, raw)
		}
		err := create(ctx, p.o.Bucket, key, raw)
		if mayExist(err) {
			if found, unread := p.find(ctx, seq, entries[len(entries)-1]); found || unread != nil {
				return unread
			}
		}
		if err != nil {
			return unavailable(err)
		}
		return nil
	})
	cancel() // the loser holds no records, and must not outlast its turn
	if err != nil {
		return err
	}
	return p.confirm(ctx, seq)
}

// find reports whether the bucket has the object that ends with entry seq. It fails with StaleFence
// if a fence or a different entry has that number.
func (p *publisher) find(ctx context.Context, seq int64, entry []byte) (bool, error) {
	key, ours := position{p.o.Generation, seq}.key(suffixCommit), false
	_, damage, err := remote.ReadSound(ctx, p.o.Bucket, key, maxConditional, func(raw []byte) error {
		if _, err := body(magicFence, raw); err == nil {
			return nil
		}
		entries, err := splitCommitLog(raw)
		ours = len(entries) > 0 && bytes.Equal(entries[len(entries)-1], entry)
		return err
	})
	switch {
	case err != nil:
		return false, unavailable(err)
	case errors.Is(damage, remote.ErrNotFound):
		return false, nil
	case damage != nil: // the object of a later entry can take its place
		return false, tiers.E(tiers.StorageFailed, "read", key, "%w", damage)
	case ours:
		return true, nil
	}
	if err := p.o.CheckClaim(ctx); tiers.KindOf(err) == tiers.StaleFence { // it names the new owner
		return false, err
	}
	return false, tiers.E(tiers.StaleFence, "write", key, "another owner of the bucket has written this object")
}

// confirm publishes the entries up to seq, whose object is in the bucket. The first confirmation
// reads the claim, because a new owner builds a fence only if it finds a key of format level 2.
func (p *publisher) confirm(ctx context.Context, seq int64) error {
	p.mu.RLock()
	near := seq <= p.published+fenceWidth
	p.mu.RUnlock()
	if !near || !p.fenceable.Load() || p.o.RacyWrites != nil && p.o.RacyWrites() {
		return p.confirmByClaim(ctx, seq)
	}
	p.markPublished(seq)
	return nil
}

func (p *publisher) confirmByClaim(ctx context.Context, seq int64) error {
	if err := p.o.CheckClaim(ctx); err != nil {
		return err
	}
	p.fenceable.Store(canFence(p.o.Bucket))
	p.markPublished(seq)
	return nil
}

// followLoop finds out when other nodes have published their entries, and publishes the entries of a
// node that has failed.
func (p *publisher) followLoop() {
	for p.wait(p.life, p.foreign) == nil {
		for poll, done := pause.Doubling(10*time.Millisecond, adoptAfter/4), false; !done; {
			err := p.retry(opPublish, func(ctx context.Context) (err error) {
				done, err = p.follow(ctx)
				return err
			})
			if err != nil || !done && !poll.Wait(p.life) {
				return
			}
		}
	}
}

// follow tries once to publish the newest entry, unless this node is responsible for it anyway.
func (p *publisher) follow(ctx context.Context) (done bool, err error) {
	var oldest, newest appliedEntry
	size := 0
	p.mu.RLock()
	for _, e := range p.unpublished {
		oldest, newest, size = p.unpublished[0], e, size+len(e.raw)
	}
	p.mu.RUnlock()
	if newest.entry == nil || newest.own {
		return true, nil
	}
	if size > maxConditional/2 {
		if _, err := p.o.Bucket.Stat(ctx, position{p.o.Generation, newest.seq}.key(suffixLarge)); err == nil {
			return true, p.confirmByClaim(ctx, newest.seq)
		}
	}
	switch found, err := p.find(ctx, newest.seq, newest.raw); {
	case tiers.KindOf(err) == tiers.StorageFailed:
		return true, p.publishCheckpoint(ctx)
	case err != nil:
		return false, err
	case found:
		return true, p.confirm(ctx, newest.seq)
	case time.Since(oldest.at) >= adoptAfter:
		return true, p.write(ctx, newest.seq)
	}
	return false, nil
}
