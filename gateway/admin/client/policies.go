package client

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// PolicyModule describes a pushed or built-in policy module.
type PolicyModule struct {
	Name           string     `json:"name"`
	Version        string     `json:"version"`
	Digest         string     `json:"digest"` // "sha256:" and 64 digits, or "builtin:" and the name
	Bytes          int        `json:"bytes"`
	PushedAt       *time.Time `json:"pushed_at"` // null for a built-in policy
	Kinds          []string   `json:"kinds"`
	Capabilities   []string   `json:"capabilities"`
	Topics         []string   `json:"topics"`          // topics that use the module
	ShadowTopics   []string   `json:"shadow_topics"`   // topics that use it as a shadow policy
	RollbackTopics []string   `json:"rollback_topics"` // topics that would roll back to it
	Signed         *bool      `json:"signed"`          // by a trusted key; null for a built-in policy or without configured keys
	Replaced       bool       `json:"replaced"`        // another module took its name and version; only the digest selects it
	Error          string     `json:"error"`           // why it cannot be used, empty if it can
}

// TopicPolicy is the policy status of a topic.
type TopicPolicy struct {
	Topic      string            `json:"topic"`
	Digest     string            `json:"digest"`      // empty if the retention.* settings apply instead of a policy
	Name       string            `json:"name"`        // NAME@VERSION, empty if the module cannot be read
	Settings   string            `json:"settings"`    // JSON
	Shadow     string            `json:"shadow"`      // digest of the shadow policy, if any
	ShadowName string            `json:"shadow_name"` // its NAME@VERSION, empty if it cannot be read
	Previous   string            `json:"previous"`    // digest of the rollback target, or empty
	Reverted   string            `json:"reverted"`    // reason for an automatic rollback, if any
	Partitions []PartitionPolicy `json:"partitions"`

	Compaction *CompactionPolicy `json:"compaction,omitempty"` // nil if the topic never had a compaction policy
	DataSet    string            `json:"dataset,omitempty"`    // NAME@VERSION of the retention policy's data set

	PreviousSettings string `json:"previous_settings,omitempty"`
	PreviousDataSet  string `json:"previous_dataset,omitempty"`
}

// PartitionPolicy is the retention policy status of a partition.
type PartitionPolicy struct {
	Partition int32      `json:"partition"`
	State     string     `json:"state"`     // "deciding", "probation", "hold", "quarantine" or "offline"
	Probation int        `json:"probation"` // remaining passes before the policy may expire segments
	Class     string     `json:"class"`     // class of the failure that suspended retention, such as E_TRAP
	Error     string     `json:"error"`     // why it is on hold or offline
	Since     *time.Time `json:"since"`     // start of the hold
	Next      *time.Time `json:"next"`      // time of the next attempt
	Failures  int        `json:"failures"`  // consecutive failures
	LastPass  *time.Time `json:"last_pass"` // last successful pass
	Expired   int        `json:"expired"`   // segments expired in the last pass
	Freed     int        `json:"freed"`     // uploaded segments evicted from local disk in the last pass
	Cut       int        `json:"cut"`       // segments whose action a safety rule blocked in the last pass
	Shadow    *Shadow    `json:"shadow"`    // null without a shadow policy

	// Expired segments that stay in the bucket for strandline.retention.policy.grace.ms.
	TrashSegments int        `json:"trash_segments"`
	TrashBytes    int64      `json:"trash_bytes"`
	TrashNext     *time.Time `json:"trash_next"` // next deletion; null if none is scheduled, as under a legal hold
}

// Shadow compares a shadow policy with the active policy.
type Shadow struct {
	Passes      int          `json:"passes"`  // successful passes
	Differs     int          `json:"differs"` // passes whose result differed
	Error       string       `json:"error"`   // failure in the last pass, if any
	Differences []Difference `json:"differences"`
}

// Difference is a segment on which the two policies most recently disagreed.
type Difference struct {
	Base   int64  `json:"base"`
	Policy string `json:"policy"` // the active policy's decision
	Shadow string `json:"shadow"` // the shadow policy's decision
}

// Proposal is a policy's proposed action for one segment.
type Proposal struct {
	Base         int64  `json:"base"`
	Next         int64  `json:"next"`
	Bytes        int64  `json:"bytes"`
	MaxTimestamp int64  `json:"max_timestamp"` // Unix milliseconds, or -1
	OnDisk       bool   `json:"on_disk"`
	InBucket     bool   `json:"in_bucket"`
	Active       bool   `json:"active"`
	Action       string `json:"action"`  // "keep", "offload", "drop-local", "expire", "pin-local" or "compact"
	Reason       string `json:"reason"`  // the policy's reason
	Arg          uint32 `json:"arg"`     // numeric argument of Reason
	Rule         string `json:"rule"`    // safety rule that blocks the action, such as ER3, if any
	Because      string `json:"because"` // explanation of Rule
}

// PolicyDecision is a journal entry with a policy's applied and blocked actions.
type PolicyDecision struct {
	At        time.Time   `json:"at"`
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	Policy    string      `json:"policy"` // NAME@VERSION, or the digest if the module cannot be read
	Digest    string      `json:"digest"`
	Settings  string      `json:"settings"` // JSON
	Expired   int         `json:"expired"`  // segments expired
	Freed     int         `json:"freed"`    // uploaded segments evicted from local disk
	Cuts      []PolicyCut `json:"cuts"`     // decisions that a safety limit blocked
	Shadow    bool        `json:"shadow"`   // the entry is from a shadow policy
	Class     string      `json:"class"`    // failure class, as in PartitionPolicy; empty on success
	Error     string      `json:"error"`
	Replay    string      `json:"replay"` // "same", "differs" or an error; empty unless requested

	Compaction *CompactionCounts `json:"compaction,omitempty"` // set for a compaction pass
	DataSet    string            `json:"dataset,omitempty"`    // NAME@VERSION
	Rules      string            `json:"rules,omitempty"`      // Digest is empty if the policy has only rules
}

// PolicyCut is an action that a safety rule blocked.
type PolicyCut struct {
	Base   int64  `json:"base"` // the segment's base offset
	Action string `json:"action"`
	Rule   string `json:"rule"` // safety rule that blocked the action, such as ER3
}

// PushPolicy stores a module with an optional signature. If another module has the same name and
// version, it fails with status 409 unless replace is set.
func (c *Client) PushPolicy(ctx context.Context, module []byte, signature string, replace bool) (out PolicyModule, err error) {
	return c.PushPolicyWith(ctx, module, signature, "", replace)
}

// PushPolicyWith is PushPolicy with settings for the module's self-test.
func (c *Client) PushPolicyWith(
	ctx context.Context, module []byte, signature, settings string, replace bool,
) (out PolicyModule, err error) {
	return out, c.sendModule(ctx, "/v1/policies?"+pushQuery(signature, settings, replace), module, &out)
}

func pushQuery(signature, settings string, replace bool) string {
	q := url.Values{"signature": {signature}, "replace": {strconv.FormatBool(replace)}}
	if settings != "" {
		q.Set("settings", settings)
	}
	return q.Encode()
}

func (c *Client) sendModule(ctx context.Context, path string, module []byte, out any) error {
	return c.send(ctx, http.MethodPost, path, "application/wasm", bytes.NewReader(module), out)
}

// DeletePolicy deletes a module by NAME@VERSION or digest. It fails with status 409 if a topic
// needs the module.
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

// PolicyJournal returns recent decisions, newest first, for one topic or, if topic is empty, for
// all. With replay, each decision is evaluated again.
func (c *Client) PolicyJournal(ctx context.Context, topic string, most int, replay bool) ([]PolicyDecision, error) {
	var out struct {
		Decisions []PolicyDecision `json:"decisions"`
	}
	q := url.Values{"topic": {topic}, "limit": {strconv.Itoa(most)}, "replay": {strconv.FormatBool(replay)}}
	err := c.do(ctx, http.MethodGet, "/v1/policies/journal?"+q.Encode(), nil, &out)
	return out.Decisions, err
}

// TopicPolicy returns a topic's policy status.
func (c *Client) TopicPolicy(ctx context.Context, topic string) (out TopicPolicy, err error) {
	return out, c.do(ctx, http.MethodGet, topicPath(topic)+"/policy", nil, &out)
}

// RollbackPolicy restores a topic's previous retention policy.
func (c *Client) RollbackPolicy(ctx context.Context, topic string) (out TopicPolicy, err error) {
	return out, c.do(ctx, http.MethodPost, topicPath(topic)+"/policy/rollback", nil, &out)
}

// ExplainModule is like ExplainPolicy, for a module that has not been pushed.
func (c *Client) ExplainModule(ctx context.Context, topic string, partition int32, module []byte, signature, settings string) ([]Proposal, error) {
	q := RetentionQuery{Module: append([]byte{}, module...), Signature: signature, Settings: settings}
	return c.ExplainRetention(ctx, topic, partition, q)
}

// ExplainPolicy evaluates the topic's policy, or a named one, for a partition without applying the
// result.
func (c *Client) ExplainPolicy(ctx context.Context, topic string, partition int32, policy, settings string) ([]Proposal, error) {
	return c.ExplainRetention(ctx, topic, partition, RetentionQuery{Policy: policy, Settings: settings})
}

// RetentionQuery selects what ExplainRetention evaluates.
type RetentionQuery struct {
	Policy    string // a pushed or built-in policy; empty: the topic's
	Module    []byte // if not nil, a module that was not pushed, instead of Policy
	Signature string // signature of Module
	Settings  string // settings of Policy or Module
	DataSet   string // NAME or NAME@VERSION; without Policy or Module, it replaces that of the topic's policy
}

// ExplainRetention is ExplainPolicy or ExplainModule with a data set.
func (c *Client) ExplainRetention(
	ctx context.Context, topic string, partition int32, q RetentionQuery,
) (_ []Proposal, err error) {
	var out struct {
		Segments []Proposal `json:"segments"`
	}
	path, v := partitionPath(topic, partition)+"/policy?", url.Values{}
	for name, value := range map[string]string{"settings": q.Settings, "dataset": q.DataSet} {
		if value != "" {
			v.Set(name, value)
		}
	}
	if q.Module != nil {
		v.Set("signature", q.Signature)
		err = c.sendModule(ctx, path+v.Encode(), q.Module, &out)
	} else {
		v.Set("policy", q.Policy)
		err = c.do(ctx, http.MethodGet, path+v.Encode(), nil, &out)
	}
	return out.Segments, err
}
