package groups

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Progress is a group's position in a partition.
type Progress struct {
	tiers.TopicPartition
	Committed tiers.Offset // next offset to read; NoOffset if none is committed
	Metadata  string
	At        time.Time
	LogStart  tiers.Offset // NoOffset if the partition is unavailable
	End       tiers.Offset // readable end; NoOffset if the partition is unavailable
}

// Lag returns the consumer lag, or -1 if unknown. Offsets below the log start do not count.
func (p Progress) Lag() int64 {
	if p.End == tiers.NoOffset || p.Committed == tiers.NoOffset {
		return -1
	}
	return max(0, int64(p.End-max(p.Committed, p.LogStart)))
}

// Progress returns a group's positions, by partition. Partitions in also are included even
// without a commit.
func (c *Coordinator) Progress(ctx context.Context, group string, also ...tiers.TopicPartition) ([]Progress, error) {
	have, err := c.Fetch(ctx, group)
	if err != nil {
		return nil, err
	}
	for _, tp := range also {
		if _, ok := have[tp]; !ok {
			have[tp] = control.OffsetCommit{Offset: tiers.NoOffset}
		}
	}
	out := make([]Progress, 0, len(have))
	partitions := slices.SortedFunc(maps.Keys(have), tiers.TopicPartition.Compare)
	statuses, errs := leadersOf(c.o.Node).Statuses(ctx, partitions)
	for i, tp := range partitions {
		o := have[tp]
		p := Progress{TopicPartition: tp, Committed: o.Offset, Metadata: o.Metadata, At: o.At, LogStart: tiers.NoOffset, End: tiers.NoOffset}
		if v := statuses[i].Marks; errs[i] == nil {
			p.LogStart, p.End = v.LogStart, v.HighWatermark
		}
		out = append(out, p)
	}
	return out, nil
}
