package upload

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

const briefWait = 2 * time.Second

// The bucket holds producer state in the metadata of the newest segment. When the log start passes
// that segment, the state moves to an object of its own, so that retries are still recognized after
// a rebuild. The object is the metadata of a one-offset segment that ends at the log start. The
// sweep deletes it after a day, which is when its producers expire.

// Producers is the producer state to store with a new log start. Its zero value stores nothing.
type Producers struct {
	Briefly bool // the bucket may be down, so Store waits only for briefWait

	meta   *remote.SegmentMeta
	source *tiers.RemoteSegment // has the snapshot if meta does not
}

// NewProducers returns the state at the end of last: snapshot, or else that of the segment source.
func NewProducers(cluster, topic string, last tiers.RemoteSegment, snapshot []byte, source *tiers.RemoteSegment) Producers {
	last.Size = 1
	meta := &remote.SegmentMeta{
		Cluster: cluster, TopicName: topic, Segment: last, ChunkCRC: []uint32{0}, Producers: snapshot,
	}
	return Producers{meta: meta, source: source}
}

// Store writes the object.
func (k Producers) Store(ctx context.Context, cache *remote.Cache) error {
	if k.meta == nil {
		return nil
	}
	if k.Briefly {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, briefWait)
		defer cancel()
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

// LoadProducers returns the state that the metadata objects at keys have for offset at, or nil.
func LoadProducers(ctx context.Context, b remote.Bucket, keys []string, gen tiers.HistoryGen, at tiers.Offset) (snapshot []byte, _ error) {
	for _, key := range keys {
		_, _, err := remote.ReadSound(ctx, b, key, remote.MaxMetaSize, func(raw []byte) error {
			m, err := remote.DecodeMeta(raw)
			if err == nil && m.Segment.Gen == gen && m.Segment.End == at {
				snapshot = m.Producers
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return snapshot, nil
}
