package control

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// SegmentsVersion returns an opaque token for the result of s.Segments, without loading the rows.
// Equal tokens of one partition imply equal rows, also across a restore or rebuild of the database.
// A caller that caches the rows must read the token before them.
//
// The token is empty if the partition does not exist or s lacks the optional method
// SegmentsVersion. The caller must then read the rows.
func SegmentsVersion(ctx context.Context, s Store, id tiers.PartitionID, gen tiers.HistoryGen) (string, error) {
	v, ok := s.(SegmentsVersionStore)
	if !ok {
		return "", nil
	}
	return v.SegmentsVersion(ctx, id, gen)
}

// AllSegmentsVersion is like SegmentsVersion, but for all of State.Segments, whichever node writes them.
// The token is empty if s lacks the optional method AllSegmentsVersion.
func AllSegmentsVersion(ctx context.Context, s Store) (string, error) {
	v, ok := s.(AllSegmentsVersionStore)
	if !ok {
		return "", nil
	}
	return v.AllSegmentsVersion(ctx)
}
