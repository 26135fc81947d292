package cluster

// A data directory that has run on a promoted backup has other records at the offsets that followed its round. If it
// joined a later state of the original history, readers would get parts of both. Only the operator can choose between
// the two (N14).

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (d Disk) ranUnder(c Claim) bool {
	return d.Claim != nil && d.Claim.Is(compare.NewHolder(c.Generation, c.Instance))
}

// CheckHistory returns an error if a directory has diverged from the cluster's bucket.
func (s Inspection) CheckHistory(ctx context.Context, b remote.Bucket, disk Disk) error {
	_, err := s.nextClaim(ctx, b, disk)
	return err
}

// nextClaim is Inspection.CheckHistory. It also returns the claim of b, unless the directory has recorded that.
func (s *State) nextClaim(ctx context.Context, b remote.Bucket, disk Disk) (claim *compare.Claim, _ error) {
	const op = "join cluster"
	if disk.ranUnder(s.Claim) {
		return claim, nil
	}
	held, ok, err := control.ReadClaim(ctx, b)
	if err == nil && ok {
		claim, err = held.Evidence(ctx, b)
	}
	switch {
	case err != nil:
		return nil, tiers.E(tiers.RemoteUnavailable, op, b.String(), "%w", err)
	case disk.HasData && disk.Claim.HasLeft(claim):
		return nil, stale.Diverged(op, disk.Dir, b.String(), "start the node with an empty one")
	}
	return claim, nil
}

// recordClaim stores a claim from nextClaim in the directory. A node on a full disk must start without that.
func (m *Member) recordClaim(disk Disk, claim *compare.Claim) {
	if claim == nil || disk.SetClaim == nil {
		return
	}
	if err := disk.SetClaim(claim); err != nil {
		m.o.Log.Warn("failed to record the bucket's claim in the data directory", "err", err)
	}
}
