package partition

// The leader side of replication. Followers read past the high watermark, and each fetch offset
// acknowledges the records before it (KIP-101). A fetch counts only if its epoch matches the
// lineage (T9) or the log is empty. The high watermark is the lowest such offset in the ISR.

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/plan"
)

// ReplicaRequest is a follower's fetch request.
type ReplicaRequest struct {
	Member
	From         tiers.Offset      // the follower's log end offset
	CurrentEpoch tiers.LeaderEpoch // required
	FetchedEpoch tiers.LeaderEpoch // of the follower's record before From (T1), or NoEpoch
	Erasure      int64             // Position.Erasure
	MaxBytes     int
	MinOne       bool
	Alloc        func(n int) []byte // nil: allocate
}

// ReadReplica serves a follower's fetch without waiting. It returns batches starting at From,
// including uncommitted ones, or the diverging epoch (T2). Error kinds: those of Read, and
// OffsetMoved if the offset is only in the bucket.
func (o *Owner) ReadReplica(r ReplicaRequest) (ReadResult, error) {
	res, proven, err := o.serveReplica(r)
	if proven {
		o.progress.update(followerProgress{r.Member, r.From, o.id.replicated(res.View.LogEnd), o.deps.Now(), r.Erasure})
	}
	return res, err
}

// serveReplica implements ReadReplica. proven reports whether the follower's log is known to match
// the leader's up to r.From.
func (o *Owner) serveReplica(r ReplicaRequest) (res ReadResult, proven bool, err error) {
	v, drop := o.pinned()
	defer drop()
	missed := o.missedErasure(v, r)
	if missed && r.CurrentEpoch == v.Epoch && slices.Contains(o.id.Replicas, r.Node) {
		o.progress.revoke(r.Member, v.erasures.Required)
	}
	res, err = o.readFor(v, r, missed && o.mayDiscard(r))
	if stale := o.admit("read for a replica", o.View(), r.CurrentEpoch); stale != nil {
		return ReadResult{View: v}, false, stale
	}
	if missed {
		return res, false, err
	}
	// An empty log has no epoch to compare, and no record that a replica could lack.
	known := r.FetchedEpoch != tiers.NoEpoch || r.From == v.LogStart && r.From == v.LogEnd
	if o.id.Seal.Sealed() && r.From >= o.id.Seal.Offset {
		known = o.id.Seal.Validates(v.LogStart, r.From, r.FetchedEpoch)
	}
	return res, err == nil && res.Diverging == nil && known, err
}

// readFor serves r from v, without checking that v is still current. If discard is set, the
// response makes the follower discard its log.
func (o *Owner) readFor(v *View, r ReplicaRequest, discard bool) (ReadResult, error) {
	res := ReadResult{View: v}
	switch {
	case r.CurrentEpoch == tiers.NoEpoch:
		return res, tiers.E(tiers.UnknownLeaderEpoch, "read for a replica", o.place, "the fetch request of node %d has no leader epoch", r.Node)
	case !slices.Contains(o.id.Replicas, r.Node):
		return res, tiers.E(tiers.UnknownLeaderEpoch, "read for a replica", o.place, "node %d is not a replica in leader epoch %d", r.Node, v.Epoch)
	}
	if err := o.admit("read for a replica", v, r.CurrentEpoch); err != nil {
		return res, err
	}
	if o.id.Seal.Sealed() && o.id.Seal.Validates(v.LogStart, r.From, r.FetchedEpoch) {
		return res, nil // the follower reads the rest from the WAL (SEAL-P4)
	}
	req := plan.FetchAsk{Offset: r.From, LeaderEpoch: r.CurrentEpoch, LastEpoch: r.FetchedEpoch, Replica: true}
	p, err := plan.Fetch(v.facts(), req)
	if discard {
		err = tiers.E(tiers.OffsetOutOfRange, "", "", "node %d must discard its log and copy the leader's, because it missed a compaction and could restore deleted keys", r.Node)
	}
	switch {
	case err != nil:
		res.Beyond = v.beyond()
		if !discard { // a higher level would make the follower discard its log
			res.Beyond.Erasure = min(res.Beyond.Erasure, r.Erasure)
		}
		if (r.From < v.LogStart || discard) && v.LogStart == v.LocalLogStart && v.LogStart <= v.LocalLogEnd {
			var failed error
			if res.Beyond.Producers, failed = v.files.Producers(v.LogStart); failed != nil {
				return ReadResult{View: v}, tiers.E(tiers.StorageFailed, "read for a replica", o.place, "read the producer state at the log start offset: %w", failed)
			}
		}
		return res, tiers.E(tiers.Other, "read for a replica", o.place, "%w", err)
	case p.Source == plan.Diverging:
		res.Diverging = &EpochEnd{p.Epoch, p.End}
	case p.Source == plan.Moved:
		res.Beyond = v.beyond()
		return res, tiers.E(tiers.OffsetMoved, "read for a replica", o.place, "offset %d is only in the bucket: the local log starts at offset %d", r.From, v.LocalLogStart)
	case p.Source == plan.Local && p.From < o.id.replicated(p.End):
		p.End = o.id.replicated(p.End)
		res, err = o.readLocal(v, ReadRequest{From: r.From, MaxBytes: r.MaxBytes, MinOne: r.MinOne, Alloc: r.Alloc}, p.From, p.End)
		trimGap(res.Records, r.From)
		return res, err
	}
	return res, nil
}

// trimGap makes a leading empty batch start at from. A batch from fillCompacted can span several
// original batches, so another replica's log may end inside it.
func trimGap(records []byte, from tiers.Offset) {
	if h, err := batch.Parse(records); err == nil && h.Size() == batch.HeaderSize && h.ProducerID < 0 && h.BaseOffset < from {
		copy(records, batch.Gap(from, h.Next(), h.LeaderEpoch))
	}
}
