package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
)

const (
	// endTxnHold is below the 30 s after which Java, kafkajs and sarama give up on a request.
	endTxnHold = 25 * time.Second
	// endTxnGrace is how long a held request may delay a shutdown, which needs its time for uploads.
	endTxnGrace = 3 * time.Second
)

// EndTxn: v0-5.
//
// Unlike in Kafka, success means that every partition has replicated its marker. The request is held
// until then, because kafkajs does not repeat it. After endTxnHold, the error is the retriable
// CONCURRENT_TRANSACTIONS (51).
//
//   - v2: PRODUCER_FENCED (90) instead of INVALID_PRODUCER_EPOCH (47)
//   - v3: flexible
//   - v5: raises the producer's epoch and returns it (KIP-890)
func (s *Server) endTxn(c *call) response {
	req, _ := c.req.(*kmsg.EndTxnRequest)
	resp := kmsg.NewPtrEndTxnResponse()
	resp.Version, resp.ProducerID, resp.ProducerEpoch = req.Version, -1, -1
	held, cancel := context.WithTimeout(c.gone, endTxnHold)
	defer cancel()
	stop := context.AfterFunc(c.conn.half.draining, func() { time.AfterFunc(endTxnGrace, cancel) })
	defer stop()
	resp.ErrorCode = s.coordinateWithin(held, c, req.TransactionalID, 2, func(ctx context.Context) error {
		p := txnstate.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
		next, err := s.transactions.End(ctx, req.TransactionalID, p, req.Commit, req.Version >= 5)
		if err == nil {
			resp.ProducerID, resp.ProducerEpoch = next.ID, next.Epoch
		}
		return err
	})
	return response{resp: resp, code: resp.ErrorCode}
}
