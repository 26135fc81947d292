package erase

// A backup that replaces a lost bucket can have the records of the requests that had not ended at its round. Their
// keys are gone and a new request cannot be matched with an old one, so only an operator can close such a finding.

import (
	"cmp"
	"context"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/tiers"
)

func (r *part) requestID() string { return cmp.Or(r.Selector.Group, r.Selector.ID) }

// reverted returns the ended parts whose records can be back (KEEP-4).
func (s *Service) reverted(ctx context.Context) ([]*part, error) {
	record, err := promotion.Read(ctx, s.o.Documents.Store)
	if err != nil || len(record.Erasures) == 0 {
		return nil, err
	}
	all, err := s.parts(ctx)
	return slices.DeleteFunc(all, func(p *part) bool { return !p.revertedBy(record) }), err
}

func (r *part) revertedBy(record promotion.Record) bool {
	return r.ended() && slices.ContainsFunc(record.Erasures, func(e promotion.Erasure) bool {
		return e.Key == r.Selector.ID && (!e.Restarted || r.Status.State == client.EraseAbandoned)
	})
}

// Reverted returns the parts that must be repeated because a recovery has used older copies, oldest first.
func (s *Service) Reverted(ctx context.Context) (out []client.Erase, _ error) {
	parts, err := s.reverted(ctx)
	for _, p := range parts {
		e := shown(p)
		e.ID = p.requestID()
		out = append(out, e)
	}
	return out, err
}

// Settle removes a request from those that Reverted returns.
func (s *Service) Settle(ctx context.Context, id string) error {
	parts, err := s.reverted(ctx)
	if err != nil {
		return err
	}
	var keys []string
	for _, p := range parts {
		if p.requestID() == id {
			keys = append(keys, p.Selector.ID)
		}
	}
	if len(keys) == 0 {
		return tiers.E(tiers.InvalidRequest, "settle erase request", id,
			"no recovery has reverted this request, or it is already settled: `strandline status` lists the others")
	}
	writer := s.o.Documents
	writer.Publish = s.o.Broker.Snapshot
	return promotion.Dismiss(ctx, writer, keys)
}
