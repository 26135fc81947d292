package client

import (
	"time"

	"github.com/strandline-io/strandline/gateway/human"
)

// Health is the response of the health probes. Arrays are never null.
type Health struct {
	Status   string   `json:"status"`   // "ok" or "unavailable"
	Reasons  []string `json:"reasons"`  // why it is unavailable
	Warnings []string `json:"warnings"` // problems that do not affect readiness
}

// Cluster describes a node's identity and status.
type Cluster struct {
	ClusterID  string   `json:"cluster_id"`
	NodeID     int32    `json:"node_id"`
	Rack       string   `json:"rack"`
	Version    string   `json:"version"`
	Kafka      []string `json:"kafka"`  // advertised addresses
	Bucket     string   `json:"bucket"` // without secrets; empty: none
	Topics     int      `json:"topics"`
	Partitions int      `json:"partitions"`
	Offline    []string `json:"offline"` // unavailable partitions, each with the reason
	Disk       Disk     `json:"disk"`
	BucketDown string   `json:"bucket_down"` // error of the last bucket check, if any
	Stalled    int      `json:"stalled"`     // partitions whose uploads keep failing

	Nodes           []Node `json:"nodes"`
	UnderReplicated int    `json:"under_replicated"` // partitions in the cluster
	Leaderless      int    `json:"leaderless"`
	Reassigning     int    `json:"reassigning"`
	Stale           string `json:"stale"` // why this node's view of the cluster may be outdated, if it may
	// Clock describes how this node's clock disagrees with the object store's, if it does.
	Clock string `json:"clock_warning,omitempty"`
	// Problems lists what else keeps clients from producing or consuming, or leaves records with too few
	// copies, on any node.
	Problems []string `json:"problems"`
	// DeletionSuspended summarizes the topics whose retention and compaction wait for an operator.
	DeletionSuspended string `json:"deletion_suspended,omitempty"`

	// FormatLevel is the level of the stored formats and peer messages in use. NewestFormatLevel is the
	// highest level that this node supports. Release 0.2.0 reports neither.
	FormatLevel       int `json:"format_level"`
	NewestFormatLevel int `json:"newest_format_level"`
}

// Topic summarizes a topic in a listing.
type Topic struct {
	Name       string            `json:"name"`
	ID         string            `json:"id"`
	Partitions int               `json:"partitions"`
	CreatedAt  time.Time         `json:"created_at"`
	Configs    map[string]string `json:"configs"`        // overrides only
	Size       *TopicSize        `json:"size,omitempty"` // only from TopicsWithSizes

	Import *ImportState `json:"import,omitempty"` // set while the topic is being imported

	Deadline *PolicyDeadline `json:"deadline,omitempty"` // only from TopicsWithSizes

	// Offsets counts the offsets from the log start to the high watermark in all partitions. That is an upper
	// bound of the records, because it includes transaction markers and aborted, compacted or erased records.
	// Only TopicsWithSizes sets it, and only if every partition is available. Releases up to 0.6.0 omit it.
	Offsets *int64 `json:"offsets,omitempty"`
	// Cleanup is set only in a list of topics. Releases up to 0.6.0 omit it.
	Cleanup *TopicCleanup `json:"cleanup,omitempty"`
}

// TopicCleanup describes what removes a topic's records. Unlike Topic.Configs, it includes the node's defaults.
type TopicCleanup struct {
	Policy string `json:"policy"` // cleanup.policy, which may be empty
	// The limits are -1 if there is none, or if Policy lacks "delete". A RetentionPolicy replaces them.
	RetentionMs    int64 `json:"retention_ms"`
	RetentionBytes int64 `json:"retention_bytes"` // of each partition

	RetentionPolicy  string `json:"retention_policy,omitempty"`  // digest of the active module
	CompactionPolicy string `json:"compaction_policy,omitempty"` // likewise
	Rules            bool   `json:"rules,omitempty"`             // rules are active

	Rewritten bool   `json:"rewritten,omitempty"` // a policy or an erase request has changed records
	PausedBy  string `json:"paused_by,omitempty"` // "legal hold", "suspension" or "import"
}

// TopicDetail is a topic with its partitions.
type TopicDetail struct {
	Topic
	Detail      []Partition  `json:"partition_detail"`
	Assignments []Assignment `json:"assignments"` // empty on a single node

	WaitingProducers []WaitingProducer `json:"waiting_producers,omitempty"`
	// SwitchRequestedAt is set while a switch to object-first is requested and has not begun.
	SwitchRequestedAt *time.Time `json:"switch_requested_at,omitempty"`

	// DeletionSuspended is why retention and compaction wait for an operator, if they do.
	DeletionSuspended string `json:"deletion_suspended,omitempty"`
}

// WaitingProducer is a client whose throughput is limited by the latency of an object-first topic.
type WaitingProducer struct {
	ClientID         string  `json:"client_id"`
	RecordsPerSecond float64 `json:"records_per_second"`
	RecordsInFlight  int64   `json:"records_in_flight"` // on average
	Remedy           string  `json:"remedy"`
}

// Partition describes a partition. As in Kafka, end offsets are exclusive.
type Partition struct {
	Index  int32  `json:"index"`
	State  string `json:"state"`  // "online", or "offline" or "read-only" with a reason
	Reason string `json:"reason"` // empty while online
	// Unreadable lists the corrupt or missing offset ranges, as in "[10,20), [40,41)".
	Unreadable string `json:"unreadable"`

	LeaderEpoch   int32 `json:"leader_epoch"`
	HistoryGen    int32 `json:"history_gen"`
	LogStart      int64 `json:"log_start"`
	LocalLogStart int64 `json:"local_log_start"`
	RemoteEnd     int64 `json:"remote_end"`
	LastStable    int64 `json:"last_stable"`
	HighWatermark int64 `json:"high_watermark"`
	LogEnd        int64 `json:"log_end"`

	LocalSegments  int     `json:"local_segments"`
	LocalBytes     int64   `json:"local_bytes"`
	RemoteSegments int     `json:"remote_segments"`
	RemoteBytes    int64   `json:"remote_bytes"`
	CopyLagBytes   int64   `json:"copy_lag_bytes"`   // size of the closed segments that await upload
	CopyLagSeconds float64 `json:"copy_lag_seconds"` // age of the oldest segment that awaits upload

	DiskOnlyBytes   int64   `json:"disk_only_bytes"`   // size of the records not yet uploaded, including the active segment
	DiskOnlySeconds float64 `json:"disk_only_seconds"` // time since the oldest such record was appended
}

// Segment is a segment in one or both tiers.
type Segment struct {
	Base         int64        `json:"base"`
	Next         int64        `json:"next"`
	Tier         string       `json:"tier"` // "local", "remote", "both" or "wal"
	State        string       `json:"state"`
	Bytes        int64        `json:"bytes"`
	MaxTimestamp int64        `json:"max_timestamp"` // Unix milliseconds, or -1
	Epochs       []EpochStart `json:"epochs"`
	Key          string       `json:"key"` // object key, or empty
	Why          string       `json:"why"` // explains the segment's placement or its next transition
}

// Summary holds the total sizes of a partition's segments. Bytes that are in both tiers count in
// local_bytes, in remote_bytes and in both_bytes, and once in total_bytes.
type Summary struct {
	LogStart      int64    `json:"log_start"`
	LocalLogStart int64    `json:"local_log_start"`
	RemoteEnd     int64    `json:"remote_end"`
	HighWatermark int64    `json:"high_watermark"`
	LogEnd        int64    `json:"log_end"`
	LocalBytes    int64    `json:"local_bytes"`
	RemoteBytes   int64    `json:"remote_bytes"`
	BothBytes     int64    `json:"both_bytes"`
	WALBytes      int64    `json:"wal_bytes"` // the part of LocalBytes that is in the WAL but not uploaded as segments
	TotalBytes    int64    `json:"total_bytes"`
	CopyLagBytes  int64    `json:"copy_lag_bytes"` // size of the closed segments that await upload
	Next          []string `json:"next"`           // descriptions of the next retention actions
}

// Trim is a request to delete records from the start of a partition.
type Trim struct {
	To     *Position `json:"to,omitempty"`     // the first offset to keep
	Before *Instant  `json:"before,omitempty"` // without To, trim up to the first record at or after this time
	DryRun bool      `json:"dry_run,omitempty"`
	// Confirm is required unless DryRun is set.
	Confirm bool `json:"confirm,omitempty"`
	// AllowNewer permits deleting records that are not older than Before.
	AllowNewer bool `json:"allow_newer,omitempty"`
	// FreeSpace deletes the objects at once, even if a full bucket cannot record the trim first.
	FreeSpace bool `json:"free_space,omitempty"`
	// HistoryGen is the history that the offsets refer to. Zero selects the current one.
	HistoryGen int32 `json:"history_gen,omitempty"`
	// AcceptLoss continues despite Trimmed.UndoObstacle. Releases up to 0.5.0 reject it.
	AcceptLoss bool `json:"accept_loss,omitempty"`
	// AcceptGap is the TrashGap of a dry run, even if empty. If the trash would lack other offsets, nothing is deleted,
	// and Problem.TrashGap names them. Nil accepts any gap. Releases up to 0.6.0 reject it; see Trimmed.TrashUnknown.
	AcceptGap *TrashGap `json:"accept_gap,omitempty"`
}

// Trimmed is the result of a trim or its dry run.
type Trimmed struct {
	Topic       string `json:"topic"`
	Partition   int32  `json:"partition"`
	HistoryGen  int32  `json:"history_gen"`
	Done        bool   `json:"done"`      // false for a dry run
	LogStart    int64  `json:"log_start"` // log start offset before the trim
	Offset      int64  `json:"offset"`    // log start offset after the trim
	Offsets     int64  `json:"offsets"`   // number of deleted offsets, including aborted and compacted ones
	Segments    int    `json:"segments"`  // segments that are deleted completely
	LocalBytes  int64  `json:"local_bytes"`
	RemoteBytes int64  `json:"remote_bytes"`
	Newest      int64  `json:"newest_timestamp"` // newest deleted timestamp in Unix milliseconds, or -1
	Newer       bool   `json:"newer"`            // Newest is at or after Trim.Before
	Freed       *Freed `json:"freed,omitempty"`  // set by a trim with FreeSpace

	// UndoObstacle is why the trim could not be fully undone now. Only a dry run has it.
	UndoObstacle string `json:"undo_obstacle,omitempty"`
	// TrashGap is likewise set only by a dry run.
	TrashGap TrashGap `json:"trash_gap,omitzero"`
	// TrashUnknown means that a dry run lacks TrashGap, because the leader runs release 0.6.0 or earlier.
	TrashUnknown bool `json:"trash_unknown"`
}

// TrashGap is the offsets [Start,End) that a trim or a purge may delete without putting them into the trash. Unlike
// an undo obstacle, it does not stop the removal. The zero value means that there are none.
type TrashGap struct {
	Start int64  `json:"start"`
	End   int64  `json:"end"`
	Cause string `json:"cause"`
}

// Effect describes what retention would delete from a partition after a settings change.
type Effect struct {
	Partition   int32  `json:"partition"`
	LogStart    int64  `json:"log_start"`     // current log start offset
	NewLogStart int64  `json:"new_log_start"` // log start offset under the new settings
	Segments    int    `json:"segments"`
	LocalBytes  int64  `json:"local_bytes"`
	RemoteBytes int64  `json:"remote_bytes"`
	Unknown     string `json:"unknown"` // reason that the effect is unknown, if any
}

// EpochStart is a leader epoch and its start offset.
type EpochStart struct {
	Epoch int32 `json:"epoch"`
	Start int64 `json:"start"`
}

// NewTopic is a request to create a topic.
type NewTopic struct {
	Name        string            `json:"name"`
	Partitions  *int32            `json:"partitions,omitempty"`         // nil: the node's default
	Replication *int16            `json:"replication_factor,omitempty"` // nil: the node's default
	Configs     map[string]string `json:"configs,omitempty"`
	CheckOnly   bool              `json:"check_only,omitempty"`
}

// PartitionCount is a request to increase a topic's partition count.
type PartitionCount struct {
	Partitions int32 `json:"partitions"` // the new total
	CheckOnly  bool  `json:"check_only,omitempty"`
}

// ConfigEntry is a setting of a topic.
type ConfigEntry struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	Source  string `json:"source"` // "topic", "node" or "default"
	Default string `json:"default"`
	Doc     string `json:"doc"`
}

// ConfigKey is a key of the node's configuration. Secrets are not shown.
type ConfigKey struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
}

// Wait is the body of requests that can run in the background.
type Wait struct {
	Wait bool `json:"wait"`
}

// Problem is an RFC 9457 error response.
type Problem struct {
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"`
	Kind   string `json:"kind"` // machine-readable error category

	Retryable bool      `json:"retryable"`         // the same request may succeed later
	Records   []Written `json:"records,omitempty"` // per-record results of a partially written produce request

	// Outcome is OutcomeUnchanged or OutcomeUnknown for a trim that has failed. Releases up to 0.6.0 omit it.
	Outcome string `json:"outcome,omitempty"`
	// TrashGap is what the trash would have lacked, if a trim has failed for its AcceptGap.
	TrashGap TrashGap `json:"trash_gap,omitzero"`
}

// The values of Problem.Outcome.
const (
	OutcomeUnchanged = "unchanged" // the request has had no effect
	OutcomeUnknown   = "unknown"   // it may have taken effect, or may still do so
)

// HistoryChanged is the problem type for a partition that was purged during a read. No progress was
// stored, and the next poll starts in the new history.
const HistoryChanged = "https://github.com/strandline-io/strandline/blob/main/docs/ADMIN_API.md#history-changed"

// Error returns the problem's detail, with control characters escaped.
func (p *Problem) Error() string {
	if p.Detail == "" {
		return p.Title
	}
	return human.Escape(p.Detail)
}

// The list responses are objects, so that fields can be added.
type (
	// Topics is the response of GET /v1/topics.
	Topics struct {
		Topics []Topic `json:"topics"`
	}
	// Segments is the response of GET .../segments.
	Segments struct {
		Topic     string    `json:"topic"`
		Partition int32     `json:"partition"`
		Segments  []Segment `json:"segments"`
		Summary   Summary   `json:"summary"`
	}
	// ConfigCheck is the response of PATCH .../configs?check_only=true.
	ConfigCheck struct {
		Effects []Effect `json:"effects"` // only partitions that would lose records

		Compaction []CompactionEffect `json:"compaction,omitempty"` // only with compaction=true
		Warnings   []string           `json:"warnings,omitempty"`   // about the policies; only with compaction=true

		// PolicyEffects is Effects for a retention policy, and needs compaction=true.
		PolicyEffects []Effect `json:"policy_effects,omitempty"`
	}
	// Configs is the response of GET .../configs.
	Configs struct {
		Configs []ConfigEntry `json:"configs"`
	}
	// NodeConfig is the response of GET /v1/config.
	NodeConfig struct {
		Config []ConfigKey `json:"config"`
	}
)
