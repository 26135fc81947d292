package groups

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// TopicOffsets returns the committed offsets of all groups in the partitions of a topic from first
// up to, but not including, end. It includes groups that other nodes coordinate.
func (c *Coordinator) TopicOffsets(ctx context.Context, topic tiers.TopicID, first, end int64) ([]control.OffsetCommit, error) {
	ids, err := c.o.Store.Groups(ctx)
	if err != nil {
		return nil, err
	}
	var out []control.OffsetCommit
	for _, id := range ids {
		rows, err := c.o.Store.Offsets(ctx, id)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			if i := int64(row.Partition.Index); row.Partition.Topic == topic && first <= i && i < end {
				out = append(out, row)
			}
		}
	}
	return out, nil
}
