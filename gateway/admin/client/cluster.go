package client

import (
	"context"
	"fmt"
	"net/http"
)

// Node describes one node of a cluster.
type Node struct {
	ID         int32  `json:"id"`
	Status     string `json:"status"` // "online", "stopping" or "offline"
	Drained    bool   `json:"drained"`
	Unfit      bool   `json:"unfit"` // it is online, but leaves its leaderships to others because of a fault
	Controller bool   `json:"controller"`
	Rack       string `json:"rack"`
	Version    string `json:"version"`
	Kafka      string `json:"kafka"` // advertised address of its first client listener

	Leaders  int `json:"leaders"`  // partitions that it leads
	Replicas int `json:"replicas"` // partitions that it stores, including deleted ones that are not in the trash yet
	InSync   int `json:"in_sync"`  // number of its replicas that are in sync

	NewestFormatLevel int `json:"newest_format_level"` // the highest level that its last process supports
}

// Assignment lists the nodes of a partition.
type Assignment struct {
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"` // -1: none
	Replicas  []int32 `json:"replicas"`
	InSync    []int32 `json:"in_sync"`
	Target    []int32 `json:"target"` // the replicas after a reassignment in progress
	// LeaderOffline means that the partition only waits for its leader's node, which may still have every record.
	LeaderOffline bool `json:"leader_offline,omitempty"`
}

func nodePath(node int32) string { return fmt.Sprint("/v1/cluster/nodes/", node) }

// Drain moves leaderships and group coordinators away from a node, and returns the resulting state.
// The node keeps leading the partitions that have no other in-sync replica.
func (c *Client) Drain(ctx context.Context, node int32) (out Cluster, err error) {
	return out, c.do(ctx, http.MethodPost, nodePath(node)+"/drain", nil, &out)
}

// Undrain allows a drained node to lead again.
func (c *Client) Undrain(ctx context.Context, node int32) (out Cluster, err error) {
	return out, c.do(ctx, http.MethodPost, nodePath(node)+"/undrain", nil, &out)
}

// RemoveNode removes a stopped node that has no replicas from the cluster.
func (c *Client) RemoveNode(ctx context.Context, node int32) error {
	return c.do(ctx, http.MethodDelete, nodePath(node), nil, nil)
}

// FormatLevel is a request to raise the format level.
type FormatLevel struct {
	Level int `json:"level"`
}

// RaiseFormatLevel raises the format level, and returns the resulting state. Releases that do not
// support the level can no longer start. It fails if a node of the cluster runs such a release.
func (c *Client) RaiseFormatLevel(ctx context.Context, level int) (out Cluster, err error) {
	return out, c.do(ctx, http.MethodPost, "/v1/cluster/format-level", FormatLevel{level}, &out)
}
