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

// unlisted is the state of a group that the source has stopped listing.
const unlisted = "Unlisted"

// listGroups lists the groups. Kafka silently omits those that have no coordinator, so it fails if it
// can see that a coordinator is offline, and adds the groups that were listed before.
func (c *Cluster) listGroups(ctx context.Context) (kadm.ListedGroups, error) {
	m, _ := c.admin.Metadata(ctx, offsetsTopic) // the user need not be allowed to describe it
	for _, p := range m.Topics[offsetsTopic].Partitions {
		if p.Leader < 0 {
			return nil, fmt.Errorf("%s/%d has no leader", offsetsTopic, p.Partition)
		}
	}
	listed, err := c.admin.ListGroups(ctx)
	if err != nil {
		return nil, err
	}
	for name, g := range c.known {
		if _, ok := listed[name]; !ok {
			g.State = unlisted
			listed[name] = g
		}
	}
	return listed, nil
}

func (c *Cluster) groups(ctx context.Context) (out []group, _ error) {
	listed, err := c.listGroups(ctx)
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
			g, err := c.group(ctx, l, fetched[l.Group])
			if err != nil {
				g.err = fmt.Errorf("read group %s in the source: %w (--skip-group leaves a group behind)", l.Group, err)
			}
			if len(g.offsets) > 0 {
				c.known[l.Group] = l
			}
			if g.err != nil || g.active || g.pending || len(g.offsets) > 0 {
				out = append(out, g)
			}
		}
	}
	return out, nil
}

func (c *Cluster) group(ctx context.Context, l kadm.ListedGroup, fetched kadm.FetchOffsetsResponse) (group, error) {
	g, err := group{name: l.Group, offsets: map[tiers.TopicPartition]commit{}}, fetched.Err
	fetched.Fetched.Each(func(o kadm.OffsetResponse) {
		if _, imported := c.ids[o.Topic]; !imported {
			return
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
	g.active = !known && len(g.offsets) > 0 ||
		slices.ContainsFunc(topics, func(t string) bool { return slices.Contains(c.names, t) })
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
