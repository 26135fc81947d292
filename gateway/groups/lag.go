package groups

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Lags returns the lag of groups that this node coordinates, by group and topic, with one request
// to each leader. It sums the partitions with a committed offset, and is -1 for a topic if one of
// them is unavailable.
func (c *Coordinator) Lags(ctx context.Context, groups []Listed) (map[string]map[string]int64, error) {
	commits := make([]map[tiers.TopicPartition]control.OffsetCommit, len(groups))
	index := map[tiers.TopicPartition]int{}
	var partitions []tiers.TopicPartition
	for i, g := range groups {
		var err error
		if commits[i], err = c.Fetch(ctx, g.ID); err != nil {
			return nil, err
		}
		for tp, commit := range commits[i] {
			if _, seen := index[tp]; commit.Offset < 0 {
				delete(commits[i], tp)
			} else if !seen {
				index[tp], partitions = len(partitions), append(partitions, tp)
			}
		}
	}
	statuses, errs := leadersOf(c.o.Node).Statuses(ctx, partitions)
	out := make(map[string]map[string]int64, len(groups))
	for i, g := range groups {
		lags := map[string]int64{}
		for tp, commit := range commits[i] {
			if marks := statuses[index[tp]].Marks; errs[index[tp]] != nil {
				lags[tp.Topic] = -1
			} else if lags[tp.Topic] >= 0 {
				lags[tp.Topic] += Progress{Committed: commit.Offset, LogStart: marks.LogStart, End: marks.HighWatermark}.Lag()
			}
		}
		out[g.ID] = lags
	}
	return out, nil
}
