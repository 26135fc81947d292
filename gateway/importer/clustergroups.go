package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/strandline-io/strandline/tiers"
)

// unlisted is the state of a group that the source does not list.
const unlisted = "Unlisted"

// listGroups lists the groups. Kafka silently omits those that have no coordinator, so it fails if it
// can see that a coordinator is offline, and adds the expected groups.
func (c *Cluster) listGroups(ctx context.Context, expected []string) (kadm.ListedGroups, error) {
	m, _ := c.metadata(ctx, offsetsTopic) // the user need not be allowed to describe it
	for _, p := range m.Topics[offsetsTopic].Partitions {
		if p.Leader < 0 {
			return nil, fmt.Errorf("%s/%d has no leader", offsetsTopic, p.Partition)
		}
	}
	listed, err := c.admin.ListGroups(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range expected {
		if _, ok := listed[name]; !ok {
			listed[name] = kadm.ListedGroup{Group: name, State: unlisted}
		}
	}
	return listed, nil
}

func (c *Cluster) groups(ctx context.Context, topics []sourceTopic, expected []string) (out []group, _ error) {
	imported := namesOf(topics)
	listed, err := c.listGroups(ctx, expected)
	if err != nil {
		return nil, fmt.Errorf("list the source's groups: %w", err)
	}
	all := slices.DeleteFunc(listed.Sorted(),
		func(g kadm.ListedGroup) bool { return strings.EqualFold(g.GroupType, "share") })
	for some := range slices.Chunk(all, 100) {
		names := make([]string, len(some))
		for i, g := range some {
			names[i] = g.Group
		}
		fetched := c.admin.FetchManyOffsets(kadm.RequireStable(ctx), names...)
		for _, l := range some {
			g, err := c.group(ctx, l, fetched[l.Group], imported)
			if err != nil {
				g.err = fmt.Errorf("read group %s in the source: %w (--skip-group leaves a group behind)", l.Group, err)
			}
			if g.err != nil || g.active || g.pending || len(g.offsets) > 0 {
				out = append(out, g)
			}
		}
	}
	return out, nil
}

func (c *Cluster) group(
	ctx context.Context, l kadm.ListedGroup, fetched kadm.FetchOffsetsResponse, imported map[string]bool,
) (group, error) {
	g, err := group{name: l.Group, offsets: map[tiers.TopicPartition]commit{}}, fetched.Err
	fetched.Fetched.Each(func(o kadm.OffsetResponse) {
		if !imported[o.Topic] {
			if o.At >= 0 && !slices.Contains(g.others, o.Topic) {
				g.others = append(g.others, o.Topic)
			}
			return
		}
		if !slices.Contains(g.topics, o.Topic) {
			g.topics = append(g.topics, o.Topic)
		}
		if errors.Is(o.Err, kerr.UnstableOffsetCommit) {
			g.pending = true
		} else if err = cmp.Or(err, o.Err); o.At >= 0 {
			g.offsets[tiers.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = commit{
				tiers.Offset(o.At),
				o.Metadata,
			}
		}
	})
	if errors.Is(err, kerr.GroupIDNotFound) || err == nil && l.State == unlisted && len(g.offsets) == 0 {
		return g, nil // it was deleted
	}
	if err != nil || l.State == "Empty" || l.State == "Dead" {
		return g, err
	}
	topics, known, err := c.subscriptions(ctx, l)
	if errors.Is(err, kerr.GroupIDNotFound) { // it has only offsets, or was deleted meanwhile
		return g, nil
	}
	topics = slices.DeleteFunc(topics, func(t string) bool { return !imported[t] })
	g.active, g.topics = !known && len(g.offsets) > 0 || len(topics) > 0, append(g.topics, topics...)
	return g, err
}

// subscriptions returns the topics of a group's members. known is false if there may be more.
func (c *Cluster) subscriptions(ctx context.Context, l kadm.ListedGroup) (topics []string, known bool, _ error) {
	switch strings.ToLower(l.GroupType) {
	case "consumer":
		all, err := c.admin.DescribeConsumerGroups(ctx, l.Group)
		for _, m := range all[l.Group].Members {
			topics = slices.Concat(topics, m.SubscribedTopics, m.Assignment.Topics(), m.TargetAssignment.Topics())
		}
		return topics, true, cmp.Or(err, all[l.Group].Err)
	case "classic", "":
		all, err := c.admin.DescribeGroups(ctx, l.Group)
		known = true
		for _, m := range all[l.Group].Members {
			if joined, ok := m.Join.AsConsumer(); ok && len(joined.Topics) > 0 {
				topics = append(topics, joined.Topics...)
			} else { // another protocol, or a rebalance
				known = false
			}
		}
		return topics, known, cmp.Or(err, all[l.Group].Err)
	}
	return nil, false, nil
}
