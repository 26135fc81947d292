package partition

// Handoff moves a partition to a new leader epoch. An owner serves one epoch in one role, and its
// successor inherits only the open log. Results of the old owner's uploads, reads and log start
// updates are discarded.

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/local"
)

// Replication is a partition's replica set in one leader epoch. The zero value means that this
// node is the only replica.
type Replication struct {
	Leader   tiers.NodeID
	Replicas []tiers.NodeID // including the leader
	InSync   []tiers.NodeID // the ISR, including the leader
	Eligible []tiers.NodeID // out of sync, but electable; the high watermark waits for them too (KIP-966)
	Adding   int            // how many of Replicas a reassignment is adding
}

// Member identifies one incarnation of a node.
type Member = replication.Member

// alone reports whether the partition belongs to a single node. In a cluster it is false even with
// one replica.
func (r Replication) alone() bool { return len(r.Replicas) == 0 }

// minInSync returns min.insync.replicas, limited to the number of replicas. New replicas do not count
// until their reassignment ends, or producers would wait for the copy.
func (r Replication) minInSync(c Config) int {
	return min(c.MinInSync, max(len(r.Replicas)-r.Adding, 1))
}

// Leads reports whether the node is the leader.
func (id Identity) Leads() bool { return id.alone() || id.Leader == id.Node }

// inherited is the state that an owner passes to its successor.
type inherited struct {
	local     *local.Log
	history   tiers.HistoryID
	committed tiers.Offset

	// What the owner knew about the other replicas; see inheritCommitted.
	id      Identity
	matched tiers.Offset
	settled bool
	skipped tiers.LeaderEpoch // see Rollbacks
}

// successor receives the log for the next owner.
type successor chan<- inherited // has capacity 1

// Succeed stops o and hands its open log to a new owner for a later leader epoch, as leader or
// follower. Calls on o then fail with FencedLeaderEpoch if they carry an epoch, otherwise
// NotLeader. If the handoff fails, the log is closed and must be reopened.
func (o *Owner) Succeed(ctx context.Context, id Identity, c Config, d Deps) (next *Owner, err error) {
	const op = "change leader epoch"
	seals := id.Epoch == o.id.Epoch && o.id.Seal.Phase == seal.Pending && id.Seal.Sealed() // the seal commit keeps the epoch
	switch {
	case id.ID != o.id.ID:
		return nil, tiers.E(tiers.StaleFence, op, o.place, "the new leader epoch belongs to partition %s, not %s", id.ID, o.id.ID)
	case id.Gen != o.id.Gen:
		return nil, tiers.E(tiers.StaleFence, op, o.place, "the log must be reopened because a purge changed its history generation from %d to %d", o.id.Gen, id.Gen)
	case id.Epoch <= o.id.Epoch && !seals:
		return nil, tiers.E(tiers.StaleFence, op, o.place, "the new leader epoch %d is not above the current leader epoch %d", id.Epoch, o.id.Epoch)
	}
	if id.Seal.Switching() || o.id.Seal.Switching() {
		finish := o.beginSwitchHandoff(ctx)
		defer func() { finish(next) }()
	}
	o.Fence(tiers.E(tiers.FencedLeaderEpoch, op, "", "a new leader epoch (%d) has begun", id.Epoch))
	log := make(chan inherited, 1)
	select {
	case o.successors <- log:
	case <-o.done:
		return nil, o.closed(op)
	case <-ctx.Done():
		return nil, tiers.E(tiers.TimedOut, op, o.place, "%w", context.Cause(ctx))
	}
	<-o.done
	got := <-log
	if got.local == nil {
		return nil, errors.Join(tiers.E(tiers.StorageFailed, op, o.place, "the log cannot be used in the new leader epoch after a disk error and must be reopened"), o.closeErr)
	}
	s, err := inherit(ctx, id, c, d, got)
	if err != nil {
		return nil, err
	}
	return begin(s, d), nil
}

// inherit is the equivalent of openState for a log that is already open.
func inherit(ctx context.Context, id Identity, c Config, d Deps, got inherited) (*state, error) {
	s := newState(id, c, d)
	s.local, s.history = got.local, got.history
	s.local.Configure(c.Local)
	err := cmp.Or(s.checkWAL(d.WAL), s.readRows(ctx))
	if err == nil {
		wasInSync := got.id.Leader >= 0 && got.id.inSync()
		err = s.reconcile(opening{ctx: ctx, deps: d, epoch: tiers.NoEpoch, wasInSync: wasInSync})
	}
	if err != nil {
		return nil, errors.Join(err, s.local.Close())
	}
	s.inheritCommitted(got)
	return s, nil
}

// inheritCommitted continues the high watermark. An eligible replica that is offline holds it in
// place, possibly for long, so the leader uses all that the previous epoch proves. If it led then,
// no higher watermark was exposed. If it followed, the previous leader has the records that it sent,
// except those that it was still syncing.
func (s *state) inheritCommitted(got inherited) {
	if s.doubt != noDoubt || s.awaitsProof() && !s.id.inSync() {
		return
	}
	committed := got.committed
	elections := s.id.Epoch - got.id.Epoch - (s.comparer.known().Skipped - got.skipped) // a gap changes no leader
	if s.id.Leads() && len(s.id.Eligible)+len(got.id.Eligible) > 0 && s.id.Epoch > got.id.Epoch &&
		(elections == 0 || elections == 1) {
		s.settled = got.settled
		if len(s.id.InSync) == 1 && slices.Equal(s.id.Eligible, []tiers.NodeID{got.id.Leader}) {
			committed = max(committed, got.matched)
		}
	}
	s.committed = max(s.committed, min(committed, s.local.LogEnd()))
}

// onHandoff passes the log to h, unless its disk has failed.
func (s *state) onHandoff(h successor) {
	if s.failed != nil {
		h <- inherited{}
		return
	}
	s.damage.Save(s.local)
	settled := s.id.Leads() && (s.settled || s.committed >= s.isr.epochStart())
	h <- inherited{s.local, s.history, s.committed, s.id, s.matched, settled, s.comparer.known().Skipped}
	s.handedOff = true
}

// reconcile prepares the log for the node's role. A leader repairs its own log; a follower relies
// on its leader.
func (s *state) reconcile(o opening) error {
	s.damage.Load(o.ctx, s.local, s.index(), !s.id.alone()) // Incomplete needs a scan of what recovery has found
	s.loadExcisions()
	if err := s.dropAcceptedLosses(o); err != nil {
		return err
	}
	if err := s.checkComplete(s.local.LogEnd(), max(o.deps.Acknowledged, o.deps.DurableEnd)); err != nil {
		s.damage.Save(s.local)
		return err
	}
	if s.sealed() {
		s.timestamps.trustFrom(s.id.Seal.Offset)
		if err := s.extendEpochs(s.id.Seal.FullLineage()); err != nil { // the switch has overtaken a follower's guess
			return err
		}
		return s.openSealed(o)
	}
	uncompared, err := s.uncomparedRollback(o)
	if err == nil {
		err = s.compareUploads(o)
	}
	if err != nil {
		return err
	}
	s.noteReturned(o.deps.Rollbacks)
	s.noteInSync(len(s.id.InSync))
	if s.id.Leads() {
		err := s.lead(o, uncompared)
		s.timestamps.trustFrom(s.authority().End)
		if err == nil { // a log that is too new to lead must still be compared as a follower
			err = s.noteLed(o.deps.Rollbacks, uncompared)
		}
		return err
	}
	if err := s.dropOverruled(o); err != nil {
		return err
	}
	if err := s.refetchLost(); err != nil {
		return err
	}
	s.committed = s.agreedBefore()
	s.blank = s.isBlank()
	s.unaligned = s.needsAlignment()
	s.offerLastBatch()
	s.noteLaterEpoch()
	if uncompared || s.continued.Later && s.id.Leader >= 0 {
		return s.doubtLog(o)
	}
	if s.awaitsProof() {
		s.hideUnproven()
	}
	return nil
}

// isBlank reports whether an empty log must get producer state from its leader. An out-of-sync
// replica may have stale state, yet would join the ISR immediately because there is nothing to
// fetch. After a purge, in-sync replicas may also lack state that was not fully replicated.
func (s *state) isBlank() bool {
	end := s.local.LogEnd()
	return end == s.local.LogStart() && (!s.id.inSync() || end == 0 && s.id.Gen > 1)
}

// agreedBefore returns the high watermark as of the last checkpoint. It is at least the local log
// start, because only committed records are evicted.
func (s *state) agreedBefore() tiers.Offset {
	return max(s.local.LocalLogStart(), min(s.local.HighWatermark(), s.local.LogEnd()))
}
