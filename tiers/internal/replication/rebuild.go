package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Rebuild finds out where the local log of a sealed partition continues. It changes nothing.
type Rebuild struct {
	Name       tiers.TopicPartition
	Tiers      seal.Tiers
	LogEnd     tiers.Offset // NoOffset if the local log is to be recreated
	OnDisk     seal.Range
	AcceptLoss bool // the log may restart without the anchor's producer state

	// Prepare sets these.
	Plan       seal.Plan
	Anchor     *remote.SegmentMeta
	AnchorLost error // why the log restarts without that state
}

// Prepare makes the plan, reads the anchor's metadata, and verifies the remote copies of the local
// records that the rebuild will delete.
func (r *Rebuild) Prepare(ctx context.Context, cache *remote.Cache) (err error) {
	if r.Plan, err = r.Tiers.Plan(r.LogEnd, r.OnDisk.From < r.OnDisk.End); err != nil || r.Plan.Action != seal.Rebuild {
		return err
	}
	if r.Anchor, err = cache.Meta(ctx, r.Plan.Anchor); err != nil {
		if !fault.InObject(err) || !errors.Is(upload.Check(ctx, cache.Bucket(), r.Plan.Anchor), upload.ErrGone) {
			return tiers.E(fault.ReadKind(err), "read", remote.MetaKey(r.Plan.Anchor), "%w", err)
		}
		if !r.AcceptLoss {
			return r.lostSegment(err, "skip its records with")
		}
		r.AnchorLost, r.Plan.At = err, r.Tiers.WALStart() // later segments may be lost too
		r.Plan.Lineage = r.Plan.Lineage.TruncateEnd(r.Plan.At)
	}
	truth := r.Tiers.Truth(r.Tiers.Start, r.Plan.At)
	err = upload.CheckRange(ctx, cache, r.Tiers.Remote, r.OnDisk.From, r.OnDisk.End, truth)
	if errors.Is(err, upload.ErrGone) {
		return r.lostSegment(err, "give up this node's outdated replica too: "+
			"stop the node, move the partition's directory out of the data directory, start the node and run")
	}
	return err
}

// lostSegment adds the remedies to the error of a segment that the bucket has lost.
func (r *Rebuild) lostSegment(cause error, lastResort string) error {
	return &seal.LostSegmentError{WALStart: r.Tiers.WALStart(), Err: fmt.Errorf(
		"%w: restore the segment, start a node that has it on disk, or %s `strandline topic reopen %s/%d --accept-loss`",
		cause, lastResort, r.Name.Topic, r.Name.Partition)}
}

// Missing returns the offsets of a sealed partition that are in no tier. Those on disk count only if the
// local log is kept.
func Missing(t seal.Tiers, disk seal.Range, keep bool) (missing []seal.Range) {
	holes := t.Missing(t.WALStart())
	if !keep || disk.From >= disk.End {
		return holes
	}
	for _, h := range holes {
		before := seal.Range{From: h.From, End: min(h.End, disk.From)}
		after := seal.Range{From: max(h.From, disk.End), End: h.End}
		for _, r := range []seal.Range{before, after} {
			if r.From < r.End {
				missing = append(missing, r)
			}
		}
	}
	return missing
}
