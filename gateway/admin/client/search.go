package client

import (
	"context"
	"net/http"
)

// Search is one step of a search for the committed records of a partition. A record must satisfy every
// filter that is set.
type Search struct {
	Key       *string  `json:"key,omitempty"`        // the whole key
	KeyBase64 []byte   `json:"key_base64,omitempty"` // alternative to Key
	Text      string   `json:"text,omitempty"`       // part of the key, the value or a header's value, in any case
	Header    string   `json:"header,omitempty"`     // NAME, or NAME=VALUE with the whole value
	Since     *Instant `json:"since,omitempty"`
	Until     *Instant `json:"until,omitempty"` // exclusive
	Where     string   `json:"where,omitempty"` // a condition, as in a rule

	// From and To limit the search to the offsets [From, To). To continue a search, copy them and
	// HistoryGen from the previous result.
	From       int64  `json:"from,omitempty"`
	To         *int64 `json:"to,omitempty"`
	HistoryGen int32  `json:"history_gen,omitempty"`

	OldestFirst  bool  `json:"oldest_first,omitempty"`
	Count        int   `json:"count,omitempty"`         // the step ends with this many matches; 0 selects 20
	MaxBytes     int64 `json:"max_bytes,omitempty"`     // or after reading this much; 0 selects 16 MiB
	PreviewBytes int   `json:"preview_bytes,omitempty"` // keys and values are cut to this size; 0 selects 16 KiB
	Base64       bool  `json:"base64,omitempty"`        // encode all keys and values as base64
	Decode       bool  `json:"decode,omitempty"`        // set Match.Decoded, and look for Text there too
}

// Searched is the result of one step of a search.
type Searched struct {
	Matches []Match `json:"matches"`
	// The offsets [From, To) are left. The search is complete when that range is empty.
	From       int64 `json:"from"`
	To         int64 `json:"to"`
	HistoryGen int32 `json:"history_gen"`

	Reached     int64 `json:"reached"`      // timestamp of the last record examined, or -1
	Bytes       int64 `json:"bytes"`        // size of the batches that the step read
	BucketBytes int64 `json:"bucket_bytes"` // the part of Bytes that is stored only in the bucket

	Unexamined Unexamined `json:"unexamined,omitzero"`
}

// Match is a record that a search found. If it is truncated, a poll at its offset returns all of it.
type Match struct {
	Record      Record `json:"record"`
	Truncated   bool   `json:"truncated"`
	KeyBytes    int    `json:"key_bytes"`
	ValueBytes  int    `json:"value_bytes"`
	HeaderCount int    `json:"header_count"`

	// Decoded is set if the value has a schema ID. Its JSON is cut to the preview size, like the value.
	Decoded      *Decoded `json:"decoded,omitempty"`
	DecodedBytes int      `json:"decoded_bytes,omitempty"`
}

// Search runs one step of a search.
func (c *Client) Search(ctx context.Context, topic string, partition int32, s Search) (out Searched, err error) {
	err = c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/search", s, &out)
	return out, err
}
