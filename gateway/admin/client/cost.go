package client

import (
	"context"
	"net/http"
	"time"
)

// Cost reports a node's bucket usage since startup, priced with its price table.
type Cost struct {
	Since   time.Time `json:"since"` // start of the reported period
	Seconds float64   `json:"seconds"`
	Prices  Prices    `json:"prices"`
	// Topics lists the existing topics, most expensive first.
	Topics  []CostLine `json:"topics"`
	Cluster CostLine   `json:"cluster"`        // shared usage: claim, control database, self-test, WAL
	WAL     CostLine   `json:"wal"`            // the part of Cluster that the object-first topics share
	Deleted CostLine   `json:"deleted_topics"` // total of all deleted topics
	Trash   CostLine   `json:"trash"`          // storage only; a topic's line has the segments in a policy's grace period
	Total   CostLine   `json:"total"`
}

// Prices is the node's price table (cost.*).
type Prices struct {
	PutPerMillion   float64 `json:"put_per_million"`
	GetPerMillion   float64 `json:"get_per_million"`
	StorageGiBMonth float64 `json:"storage_gib_month"`
	EgressGiB       float64 `json:"egress_gib"`
	Currency        string  `json:"currency"`
}

// CostLine is the usage and cost of one topic or category, in the price table's currency.
type CostLine struct {
	Topic     string `json:"topic"` // empty for a category
	ID        string `json:"id"`
	Writes    int64  `json:"writes"` // class A requests: PUT, POST, LIST
	Reads     int64  `json:"reads"`  // class B requests: GET, HEAD
	Deletes   int64  `json:"deletes"`
	Refused   int64  `json:"refused"` // requests that got a 429 or 5xx response
	BytesUp   int64  `json:"bytes_up"`
	BytesDown int64  `json:"bytes_down"`

	StoredBytes int64 `json:"stored_bytes"` // current size according to the control database

	Requests float64 `json:"requests_cost"` // since Cost.Since
	Egress   float64 `json:"egress_cost"`   // since Cost.Since
	Storage  float64 `json:"storage_cost_30d"`
	// Projections at the average request rate since startup and the current storage size. They
	// are null during the first hour.
	Projected24h *float64 `json:"projected_24h"`
	Projected30d *float64 `json:"projected_30d"`
}

// Cost returns the bucket usage and its cost.
func (c *Client) Cost(ctx context.Context) (out Cost, err error) {
	return out, c.do(ctx, http.MethodGet, "/v1/cost", nil, &out)
}

// Limits reports the bucket rate limits, request queues and partition jobs.
type Limits struct {
	Upload        int64  `json:"upload_bytes_per_second"` // 0 means no limit, here and in the following limits
	Download      int64  `json:"download_bytes_per_second"`
	WriteRequests int64  `json:"write_requests_per_second"`
	ReadRequests  int64  `json:"read_requests_per_second"`
	Lanes         []Lane `json:"lanes"`
	Jobs          []Jobs `json:"jobs"`
}

// Lane describes the requests of one class in flight. Its window halves when the store throttles
// and grows with successful responses.
type Lane struct {
	Name         string  `json:"name"` // writes, reads or deletes
	Places       int     `json:"places"`
	Window       int     `json:"window"`
	InFlight     int     `json:"in_flight"`
	Waiting      int     `json:"waiting"`
	SlowDowns    int64   `json:"slow_downs"`
	PauseSeconds float64 `json:"pause_seconds"` // remaining backoff after throttling
}

// Jobs counts the running and waiting partition jobs of one kind.
type Jobs struct {
	Kind    string `json:"kind"` // copy, remove, raise, rows, poll, progress, policy, wal or compact
	Running int    `json:"running"`
	Waiting int    `json:"waiting"`
}

// LimitChanges changes limits until the node restarts. Nil fields are unchanged.
type LimitChanges struct {
	Upload        *int64 `json:"upload_bytes_per_second,omitempty"`
	Download      *int64 `json:"download_bytes_per_second,omitempty"`
	WriteRequests *int64 `json:"write_requests_per_second,omitempty"`
	ReadRequests  *int64 `json:"read_requests_per_second,omitempty"`
}

// Limits returns the current limits.
func (c *Client) Limits(ctx context.Context) (out Limits, err error) {
	return out, c.do(ctx, http.MethodGet, "/v1/limits", nil, &out)
}

// ChangeLimits applies new limits immediately, including to transfers in progress.
func (c *Client) ChangeLimits(ctx context.Context, changes LimitChanges) (out Limits, err error) {
	return out, c.do(ctx, http.MethodPatch, "/v1/limits", changes, &out)
}
