package rebuild

import (
	"context"
	"math"
	"slices"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/acceptedloss"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/opentxn"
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
			r.report.noteRoutine("offsets [%d,%d) are missing, and consumers stop there: restore the objects and run "+
				"`strandline recover`, or run `strandline topic reopen %s/%d --accept-loss`", from, end, t.Name, p.Index)
		}
	}
}

// storeLost writes the accepted losses to the bucket, where later rebuilds find them.
func (r *run) storeLost(ctx context.Context) error {
	var uploads map[tiers.PartitionID][]tiers.RemoteSegment
	if len(r.lost) > 0 {
		uploads = finishedUploads(r.state)
	}
	for _, m := range r.lost {
		log, err := r.openTxns(m.Segment, uploads[m.Segment.Partition])
		if err != nil {
			return err
		}
		m.Cluster = r.state.Cluster
		rows, err := partition.StoreLoss(ctx, log, m, func() tiers.SegmentID { return tiers.SegmentID(uuid.New()) })
		if err != nil {
			return unavailable(r.bucket, err)
		}
		r.state.Segments = append(r.state.Segments, rows...)
		uploads[m.Segment.Partition] = append(uploads[m.Segment.Partition], rows...)
	}
	err := r.recordForReplicas()
	r.state.Sort()
	return err
}

// openTxns returns what the finished segments of seg's log show about its open transactions.
func (r *run) openTxns(seg tiers.RemoteSegment, rows []tiers.RemoteSegment) (opentxn.Log, error) {
	truth := remoteindex.Truth{Lineage: r.lineages[seg.Partition], Bound: seg.End}
	for _, s := range rows {
		truth.Bound = max(truth.Bound, s.End)
	}
	index, err := remoteindex.New(seg.Partition, seg.Gen, rows)
	if err != nil {
		return opentxn.Log{}, err
	}
	log := opentxn.Indexed(index, truth)
	log.Bucket, log.Meta = r.bucket, (&storedlog.Log{Bucket: r.bucket}).Meta
	return log, nil
}

// acceptWALLoss notes the ranges that the WAL gives up, for the replicas whose old disks return after all. A rebuild
// in place keeps what the disks have. The partition then waits for all of them, and its leader notes the rest.
func (r *run) acceptWALLoss(t *control.Topic, p *control.Partition, gaps []seal.Range) {
	if !r.opts.AcceptLoss {
		return
	}
	if r.opts.InPlace {
		if len(p.Replicas) > 0 && !p.Placement.Leaderless() {
			p.Placement.Rebuilt = true
			r.keepOldReplicas(t, p)
		}
		return
	}
	for _, g := range gaps {
		r.lostInWAL = append(r.lostInWAL, acceptedloss.Loss{
			Topic: t.ID, Partition: p.Index, Gen: p.Gen, From: g.From, End: g.End, Epoch: p.Seal.Epoch, Accepted: p.Epoch,
		})
	}
}

// noteResumption notes where an object-first partition of a cluster resumes, for the replicas whose disks return later.
// A partition that awaits its replicas may continue after one of them, so its election records that instead.
func (r *run) noteResumption(id tiers.PartitionID, p *control.Partition, end tiers.Offset) {
	if r.opts.KeepReplicas && p.Seal.Sealed() && !p.Placement.Rebuilt {
		r.resumptions = append(r.resumptions, acceptedloss.NewContinuation(id, p.Gen, p.Epoch, end))
	}
}

// givenUp returns the offsets of a history whose loss the state records as accepted. If that record is
// unreadable, it returns all offsets, and the report says so.
func (r *run) givenUp(id tiers.PartitionID, gen tiers.HistoryGen) (ranges []seal.Range) {
	i := slices.IndexFunc(r.state.Documents, func(d control.Document) bool { return d.Kind == acceptedloss.Kind })
	if i < 0 {
		return nil
	}
	recorded, err := acceptedloss.Decode(r.state.Documents[i].Body)
	if err != nil {
		r.report.Note("released WAL objects are not searched for the lost records of %s-%d, so copy wal/data/ before you "+
			"start the nodes: %v", r.topic(id.Topic).Name, id.Index, err)
		return []seal.Range{{End: math.MaxInt64}}
	}
	for _, l := range recorded.Losses {
		if l.Of(id, gen) {
			ranges = append(ranges, seal.Range{From: l.From, End: l.End})
		}
	}
	return ranges
}

// recordForReplicas adds the WAL's losses and the resumptions to the state.
func (r *run) recordForReplicas() error {
	if len(r.lostInWAL)+len(r.resumptions) == 0 {
		return nil
	}
	st := &r.state
	i := slices.IndexFunc(st.Documents, func(d control.Document) bool { return d.Kind == acceptedloss.Kind })
	if i < 0 {
		i, st.Documents = len(st.Documents), append(st.Documents, control.Document{Kind: acceptedloss.Kind})
	}
	body, err := acceptedloss.Add(st.Documents[i].Body, r.lostInWAL, nil)
	if err != nil {
		return err
	}
	st.DocumentVersion++
	st.Documents[i].Version = st.DocumentVersion
	st.Documents[i].Body, err = acceptedloss.Continue(body, nil, r.resumptions)
	return err
}
