package control

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// OffsetsOf returns the offsets of distinct groups in the given partitions, and possibly in others.
// If ids is nil, it returns all of their offsets.
//
// If s lacks the optional method OffsetsOf, the function calls Offsets for each group.
func OffsetsOf(ctx context.Context, s Store, groups []string, ids []tiers.PartitionID) (out []OffsetCommit, err error) {
	if bulk, ok := s.(OffsetsStore); ok {
		return bulk.OffsetsOf(ctx, groups, ids)
	}
	for _, group := range groups {
		offsets, err := s.Offsets(ctx, group)
		if err != nil {
			return nil, err
		}
		out = append(out, offsets...)
	}
	return out, nil
}
