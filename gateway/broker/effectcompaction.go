package broker

import (
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// previewTime bounds the preview of a whole topic, which has to read every record.
const previewTime = 10 * time.Second

// CompactionEffect describes what compaction would remove from one partition under new settings.
type CompactionEffect struct {
	Partition int32
	partition.CompactionCounts
	Unknown error // why the records could not be counted; the counts are then zero
}

// CompactionEffects returns the partitions from which compaction would remove records after a change
// of settings, or in which a policy would keep superseded ones or rules would run. It returns none unless
// the change lets compaction remove more, or sooner.
func (b *Broker) CompactionEffects(ctx context.Context, topic string, ops []ConfigOp) ([]CompactionEffect, error) {
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "alter configs", topic, "there is no such topic")
	}
	ops, _, err := b.configs.CheckPolicy(ctx, topic, ops, false)
	if err != nil {
		return nil, err
	}
	next, err := b.settings.Alter("alter configs", t, ops, false)
	if err != nil || !topicconfig.CompactsMore(b.settings.Config(t.Configs), b.settings.Config(next)) {
		return nil, err
	}
	var requests []previewRequest
	for _, tp := range PartitionsOf(t) {
		requests = append(requests, previewRequest{tp, next, time.Now().Add(previewTime)})
	}
	partitionOf := func(r previewRequest) tiers.TopicPartition { return r.Partition }
	counts, errs := OnLeaders(ctx, b, ThroughElection, b.leaders.preview, requests, partitionOf)
	var out []CompactionEffect
	for i, n := range counts {
		counted := n.Superseded + n.Tombstones + n.PolicyDropped + n.PolicyReplaced + n.Keyless + n.SupersededKept
		if errs[i] != nil || counted > 0 || n.RuleReport != nil {
			out = append(out, CompactionEffect{t.Partitions[i].Index, n, errs[i]})
		}
	}
	return out, nil
}

// previewRequest carries its own deadline, so that a leader still returns the partitions that it
// finished in time.
type previewRequest struct {
	Partition tiers.TopicPartition
	Configs   map[string]string
	Deadline  time.Time
}

var errPreviewTime = errors.New("the topic is too large or the node too busy to count its records in time")

func (b *Broker) localPreview(ctx context.Context, r previewRequest) (partition.CompactionCounts, error) {
	o, err := b.Owner(r.Partition.Topic, r.Partition.Partition)
	if err != nil {
		return partition.CompactionCounts{}, err
	}
	ctx, cancel := context.WithDeadline(ctx, r.Deadline)
	defer cancel()
	counts, err := o.PreviewCompaction(ctx, b.settings.Config(r.Configs))
	if err != nil && ctx.Err() != nil {
		err = errPreviewTime
	}
	return counts, err
}
