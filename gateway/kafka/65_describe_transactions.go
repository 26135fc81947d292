package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
)

// DescribeTransactions: v0 (KIP-664).
//
// Any node describes any transactional ID. Topics that the client may not describe are omitted.
func (s *Server) describeTransactions(c *call) response {
	req, _ := c.req.(*kmsg.DescribeTransactionsRequest)
	resp := kmsg.NewPtrDescribeTransactionsResponse()
	resp.Version, resp.TransactionStates = req.Version, []kmsg.DescribeTransactionsResponseTransactionState{}
	ctx, cancel := context.WithTimeout(c.gone, transactionTimeout)
	defer cancel()
	code := codeNone
	for _, id := range distinct(req.TransactionalIDs, itself) {
		d := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id}
		var row txnstate.Row
		if d.ErrorCode = c.authorizeTransaction(access.Describe, id); d.ErrorCode == codeNone {
			var err error
			row, err = s.transactions.Describe(ctx, id)
			d.ErrorCode = groupCode(err)
		}
		d.State, d.TimeoutMillis, d.StartTimestamp = string(row.State), int32(row.TimeoutMs), -1
		d.ProducerID, d.ProducerEpoch, d.Topics = row.Producer.ID, row.Producer.Epoch, s.topicsOf(c, row)
		if row.State.Active() {
			d.StartTimestamp = row.StartedMs
		}
		code, resp.TransactionStates = firstError(code, d.ErrorCode), append(resp.TransactionStates, d)
	}
	return response{resp: resp, code: code}
}

type transactionTopic = kmsg.DescribeTransactionsResponseTransactionStateTopic

func (s *Server) topicsOf(c *call, row txnstate.Row) []transactionTopic {
	out := []transactionTopic{}
	for _, p := range row.Partitions {
		name := s.nameOf("", p.Topic)
		if name == "" || !c.allowed(onTopic(access.Describe), name) {
			continue
		}
		i := slices.IndexFunc(out, func(t transactionTopic) bool { return t.Topic == name })
		if i < 0 {
			i, out = len(out), append(out, transactionTopic{Topic: name})
		}
		out[i].Partitions = append(out[i].Partitions, p.Index)
	}
	return out
}
