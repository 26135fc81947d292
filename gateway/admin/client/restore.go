package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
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

// RepairedTrash is the result of RepairTrash. It names a partition only if the object was restored.
type RepairedTrash struct {
	Restored  bool   `json:"restored"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

// RepairTrash offers a backup's object to the node, which stores it if its trash has lost it and no erase request can
// have reached that trash. Offer a manifest first, then a segment's metadata object, and then its records. If topics
// are given, as NAME or NAME/PARTITION, only their trash is restored.
func (c *Client) RepairTrash(
	ctx context.Context, key string, content io.Reader, topics ...string,
) (out RepairedTrash, err error) {
	query := url.Values{"key": {key}}
	if len(topics) > 0 {
		query.Set("topics", strings.Join(topics, ","))
	}
	path := "/v1/trash/repair?" + query.Encode()
	return out, c.send(ctx, http.MethodPost, path, "application/octet-stream", io.NopCloser(content), &out)
}

// Starts describes the last starts of a cluster.
type Starts struct {
	Marks string `json:"marks"` // as in the bucket's claim
}

// Starts returns what shows whether a backup is of the node's history. It is zero for a node of release 0.6.0.
func (c *Client) Starts(ctx context.Context) (out Starts, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/starts", nil, &out)
	if p, is := errors.AsType[*Problem](err); is && p.Status == http.StatusNotFound {
		return Starts{}, nil
	}
	return out, err
}

// Erasures returns the erase requests of all topics, including deleted ones, without their partitions.
func (c *Client) Erasures(ctx context.Context) ([]Erase, error) {
	var out Erases
	err := c.do(ctx, http.MethodGet, "/v1/erasures", nil, &out)
	return out.Requests, err
}
