package trash

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// OriginalsWait limits how long a client's request waits for Originals, however many partitions it names, because
// the wait delays the other requests of its connection.
const OriginalsWait = 5 * time.Second

// Original is a deleted partition whose records a restored one has, under the same name and at the same offsets. A
// position in it is therefore still valid, although its leader epoch is older than the restored partition.
//
// Every topic begins above the epochs of those that were deleted before it. So no other topic of that name has had
// an epoch from FirstEpoch to LastEpoch, and the consumers of one that was created in between stay fenced.
type Original struct {
	Topic                 tiers.TopicID
	FirstEpoch, LastEpoch tiers.LeaderEpoch
	End                   tiers.Offset // of the records that were restored
	Whole                 bool         // no consumer can have read beyond End
}

// HasEpoch reports whether a leader epoch is one of the original's.
func (o Original) HasEpoch(e tiers.LeaderEpoch) bool { return o.FirstEpoch <= e && e <= o.LastEpoch }

// Originals returns the partitions that one of t's continues, the latest first. Only the manifests of their deletions
// show that, so it finds none whose trash has been deleted.
func (b *Bin) Originals(ctx context.Context, t control.Topic, index int32) (all []Original, _ error) {
	for _, id := range Sources(t.Configs) {
		source, err := b.Topic(ctx, id)
		if err != nil || source.Name != t.Name {
			return all, err
		}
		o, found, err := b.original(ctx, tiers.PartitionID{Topic: id, Index: index})
		if err != nil || !found {
			return all, err
		}
		all = append(all, o)
	}
	return all, nil
}

func (b *Bin) original(ctx context.Context, id tiers.PartitionID) (o Original, found bool, _ error) {
	ranges, err := b.RangesOf(ctx, id)
	if err != nil {
		return o, false, err
	}
	// After a purge, the restore may have chosen another history than the one that was deleted.
	ranges = slices.DeleteFunc(ranges, func(r Range) bool { return r.Gen != 1 })
	o = Original{Topic: id.Topic, Whole: true}
	for _, r := range ranges {
		if r.Cause == Deleted {
			o.End, o.Whole, found = r.To, o.Whole && !r.Partial, true
		}
	}
	if !found {
		return o, false, nil
	}
	// The restore also brings back earlier trims, which can have all of the records. Epochs rise with offsets, so
	// the manifests at the two ends suffice, however many there are.
	first, err := b.firstWithPieces(ctx, ranges)
	if err != nil || len(first.Pieces) == 0 {
		return o, false, err
	}
	slices.SortStableFunc(ranges, func(a, b Range) int { return cmp.Compare(b.To, a.To) })
	last, err := b.firstWithPieces(ctx, ranges)
	if err != nil || len(last.Pieces) == 0 {
		return o, false, err
	}
	for _, p := range slices.Concat(first.Pieces, last.Pieces) {
		o.LastEpoch = max(o.LastEpoch, p.Epoch) // a segment is uploaded in the epoch of its last record, or a later one
	}
	o.FirstEpoch, err = b.firstEpoch(ctx, first)
	return o, err == nil, err
}

// firstWithPieces returns the first readable manifest that names a segment. It is zero if there is none, or if it
// would follow a corrupt one of the deletion, whose records a restore lacks.
func (b *Bin) firstWithPieces(ctx context.Context, ranges []Range) (Manifest, error) {
	for _, r := range ranges {
		m, err := b.Read(ctx, r)
		switch corrupt := tiers.KindOf(err) == tiers.CorruptMessage; {
		case corrupt && r.Cause == Deleted:
			return Manifest{}, nil
		case corrupt:
		case err != nil || len(m.Pieces) > 0:
			return m, err
		}
	}
	return Manifest{}, nil
}

// firstEpoch returns the leader epoch of a manifest's first segment, or a later one if its metadata is lost.
func (b *Bin) firstEpoch(ctx context.Context, m Manifest) (tiers.LeaderEpoch, error) {
	first := m.Pieces[0]
	meta, err := m.Log(b.o.Bucket).Meta(ctx, m.Segment(first))
	switch {
	case err == nil && len(meta.Lineage) > 0:
		return meta.Lineage[0].Epoch, nil
	case err == nil, errors.Is(err, remote.ErrNotFound), errors.Is(err, remote.ErrChecksum):
		return first.Epoch, nil
	}
	return 0, unavailable(err)
}
