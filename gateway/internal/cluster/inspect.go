package cluster

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Inspection predicts the outcome of Join from a cluster record, without writing.
type Inspection struct{ *State }

// Inspect decodes a cluster record, which may be the zero value.
func Inspect(r control.ClusterRecord) (Inspection, error) {
	s, err := decodeState(r)
	return Inspection{s}, err
}

// Running counts the nodes that are online and hold a lease.
func (s Inspection) Running() (count int) {
	for _, n := range s.Nodes {
		if s.online(n.ID) && s.leased(&n) {
			count++
		}
	}
	return count
}

// CheckJoin returns the reason why a node could not join with disk now, if any.
func (s Inspection) CheckJoin(id int32, disk Disk) error {
	if s.Halted != "" {
		return haltedError(s.Halted)
	}
	return s.admit(cmp.Or(s.Node(tiers.NodeID(id)), &Node{}), disk, "")
}

// HasLost reports whether a node has used a data directory of which disk is not the latest state.
func (s Inspection) HasLost(id tiers.NodeID, disk Disk) bool {
	n := s.Node(id)
	return n != nil && n.Disk != "" && !disk.isCurrent(n)
}

// CheckBucket returns an error unless the cluster holds the claim on b or may take it.
func (s Inspection) CheckBucket(ctx context.Context, b remote.Bucket) error {
	if s.Claim.Generation > 0 {
		return checkClaim(ctx, b, s.Claim)
	}
	held, ok, err := control.ReadClaim(ctx, b)
	if ok && held.Instance != s.Claim.Instance && held.Instance != s.Claim.Replaces {
		return foreignBucketError(b)
	}
	return err
}

// Leased returns the nodes that hold a lease, including those that are starting or stopping.
func (s Inspection) Leased() (ids []tiers.NodeID) {
	for _, n := range s.Nodes {
		if s.leased(&n) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}
