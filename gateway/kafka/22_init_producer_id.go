package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

// InitProducerId: v0-5, for idempotent producers.
//
// Without a transactional id the response is a new producer id with epoch 0, even if the producer
// sends its previous id and epoch (v3): a new id is always safe (KIP-360). A transactional id is
// rejected with TRANSACTIONAL_ID_AUTHORIZATION_FAILED (53), an empty one is INVALID_REQUEST (42).
//
//   - v2: flexible
//   - v3: the producer's old id and epoch
//   - v4: allows PRODUCER_FENCED, and v5 TRANSACTION_ABORTABLE; neither is ever returned
func (s *Server) initProducerID(c *call) response {
	req, _ := c.req.(*kmsg.InitProducerIDRequest)
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.Version = req.Version
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	switch {
	case req.TransactionalID != nil && *req.TransactionalID == "":
		resp.ErrorCode = codeInvalidRequest
	case req.TransactionalID != nil:
		resp.ErrorCode = codeTransactionalID
		s.warn("transactions", "transactional producer rejected: transactions are not supported", "peer", c.conn.nc.RemoteAddr().String())
	case !s.authorizer.AllowedForAny(c.conn.caller, access.Write, access.Topic) && c.authorizeCluster() != codeNone:
		resp.ErrorCode = codeClusterAuthorization
	default:
		ctx, cancel := context.WithTimeout(c.ctx, producerIDTimeout)
		defer cancel()
		id, err := s.dir.ProducerID(ctx)
		if err != nil {
			resp.ErrorCode = codeOf(err)
			break
		}
		resp.ProducerID, resp.ProducerEpoch = id, 0
	}
	return response{resp: resp, code: resp.ErrorCode}
}

// producerIDTimeout bounds how long the control plane may take.
const producerIDTimeout = 30 * time.Second
