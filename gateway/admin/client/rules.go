package client

import (
	"context"
	"net/http"

	"github.com/strandline-io/strandline/plugins/rulereport"
)

// RuleReport describes how a topic's rules applied to the records of a pass or a dry run.
type RuleReport = rulereport.Report

// RuleCount counts the records that reached one rule.
type RuleCount = rulereport.Count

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
