package client

import (
	"context"
	"net/http"
)

// The values of Switch.Action.
const (
	SwitchStart       = "start"        // switch the topic, or restart a pending switch
	SwitchAbort       = "abort"        // return the pending partitions to the classic log
	SwitchReseal      = "reseal"       // move the seal of Partition down to Offset
	SwitchForcePhase2 = "force-phase2" // complete the switch of Partition without its in-sync replicas
)

// Switch is a request to switch a topic to object-first, or to intervene in a switch.
type Switch struct {
	Action               string `json:"action"`
	DryRun               bool   `json:"dry_run,omitempty"`                // start only
	AllowOfflineReplicas bool   `json:"allow_offline_replicas,omitempty"` // start only
	Partition            *int32 `json:"partition,omitempty"`              // reseal and force-phase2
	Offset               *int64 `json:"offset,omitempty"`                 // reseal only
	AcceptLoss           bool   `json:"accept_loss,omitempty"`            // reseal and force-phase2
	AbortTransactions    bool   `json:"abort_transactions,omitempty"`     // start only
}

// SwitchStatus is the state of a topic's switch.
type SwitchStatus struct {
	Topic      string            `json:"topic"`
	Done       bool              `json:"done"` // every record of the topic is in the bucket
	Partitions []SwitchPartition `json:"partitions"`
	Discarded  []OffsetRange     `json:"discarded"` // offsets that this request's override discarded
}

// OffsetRange is the half-open range of offsets [Start, End).
type OffsetRange struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
}

// SwitchPartition is the state of one partition's switch. A number that does not apply, or that the
// node does not know, is -1.
type SwitchPartition struct {
	Partition        int32         `json:"partition"`
	Phase            string        `json:"phase"` // classic, pending, phase-1, phase-2 or object-first
	Seal             int64         `json:"seal"`
	RecordedEpoch    int32         `json:"recorded_epoch"` // leader epoch of the record before the seal
	ObjectFirstEpoch int32         `json:"object_first_epoch"`
	LogStart         int64         `json:"log_start"`  // log start offset across all tiers
	RemoteEnd        int64         `json:"remote_end"` // end of the records in remote segments
	WALStart         int64         `json:"wal_start"`
	LogEnd           int64         `json:"log_end"`
	Lost             []OffsetRange `json:"lost"`             // offsets whose loss was accepted in a rebuild or by force-phase2
	Cause            string        `json:"cause,omitempty"`  // what the partition is waiting for
	Remedy           string        `json:"remedy,omitempty"` // set if the partition is stuck
}

// Switch sends the request and returns the state after it.
func (c *Client) Switch(ctx context.Context, topic string, s Switch) (out SwitchStatus, err error) {
	return out, c.do(ctx, http.MethodPost, topicPath(topic)+"/switch", s, &out)
}

// SwitchStatus returns the state of a topic's switch.
func (c *Client) SwitchStatus(ctx context.Context, topic string) (out SwitchStatus, err error) {
	return out, c.do(ctx, http.MethodGet, topicPath(topic)+"/switch", nil, &out)
}
