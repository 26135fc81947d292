package partition

// The leader side of replication. Followers read past the high watermark, and each fetch offset
// acknowledges the records before it (KIP-101). A fetch counts only if its epoch matches the
// lineage (T9) or the log is empty. The high watermark is the lowest such offset in the ISR.
//
// With AckFsync, a leader publishes a View between its write and its sync, so that the followers' syncs
// overlap its own. A follower can then have records that the leader loses, which is safe for these reasons:
//
//   - The high watermark stays at or below the leader's synced offset, so those records are not
//     acknowledged, read by consumers or uploaded.
//   - A leader that loses them continues only in a new leader epoch (B4), in which the follower truncates.
//   - The response is marked as Unsynced, so a follower that is promoted does not assume that the former
//     leader has them (inheritCommitted). Releases up to 0.6.0 do assume that, and get only synced records.

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/replication"
)

// ReplicaRequest is a follower's fetch request.
type ReplicaRequest replication.Request

// ReadReplica serves a follower's fetch without waiting. It returns batches starting at From,
// including uncommitted ones, or the diverging epoch (T2). Error kinds: those of Read, and
// OffsetMoved if the offset is only in the bucket.
func (o *Owner) ReadReplica(r ReplicaRequest) (ReadResult, error) {
	res, proven, err := o.serveReplica(r)
	if proven {
		o.progress.Update(replication.Progress{
			Member: r.Member, Next: r.From, End: o.id.replicated(r.end(res.View)), At: o.deps.Now(), Excision: r.Erasure,
		})
	}
	return res, err
}

// end returns the offset up to which the follower may read v. It is caught up there.
func (r ReplicaRequest) end(v *View) tiers.Offset {
	if v.syncing() && !r.Unsynced {
		return v.DurableEnd
	}
	return v.LogEnd
}

// syncing reports whether v was published between a leader's write and its sync.
func (v *View) syncing() bool { return v.DurableEnd < v.LocalLogEnd }

// sendsUnsynced reports whether followers may fetch the records that the leader is about to sync.
//
// They may not if the leader's failure would leave one follower in sync and the leader eligible. That follower's
// high watermark then stops at what the leader is known to have, which should include every acknowledged record. If the
// ISR shrinks between a write and its acknowledgement, such a failure hides that record until another replica returns.
func (s *state) sendsUnsynced() bool {
	lastFollower := s.isr.InSync() <= 2 && s.id.minInSync(s.config) > 1
	return s.config.Ack == AckFsync && len(s.isr.followers()) > 0 && !lastFollower
}

// serveReplica implements ReadReplica. proven reports whether the follower's log is known to match
// the leader's up to r.From.
func (o *Owner) serveReplica(r ReplicaRequest) (res ReadResult, proven bool, err error) {
	v, drop := o.pinned()
	defer drop()
	missed := o.missedExcision(v, r)
	if missed && r.CurrentEpoch == v.Epoch && slices.Contains(o.id.Replicas, r.Node) {
		o.progress.Revoke(r.Member, v.excisions.Required)
	}
	res, err = o.readFor(v, r, missed && o.mayDiscard(r))
	if stale := o.admit("read for a replica", o.latest(), r.CurrentEpoch); stale != nil {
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
	if err := o.admit("read for a replica", &v.log, r.CurrentEpoch); err != nil {
		return res, err
	}
	request := replication.Request(r)
	differs := r.LastBatch != "" && v.differsFrom(r.LastBatch)
	served, beyond, err := replication.Serve(o.reader, &v.log, request, r.end(v), v.excisions.Required, discard, differs)
	res = readResult(served)
	res.Beyond = beyond
	res.Unsynced = r.Unsynced && v.syncing() && len(res.Records) > 0
	return res, err
}
