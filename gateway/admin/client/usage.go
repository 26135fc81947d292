package client

import (
	"context"
	"net/http"
)

// TopicSize is the size of a topic's segments on its leaders.
type TopicSize struct {
	LocalBytes    int64 `json:"local_bytes"`
	RemoteBytes   int64 `json:"remote_bytes"`
	TotalBytes    int64 `json:"total_bytes"`            // counts a segment in both tiers once
	DiskOnlyBytes int64 `json:"disk_only_bytes"`        // size of the records not yet uploaded
	Unavailable   int   `json:"unavailable_partitions"` // partitions that are missing from the sums

	// EndOffsets is the sum of the high watermarks, which grows with every record.
	EndOffsets int64 `json:"end_offsets"`
}

// TopicsWithSizes is like Topics, and sets Topic.Size.
func (c *Client) TopicsWithSizes(ctx context.Context) ([]Topic, error) {
	var out Topics
	err := c.do(ctx, http.MethodGet, "/v1/topics?sizes=true", nil, &out)
	return out.Topics, err
}

// GroupsWithLag is like Groups, and sets Group.Lag.
func (c *Client) GroupsWithLag(ctx context.Context) ([]Group, error) {
	var out Groups
	err := c.do(ctx, http.MethodGet, "/v1/groups?lag=true", nil, &out)
	return out.Groups, err
}

// Metrics returns the node's metrics in the Prometheus text format.
func (c *Client) Metrics(ctx context.Context) (text string, err error) {
	err = c.do(ctx, http.MethodGet, "/metrics", nil, &text)
	return text, err
}
