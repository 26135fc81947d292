package broker

// Replaced records, policies on uncompacted topics and erase requests rewrite a topic in ways that
// plain compaction could not repeat. Only the leader makes them, and the other replicas get them
// from the bucket.

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

// WAL returns the write-ahead log, or nil if the node has only classic topics.
func (b *Broker) WAL() *wal.WAL { return b.wal }

// markRewritten implements partition.CleanerDeps.MarkRewritten.
func (b *Broker) markRewritten(ctx context.Context, id tiers.TopicID) error {
	const op = "mark as rewritten"
	var t control.Topic
	err := b.updates.change(ctx, op, id.String(), func(c *Catalog) error {
		var ok bool
		if t, ok = c.TopicByID(id); !ok {
			return tiers.E(tiers.UnknownTopicID, op, id.String(), "there is no topic with this id")
		}
		if t.Configs[control.Rewritten] != "" {
			return errDone
		}
		return nil
	}, func(ctx context.Context) error {
		if err := b.o.Format.Require(ctx, format.RecordPolicies); err != nil {
			return err
		}
		next := map[string]string{control.Rewritten: "true"}
		maps.Copy(next, t.Configs)
		_, err := b.o.Store.SetConfigs(ctx, b.updates.validated(), t.ID, t.Rev, next)
		return err
	})
	if errors.Is(err, errDone) {
		return nil
	}
	return err
}

// replica names one copy of a partition.
type replica struct {
	Partition tiers.PartitionID
	Node      tiers.NodeID
}

func (b *Broker) registerRewrites() {
	reload := mesh.Register(b.o.Mesh, "broker.reload-segments", func(ctx context.Context, r replica) (struct{}, error) {
		o, err := b.ReplicaByID(r.Partition.Topic, r.Partition.Index)
		if err != nil {
			return struct{}{}, nil //nolint:nilerr // a replica reads the rows when it opens
		}
		return struct{}{}, o.ReloadSegments(ctx)
	})
	b.o.Cleaner.MarkRewritten = b.markRewritten
	b.o.Cleaner.Announce = func(ctx context.Context, id tiers.PartitionID) error {
		var followers []replica
		if t, ok := b.Catalog().WithDeleted().TopicByID(id.Topic); ok {
			for _, node := range t.Partitions[id.Index].Replicas {
				if node != b.o.Node.ID && !b.offline(node) {
					followers = append(followers, replica{id, node})
				}
			}
		}
		_, errs := reload.Scatter(ctx, followers, func(r replica) tiers.NodeID { return r.Node })
		return cmp.Or(errs...)
	}
}
