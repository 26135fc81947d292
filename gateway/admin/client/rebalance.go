package client

import (
	"context"
	"net/http"
)

// Rebalance is a request to move replicas. The zero value balances all topics.
type Rebalance struct {
	DryRun bool     `json:"dry_run"`
	Topics []string `json:"topics,omitempty"` // empty: all
	// ReplicationFactor is the number of replicas to which partitions are raised; 0 selects the default.
	// With Evacuate, it is the number to which they may fall if no other node can take a replica.
	ReplicationFactor int `json:"replication_factor,omitempty"`
	// Throttle limits the bytes per second that each node copies. 0 ends the limit, and nil keeps it.
	Throttle *int64 `json:"throttle,omitempty"`
	Evacuate *int32 `json:"evacuate,omitempty"` // moves all replicas off this node, instead of balancing
	Cancel   bool   `json:"cancel,omitempty"`   // undoes the reassignments in progress, instead of balancing
}

// Rebalanced is the result of a Rebalance request.
type Rebalanced struct {
	Moves       []Move `json:"moves"`
	Reassigning int    `json:"reassigning"` // partitions that are moving after the request
	Throttle    int64  `json:"throttle"`    // in force after the request; 0: none
	// Remaining is the number of replicas that an evacuated node still has, including those of deleted topics.
	// Releases up to 0.6.0 omit it.
	Remaining *int `json:"remaining,omitempty"`
}

// Move is a change of a partition's replicas. The first replica is the preferred leader.
type Move struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`      // empty if the move cannot begin
	Blocked   string  `json:"blocked"` // why it cannot begin or finish, if so
}

// Rebalance plans moves of replicas, and begins them unless DryRun is set. If one cannot begin, none
// does. The moves continue in the background.
func (c *Client) Rebalance(ctx context.Context, in Rebalance) (out Rebalanced, err error) {
	return out, c.do(ctx, http.MethodPost, "/v1/cluster/rebalance", in, &out)
}

// Elect is a request to elect the leaders of a topic. By default it restores the preferred leaders.
type Elect struct {
	Partitions []int32 `json:"partitions,omitempty"` // empty: all
	// Unclean instead gives partitions without a leader to replicas that may lack records.
	Unclean bool `json:"unclean"`
}

// Elections is the result of an Elect request.
type Elections struct {
	Partitions []Election `json:"partitions"`
}

// Election is the result for one partition.
type Election struct {
	Partition int32  `json:"partition"`
	Leader    int32  `json:"leader"`  // -1: none
	Elected   bool   `json:"elected"` // false if no election was needed or possible
	Error     string `json:"error"`
}

// Elect holds elections, and waits until the new leaders serve their partitions.
func (c *Client) Elect(ctx context.Context, topic string, in Elect) (out Elections, err error) {
	return out, c.do(ctx, http.MethodPost, topicPath(topic)+"/elect", in, &out)
}

// UncleanElections previews the unclean elections of a topic's partitions that have no leader.
type UncleanElections struct {
	Partitions []UncleanElection `json:"partitions"`
}

// UncleanElection is the result that an unclean election of one partition would have.
type UncleanElection struct {
	Partition int32 `json:"partition"`
	Leader    int32 `json:"leader"` // -1 with an error
	// LogEnd is the end of the leader's log, or -1 if it is unknown.
	LogEnd int64 `json:"log_end"`
	// BucketEnd is set if a classic partition would continue with the bucket's longer log, which ends there. The leader
	// then discards those of its records that differ.
	BucketEnd int64              `json:"bucket_end,omitempty"`
	Discarded []DiscardedOffsets `json:"discarded"`
	// Unknown lists the replicas that are offline or cannot be opened. The records that only they have are
	// lost, and cannot be counted.
	Unknown []int32 `json:"unknown"`
	// Older lists the replicas on release 0.6.0 or earlier, with which Discarded can be too low.
	Older []int32 `json:"older"`
	Error string  `json:"error"` // why the election would fail
}

// DiscardedOffsets counts the offsets at the end of a replica's log that the new leader lacks or replaces.
type DiscardedOffsets struct {
	Node  int32 `json:"node"`
	Count int64 `json:"count"`
}

// PreviewUncleanElections changes nothing. Releases up to 0.6.0 reject it.
func (c *Client) PreviewUncleanElections(ctx context.Context, topic string) (out UncleanElections, err error) {
	return out, c.do(ctx, http.MethodGet, topicPath(topic)+"/unclean-elections", nil, &out)
}
