package admin

import (
	"net/http"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

func (s *Server) transactionRoutes() []route {
	const all, one = "/v1/transactions", "/v1/transactions/{transaction}"
	return []route{
		{"GET " + all + "?all=boolean", scopeRead, s.listTransactions, "List transactions", nil, returns(client.Transactions{})},
		{"GET " + one, scopeRead, s.getTransaction, "Describe transaction", nil, returns(client.Transaction{})},
		{"POST " + one + "/abort", scopeAdmin, s.abortTransaction, "Abort transaction", nil, noContent()},
	}
}

func (s *Server) listTransactions(w http.ResponseWriter, r *http.Request) error {
	var rows []txnstate.Row
	err := s.o.Broker.Fenced() // a rebuild may have decided otherwise than this node's database
	if err == nil && s.o.Transactions != nil {
		rows, err = s.o.Transactions.List(r.Context(), r.URL.Query().Get("all") != "true")
	}
	if err != nil {
		return err
	}
	out := client.Transactions{Transactions: make([]client.Transaction, len(rows))}
	for i, row := range rows {
		out.Transactions[i] = s.transactionOf(row)
	}
	return writeJSON(w, http.StatusOK, out)
}

func (s *Server) findTransaction(r *http.Request) (txnstate.Row, error) {
	id := r.PathValue("transaction")
	if s.o.Transactions == nil {
		return txnstate.Row{}, tiers.E(tiers.TransactionalIDNotFound, "find transaction", id,
			"this node's control database does not support transactions")
	}
	if err := s.o.Broker.Fenced(); err != nil {
		return txnstate.Row{}, err
	}
	return s.o.Transactions.Describe(r.Context(), id)
}

func (s *Server) getTransaction(w http.ResponseWriter, r *http.Request) error {
	row, err := s.findTransaction(r)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, s.transactionOf(row))
}

func (s *Server) abortTransaction(w http.ResponseWriter, r *http.Request) error {
	row, err := s.findTransaction(r)
	if err == nil {
		err = s.o.Transactions.Abort(r.Context(), row)
	}
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// transactionOf converts a row. It omits deleted topics.
func (s *Server) transactionOf(row txnstate.Row) client.Transaction {
	out := client.Transaction{
		ID: row.ID, State: string(row.State), ProducerID: row.Producer.ID, ProducerEpoch: int32(row.Producer.Epoch),
		TimeoutMs: row.TimeoutMs, UpdatedAt: time.UnixMilli(row.UpdatedMs).UTC(),
		Partitions: []string{}, Offsets: []client.TransactionOffset{},
	}
	if row.State.Active() {
		out.StartedAt = new(time.UnixMilli(row.StartedMs).UTC())
	}
	catalog := s.o.Broker.Catalog().WithDeleted() // the upload of a deleted topic waits for its transactions
	for _, p := range row.Partitions {
		if t, ok := catalog.TopicByID(p.Topic); ok {
			out.Partitions = append(out.Partitions, tiers.TopicPartition{Topic: t.Name, Partition: p.Index}.String())
		}
	}
	for _, o := range row.Offsets {
		if t, ok := catalog.TopicByID(o.Topic); ok {
			out.Offsets = append(out.Offsets, client.TransactionOffset{
				Group: string(o.Group), Topic: t.Name, Partition: o.Index, Offset: int64(o.Offset),
			})
		}
	}
	return out
}
