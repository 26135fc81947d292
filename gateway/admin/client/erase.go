package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"
)

// The states of an erase request, in order.
const (
	EraseDryRun    = "dry-run"   // nothing was erased
	ErasePreparing = "preparing" // the keys are being stored
	EraseRewriting = "rewriting" // consumers can still read some of the records
	EraseCleaning  = "cleaning"  // copies that consumers cannot read are being removed
	EraseFinishing = "finishing" // the keys are being deleted
	EraseComplete  = "complete"
	EraseAbandoned = "abandoned" // Blocked has the reason
)

// Erase is the status of a request to erase records. It never contains their keys.
type Erase struct {
	ID          string    `json:"id"`
	Topic       string    `json:"topic"`
	State       string    `json:"state"`
	RequestedAt time.Time `json:"requested_at"`
	EndedAt     time.Time `json:"ended_at,omitzero"`
	Keys        int       `json:"keys"`   // the number of distinct keys, or 1 for a prefix
	Prefix      bool      `json:"prefix"` // the request has a key prefix

	Records     int64            `json:"records"`     // removed so far, or matching in a dry run
	Interrupted bool             `json:"interrupted"` // a failure may have left Records too low
	Partitions  []ErasePartition `json:"partitions"`

	Waiting   []string `json:"waiting"`   // steps in progress
	Blocked   []string `json:"blocked"`   // obstacles that need an operator
	Remaining []string `json:"remaining"` // possible copies that Strandline does not remove
}

// Ended reports whether the request is complete or abandoned.
func (e Erase) Ended() bool { return e.State == EraseComplete || e.State == EraseAbandoned }

// ErasePartition is the progress of an erase request in one partition.
type ErasePartition struct {
	Partition int32 `json:"partition"`
	Records   int64 `json:"records"`
	Rewritten bool  `json:"rewritten"` // consumers no longer get the records
}

// Erases lists erase requests, oldest first.
type Erases struct {
	Requests []Erase `json:"requests"`
}

// EraseOptions holds the options of StartErase.
type EraseOptions struct {
	Prefix   bool   // the input is one key prefix instead of one key per line
	Encoding string // of the keys or the prefix: text (the default), hex or base64
	DryRun   bool   // only count the records
}

// StartErase starts to erase the records of the given keys that a topic has now. A dry run reads the
// whole topic before it returns.
func (c *Client) StartErase(ctx context.Context, topic string, keys io.Reader, o EraseOptions) (out Erase, err error) {
	v := url.Values{"confirm": {"true"}}
	if o.DryRun {
		v = url.Values{"dry_run": {"true"}}
	}
	if o.Prefix {
		v.Set("prefix", "true")
	}
	if o.Encoding != "" {
		v.Set("encoding", o.Encoding)
	}
	return out, c.send(ctx, http.MethodPost, topicPath(topic)+"/erase?"+v.Encode(), "application/octet-stream", keys, &out)
}

// Erases returns the erase requests of a topic, oldest first.
func (c *Client) Erases(ctx context.Context, topic string) ([]Erase, error) {
	var out Erases
	err := c.do(ctx, http.MethodGet, topicPath(topic)+"/erase", nil, &out)
	return out.Requests, err
}
