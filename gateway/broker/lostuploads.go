package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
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
