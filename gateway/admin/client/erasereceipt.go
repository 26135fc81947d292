package client

// Erase requests for several topics, or by a field or a header. They need format level 3.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// EraseTarget names topics, and the part of their records to compare with the list of a request. That is
// the key, unless Field or Header is set.
type EraseTarget struct {
	Topic  string
	Prefix bool   // Topic is a prefix of topic names
	Field  string // a path in the value, such as customer.id or items[*].buyer
	Header string
	Key    string // how to read the key, such as long or window+json:id; it needs format level 4

	// IgnoreCase compares this part and a list of text in lower case. It needs format level 4.
	IgnoreCase bool
}

const ignoreCase = "ignore-case"

// ParseEraseTarget parses TOPIC or PREFIX*, optionally followed by :key, :key=FORMAT, :field=PATH or
// :header=NAME. Any of these can be preceded by :ignore-case.
func ParseEraseTarget(text string) (t EraseTarget, _ error) {
	topic, part, hasPart := strings.Cut(text, ":")
	t.Topic, t.Prefix = strings.CutSuffix(topic, "*")
	part, t.IgnoreCase = strings.CutPrefix(part, ignoreCase+":")
	switch kind, name, _ := strings.Cut(part, "="); {
	case t.Topic == "":
		return t, fmt.Errorf("%.80q has no topic name or prefix", text)
	case kind == "field" && name != "":
		t.Field = name
	case kind == "header" && name != "":
		t.Header = name
	case kind == "key" && name != "":
		t.Key = name
	case hasPart && part != "key":
		return t, fmt.Errorf("the colon after %.80q must be followed by key=FORMAT, key, field=PATH or header=NAME", topic)
	}
	return t, nil
}

// String returns the form that ParseEraseTarget reads.
func (t EraseTarget) String() string {
	topic := t.Topic
	if t.Prefix {
		topic += "*"
	}
	if t.IgnoreCase {
		topic += ":" + ignoreCase
	}
	switch {
	case t.Field != "":
		return topic + ":field=" + t.Field
	case t.Header != "":
		return topic + ":header=" + t.Header
	case t.Key != "":
		return topic + ":key=" + t.Key
	}
	return topic + ":key"
}

// EraseBy is what a request compares in one topic. A record matches if any of these is listed.
type EraseBy struct {
	Key     bool     `json:"key,omitempty"`
	Headers []string `json:"headers,omitempty"`
	Fields  []string `json:"fields,omitempty"`

	KeyReadings []string `json:"key_readings,omitempty"` // as in EraseTarget.Key
	IgnoreCase  []string `json:"ignore_case,omitempty"`  // places, as in EraseFinding

	// The topic's settings at the time of the request. Later changes do not affect it.
	Format    string `json:"format,omitempty"`    // of the values, if there are Fields
	Compacted bool   `json:"compacted,omitempty"` // a matching survivor takes its key's other records with it
}

// String returns a phrase such as "key or field customer.id".
func (by EraseBy) String() string {
	var parts []string
	if by.Key {
		parts = append(parts, "key")
	}
	for _, reading := range by.KeyReadings {
		parts = append(parts, "key as "+reading)
	}
	for _, name := range by.Headers {
		parts = append(parts, "header "+name)
	}
	for _, path := range by.Fields {
		parts = append(parts, "field "+path)
	}
	return strings.Join(parts, " or ")
}

// EraseUndecodable describes the records of a partition that stay because they could not be compared.
type EraseUndecodable struct {
	Partition int32         `json:"partition"`
	Records   int64         `json:"records"`
	Offsets   []OffsetRange `json:"offsets"` // the first 100 ranges
	Cause     string        `json:"cause"`   // for the first record
}

// EraseReceipt is the status of a request for any number of topics. It never contains the listed keys.
type EraseReceipt struct {
	ID          string    `json:"id"`
	State       string    `json:"state"`
	RequestedBy string    `json:"requested_by"` // the principal, as in the audit log
	RequestedAt time.Time `json:"requested_at"`
	EndedAt     time.Time `json:"ended_at,omitzero"`
	Keys        int       `json:"keys"`   // the number of distinct keys, or 1 for a prefix
	Prefix      bool      `json:"prefix"` // the request has a key prefix

	AcceptUndecodable bool `json:"accept_undecodable"`
	Searched          bool `json:"searched"` // in all Topics

	// The sums over Topics.
	Records      int64 `json:"records"`
	OtherRecords int64 `json:"other_records"`
	Undecodable  int64 `json:"undecodable"`
	Interrupted  bool  `json:"interrupted"`

	// These are as in Erase. A key is unmatched if no topic has a record for it.
	UnmatchedKeys *int   `json:"unmatched_keys,omitempty"`
	Matches       []byte `json:"matches,omitempty"`

	Topics []Erase `json:"topics"` // by name

	Waiting   []string `json:"waiting"`   // steps in progress
	Blocked   []string `json:"blocked"`   // obstacles that need an operator, or why the request has failed
	Remaining []string `json:"remaining"` // possible copies that Strandline does not remove
}

// Ended reports whether the request is complete, incomplete or abandoned.
func (r EraseReceipt) Ended() bool { return Erase{State: r.State}.Ended() }

// EraseReceipts lists receipts, oldest first.
type EraseReceipts struct {
	Requests []EraseReceipt `json:"requests"`
}

// EraseTopicsOptions holds the options of EraseTopics.
type EraseTopicsOptions struct {
	EraseOptions
	// Targets of one topic or prefix add up. A topic's name takes precedence over a prefix, and a longer
	// prefix over a shorter one.
	Targets []EraseTarget
	// AcceptUndecodable lets the request complete although some records could not be compared.
	AcceptUndecodable bool
	// IgnoreCase applies EraseTarget.IgnoreCase to all targets.
	IgnoreCase bool
	// Dismiss lets the request complete despite findings. Each is TOPIC or PREFIX*, optionally followed by a
	// colon and an EraseFinding.Place.
	Dismiss []string
}

// EraseTopics starts one request to erase the records that the targets have now, if their key, field or
// header is in the list keys. A dry run reads all of the topics before it returns.
func (c *Client) EraseTopics(ctx context.Context, keys io.Reader, o EraseTopicsOptions) (out EraseReceipt, _ error) {
	v := o.values()
	for _, t := range o.Targets {
		if strings.ContainsAny(t.Topic, ":*") || t.Field != "" && t.Header != "" || t.Key != "" && t.Field+t.Header != "" {
			return out, fmt.Errorf("erase from %q: a target needs a valid topic name, and has only one of "+
				"a field, a header and a key format", t.Topic)
		}
		v.Add("target", t.String())
	}
	if o.AcceptUndecodable {
		v.Set("accept_undecodable", "true")
	}
	if o.IgnoreCase {
		v.Set("ignore_case", "true")
	}
	v["dismiss"] = o.Dismiss
	err := c.send(ctx, http.MethodPost, "/v1/erase?"+v.Encode(), "application/octet-stream", keys, &out)
	return out, err
}

// EraseReceipts returns the receipts of the requests that EraseTopics has started, oldest first.
func (c *Client) EraseReceipts(ctx context.Context) ([]EraseReceipt, error) {
	var out EraseReceipts
	err := c.do(ctx, http.MethodGet, "/v1/erase", nil, &out)
	return out.Requests, err
}

// SettleErase ends the condition of a request whose records a recovery may have brought back. Repeat the request first.
func (c *Client) SettleErase(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodPost, "/v1/erase/settle?"+url.Values{"id": {id}}.Encode(), nil, nil)
}

// EraseReceipt returns the receipt of one request, which need not have ended.
func (c *Client) EraseReceipt(ctx context.Context, id string) (EraseReceipt, error) {
	var out EraseReceipts
	if err := c.do(ctx, http.MethodGet, "/v1/erase?"+url.Values{"id": {id}}.Encode(), nil, &out); err != nil {
		return EraseReceipt{}, err
	}
	if len(out.Requests) != 1 || out.Requests[0].ID != id {
		return EraseReceipt{}, errors.New("get an erase receipt: the response has another request")
	}
	return out.Requests[0], nil
}
