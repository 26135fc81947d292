package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
)

// AddOffsetsToTxn: v0-4.
//
// It only begins the transaction. Offsets are stored with the transaction, so their group needs no
// marker and is not listed.
//
//   - v2: PRODUCER_FENCED (90) instead of INVALID_PRODUCER_EPOCH (47)
//   - v3: flexible
func (s *Server) addOffsetsToTxn(c *call) response {
	req, _ := c.req.(*kmsg.AddOffsetsToTxnRequest)
	resp := kmsg.NewPtrAddOffsetsToTxnResponse()
	resp.Version = req.Version
	if resp.ErrorCode = c.authorizeTransaction(access.Write, req.TransactionalID); resp.ErrorCode == codeNone {
		resp.ErrorCode = c.require(onGroup(access.Read), req.Group)
	}
	if resp.ErrorCode == codeNone {
		resp.ErrorCode = s.coordinate(c, req.TransactionalID, 2, func(ctx context.Context) error {
			return s.transactions.Add(ctx, req.TransactionalID, txnstate.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, nil)
		})
	}
	return response{resp: resp, code: resp.ErrorCode}
}
