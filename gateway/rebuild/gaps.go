package rebuild

import (
	"context"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// reconcileGaps gives up the gaps of a classic partition if the operator accepted their loss.
// Otherwise they remain as unreadable ranges.
func (r *run) reconcileGaps(t *control.Topic, p *control.Partition, res *plan.Judgment) {
	for _, g := range res.Gaps {
		switch from, end := max(g.From, res.LogStart), min(g.End, res.LogEnd); {
		case from >= end:
		case r.opts.AcceptLoss:
			r.lost = append(r.lost, remote.SegmentMeta{TopicName: t.Name, Lineage: res.Lineage, Segment: tiers.RemoteSegment{
				Partition: tiers.PartitionID{Topic: t.ID, Index: p.Index}, Gen: p.Gen, Base: from, End: end,
				CopierEpoch: p.Epoch, Copier: r.opts.Node, CreatedAt: control.Instant(r.opts.Now()),
			}})
		default:
			r.report.Note("offsets [%d,%d) are missing, and consumers stop there: restore the objects and rebuild again, or run `strandline topic reopen %s/%d --accept-loss`", from, end, t.Name, p.Index)
		}
	}
}

// storeLost writes the accepted losses to the bucket, where later rebuilds find them.
func (r *run) storeLost(ctx context.Context) error {
	for _, m := range r.lost {
		m.Cluster = r.state.Cluster
		rows, err := partition.StoreLostRange(ctx, r.bucket, m, func() tiers.SegmentID { return tiers.SegmentID(uuid.New()) })
		if err != nil {
			return unavailable(r.bucket, err)
		}
		r.state.Segments = append(r.state.Segments, rows...)
	}
	r.state.Sort()
	return nil
}
