package control

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// UsageStore is a Store that sums its segments without loading them.
type UsageStore interface {
	SegmentBytes(ctx context.Context) (map[tiers.TopicID]int64, error)
}

// SegmentBytes returns the size of the record and metadata objects of each topic, including deleted ones.
func SegmentBytes(ctx context.Context, s Store) (map[tiers.TopicID]int64, error) {
	if u, ok := s.(UsageStore); ok {
		return u.SegmentBytes(ctx)
	}
	st, err := s.Dump(ctx)
	out := map[tiers.TopicID]int64{}
	for _, seg := range st.Segments {
		out[seg.Partition.Topic] += seg.Size + seg.MetaSize
	}
	return out, err
}
