package client

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Trash describes the removed records that can be restored.
type Trash struct {
	Entries   []TrashEntry     `json:"entries"` // oldest first
	Shortened []ShortenedTopic `json:"shortened"`
	// Restoring has the new topics of the running restores. Each keeps its source, even if the trash is emptied.
	Restoring []string `json:"restoring,omitempty"`
	// UndoMs is how long a removal from the requested topic could be undone. It is absent without such a topic.
	UndoMs *int64 `json:"undo_ms,omitempty"`
	// RestoreRefusal is why a restore of the requested topic would be refused for now, because of an erase request.
	RestoreRefusal string `json:"restore_refusal,omitempty"`
	// DiskLow means that the node that answered is so short of space that it gives up trash.
	DiskLow bool `json:"disk_low,omitempty"`
	// Ranges has the restorable offsets below the log starts of the requested topic, by partition and offset. It
	// omits purged records, whose offsets are reused. Releases up to 0.6.0 omit it.
	Ranges []TrashRange `json:"ranges,omitempty"`
}

// TrashRange is the offsets [Start,End) that an entry of the trash has of one partition.
type TrashRange struct {
	Entry     string    `json:"entry"` // a TrashEntry.ID
	Partition int32     `json:"partition"`
	Start     int64     `json:"start"`
	End       int64     `json:"end"`
	Until     time.Time `json:"until"`   // when its first records are deleted for good
	Partial   bool      `json:"partial"` // some of the records could not be uploaded
}

// TrashEntry is a purge, or everything that another cause has removed from a topic.
type TrashEntry struct {
	ID        string    `json:"id"`
	Topic     string    `json:"topic"`
	TopicID   string    `json:"topic_id"`
	Cause     string    `json:"cause"`      // delete, purge, trim, retention or policy
	RemovedAt time.Time `json:"removed_at"` // of the latest removal
	Until     time.Time `json:"until"`      // when its first records are deleted for good
	LastUntil time.Time `json:"last_until"` // when its last ones are
	Held      bool      `json:"held"`       // a legal hold, or a suspension after a rebuild, keeps it longer
	Overdue   bool      `json:"overdue"`    // only such a suspension keeps its first records

	Partitions int   `json:"partitions"`
	Offsets    int64 `json:"offsets"`
	Bytes      int64 `json:"bytes"`
	Partial    bool  `json:"partial"` // some of the records could not be uploaded
	Erased     bool  `json:"erased"`  // an erase request may have deleted some or all of them

	// Uploading means that a deleted topic's records are still on their way, so Offsets, Bytes and Partial are not
	// known yet. A restore waits for them. If the topic had no records, the entry disappears.
	Uploading bool   `json:"uploading,omitempty"`
	Obstacle  string `json:"obstacle,omitempty"` // why the last attempt to upload them did not finish
}

// ShortenedTopic is a topic whose retention was shortened. What expires before Until goes to the trash.
type ShortenedTopic struct {
	Topic string    `json:"topic"`
	Until time.Time `json:"until"`
}

// EmptyTrash deletes trash for good.
type EmptyTrash struct {
	Topic string `json:"topic,omitempty"`
	All   bool   `json:"all,omitempty"` // of every topic, instead of Topic
}

// NewRestore creates a topic from another's trash and live records, with their offsets.
type NewRestore struct {
	Topic      string            `json:"topic"`
	As         string            `json:"as,omitempty"`      // the new topic's name; by default Topic
	Entry      string            `json:"entry,omitempty"`   // a TrashEntry.ID; by default the latest
	Configs    map[string]string `json:"configs,omitempty"` // override the earlier settings
	AcceptLoss bool              `json:"accept_loss,omitempty"`
	DryRun     bool              `json:"dry_run,omitempty"`
}

// The states of a TopicRestore.
const (
	RestoreDryRun   = "dry-run"
	RestoreRunning  = "running"
	RestoreComplete = "complete"
	RestoreFailed   = "failed"
)

// TopicRestore is the state of a restore from the trash.
type TopicRestore struct {
	ID    string   `json:"id"`
	Topic string   `json:"topic"`
	As    string   `json:"as"`
	State string   `json:"state"`
	Error string   `json:"error,omitempty"` // why it failed, or why its last attempt did
	Notes []string `json:"notes"`           // gaps, and settings that differ from the original's

	// Only the response to a NewRestore has these.
	Entry      *TrashEntry         `json:"entry,omitempty"`
	Partitions []RestoredPartition `json:"partitions,omitempty"`
	HasGaps    bool                `json:"has_gaps,omitempty"` // it needs AcceptLoss
}

// RestoredPartition describes a partition after a restore.
type RestoredPartition struct {
	Partition int32 `json:"partition"`
	LogStart  int64 `json:"log_start"`
	End       int64 `json:"end"`
	Bytes     int64 `json:"bytes"`
	Groups    int   `json:"groups"` // whose offsets are restored
}

// TopicRestores lists the restores that are running or have ended within the last hour, oldest first.
type TopicRestores struct {
	Restores []TopicRestore `json:"restores"`
}

// Trash lists the trash of the topics that have had a name, or of all topics if it is empty.
func (c *Client) Trash(ctx context.Context, topic string) (out Trash, err error) {
	path := "/v1/trash"
	if topic != "" {
		path += "?topic=" + url.QueryEscape(topic)
	}
	return out, c.do(ctx, http.MethodGet, path, nil, &out)
}

// EmptyTrash deletes trash for good, and returns what it had.
func (c *Client) EmptyTrash(ctx context.Context, r EmptyTrash) (out Trash, err error) {
	return out, c.do(ctx, http.MethodPost, "/v1/trash/empty", r, &out)
}

// RestoreTopic starts a restore, which continues on the node.
func (c *Client) RestoreTopic(ctx context.Context, r NewRestore) (out TopicRestore, err error) {
	return out, c.do(ctx, http.MethodPost, "/v1/trash/restores", r, &out)
}

// TopicRestores lists the recent restores.
func (c *Client) TopicRestores(ctx context.Context) (out TopicRestores, err error) {
	return out, c.do(ctx, http.MethodGet, "/v1/trash/restores", nil, &out)
}
