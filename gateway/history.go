package gateway

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/tiers/pause"
)

// historyInterval is how far a data directory's claim can lag behind the node.
const historyInterval = 10 * time.Second

// seenClaim returns the claim under which the node runs, or nil.
func (n *Node) seenClaim() *compare.Claim {
	if n.member != nil {
		return n.member.SeenClaim()
	}
	return n.taken
}

// marks returns the marks of starts in seenClaim.
func (n *Node) marks() string {
	if claim := n.seenClaim(); claim != nil {
		return claim.Marks.String()
	}
	return ""
}

// keepHistory keeps the data directory's claim up to date until the node stops. Its time shows that the node has gone
// on from a state that was restored elsewhere (N14). In a cluster, other nodes add marks after this one has joined.
func (n *Node) keepHistory(ctx context.Context) error {
	// An empty mount point must not get the file.
	mounted := n.c.DataDir + "/" + map[bool]string{false: StartsFile, true: identityFile}[n.member != nil]
	var stored string
	var failing bool
	var ran int64
	store := func() {
		seen := n.seenClaim()
		if seen == nil {
			return
		}
		claim := *seen
		if n.member == nil { // a cluster's is the database's
			ran = compare.RanUntil(max(ran, claim.Reached.Ran), n.d.Now())
			claim.Reached.Ran = ran
		}
		if claim.String() == stored {
			return
		}
		_, err := n.d.FS.Stat(mounted)
		if err == nil {
			err = recovery.WriteHistory(n.d.FS, n.c.DataDir, &claim)
		}
		if err == nil {
			stored = claim.String()
		} else if !failing {
			n.d.Log.Warn("failed to record the bucket's claim in the data directory; retrying", "err", err)
		}
		failing = err != nil
	}
	n.startTask(ctx, "record the bucket's claim in the data directory", func(ctx context.Context) {
		for running := true; running; store() {
			running = pause.For(ctx, historyInterval)
		}
	})
	return nil
}
