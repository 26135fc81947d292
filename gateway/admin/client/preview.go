package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// PreviewQuery proposes a policy for a topic.
type PreviewQuery struct {
	Kind    string             `json:"kind"`              // retention or compaction
	Changes map[string]*string `json:"changes,omitempty"` // as for AlterConfigs; none: the present settings

	// Module need not be pushed, and is not stored. It is the proposed one, unless Changes name another.
	Module    []byte `json:"module_base64,omitempty"`
	Signature string `json:"signature,omitempty"`

	// These are as in CompactionQuery.
	Key    *[]byte `json:"key_base64,omitempty"`
	Offset *int64  `json:"offset,omitempty"`
	Sample bool    `json:"sample,omitempty"`

	Advice bool `json:"advice,omitempty"` // also return Refusal and Warnings, which concern the whole topic
}

// PolicyPreview is what a policy would do with the records of a partition, once all delays have passed.
type PolicyPreview struct {
	Retention  *Effect         `json:"retention,omitempty"`
	Compaction *CompactionPass `json:"compaction,omitempty"`
	Segments   []Proposal      `json:"segments,omitempty"` // only from ForecastPolicy

	Refusal  string   `json:"refusal,omitempty"` // why AlterConfigs would reject the changes
	Warnings []string `json:"warnings,omitempty"`
	Log      []string `json:"log,omitempty"` // the first distinct lines that the module logged, as "LEVEL: TEXT"
}

// MaxPreviewLog limits the lines of PolicyPreview.Log.
const MaxPreviewLog = 20

// PreviewPolicy returns the counts of PreviewConfigs for one partition, without its time limit.
func (c *Client) PreviewPolicy(
	ctx context.Context, topic string, partition int32, q PreviewQuery,
) (out PolicyPreview, err error) {
	return out, c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/preview", q, &out)
}

// ForecastPolicy is PreviewPolicy for the age that the present records have at a time. With segments, it also
// returns a retention policy's decision about each segment. Releases up to 0.6.0 fail it; see LacksRoute.
func (c *Client) ForecastPolicy(
	ctx context.Context, topic string, partition int32, q PreviewQuery, at time.Time, segments bool,
) (out PolicyPreview, err error) {
	v := url.Values{"at": {at.UTC().Format(time.RFC3339Nano)}, "segments": {strconv.FormatBool(segments)}}
	return out, c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/forecast?"+v.Encode(), q, &out)
}
