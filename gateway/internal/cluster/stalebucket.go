package cluster

// A copy of the bucket has the cluster's claim too. It must not be used if it lacks something, and even
// a complete copy must not be used beside its original, because each would get only some uploads (N10).
// Different URLs can name one bucket, though, and a missing object can be damage that the running nodes
// repair. A node in doubt therefore has them write a snapshot, and looks for it in its own bucket. Only
// if none is running does the evidence decide.

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

const opCheckBucket = "check bucket"

// ErrOtherBucket rejects a node whose bucket is not the one in use.
var ErrOtherBucket = errors.New("the running nodes write to another bucket, of which this one is a copy")

// Vouchers returns the online nodes beside which a node may join before it has checked b. They have the
// same bucket, and the node must have its own data directory.
func (s Inspection) Vouchers(id tiers.NodeID, disk Disk, b remote.Bucket) []tiers.NodeID {
	self, here := s.Node(id), stale.Location(b)
	if self == nil || !disk.isCurrent(self) || s.Bucket != here || disk.Claim != nil && !disk.ranUnder(s.Claim) {
		return nil
	}
	return only(without(s.rotation(0), id), func(peer tiers.NodeID) bool {
		return s.online(peer) && !s.silent(peer) && s.Node(peer).Bucket == here
	})
}

// CheckBucket runs the checks that Options.Unchecked has postponed. It only reads b.
func (m *Member) CheckBucket(ctx context.Context, b remote.Bucket) error {
	if err := checkClaim(ctx, b, m.State().Claim); err != nil {
		return err
	}
	if err := m.checkBucket(ctx, b); err != nil {
		return err
	}
	return m.updateSelf(ctx, func(_ *State, n *Node) { n.Unchecked = false })
}

// checkBucket applies N10. The node has registered, so that nodes that start together see each other.
func (m *Member) checkBucket(ctx context.Context, b remote.Bucket) error {
	if err := m.awaitHeartbeats(ctx, func(n Node) bool { return n.Status == Online }); err != nil {
		return err
	}
	s, here := m.State(), stale.Location(b)
	inUse := slices.ContainsFunc(s.writers(m.o.Node), func(n Node) bool { return n.Status == Online && n.Bucket == here })
	moved := !inUse && s.Bucket != "" && s.Bucket != here
	age, err := stale.Compare(ctx, b, m.o.Store, compare.Scope{
		Published: int64(s.Published), NeedsSnapshot: true, LastUpload: !inUse && !moved, WAL: !inUse, Objects: moved,
	})
	if err != nil {
		return err
	}
	var missing string
	if age.Behind() { // a database that is behind is the verifier's to find
		missing = age.Why()
	}
	shared, err := m.sharesBucket(ctx, b, func(n Node) bool {
		return missing != "" || !inUse && n.Bucket != here // releases up to 0.4.0 record none
	})
	if err != nil {
		return err
	}
	if age.Order == compare.Unknown && !inUse && !m.o.Unchecked {
		m.uncompared = age.Why()
	}
	if missing != "" && !shared {
		if !m.o.TakeOver {
			return advice.Recover(tiers.E(tiers.Conflict, opCheckBucket, b.String(),
				"the bucket is older than the control database (%s), possibly because it is a copy or was restored from a "+
					"backup: use the original bucket, complete the copy, or run `strandline recover` to upload the "+
					"missing segments that are still on the nodes' disks; add --backup if you have one", missing))
		}
		m.o.Log.Warn("taking over a bucket that is older than the control database", "evidence", missing)
	}
	_, err = m.insist(ctx, func(s *State) error {
		s.Bucket = here
		if !shared && (moved || missing != "") {
			s.leaveOtherBuckets()
		}
		return nil
	})
	return err
}

// Uncompared returns why Join could not tell whether the control database is older than the bucket, or "".
func (m *Member) Uncompared() string { return m.uncompared }

// writers returns the nodes other than self that may be writing to a bucket.
func (s *State) writers(self tiers.NodeID) []Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool {
		return n.ID == self || n.Unchecked || !s.leased(&n) || n.Status == Offline && n.ID != s.Controller
	})
}

// sharesBucket verifies that the running nodes write to this node's bucket, and fails if they do not. It
// returns false as soon as none of the doubted nodes is running.
func (m *Member) sharesBucket(ctx context.Context, b remote.Bucket, doubted func(Node) bool) (bool, error) {
	const remedy = "all nodes must use the same bucket; to move to a copy, stop all nodes, complete the copy, " +
		"and then start them"
	alone := func(s *State) bool { return !slices.ContainsFunc(s.writers(m.o.Node), doubted) }
	failing, cancel := context.WithTimeout(ctx, maxJournalWait+m.o.Lease)
	defer cancel()
	for written := false; !written; {
		asked, err := m.insist(ctx, func(s *State) error {
			if !alone(s) {
				s.SnapshotsWanted++
				if s.Controller == m.o.Node { // it would write to its own bucket
					s.Controller = s.writers(m.o.Node)[0].ID
				}
			}
			return nil
		})
		if err != nil || alone(asked) {
			return false, err
		}
		waiting := ctx
		if asked.JournalError != "" { // controllers that fail keep passing their role to this node
			waiting = failing
		}
		err = m.AwaitJournal(waiting, func(s *State) bool {
			written = s.SnapshotsDone >= asked.SnapshotsWanted
			return written || alone(s) || s.Controller == m.o.Node
		})
		if err != nil {
			return false, tiers.E(tiers.Other, opCheckBucket, b.String(),
				"the running nodes have not confirmed that they use this bucket: %w; "+remedy, err)
		}
	}
	last, err := m.o.Store.LastSnapshot(ctx)
	if err != nil {
		return false, err
	}
	there, _, err := control.ReadOutline(ctx, b)
	if err == nil && there.Snapshots < last { // only the new snapshot confirms it, whatever else is corrupt
		return false, tiers.E(tiers.Conflict, opCheckBucket, b.String(), "%w: "+remedy, ErrOtherBucket)
	}
	return err == nil, err
}

// leaveOtherBuckets makes s.Bucket the only usable one. A new snapshot outdates the others, and a
// process that is only paused or cut off loses its entry, so that it has to start again.
func (s *State) leaveOtherBuckets() {
	s.SnapshotsWanted++
	s.BucketSince = s.record.Now
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Bucket != s.Bucket && n.Lease > 0 && !s.leased(n) {
			n.Process, n.Lease = "ended-"+n.Process, 0 // keeps the suffix for Supports
		}
	}
}
