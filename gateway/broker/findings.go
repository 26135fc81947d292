package broker

import (
	"time"

	"github.com/strandline-io/strandline/tiers/partition"
)

// A node probes its health several times a second, and examining thousands of replicas that often would be
// the largest cost of an idle node. The findings are therefore reused for a time that grows with the
// number of replicas. Up to 125 replicas, that time is no longer than the usual interval of the probes.
const (
	findingsAgePerReplica = 2 * time.Millisecond
	maxFindingsAge        = 2 * time.Second
)

// replicaFindings is the part of a node's health that needs a look at each open replica. It belongs to the
// task that probes.
type replicaFindings struct {
	unreadable  int // offset ranges
	uploadsFail bool
	validUntil  time.Time
}

// refresh examines the replicas, unless the findings are recent enough.
func (f *replicaFindings) refresh(now time.Time, owners func() []*partition.Owner) {
	if now.Before(f.validUntil) {
		return
	}
	all := owners()
	*f = replicaFindings{validUntil: now.Add(min(time.Duration(len(all))*findingsAgePerReplica, maxFindingsAge))}
	for _, o := range all {
		f.unreadable += len(repairable(o))
		f.uploadsFail = f.uploadsFail || o.View().Copying != nil
	}
}
