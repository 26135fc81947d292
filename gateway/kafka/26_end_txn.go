package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
)

// EndTxn: v0-5.
//
// Unlike in Kafka, success means that every partition has replicated its marker. If that takes more
// than five seconds, the error is CONCURRENT_TRANSACTIONS (51), and the client repeats the request.
//
//   - v2: PRODUCER_FENCED (90) instead of INVALID_PRODUCER_EPOCH (47)
//   - v3: flexible
//   - v5: raises the producer's epoch and returns it (KIP-890)
func (s *Server) endTxn(c *call) response {
	req, _ := c.req.(*kmsg.EndTxnRequest)
	resp := kmsg.NewPtrEndTxnResponse()
	resp.Version, resp.ProducerID, resp.ProducerEpoch = req.Version, -1, -1
	resp.ErrorCode = s.coordinate(c, req.TransactionalID, 2, func(ctx context.Context) error {
		p := txnstate.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
		next, err := s.transactions.End(ctx, req.TransactionalID, p, req.Commit, req.Version >= 5)
		if err == nil {
			resp.ProducerID, resp.ProducerEpoch = next.ID, next.Epoch
		}
		return err
	})
	return response{resp: resp, code: resp.ErrorCode}
}
