package broker

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// documents returns nil if the control database has none.
func (h *host) documents() control.DocumentStore {
	if h.o.Documents != nil { // a cluster's Store hides that capability
		return h.o.Documents
	}
	documents, _ := h.o.Store.(control.DocumentStore)
	return documents
}

// readLostUploads reads how far the classic logs had been uploaded to a bucket that was lost. Only a promotion changes
// that, and no node runs meanwhile.
func (h *host) readLostUploads(ctx context.Context) error {
	documents := h.documents()
	if documents == nil {
		return nil
	}
	record, err := promotion.Read(ctx, documents)
	h.lostUploads = map[tiers.PartitionID]promotion.Tail{}
	for _, t := range record.Tails {
		h.lostUploads[t.Partition()] = t
	}
	return err
}

func (h *host) lostUpload(id partition.Identity) partition.LostUpload {
	if t := h.lostUploads[id.ID]; t.Gen == id.Gen {
		return partition.LostUpload{End: t.End, Epoch: t.Epoch}
	}
	return partition.LostUpload{}
}

// lostUpload returns the error of the last attempt to open the partition, if its log lacked a lost upload.
func (s *slot) lostUpload() (*partition.LostUploadError, bool) {
	return errors.AsType[*partition.LostUploadError](s.state.Load().err)
}

// yieldToReturned elects the best log if this node lacks a lost upload, and one of the holders has returned with it.
// ends has the answers of the followers.
func (b *Broker) yieldToReturned(
	ctx context.Context, s *slot, ends cluster.LogEnds, holders []tiers.NodeID,
) (moved bool, _ error) {
	if lost, ok := s.lostUpload(); !ok || !ends.Reach(holders, lost.Upload.Epoch, lost.Upload.End) {
		return false, nil
	}
	id := s.identity
	rules := map[tiers.PartitionID]cluster.Rule{id.ID: cluster.YieldToBest(id.Epoch, ends)}
	err := b.o.Cluster.Apply(ctx, "resign leadership", rules)[id.ID]
	return err == nil, err
}

// reopenOnReturned is yieldToReturned without an accepted loss. Every replica must then be open, because an absent
// disk may have later records. So may an unmounted volume, unless the holder was in sync when the bucket was lost. It
// returns cause if there is no holder.
func (b *Broker) reopenOnReturned(ctx context.Context, s *slot, cause error) error {
	lost, ok := s.lostUpload()
	if !ok {
		return cause
	}
	id := s.identity
	ends := b.openLogEnds(ctx, replicasOf(id))[id.ID]
	if !ends.Reach(id.Replicas, lost.Upload.Epoch, lost.Upload.End) {
		return cause
	}
	holders := id.Replicas // nothing records which were in sync during an interrupted upload
	if lost.Upload == b.host.lostUpload(id) {
		holders = b.host.lostUploads[id.ID].InSync
	}
	if len(ends) < len(id.Replicas)-1 {
		holders = nil
	}
	moved, err := b.yieldToReturned(ctx, s, ends, holders)
	if err != nil {
		return err
	}
	if !moved {
		return tiers.E(tiers.StorageFailed, opReopen, id.Name.String(), "a running replica has the records that the "+
			"bucket has lost, but an absent disk may have later ones: start all replicas with their own disks and retry, "+
			"or continue with that replica's log with `strandline topic reopen TOPIC --accept-loss`")
	}
	return b.AwaitLeader(ctx, id.Name, id.Epoch)
}
