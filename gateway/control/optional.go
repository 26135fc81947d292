package control

import (
	"context"
	"iter"

	"github.com/strandline-io/strandline/tiers"
)

// The optional methods of a Store. Each has a function of the same name that works without it, but more
// slowly or with a weaker guarantee.
type (
	// OffsetsStore is a Store that reads the offsets of many groups at once.
	OffsetsStore interface {
		OffsetsOf(ctx context.Context, groups []string, ids []tiers.PartitionID) ([]OffsetCommit, error)
	}
	// ScanStore is a Store that reads its state without holding all segments.
	ScanStore interface {
		ScanState(ctx context.Context, visit func(State, iter.Seq2[tiers.RemoteSegment, error]) error) error
	}
	// SegmentsVersionStore is a Store that can show that a partition's segments have not changed.
	SegmentsVersionStore interface {
		SegmentsVersion(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (string, error)
	}
	// AllSegmentsVersionStore is a Store that can show that no segment has changed.
	AllSegmentsVersionStore interface {
		AllSegmentsVersion(ctx context.Context) (string, error)
	}
	// UserEditStore is a Store that changes a user in one transaction.
	UserEditStore interface {
		EditUser(ctx context.Context, ses Session, name string, edit UserEdit) error
	}
)

// Forwarder is a Store with every optional method. A wrapper embeds it instead of Store, which would
// hide those methods.
type Forwarder struct{ Store }

// OffsetsOf implements OffsetsStore.
func (f Forwarder) OffsetsOf(ctx context.Context, groups []string, ids []tiers.PartitionID) ([]OffsetCommit, error) {
	return OffsetsOf(ctx, f.Store, groups, ids)
}

// ScanState implements ScanStore.
func (f Forwarder) ScanState(ctx context.Context, visit func(State, segmentRows) error) error {
	return ScanState(ctx, f.Store, visit)
}

// SegmentsVersion implements SegmentsVersionStore.
func (f Forwarder) SegmentsVersion(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (string, error) {
	return SegmentsVersion(ctx, f.Store, id, gen)
}

// AllSegmentsVersion implements AllSegmentsVersionStore.
func (f Forwarder) AllSegmentsVersion(ctx context.Context) (string, error) {
	return AllSegmentsVersion(ctx, f.Store)
}

// EditUser implements UserEditStore.
func (f Forwarder) EditUser(ctx context.Context, ses Session, name string, edit UserEdit) error {
	return EditUser(ctx, f.Store, ses, name, edit)
}

// SegmentBytes implements UsageStore.
func (f Forwarder) SegmentBytes(ctx context.Context) (map[tiers.TopicID]int64, error) {
	return SegmentBytes(ctx, f.Store)
}
