package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
)

// InitProducerId: v0-5.
//
// Without a transactional id the response is a new producer id with epoch 0, even if the producer
// sends its previous id and epoch (v3): a new id is always safe (KIP-360). With one, the request
// fences the id's previous producer and waits until its transaction has ended. An empty id is
// INVALID_REQUEST (42).
//
//   - v2: flexible
//   - v3: the producer's old id and epoch
//   - v4: PRODUCER_FENCED (90) instead of INVALID_PRODUCER_EPOCH (47)
func (s *Server) initProducerID(c *call) response {
	req, _ := c.req.(*kmsg.InitProducerIDRequest)
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.Version = req.Version
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	switch {
	case req.TransactionalID != nil && *req.TransactionalID == "":
		resp.ErrorCode = codeInvalidRequest
	case req.TransactionalID != nil:
		resp.ErrorCode = s.coordinate(c, *req.TransactionalID, 4, func(ctx context.Context) error {
			var old *txnstate.Producer
			if req.ProducerID >= 0 {
				old = &txnstate.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
			}
			timeout := time.Duration(req.TransactionTimeoutMillis) * time.Millisecond
			p, err := s.transactions.Init(ctx, *req.TransactionalID, old, timeout)
			if err == nil {
				resp.ProducerID, resp.ProducerEpoch = p.ID, p.Epoch
			}
			return err
		})
	case !s.authorizer.AllowedForAny(c.conn.caller, access.Write, access.Topic) && c.authorizeCluster() != codeNone:
		resp.ErrorCode = codeClusterAuthorization
	default:
		ctx, cancel := context.WithTimeout(c.ctx, producerIDTimeout)
		defer cancel()
		ctx, release := s.whileLeased(ctx)
		defer release()
		id, err := s.dir.ProducerID(ctx)
		if err != nil { // older Java producers retry no other error
			resp.ErrorCode = codeCoordinatorLoading
			break
		}
		resp.ProducerID, resp.ProducerEpoch = id, 0
	}
	return response{resp: resp, code: resp.ErrorCode}
}

// producerIDTimeout bounds how long the control database may take. Clients wait for 30 s by default.
const producerIDTimeout = 10 * time.Second
