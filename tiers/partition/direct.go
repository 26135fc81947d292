package partition

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/tiers/wal"
)

// DirectAppend is a batch that a node other than the leader has buffered in the WAL.
type DirectAppend struct{ pending PendingAppend }

// StartDirectAppend is Owner.StartAppend for a sealed partition that this node does not lead. It needs
// no replica, because the WAL's commit checks sequences and assigns offsets.
func StartDirectAppend(ctx context.Context, id Identity, c Config, deps Deps, r AppendRequest) (*DirectAppend, error) {
	o := &Owner{id: id, deps: deps, metrics: deps.Metrics.collectors(), place: id.Name.String()} // has no loop, and serves only validation
	o.config.Store(&c)
	o.wal = deps.WAL.Writer(wal.Partition{ID: id.ID, Gen: id.Gen, Topic: id.Name.Topic, Seal: id.Seal, LeaderEpoch: id.Epoch, LogStart: id.LogStart})
	if deps.recovering() {
		if err := o.wal.CheckRegistered(); err != nil {
			return nil, err
		}
	}
	began := deps.Now()
	h, err := o.check(ctx, &r, began)
	if err = cmp.Or(err, o.suspended()); err != nil {
		return nil, err
	}
	d := &DirectAppend{PendingAppend{owner: o, began: began, call: appendCall{data: r.Batch, header: h, txn: r.Transaction}}}
	return d, d.pending.start(ctx)
}

// Wait returns once the batch is committed. The leader sees it when it next reads the WAL's commits.
func (d *DirectAppend) Wait(ctx context.Context) (AppendResult, error) {
	o, c := d.pending.owner, &d.pending.call
	base, duplicate, err := d.pending.commit.Wait(ctx)
	if err = cmp.Or(err, o.leaseError(), o.suspended(), d.pending.beingRemoved()); err != nil {
		return AppendResult{}, err
	}
	if c.result.Base, c.result.LogStart = base, o.wal.Status().LogStart; duplicate {
		c.result.AppendTime = -1
	}
	o.metrics.Appended(o.deps.Now().Sub(d.pending.began), len(c.data))
	return c.result, nil
}
