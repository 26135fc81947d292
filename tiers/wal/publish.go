package wal

import (
	"context"
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// publishDelay is how long an entry that no caller waits for stays unpublished.
	publishDelay = maxUnpublished / 2
	// maintenanceInterval is also the least time for which a released object stays readable.
	maintenanceInterval = 30 * time.Second
	// A checkpoint is written after this many entries, or after this time if there was any entry.
	checkpointEntries  = 2000
	checkpointInterval = 5 * time.Minute
	// producerExpiry is the default of Kafka's producer.id.expiration.ms.
	producerExpiry = 24 * time.Hour
)

// publisher copies entries to the commit log in the bucket.
//
// An entry is published once every later owner of the bucket is certain to find it. At format level
// 1, that is when it is uploaded and the claim, read afterwards, is still this node's: a new owner
// takes the claim before it reads the commit log. At level 2, a fence usually replaces that read.
type publisher struct {
	*WAL
	uploaded     atomic.Int64 // last entry in the bucket
	checkpointed atomic.Int64 // last entry in a checkpoint of this process
	unconfirmed  chan struct{}

	// The fields of format level 2.
	writes       *semaphore.Weighted
	commitWrites hedger
	started      atomic.Int64  // last entry whose write has begun
	fenceable    atomic.Bool   // a new owner would build a fence
	foreign      chan struct{} // an entry of another node may be unpublished
}

func newPublisher(w *WAL) *publisher {
	p := &publisher{WAL: w, unconfirmed: make(chan struct{}, 1), foreign: make(chan struct{}, 1)}
	p.writes = semaphore.NewWeighted(fenceWidth)
	p.checkpointed.Store(w.published)
	return p
}

func (p *publisher) uploadLoop() {
	for p.wait(p.life, p.appended) == nil {
		p.mu.RLock()
		numbered := p.extended()
		p.mu.RUnlock()
		awaited := numbered && p.o.PollEvery > 0 && p.o.Ack == AckCommitLog // by the other nodes
		switch {
		case !awaited && !p.sleep(publishDelay, p.urgent):
		case numbered:
			p.startWrite()
		default:
			_ = p.retry(opPublish, p.upload) // fails only when the WAL stops
		}
	}
}

// publishCheckpoint publishes every entry by means of a checkpoint.
func (p *publisher) publishCheckpoint(ctx context.Context) error {
	seq, err := p.checkpoint(ctx, p.snapshot())
	if err == nil {
		p.checkpointed.Store(seq)
	}
	return err
}

// upload writes the unpublished entries at format level 1.
func (p *publisher) upload(ctx context.Context) error {
	if p.checkpointed.Load() == 0 { // the first entries ever: replay starts from a checkpoint
		return p.publishCheckpoint(ctx)
	}
	var entries [][]byte
	last, size := p.uploaded.Load(), 0
	p.mu.RLock()
	for _, e := range p.unpublished {
		if e.seq <= last {
			continue
		}
		if size += binary.MaxVarintLen32 + len(e.raw); size > p.maxValue && len(entries) > 0 {
			signal(p.appended) // the remaining entries go into the next object
			signal(p.urgent)
			break
		}
		entries, last = append(entries, e.raw), e.seq
	}
	p.mu.RUnlock()
	if len(entries) == 0 {
		return nil
	}
	key := rangedKey(position{p.o.Generation, last}, last-int64(len(entries))+1)
	if err := put(ctx, p.o.Bucket, key, encodeCommitLog(entries)); err != nil {
		return err
	}
	p.uploaded.Store(last)
	signal(p.unconfirmed)
	return nil
}

// confirmLoop reads the claim while uploadLoop writes the next object.
func (p *publisher) confirmLoop() {
	for p.wait(p.life, p.unconfirmed) == nil {
		seq := p.uploaded.Load()
		if p.retry(opConfirm, p.o.CheckClaim) != nil {
			return
		}
		p.markPublished(seq)
	}
}

func (w *WAL) snapshot() *checkpoint {
	w.mu.RLock()
	defer w.mu.RUnlock()
	k := w.index.checkpoint()
	k.extended = w.extended()
	return k
}

// checkpoint writes k to the bucket and then to the Store, and returns its last entry.
func (w *WAL) checkpoint(ctx context.Context, k *checkpoint) (int64, error) {
	raw, err := encodeReadable(magicCheckpoint, k.layout, w.maxValue)
	if err != nil {
		return 0, err
	}
	if err := put(ctx, w.o.Bucket, k.key(), raw); err != nil {
		return 0, err
	}
	if err := w.o.CheckClaim(ctx); err != nil {
		return 0, err
	}
	if err := w.o.Store.Checkpoint(ctx, k.seq, raw); err != nil {
		return 0, err
	}
	w.markPublished(k.seq)
	return k.seq, nil
}

// maintainLoop deletes released objects and writes checkpoints.
func (p *publisher) maintainLoop() {
	lastCheckpoint, deletable := time.Now(), int64(0)
	for p.sleep(maintenanceInterval, nil) {
		err := p.deleteReleased(p.life, deletable)
		p.mu.RLock()
		deletable = p.published
		p.mu.RUnlock()
		if n := deletable - p.checkpointed.Load(); n >= checkpointEntries || n > 0 && time.Since(lastCheckpoint) >= checkpointInterval {
			lastCheckpoint = time.Now()
			err = errors.Join(err, p.compact(p.life))
		}
		if err != nil && p.life.Err() == nil {
			p.o.Log.Warn("failed to delete obsolete write-ahead log objects or to checkpoint their index; retrying", "err", err)
		}
	}
}

// compact writes a checkpoint and deletes the part of the commit log that is no longer needed.
func (p *publisher) compact(ctx context.Context) error {
	p.mu.Lock()
	for _, l := range p.index.logs {
		l.producers.Expire(time.Now().Add(-producerExpiry))
	}
	p.mu.Unlock()
	if !p.cleansUp() {
		return nil
	}
	// The commit log gets every entry first, so it can stand in for a corrupt checkpoint.
	k := p.snapshot()
	if err := p.await(ctx, &p.published, k.seq); err != nil {
		return err
	}
	seq, err := p.checkpoint(ctx, k)
	if err != nil {
		return err
	}
	p.checkpointed.Store(seq)
	names, err := listCommitLog(ctx, p.o.Bucket)
	if err != nil {
		return err
	}
	keys, start := names.obsolete()
	if err := p.deleteKeys(ctx, keys); err != nil || start.seq == 0 {
		return err
	}
	return put(ctx, p.o.Bucket, startKey, encode(magicStart, start.layout))
}
