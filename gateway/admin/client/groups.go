package client

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Group summarizes a consumer group in a listing.
type Group struct {
	ID           string `json:"id"`
	Type         string `json:"type"`          // "consumer" if its current or last members use group.protocol=consumer; otherwise "classic"
	State        string `json:"state"`         // "Empty", "PreparingRebalance", "CompletingRebalance" or "Stable"; of type consumer also "Assigning" and "Reconciling"
	ProtocolType string `json:"protocol_type"` // "consumer" for consumers; empty if the group has only ever had offsets
	Generation   int32  `json:"generation"`
	Members      int    `json:"members"`
	Lag          *int64 `json:"lag,omitempty"` // only from GroupsWithLag; -1 if unknown
}

// GroupDetail is a group with its members and offsets.
type GroupDetail struct {
	Group
	Assignor string        `json:"assignor"` // chosen by the members; empty during a rebalance
	Detail   []GroupMember `json:"member_detail"`
	Offsets  []GroupOffset `json:"offsets"`
}

// GroupMember is a member of a group.
type GroupMember struct {
	ID         string   `json:"id"`
	Instance   string   `json:"instance"` // group.instance.id; empty for a dynamic member
	ClientID   string   `json:"client_id"`
	Host       string   `json:"host"`
	Leader     bool     `json:"leader"`     // computes the assignment; always false in a group of type consumer
	Partitions []string `json:"partitions"` // assigned partitions as TOPIC/PARTITION, if the member is a consumer
}

// GroupOffset is a group's position in a partition.
type GroupOffset struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Committed int64     `json:"committed"` // next offset to read; -1 if none is committed
	LogStart  int64     `json:"log_start"` // -1 if the partition is unavailable
	End       int64     `json:"end"`       // end of the readable records; -1 if the partition is unavailable
	Lag       int64     `json:"lag"`       // -1 if unknown
	Metadata  string    `json:"metadata"`
	At        time.Time `json:"committed_at,omitzero"`
	Member    string    `json:"member"` // assigned member, if any
}

// Reset moves the offsets of an empty group. Set exactly one of To, Since and ShiftBy.
type Reset struct {
	Topics  []string  `json:"topics,omitempty"`   // TOPIC or TOPIC/PARTITION; empty selects all with committed offsets
	To      *Position `json:"to,omitempty"`       // an offset, or "latest"; 0 selects the earliest offset
	Since   *Instant  `json:"since,omitempty"`    // selects the first record at or after this time
	ShiftBy *int64    `json:"shift_by,omitempty"` // relative to the committed offset; may be negative
	DryRun  bool      `json:"dry_run,omitempty"`
	// Confirm is required unless DryRun is set.
	Confirm bool `json:"confirm,omitempty"`
}

// ResetDone is the result of a reset.
type ResetDone struct {
	Done    bool          `json:"done"` // false for a dry run
	Offsets []MovedOffset `json:"offsets"`
}

// MovedOffset is a committed offset before and after a reset.
type MovedOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Was       int64  `json:"was"` // -1 if no offset was committed
	Is        int64  `json:"is"`
}

// Groups is the response of GET /v1/groups.
type Groups struct {
	Groups []Group `json:"groups"`
}

// Groups lists the consumer groups, sorted by ID.
func (c *Client) Groups(ctx context.Context) ([]Group, error) {
	var out Groups
	err := c.do(ctx, http.MethodGet, "/v1/groups", nil, &out)
	return out.Groups, err
}

// Group describes a consumer group.
func (c *Client) Group(ctx context.Context, id string) (out GroupDetail, err error) {
	return out, c.do(ctx, http.MethodGet, groupPath(id, ""), nil, &out)
}

// DeleteGroup deletes an empty group and its offsets.
func (c *Client) DeleteGroup(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodDelete, groupPath(id, ""), nil, nil)
}

// DeleteOffsets deletes a group's offsets for each TOPIC or TOPIC/PARTITION.
func (c *Client) DeleteOffsets(ctx context.Context, id string, topics ...string) error {
	return c.do(ctx, http.MethodDelete, namedPath("group", id, "/offsets", url.Values{"topic": topics}), nil, nil)
}

// Reset moves a group's offsets, or previews the change.
func (c *Client) Reset(ctx context.Context, id string, r Reset) (out ResetDone, err error) {
	return out, c.do(ctx, http.MethodPost, groupPath(id, "/reset"), r, &out)
}

func groupPath(id, rest string) string { return namedPath("group", id, rest, url.Values{}) }
