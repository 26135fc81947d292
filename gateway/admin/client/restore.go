package client

import (
	"context"
	"io"
	"net/http"
)

// StoredEncoding is the encoding with which PushDataSet takes the object of a data set from another bucket. It
// returns an identical version if there is one. Otherwise, if the name is in use, it appends "-restored", so
// that the newest version of that name stays the same. With NAME@VERSION, it restores that lost version.
const StoredEncoding = "stored"

// RepairSegment replaces a remote segment that Verify has reported as lost. For each of the consecutive segments
// that make it up, the stream has the size of the metadata object in four bytes, that object, and the records.
func (c *Client) RepairSegment(ctx context.Context, topic string, partition int32, stream io.Reader) error {
	path := partitionPath(topic, partition) + "/repair"
	return c.send(ctx, http.MethodPost, path, "application/octet-stream", io.NopCloser(stream), nil)
}

// Erasures returns the erase requests of all topics, including deleted ones, without their partitions.
func (c *Client) Erasures(ctx context.Context) ([]Erase, error) {
	var out Erases
	err := c.do(ctx, http.MethodGet, "/v1/erasures", nil, &out)
	return out.Requests, err
}
