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
		d.Rewrites, d.BeforeUpload = control.RewritesOf(store, n.session), n.journal.GuardDowngrade
		d.Publish = n.journal.Snapshot
	}
	return d
}
