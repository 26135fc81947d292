package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Transaction is the state of a transactional ID.
type Transaction struct {
	ID string `json:"transactional_id"`
	// State is Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort.
	State         string    `json:"state"`
	ProducerID    int64     `json:"producer_id"`
	ProducerEpoch int32     `json:"producer_epoch"`
	TimeoutMs     int64     `json:"timeout_ms"`
	UpdatedAt     time.Time `json:"updated_at"`

	// The fields below are empty unless a transaction is in progress.
	StartedAt  *time.Time          `json:"started_at,omitempty"`
	Partitions []string            `json:"partitions"` // TOPIC-PARTITION
	Offsets    []TransactionOffset `json:"offsets"`
}

// TransactionOffset is a group offset that is committed if its transaction commits.
type TransactionOffset struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// Transactions is a list of transactional IDs.
type Transactions struct {
	Transactions []Transaction `json:"transactions"`
}

// Transactions lists the transactions in progress, sorted by ID. With all, it includes idle IDs.
func (c *Client) Transactions(ctx context.Context, all bool) ([]Transaction, error) {
	var out Transactions
	err := c.do(ctx, http.MethodGet, "/v1/transactions?all="+strconv.FormatBool(all), nil, &out)
	return out.Transactions, err
}

// Transaction describes a transactional ID.
func (c *Client) Transaction(ctx context.Context, id string) (out Transaction, err error) {
	err = c.do(ctx, http.MethodGet, transactionPath(id, ""), nil, &out)
	return out, err
}

// AbortTransaction aborts the ongoing transaction of an ID and fences its producer.
func (c *Client) AbortTransaction(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodPost, transactionPath(id, "/abort"), nil, nil)
}

func transactionPath(id, rest string) string { return namedPath("transaction", id, rest, url.Values{}) }
