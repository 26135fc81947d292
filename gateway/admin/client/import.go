package client

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// MaxImportBytes is the size limit of the batches in one call of ImportBatches.
const MaxImportBytes = 128 << 20

// NewImport is a request to begin or resume the import of a topic.
type NewImport struct {
	Topic         NewTopic          `json:"topic"`                    // its Configs override SourceConfigs
	Source        string            `json:"source"`                   // identifies the source's topic
	SourceConfigs map[string]string `json:"source_configs,omitempty"` // the source's effective settings
	Synced        time.Time         `json:"synced"`                   // see ImportState
}

// Import is the topic of an import.
type Import struct {
	Topic   Topic             `json:"topic"`
	Skipped map[string]string `json:"skipped,omitempty"` // why source settings were not applied
}

// ImportState is the state of an import whose topic has not been opened yet.
type ImportState struct {
	Source string `json:"source"`
	// Synced is a time, on the importer's clock, up to which no deletion of a key can have been missed.
	Synced time.Time `json:"synced"`
}

// ImportChange changes an import. It needs exactly one of Synced, Restart and OpenAt.
type ImportChange struct {
	TopicID string     `json:"topic_id"`
	Synced  *time.Time `json:"synced,omitempty"`
	Restart *History   `json:"restart,omitempty"` // purges a partition
	OpenAt  []int64    `json:"open_at,omitempty"` // opens the topic if its partitions end at these offsets
	// ObjectFirst makes OpenAt also begin the switch to object-first storage. Releases up to 0.6.0 reject it.
	ObjectFirst bool `json:"object_first,omitempty"`
}

// ImportPosition is the state of a partition that is being imported.
type ImportPosition struct {
	HistoryGen int32 `json:"history_gen"`
	LogStart   int64 `json:"log_start"`
	End        int64 `json:"end"`
}

// ImportedOffsets are a group's committed offsets in topics that are being imported.
type ImportedOffsets struct {
	Offsets []ImportedOffset `json:"offsets"`
}

// ImportedOffset is one committed offset. It has no leader epoch, because an import replaces them.
type ImportedOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  []byte `json:"metadata_base64,omitempty"`
}

// BeginImport creates a topic that accepts only ImportBatches, or returns the one that was created
// for the same source.
func (c *Client) BeginImport(ctx context.Context, in NewImport) (out Import, err error) {
	return out, c.do(ctx, http.MethodPost, "/v1/imports", in, &out)
}

// ChangeImport records an import's progress, or opens its topic.
func (c *Client) ChangeImport(ctx context.Context, topic string, in ImportChange) error {
	return c.do(ctx, http.MethodPost, topicPath(topic)+"/import", in, nil)
}

// ImportBatches appends Kafka record batches that start at the partition's end. Without batches it
// only returns the position. A history of 0 selects the current one.
func (c *Client) ImportBatches(
	ctx context.Context, t Topic, partition, history int32, batches []byte,
) (out ImportPosition, err error) {
	query := url.Values{"topic_id": {t.ID}, "history_gen": {strconv.Itoa(int(history))}}
	path := partitionPath(t.Name, partition) + "/import/batches?" + query.Encode()
	return out, c.send(ctx, http.MethodPost, path, "application/x-kafka-record-batches", bytes.NewReader(batches), &out)
}

// ImportOffsets commits offsets for a group. It must have no members, unless the source is a bucket.
func (c *Client) ImportOffsets(ctx context.Context, group string, in ImportedOffsets) error {
	return c.do(ctx, http.MethodPost, groupPath(group, "/import"), in, nil)
}
