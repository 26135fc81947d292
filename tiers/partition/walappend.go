package partition

// Appends to a sealed partition bypass the loop. The WAL orders them, and its commit checks
// producer sequences and assigns offsets.

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// startWAL buffers the batch in the WAL.
func (p *PendingAppend) startWAL(ctx context.Context) (err error) {
	o, c := p.owner, &p.call
	c.result.AppendTime = -1
	if o.config.Load().LogAppendTime {
		now := o.deps.Now().UnixMilli()
		batch.StampAppendTime(c.data, now)
		c.result.AppendTime, c.header.MaxTimestamp = now, now
	}
	if c.txn != nil {
		p.commit, err = o.wal.AppendTransactional(ctx, c.data, c.header, c.txn.Serial)
	} else {
		p.commit, err = o.wal.Append(ctx, c.data, c.header)
	}
	return err
}

// waitWAL waits for the commit, and until consumers can see the batch.
func (p *PendingAppend) waitWAL(ctx context.Context) error {
	o, c := p.owner, &p.call
	base, duplicate, err := p.awaitCommit(ctx)
	if err != nil {
		return err
	}
	for o.View().HighWatermark <= base+tiers.Offset(c.header.LastOffsetDelta) {
		// Any step publishes the WAL's end. The batch is committed even if the step fails.
		_ = o.do(ctx, "append", func(*state) {})
		if !o.switching.Load() {
			break
		}
		next := o.awaitSuccessor(ctx, time.Now().Add(maxAppendHold))
		if next == nil {
			break
		}
		o = next
	}
	c.result.Base, c.result.LogStart = base, o.View().LogStart
	if duplicate {
		c.result.AppendTime = -1
	}
	return nil
}

// handoverGrace is how long a batch may take to commit after its owner was fenced.
const handoverGrace = 3 * time.Second

// awaitCommit sends the producer to the next leader if this node cannot finish the commit. The node may
// have been replaced for lack of the bucket, and the producer would then wait for its whole timeout.
func (p *PendingAppend) awaitCommit(ctx context.Context) (base tiers.Offset, duplicate bool, err error) {
	if p.commit.WaitUnless(ctx, p.owner.fence) {
		return p.commit.Wait(ctx)
	}
	grace, cancel := context.WithTimeout(ctx, handoverGrace)
	defer cancel()
	if base, duplicate, err = p.commit.Wait(grace); err != nil && grace.Err() != nil {
		err = p.owner.fencedErr("append")
	}
	return base, duplicate, err
}

// survivesFence reports whether a written batch may be acknowledged although its owner was fenced.
// That is the case if only the leader epoch ended, and the next leader certainly has the batch.
func (p *PendingAppend) survivesFence() bool {
	o := p.owner
	if o.leaseError() != nil {
		return false
	}
	return tiers.KindOf(*o.fenced.Load()) == tiers.FencedLeaderEpoch && (p.commit != nil || o.id.alone() && o.switching.Load())
}
