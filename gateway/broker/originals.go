package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

// Originals returns the deleted partitions in which a consumer's position is also valid for this one, because it
// was restored from them. The first call for such a partition reads the bucket.
func (b *Broker) Originals(ctx context.Context, topic string, index int32) ([]trash.Original, error) {
	t, _ := b.Catalog().Topic(topic)
	if b.o.Trash == nil || len(trash.Sources(t.Configs)) == 0 || index < 0 || int(index) >= len(t.Partitions) {
		return nil, nil
	}
	if t.Partitions[index].Gen != 1 { // a purge has ended the restored history
		return nil, nil
	}
	id := tiers.PartitionID{Topic: t.ID, Index: index}
	if known, ok := b.originals.Load(id); ok {
		all, _ := known.([]trash.Original)
		return all, nil
	}
	ctx, cancel := context.WithTimeout(ctx, trash.OriginalsWait)
	defer cancel()
	all, err := b.o.Trash.Originals(ctx, t, index)
	if err != nil {
		return nil, err
	}
	b.originals.Store(id, all)
	return all, nil
}
