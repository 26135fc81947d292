package gateway

import (
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/partition"
)

// cleanerDeps resolves the optional capabilities that log compaction uses.
func (n *Node) cleanerDeps() partition.CleanerDeps {
	d := partition.CleanerDeps{CleanerLimits: n.c.Cleaner, Policies: n.policies}
	if store, ok := n.store.(control.RewriteStore); ok && n.bucket != nil {
		// The first release ignores generations, so its rebuild could restore deleted keys.
		// A cluster writes the guard when it claims the bucket.
		if d.Rewrites = control.RewritesOf(store, n.session); n.journal != nil {
			d.BeforeUpload, d.Publish = n.journal.GuardDowngrade, n.journal.Snapshot
		} else {
			d.Publish = n.member.Snapshot
		}
	}
	return d
}
