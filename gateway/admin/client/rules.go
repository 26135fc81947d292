package client

import (
	"context"
	"net/http"
)

// RuleReport describes how a topic's rules applied to the records of a pass or a dry run.
type RuleReport struct {
	Rules []RuleCount `json:"rules"`
	// Undecoded counts the records that a rule could not read or redact, and that no other rule dropped.
	Undecoded       int64  `json:"undecoded"`
	UndecodedOffset int64  `json:"undecoded_offset,omitempty"` // of the first one
	UndecodedCause  string `json:"undecoded_cause,omitempty"`  // of the first one
}

// RuleCount counts the records that reached one rule.
type RuleCount struct {
	Line    int    `json:"line"`
	Rule    string `json:"rule"`    // its text, on one line and possibly shortened
	Matched int64  `json:"matched"` // including records that are already redacted
	// Skipped counts the records that lack a field which the rule needs, or have it with another type.
	Skipped int64 `json:"skipped"`
	// TooCostly counts the records for which the condition exceeded its cost limit.
	TooCostly int64 `json:"too_costly,omitempty"`
}

// RulesQuery selects what ExplainRules examines.
type RulesQuery struct {
	Rules   string `json:"rules"`             // the text of a rule file
	Format  string `json:"format,omitempty"`  // json, avro or protobuf; empty: the topic's
	DataSet string `json:"dataset,omitempty"` // NAME or NAME@VERSION; empty: the topic's

	// These are as in CompactionQuery.
	Key    *string `json:"key,omitempty"`
	Offset *int64  `json:"offset,omitempty"`
	Sample bool    `json:"sample,omitempty"`
}

// ExplainRules returns what a pass would do with all committed records of a partition, if the topic
// had these rules in place of its own. It changes nothing.
func (c *Client) ExplainRules(
	ctx context.Context, topic string, partition int32, q RulesQuery,
) (out CompactionPass, err error) {
	return out, c.do(ctx, http.MethodPost, partitionPath(topic, partition)+"/rules/explain", q, &out)
}
