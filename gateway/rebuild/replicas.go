package rebuild

import (
	"github.com/strandline-io/strandline/gateway/control"
)

// assignReplicas decides which nodes have p after the rebuild.
func (r *run) assignReplicas(p *control.Partition) {
	if len(p.Replicas) > 0 {
		p.Epoch += control.EpochGap // a cluster's elections do not wait for the bucket
	}
	p.Placement.Eligible = nil // they may have missed records since
	switch {
	case !r.opts.KeepReplicas || len(p.Replicas) == 0:
		p.Leader, p.Replicas, p.InSync, p.Placement = r.opts.Node, nil, nil, control.Placement{}
	case !r.opts.InPlace: // the other replicas learn from the leader where the log resumes
		p.Leader, p.InSync, p.Placement.DiskLost, p.Placement.Rebuilt = p.Replicas[0], p.Replicas[:1:1], false, false
	case r.opts.Recovering && !p.Seal.Switching(): // any disk may be ahead of the bucket
		p.Placement.Rebuilt = !p.Placement.DiskLost
	default: // the replicas of a sealed partition have accepted no records since the seal was published
		p.Placement.Rebuilt = len(p.Replicas) > 1 && !p.Seal.Sealed() && !p.Placement.DiskLost
	}
}
