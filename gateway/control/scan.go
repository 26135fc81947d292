package control

import (
	"context"
	"iter"

	"github.com/strandline-io/strandline/tiers"
)

// segmentRows yields segments in the order of State.Segments. An error is the last element.
type segmentRows = iter.Seq2[tiers.RemoteSegment, error]

// ScanState is like s.Dump, but does not hold all segments in memory. It calls visit at most once,
// with a State whose Segments is nil and an iterator over the segments of the same moment. visit
// runs inside a read transaction, so it must not wait for the bucket.
//
// If s lacks the optional method ScanState, the function falls back to Dump.
func ScanState(ctx context.Context, s Store, visit func(State, iter.Seq2[tiers.RemoteSegment, error]) error) error {
	if scanner, ok := s.(ScanStore); ok {
		return scanner.ScanState(ctx, visit)
	}
	st, err := s.Dump(ctx)
	if err != nil {
		return err
	}
	return visit(st.detachSegments())
}

// detachSegments returns st without its segments, and an iterator over them.
func (st State) detachSegments() (State, segmentRows) {
	segments := st.Segments
	st.Segments = nil
	return st, func(yield func(tiers.RemoteSegment, error) bool) {
		for _, s := range segments {
			if !yield(s, nil) {
				return
			}
		}
	}
}
