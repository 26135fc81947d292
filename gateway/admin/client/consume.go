package client

import (
	"context"
	"net/http"
	"net/url"
)

// Poll is a request for records of a partition.
type Poll struct {
	Consumer string `json:"consumer,omitempty"` // consumer whose progress is used
	Group    string `json:"group,omitempty"`    // alternative to Consumer; with neither, no progress is stored
	// Strategy selects the start: "next" (the default) after the stored progress, "offset",
	// "timestamp", "first", or "last" for the newest Count records.
	Strategy   string   `json:"strategy,omitempty"`
	Offset     *int64   `json:"offset,omitempty"`
	Timestamp  *Instant `json:"timestamp,omitempty"`
	Count      int      `json:"count,omitempty"`       // maximum number of records; 0 selects 100
	MaxBytes   int      `json:"max_bytes,omitempty"`   // size limit, which the first record may exceed; default 1 MiB
	AutoCommit bool     `json:"auto_commit,omitempty"` // store the progress before responding
	WaitMS     int      `json:"wait_ms,omitempty"`     // maximum wait for records
	Base64     bool     `json:"base64,omitempty"`      // encode all keys and values as base64

	// These cannot be combined with AutoCommit. Count and MaxBytes limit the records before Where applies.
	Where  string `json:"where,omitempty"`  // return only the records that match this condition of a rule
	Decode bool   `json:"decode,omitempty"` // set Polled.Decoded
}

// Polled is the result of a poll. Without Where and Decode, it is also a valid produce request.
type Polled struct {
	Topic      string   `json:"topic"`
	Partition  int32    `json:"partition"`
	HistoryGen int32    `json:"history_gen"` // history generation of the offsets; a purge increments it
	Records    []Record `json:"records"`
	From       int64    `json:"from"`    // offset at which the poll started
	Next       int64    `json:"next"`    // offset for the next poll
	Skipped    int64    `json:"skipped"` // offsets that were removed before this consumer had read them
	LogStart   int64    `json:"log_start"`
	End        int64    `json:"end"` // end of the readable records

	Decoded    []*Decoded `json:"decoded,omitempty"` // for each record; nil if it has no schema ID
	Unexamined Unexamined `json:"unexamined,omitzero"`
}

// Reader identifies a consumer or a group. Set exactly one field.
type Reader struct {
	Consumer string
	Group    string
}

func (r Reader) path(topic string, partition int32) string {
	q := url.Values{}
	if r.Consumer != "" {
		q.Set("consumer", r.Consumer)
	}
	if r.Group != "" {
		q.Set("group", r.Group)
	}
	return partitionPath(topic, partition) + "/progress?" + q.Encode()
}

// Progress is the position of a consumer or group in a partition.
type Progress struct {
	HistoryGen int32  `json:"history_gen"`
	Stored     *int64 `json:"stored"`      // the next offset to read; null: none is stored
	LastPolled *int64 `json:"last_polled"` // last offset returned to the reader since the partition was opened; null if none
	LogStart   int64  `json:"log_start"`
	End        int64  `json:"end"`
}

// NewProgress sets a position. HistoryGen must come from the poll that returned the offset, so that
// the request fails after a purge.
type NewProgress struct {
	Offset     *int64 `json:"offset"` // the next offset to read
	HistoryGen *int32 `json:"history_gen"`
}

// Poll returns records of a partition. Retry after a *Problem with Retryable set. The problem type
// HistoryChanged means that the partition was purged during the poll.
func (c *Client) Poll(ctx context.Context, topic string, partition int32, p Poll) (out Polled, err error) {
	return out, c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/poll", p, &out)
}

// Progress returns the position of a consumer or group.
func (c *Client) Progress(ctx context.Context, topic string, partition int32, r Reader) (out Progress, err error) {
	return out, c.do(ctx, http.MethodGet, r.path(topic, partition), nil, &out)
}

// Commit stores p.Next as the next offset to read.
func (c *Client) Commit(ctx context.Context, r Reader, p Polled) error {
	return c.SetProgress(ctx, p.Topic, p.Partition, r, p.HistoryGen, p.Next)
}

// SetProgress stores the next offset to read, which may be lower than the stored one.
func (c *Client) SetProgress(ctx context.Context, topic string, partition int32, r Reader, history int32, next int64) error {
	return c.do(ctx, http.MethodPost, r.path(topic, partition), NewProgress{&next, &history}, nil)
}

// ForgetProgress deletes the stored position, so that reading restarts at the log start offset.
func (c *Client) ForgetProgress(ctx context.Context, topic string, partition int32, r Reader) error {
	return c.do(ctx, http.MethodDelete, r.path(topic, partition), nil, nil)
}
