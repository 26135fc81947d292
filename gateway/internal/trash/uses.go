package trash

// What the trash contributes to package needed.

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Use is a manifest that keeps objects in the bucket.
type Use struct {
	Manifest

	// Whole means that no node can have deleted any of those objects, so a missing one is lost.
	Whole bool
	// Unreadable means that the manifest is corrupt or has vanished. It then has no pieces.
	Unreadable bool
	// Absent means that the partition must have a manifest which the bucket lacks. Its offsets are unknown.
	Absent bool
}

// Key returns the key of the manifest, or the prefix of an absent one.
func (u Use) Key() string {
	if u.Absent {
		return PartitionPrefix(u.Partition)
	}
	return u.Range.Key()
}

// Uses reads the manifests of a partition that have not expired, for a deleter. It marks none as whole. If
// segments are given, it leaves out the manifests that cannot name them.
func (b *Bin) Uses(ctx context.Context, id tiers.PartitionID, among ...tiers.RemoteSegment) ([]Use, error) {
	ranges, err := b.unexpired(ctx, id)
	if err != nil {
		return nil, err
	}
	return b.readUses(ctx, slices.DeleteFunc(ranges, func(r Range) bool {
		return len(among) > 0 && !slices.ContainsFunc(among, r.Overlaps)
	}))
}

func (b *Bin) readUses(ctx context.Context, ranges []Range) ([]Use, error) {
	uses := make([]Use, len(ranges))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readsAtOnce)
	for i, r := range ranges {
		g.Go(func() (err error) {
			uses[i].Manifest, err = b.Read(ctx, r)
			if tiers.KindOf(err) == tiers.CorruptMessage {
				uses[i].Unreadable = true
				return nil
			}
			return err
		})
	}
	return uses, g.Wait()
}

// KeptBy returns what manifests protect. An unreadable one protects every segment that it overlaps.
func KeptBy(uses []Use) Kept {
	var unreadable []Range
	named := map[tiers.SegmentID]bool{}
	for _, u := range uses {
		if u.Unreadable {
			unreadable = append(unreadable, u.Range)
		}
		for _, p := range u.Pieces {
			named[p.ID] = true
		}
	}
	return func(s tiers.RemoteSegment) bool {
		return named[s.ID] || slices.ContainsFunc(unreadable, func(r Range) bool { return r.Overlaps(s) })
	}
}

// EachWhole visits the selected manifests that must be whole, partition by partition. If topic is not empty,
// it visits only the topics that have or had this name.
func (s Stored) EachWhole(
	ctx context.Context, topic string, selected func(Range) bool, visit func(tiers.TopicPartition, []Use) error,
) error {
	views, err := s.views()
	if err != nil {
		return err
	}
	b := s.bin()
	byName := func(x, y *View) int { return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Last, y.Last)) }
	for _, v := range slices.SortedFunc(maps.Values(views), byName) {
		if topic != "" && v.Name != topic {
			continue
		}
		ranges, err := b.Ranges(ctx, v.ID)
		if err != nil {
			return err
		}
		whole := map[int32][]Range{}
		hasDeletion := map[int32]bool{}
		deleted := false
		for _, r := range ranges {
			if r.Cause == Deleted {
				hasDeletion[r.Partition.Index] = true
			}
			if s.whole(v, r) && selected(r) {
				whole[r.Partition.Index] = append(whole[r.Partition.Index], r)
				deleted = deleted || r.Cause == Deleted
			}
		}
		// A deletion stores a manifest for every partition before the topic's row goes (TRASH-6).
		deleted = deleted && !slices.ContainsFunc(s.State.Topics, func(t control.Topic) bool { return t.ID == v.ID })
		for index := range v.Partitions {
			uses, err := b.readUses(ctx, whole[index])
			if err != nil {
				return err
			}
			if deleted && !hasDeletion[index] {
				r := Range{Partition: tiers.PartitionID{Topic: v.ID, Index: index}, Cause: Deleted}
				uses = append(uses, Use{Range: r, Absent: true})
			}
			for i := range uses {
				uses[i].Whole = true
			}
			if err := visit(tiers.TopicPartition{Topic: v.Name, Partition: index}, uses); err != nil {
				return err
			}
		}
	}
	return nil
}

// Stored returns the node's trash as its control database describes it now. The caller must set Erased.
func (b *Bin) Stored(ctx context.Context) (s Stored, err error) {
	s = Stored{
		Bucket: b.o.Bucket, State: new(control.State), Settings: b.o.Settings, Now: b.Now(), Suspended: b.host.Suspended(),
	}
	if s.State.Topics, err = b.o.Store.Topics(ctx); err != nil {
		return s, err
	}
	s.State.Documents, err = b.o.Documents.Store.Documents(ctx, documentKind)
	return s, err
}

// ParseManifest decodes an object as the manifest of its key.
func ParseManifest(key string, raw []byte) (_ Manifest, valid bool) {
	r, ok := parseKey(key)
	m, err := decodeManifest(r, raw)
	return m, ok && err == nil
}
