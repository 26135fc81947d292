package client

import (
	"context"
	"net/http"
	"time"
)

// The values of Switch.Action.
const (
	SwitchStart       = "start"        // switch the topic, or restart a pending switch
	SwitchAbort       = "abort"        // cancel a waiting switch, and make pending partitions classic again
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
	DrainMS              int64  `json:"drain_ms,omitempty"`               // start only; 0: transactions.switch_drain
}

// SwitchStatus is the state of a topic's switch.
type SwitchStatus struct {
	Topic      string            `json:"topic"`
	Done       bool              `json:"done"` // every record of the topic is in the bucket
	Partitions []SwitchPartition `json:"partitions"`
	Discarded  []OffsetRange     `json:"discarded"`         // offsets that this request's override discarded
	Waiting    *SwitchWaiting    `json:"waiting,omitempty"` // set while the switch is requested and has not begun
}

// SwitchWaiting describes a switch that the cluster keeps trying to begin.
type SwitchWaiting struct {
	RequestedAt  time.Time           `json:"requested_at"`
	Attempts     int                 `json:"attempts"` // that have failed
	DrainMS      int64               `json:"drain_ms"`
	Transactions []SwitchTransaction `json:"transactions"` // that are writing to the topic, oldest first
	Cause        string              `json:"cause"`        // why the last attempt failed
	Remedy       string              `json:"remedy"`
}

// SwitchTransaction is a transaction that a switch waits for.
type SwitchTransaction struct {
	ID        string    `json:"transactional_id"`
	State     string    `json:"state"`
	StartedAt time.Time `json:"started_at"`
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
