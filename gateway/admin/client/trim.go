package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/strandline-io/strandline/gateway/human"
)

// Latest is the position of the high watermark.
const Latest Position = -1

// Position is an offset or Latest. Its JSON is a number or "latest".
type Position int64

// MarshalJSON implements json.Marshaler.
func (p Position) MarshalJSON() ([]byte, error) {
	if p == Latest {
		return []byte(`"latest"`), nil
	}
	return json.Marshal(int64(p))
}

// UnmarshalJSON implements json.Unmarshaler.
func (p *Position) UnmarshalJSON(b []byte) error {
	if string(b) == `"latest"` {
		*p = Latest
		return nil
	}
	var n int64
	if err := json.Unmarshal(b, &n); err != nil || n < 0 {
		return fmt.Errorf(`%s is neither an offset nor "latest"`, b)
	}
	*p = Position(n)
	return nil
}

// Instant is a time in Unix milliseconds. In JSON it is that number or a string for [human.Time].
type Instant int64

// UnmarshalJSON implements json.Unmarshaler.
func (i *Instant) UnmarshalJSON(b []byte) error {
	var n int64
	if err := json.Unmarshal(b, &n); err == nil && n >= 0 {
		*i = Instant(n)
		return nil
	}
	var text string
	_ = json.Unmarshal(b, &text) // any other type leaves it empty, which is not a time
	at, err := human.Time(text)
	if err != nil || at.UnixMilli() < 0 {
		return fmt.Errorf("%s is neither an RFC 3339 time nor Unix milliseconds; write it like 2026-05-04T03:02:01Z, with a zone", b)
	}
	*i = Instant(at.UnixMilli())
	return nil
}

// Trim deletes records from the start of a partition, or previews the deletion.
func (c *Client) Trim(ctx context.Context, topic string, partition int32, t Trim) (out Trimmed, err error) {
	out.TrashUnknown = t.DryRun // an earlier release does not send the field
	return out, c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/trim", t, &out)
}

// Retain starts a retention pass. With wait, it returns when the pass has finished.
func (c *Client) Retain(ctx context.Context, topic string, partition int32, wait bool) error {
	return c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/retain", Wait{Wait: wait}, nil)
}

// Explain is like Segments, but includes the partition's summary.
func (c *Client) Explain(ctx context.Context, topic string, partition int32) (out Segments, err error) {
	return out, c.do(ctx, http.MethodGet, partitionPath(topic, partition)+"/segments", nil, &out)
}

// CheckConfigs validates changes without applying them, and returns what they would delete.
func (c *Client) CheckConfigs(ctx context.Context, topic string, changes map[string]*string) ([]Effect, error) {
	var out ConfigCheck
	err := c.do(ctx, http.MethodPatch, topicPath(topic)+"/configs?check_only=true", changes, &out)
	return out.Effects, err
}
