package client

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// PolicyModule is a retention policy that was pushed.
type PolicyModule struct {
	Name           string     `json:"name"`
	Version        string     `json:"version"`
	Digest         string     `json:"digest"` // "sha256:" and 64 digits, or "builtin:" and the name
	Bytes          int        `json:"bytes"`
	PushedAt       *time.Time `json:"pushed_at"` // null: it is part of the program
	Kinds          []string   `json:"kinds"`
	Capabilities   []string   `json:"capabilities"`
	Topics         []string   `json:"topics"`          // that have it
	ShadowTopics   []string   `json:"shadow_topics"`   // that have it beside their own
	RollbackTopics []string   `json:"rollback_topics"` // that would go back to it
	Signed         *bool      `json:"signed"`          // by a key that the node knows; null: it knows none, or the policy is part of the program
	Replaced       bool       `json:"replaced"`        // name and version mean another module now, only the digest names this one
	Error          string     `json:"error"`           // why it cannot be used, empty if it can
}

// TopicPolicy is how a topic is with its retention policy.
type TopicPolicy struct {
	Topic      string            `json:"topic"`
	Digest     string            `json:"digest"`      // empty: retention.* decides
	Name       string            `json:"name"`        // NAME@VERSION, empty if the module cannot be read
	Settings   string            `json:"settings"`    // JSON
	Shadow     string            `json:"shadow"`      // digest of the policy that only looks on, empty: none
	ShadowName string            `json:"shadow_name"` // its NAME@VERSION, empty if it cannot be read
	Previous   string            `json:"previous"`    // digest of the policy that a rollback goes back to, empty: none
	Reverted   string            `json:"reverted"`    // why the node has given it this policy back; empty: it has not
	Partitions []PartitionPolicy `json:"partitions"`

	Compaction *CompactionPolicy `json:"compaction,omitempty"` // nil if the topic never had a compaction policy
}

// PartitionPolicy is how a partition is with its retention policy.
type PartitionPolicy struct {
	Partition int32      `json:"partition"`
	State     string     `json:"state"`     // "deciding", "probation", "hold", "quarantine" or "offline"
	Probation int        `json:"probation"` // passes until something may expire
	Class     string     `json:"class"`     // of the failure that has it on hold, such as E_TRAP
	Error     string     `json:"error"`     // why it is on hold or offline
	Since     *time.Time `json:"since"`     // it is on hold
	Next      *time.Time `json:"next"`      // when the policy is asked again
	Failures  int        `json:"failures"`  // in a row
	LastPass  *time.Time `json:"last_pass"` // that was answered
	Expired   int        `json:"expired"`   // segments, in the last pass
	Freed     int        `json:"freed"`     // segments that left the disk in the last pass, and are in the bucket
	Cut       int        `json:"cut"`       // segments that the last pass left alone against the policy's will
	Shadow    *Shadow    `json:"shadow"`    // the policy that only looks on, null: there is none

	// What expired and is in the bucket still, for strandline.retention.policy.grace.ms.
	TrashSegments int        `json:"trash_segments"`
	TrashBytes    int64      `json:"trash_bytes"`
	TrashNext     *time.Time `json:"trash_next"` // when the first of them is deleted, null: none is, which a legal hold keeps
}

// Shadow is how a policy that decides nothing compares with the one that does.
type Shadow struct {
	Passes      int          `json:"passes"`  // in which it answered
	Differs     int          `json:"differs"` // of them, those where it would have had something else done
	Error       string       `json:"error"`   // why it did not answer in the last pass, empty if it did
	Differences []Difference `json:"differences"`
}

// Difference is a segment of which two policies think differently, in the last pass where
// they did.
type Difference struct {
	Base   int64  `json:"base"`
	Policy string `json:"policy"` // what the policy that decides would have done
	Shadow string `json:"shadow"` // and the other one
}

// Proposal is what a policy wants for one segment, and what would become of that.
type Proposal struct {
	Base         int64  `json:"base"`
	Next         int64  `json:"next"`
	Bytes        int64  `json:"bytes"`
	MaxTimestamp int64  `json:"max_timestamp"` // milliseconds since 1970, -1: none
	OnDisk       bool   `json:"on_disk"`
	InBucket     bool   `json:"in_bucket"`
	Active       bool   `json:"active"`
	Action       string `json:"action"`  // "keep", "offload", "drop-local", "expire", "pin-local" or "compact"
	Reason       string `json:"reason"`  // of the policy
	Arg          uint32 `json:"arg"`     // that it gave with the reason
	Rule         string `json:"rule"`    // that does not let it through, such as ER3; empty: it would be done
	Because      string `json:"because"` // the rule in words
}

// PolicyDecision is what a policy has done, and what it wanted to do and may not.
type PolicyDecision struct {
	At        time.Time   `json:"at"`
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	Policy    string      `json:"policy"` // NAME@VERSION, or the digest if the module cannot be read
	Digest    string      `json:"digest"`
	Settings  string      `json:"settings"` // JSON
	Expired   int         `json:"expired"`  // segments
	Freed     int         `json:"freed"`    // segments that left the disk, and are in the bucket
	Cuts      []PolicyCut `json:"cuts"`     // what was not done
	Shadow    bool        `json:"shadow"`   // it only looks on: the failure held nothing up
	Class     string      `json:"class"`    // of a failure, as in PartitionPolicy; empty: it has answered
	Error     string      `json:"error"`
	Replay    string      `json:"replay"` // "same", "differs" or why the policy could not be asked; empty: it was not

	Compaction *CompactionCounts `json:"compaction,omitempty"` // set for a compaction pass
}

// PolicyCut is something that a policy wanted and may not.
type PolicyCut struct {
	Base   int64  `json:"base"` // of the segment
	Action string `json:"action"`
	Rule   string `json:"rule"` // that keeps it, such as ER3
}

// PushPolicy keeps a module for topics to have as their policy, and its signature, which may
// be empty. If its name and version mean another module it is refused (409), unless replace
// has them mean this one from now on.
func (c *Client) PushPolicy(ctx context.Context, module []byte, signature string, replace bool) (out PolicyModule, err error) {
	q := url.Values{"signature": {signature}, "replace": {strconv.FormatBool(replace)}}
	return out, c.sendModule(ctx, "/v1/policies?"+q.Encode(), module, &out)
}

func (c *Client) sendModule(ctx context.Context, path string, module []byte, out any) error {
	return c.send(ctx, http.MethodPost, path, "application/wasm", bytes.NewReader(module), out)
}

// DeletePolicy removes a module, by NAME@VERSION or digest. One that a topic needs is
// refused (409).
func (c *Client) DeletePolicy(ctx context.Context, policy string) error {
	return c.do(ctx, http.MethodDelete, "/v1/policies/"+url.PathEscape(policy), nil, nil)
}

// Policies lists the modules that were pushed.
func (c *Client) Policies(ctx context.Context) ([]PolicyModule, error) {
	var out struct {
		Policies []PolicyModule `json:"policies"`
	}
	err := c.do(ctx, http.MethodGet, "/v1/policies", nil, &out)
	return out.Policies, err
}

// PolicyJournal returns the newest decisions of the policies of a topic, or of all if it
// is empty, the newest first. With replay each policy is asked again.
func (c *Client) PolicyJournal(ctx context.Context, topic string, most int, replay bool) ([]PolicyDecision, error) {
	var out struct {
		Decisions []PolicyDecision `json:"decisions"`
	}
	q := url.Values{"topic": {topic}, "limit": {strconv.Itoa(most)}, "replay": {strconv.FormatBool(replay)}}
	err := c.do(ctx, http.MethodGet, "/v1/policies/journal?"+q.Encode(), nil, &out)
	return out.Decisions, err
}

// TopicPolicy says how a topic is with its policy.
func (c *Client) TopicPolicy(ctx context.Context, topic string) (out TopicPolicy, err error) {
	return out, c.do(ctx, http.MethodGet, topicPath(topic)+"/policy", nil, &out)
}

// RollbackPolicy gives a topic the policy back that it had before.
func (c *Client) RollbackPolicy(ctx context.Context, topic string) (out TopicPolicy, err error) {
	return out, c.do(ctx, http.MethodPost, topicPath(topic)+"/policy/rollback", nil, &out)
}

// ExplainModule is ExplainPolicy for a module that nobody has pushed, and that is not kept.
func (c *Client) ExplainModule(ctx context.Context, topic string, partition int32, module []byte, signature, settings string) ([]Proposal, error) {
	var out struct {
		Segments []Proposal `json:"segments"`
	}
	q := url.Values{"signature": {signature}, "settings": {settings}}
	err := c.sendModule(ctx, partitionPath(topic, partition)+"/policy?"+q.Encode(), module, &out)
	return out.Segments, err
}

// ExplainPolicy asks the policy of a topic, or another one by name, about a partition as
// it is now. Nothing is done.
func (c *Client) ExplainPolicy(ctx context.Context, topic string, partition int32, policy, settings string) ([]Proposal, error) {
	var out struct {
		Segments []Proposal `json:"segments"`
	}
	path := partitionPath(topic, partition) + "/policy"
	if policy != "" {
		path += "?" + url.Values{"policy": {policy}, "settings": {settings}}.Encode()
	}
	err := c.do(ctx, http.MethodGet, path, nil, &out)
	return out.Segments, err
}
