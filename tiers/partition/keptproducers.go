package partition

// The bucket holds producer state in the metadata of the newest segment. When the log start passes
// that segment, the state moves to an object of its own, so that retries are still recognized after
// a rebuild. The object is the metadata of a one-offset segment that ends at the log start. The
// sweep deletes it after a day, which is when its producers expire.

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// keptProducers is the producer state to store with a new log start. Its zero value stores nothing.
type keptProducers struct {
	meta   *remote.SegmentMeta
	source *tiers.RemoteSegment // has the snapshot if meta does not
}

// producersToKeep returns the state that raising the log start to an offset removes from the bucket.
func (s *state) producersToKeep(to tiers.Offset) (k keptProducers) {
	if !s.tiered() || s.sealed() || s.local.Producers().Len() == 0 || to < s.view.RemoteEnd {
		return k
	}
	seg := lostRange{to - 1, to, s.id.Epoch}.segment(tiers.RemoteSegment{Partition: s.id.ID, Gen: s.id.Gen, Size: 1})
	k.meta = &remote.SegmentMeta{Cluster: s.cluster, TopicName: s.id.Name.Topic, Segment: seg, ChunkCRC: []uint32{0}}
	if to == s.local.LogEnd() {
		k.meta.Producers = s.local.Producers().Snapshot()
	} else if tail, ok := plan.NewestSegment(s.index, noLimit); ok && tail.End == to {
		k.source = &tail
	} else {
		k.meta = nil // the next upload has the state
	}
	return k
}

func (k keptProducers) store(ctx context.Context, cache *remote.Cache) error {
	if k.meta == nil {
		return nil
	}
	if k.source != nil {
		source, err := cache.Meta(ctx, *k.source)
		if err != nil {
			return err
		}
		k.meta.Producers = source.Producers
	}
	b, err := remote.EncodeMeta(k.meta)
	if err == nil {
		_, err = cache.Bucket().Put(ctx, remote.ProducersKey(k.meta.Segment.Partition), remote.BytesBody(b), remote.PutOptions{})
	}
	return err
}

// startWithKeptProducers adds the stored producer state to the start of a log that has no records.
func (s *state) startWithKeptProducers(o opening, start local.Start) (_ local.Start, err error) {
	if start.At == 0 || !s.tiered() {
		return start, nil
	}
	keys := []string{remote.ProducersKey(s.id.ID)}
	if tail, ok := plan.NewestSegment(s.index, noLimit); ok && tail.End == start.At {
		keys = append(keys, remote.MetaKey(tail)) // the node may have failed before it stored the state
	}
	for _, key := range keys {
		o.outside(func() {
			_, _, err = remote.ReadSound(o.ctx, o.deps.Cache.Bucket(), key, remote.MaxMetaSize, func(raw []byte) error {
				m, err := remote.DecodeMeta(raw)
				if err == nil && m.Segment.Gen == s.id.Gen && m.Segment.End == start.At {
					start.Producers = m.Producers
				}
				return err
			})
		})
		if err != nil {
			return start, tiers.E(remoteKind(err), "open", s.place, "read the producer state: %w", err)
		}
	}
	return start, nil
}
