package client

import (
	"context"
	"net/http"
)

// Freed is the result of a trim or topic deletion with free_space.
type Freed struct {
	Bytes int64 `json:"bytes"` // size of the objects that are gone from the bucket
	// Recorded is false while the bucket still rejects writes. Until the node's retry succeeds, a rebuild
	// reports the deleted offsets as missing, and a deleted topic is still listed.
	Recorded bool `json:"recorded"`
	// Spared is the size of the objects that stay, because a running restore needs them.
	Spared int64 `json:"spared_bytes,omitempty"`
}

// DeleteTopicToFreeSpace is DeleteTopic for a full bucket. It deletes the topic's objects at once, even if
// the bucket cannot record the deletion first.
func (c *Client) DeleteTopicToFreeSpace(ctx context.Context, name string) (Freed, error) {
	var out Freed
	err := c.do(ctx, http.MethodDelete, topicPath(name)+"?free_space=true", nil, &out)
	return out, err
}
