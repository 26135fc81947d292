package broker

// Replaced records, policies on uncompacted topics and erase requests rewrite a topic in ways that
// plain compaction could not repeat. Only the leader makes them, and the other replicas get them
// from the bucket.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/wal"
)

// WAL returns the write-ahead log, or nil if the node has only classic topics.
func (b *Broker) WAL() *wal.WAL { return b.wal }

func replicated(t control.Topic) bool {
	return slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return len(p.Replicas) > 1 })
}

// checkRewritable rejects settings under which the replicas of t would have to make such a rewrite,
// or keep its result, without the bucket.
func (s *topicSettings) checkRewritable(op string, t control.Topic, next map[string]string) error {
	switch {
	case !replicated(t) || s.remote(next):
	case s.config(next).Compaction.Uncompacted && (s.remote(t.Configs) || !s.config(t.Configs).Compaction.Uncompacted):
		return tiers.E(tiers.InvalidConfig, op, t.Name,
			"a policy on an uncompacted topic with several replicas needs remote storage: set %s=true", enableRemote)
	case next[control.Rewritten] != "" && s.remote(t.Configs):
		return tiers.E(tiers.InvalidConfig, op, t.Name,
			"remote storage cannot be disabled, because a policy or an erase request has rewritten records that "+
				"the replicas read from the bucket: copy the records to a new topic, or reduce the replicas to one")
	}
	return nil
}

// checkReplacing rejects a change that attaches a policy which replaces records to such a topic.
func (cf *configurator) checkReplacing(ctx context.Context, t control.Topic, next map[string]string) error {
	p := cf.settings.config(next).Compaction.Policy
	if !replicated(t) || cf.settings.remote(next) || !slices.Contains(cf.settings.broughtCompaction(t.Configs, next), p) {
		return nil
	}
	policy, err := cf.o.Cleaner.Policies.OpenCompactor(ctx, p, tiers.TopicPartition{Topic: t.Name}, partition.RoleDryRun)
	if err != nil {
		return err
	}
	defer policy.Close()
	if policy.Manifest().Asks(plugins.MayReplace) {
		return tiers.E(tiers.InvalidConfig, "attach a policy to", t.Name,
			"a policy that replaces records needs remote storage on a topic with several replicas: set %s=true", enableRemote)
	}
	return nil
}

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
		o, err := b.OwnerByID(r.Partition.Topic, r.Partition.Index)
		if err != nil {
			return struct{}{}, nil //nolint:nilerr // a replica reads the rows when it opens
		}
		return struct{}{}, o.ReloadSegments(ctx)
	})
	b.o.Cleaner.MarkRewritten = b.markRewritten
	b.o.Cleaner.Announce = func(ctx context.Context, id tiers.PartitionID) error {
		var followers []replica
		if t, ok := b.Catalog().TopicByID(id.Topic); ok {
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
