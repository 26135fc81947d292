package client

import (
	"context"
	"net/http"
)

// ResumeDeletion ends the suspension of retention and compaction that can follow a rebuild.
type ResumeDeletion struct {
	Topics    []string `json:"topics,omitempty"`
	All       bool     `json:"all,omitempty"`        // every suspended topic, instead of Topics
	CheckOnly bool     `json:"check_only,omitempty"` // only report what would be deleted
}

// ResumedTopics lists those of the requested topics that were suspended.
type ResumedTopics struct {
	Topics []ResumedTopic `json:"topics"`
}

// ResumedTopic describes what a topic deletes once its suspension ends.
type ResumedTopic struct {
	Name     string            `json:"name"`
	Reason   string            `json:"reason"`   // of the suspension
	Settings map[string]string `json:"settings"` // the main ones that decide what is deleted
	Effects  []Effect          `json:"effects"`  // of retention.*, without compaction and policies
}

// ResumeDeletion lets suspended topics expire and be compacted again.
func (c *Client) ResumeDeletion(ctx context.Context, r ResumeDeletion) (out ResumedTopics, err error) {
	return out, c.do(ctx, http.MethodPost, "/v1/deletion/resume", r, &out)
}
