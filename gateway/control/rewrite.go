package control

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// RewriteStore is the optional capability of a Store that compaction of remote segments needs. Such
// a Store keeps RemoteSegment.Generation. controltest.Run tests it if the Store has it.
type RewriteStore = partition.RewriteRegistry

// RewritesOf binds a RewriteStore to a session, as RegistryOf does for a Store.
func RewritesOf(s RewriteStore, session Session) partition.RewriteRegistry {
	return rewrites{s, session}
}

type rewrites struct {
	store   RewriteStore
	session Session
}

func (r rewrites) ReplaceSegments(ctx context.Context, f partition.Fence, s tiers.RemoteSegment, old []tiers.SegmentID) error {
	f.NodeEpoch = r.session.Epoch
	return r.store.ReplaceSegments(ctx, f, s, old)
}

func (r rewrites) AbortRewrites(ctx context.Context, f partition.Fence) error {
	f.NodeEpoch = r.session.Epoch
	return r.store.AbortRewrites(ctx, f)
}

// CheckReplace returns a Conflict error unless s may replace the stored segment old, which is nil
// if its row does not exist.
func CheckReplace(f partition.Fence, s tiers.RemoteSegment, old *tiers.RemoteSegment) error {
	const op = "replace segments"
	place := segmentPlace(f, s.ID)
	switch {
	case old == nil || old.State != tiers.CopyFinished || old.Partition != s.Partition || old.Gen != s.Gen:
		return tiers.E(tiers.Conflict, op, place, "a segment that compaction was replacing is no longer part of the log")
	case old.Base < s.Base || old.End > s.End:
		return tiers.E(tiers.Conflict, op, place, "compacted segment [%d,%d) cannot replace segment [%d,%d), because it does not cover all of its offsets", s.Base, s.End, old.Base, old.End)
	case old.Generation >= s.Generation:
		return tiers.E(tiers.Conflict, op, place, "compacted segment [%d,%d) cannot replace segment [%d,%d), because it is not from a later compaction: its rewrite generation %d must be above %d",
			s.Base, s.End, old.Base, old.End, s.Generation, old.Generation)
	}
	return nil
}

// Rewritten is a key of Topic.Configs that is not a setting. It marks a topic whose records were
// replaced by a policy, dropped by a policy without compaction, or erased on request. It is never
// removed.
const Rewritten = "strandline.rewritten"
