package client

import (
	"context"
	"net/http"
)

// Merged is the result of merging the remote segments of a partition.
type Merged struct {
	Partition        int32 `json:"partition"`
	SegmentsReplaced int   `json:"segments_replaced"`
	SegmentsWritten  int   `json:"segments_written"`
	Bytes            int64 `json:"bytes"` // of the written segments
}

// Merge merges the small remote segments of a partition regardless of their age, and waits for the result.
func (c *Client) Merge(ctx context.Context, topic string, partition int32) (out Merged, err error) {
	return out, c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/merge", nil, &out)
}
