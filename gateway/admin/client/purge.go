package client

import (
	"context"
	"net/http"
)

// Purge is a request to delete all records and consumer progress of partitions. Offsets restart at
// 0.
type Purge struct {
	DryRun  bool `json:"dry_run,omitempty"`
	Confirm bool `json:"confirm,omitempty"`
	// Partitions selects what to purge. A dry run defaults to all partitions. A confirmed purge must
	// list the histories that the dry run returned.
	Partitions []History `json:"partitions,omitempty"`
	// AcceptLoss continues despite PurgedPartition.UndoObstacle. Releases up to 0.5.0 reject it.
	AcceptLoss bool `json:"accept_loss,omitempty"`
}

// History identifies a partition's records between two purges.
type History struct {
	Partition  int32 `json:"partition"`
	HistoryGen int32 `json:"history_gen"`
}

// Purged is the result of a purge or its dry run.
type Purged struct {
	Topic      string            `json:"topic"`
	Done       bool              `json:"done"`
	Partitions []PurgedPartition `json:"partitions"`

	// TrashUnknown means that a dry run may lack a TrashGap, because a node runs release 0.6.0 or earlier.
	TrashUnknown bool `json:"trash_unknown"`
}

// PurgedPartition describes the data deleted from one partition.
type PurgedPartition struct {
	History
	LogStart      int64  `json:"log_start"`
	HighWatermark int64  `json:"high_watermark"`
	Segments      int    `json:"segments"`
	LocalBytes    int64  `json:"local_bytes"`
	RemoteBytes   int64  `json:"remote_bytes"`
	Unknown       string `json:"unknown,omitempty"` // reason that the sizes are unknown, if any

	// UndoObstacle is why the purge could not be fully undone now. Only a dry run has it.
	UndoObstacle string `json:"undo_obstacle,omitempty"`
	// TrashGap is likewise set only by a dry run.
	TrashGap TrashGap `json:"trash_gap,omitzero"`
}

// Purge empties partitions of a topic, or previews the deletion.
func (c *Client) Purge(ctx context.Context, topic string, p Purge) (out Purged, err error) {
	out.TrashUnknown = p.DryRun // an earlier release does not send the field
	return out, c.do(ctx, http.MethodPost, topicPath(topic)+"/purge", p, &out)
}
