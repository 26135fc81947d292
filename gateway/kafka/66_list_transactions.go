package kafka

import (
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/transactions"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

// ListTransactions: v0-2 (KIP-664).
//
// A node lists the transactional IDs that it coordinates and that the client may describe.
//
//   - v1: only transactions that have been active for longer than a duration (KIP-994)
//   - v2: only IDs that match a regular expression (KIP-1152)
func (s *Server) listTransactions(c *call) response {
	req, _ := c.req.(*kmsg.ListTransactionsRequest)
	resp := kmsg.NewPtrListTransactionsResponse()
	resp.Version, resp.TransactionStates = req.Version, []kmsg.ListTransactionsResponseTransactionState{}
	states, producers := map[txnstate.State]bool{}, map[int64]bool{}
	resp.UnknownStateFilters = slices.DeleteFunc(distinct(req.StateFilters, itself), func(name string) bool {
		states[txnstate.State(name)] = true
		return txnstate.State(name).Valid() || name == "PrepareEpochFence" || name == "Dead"
	})
	for _, id := range req.ProducerIDFilters {
		producers[id] = true
	}
	pattern, err := regexp.Compile("^(?:" + orEmpty(req.TransactionalIDPattern) + ")$")
	if err != nil {
		resp.ErrorCode, _ = codeOfKind(tiers.InvalidRegex)
	}
	if err != nil || s.transactions == nil {
		return response{resp: resp, code: resp.ErrorCode}
	}
	ctx, cancel := context.WithTimeout(c.gone, transactionTimeout)
	defer cancel()
	idle := states[txnstate.Empty] || states[txnstate.CompleteCommit] || states[txnstate.CompleteAbort]
	rows, err := s.transactions.Find(ctx, transactions.Query{
		OnlyActive: req.DurationFilterMillis >= 0 || len(states) > 0 && !idle,
		ID: func(id string) bool {
			return s.transactions.Coordinates(id) &&
				(orEmpty(req.TransactionalIDPattern) == "" || pattern.MatchString(id))
		},
		Row: func(r *txnstate.Row) bool {
			return (len(states) == 0 || states[r.State]) && (len(producers) == 0 || producers[r.Producer.ID]) &&
				(req.DurationFilterMillis < 0 || time.Now().UnixMilli()-r.StartedMs > req.DurationFilterMillis)
		},
	})
	if tiers.KindOf(err) == tiers.PolicyViolation {
		s.warnRejected(c, err)
	}
	resp.ErrorCode = groupCode(err)
	for _, r := range rows {
		if c.allowed(c.needs, r.ID) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: r.ID, ProducerID: r.Producer.ID, TransactionState: string(r.State),
			})
		}
	}
	return response{resp: resp, code: resp.ErrorCode}
}
