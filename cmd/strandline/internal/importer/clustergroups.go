package importer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/strandline-io/strandline/tiers"
)

func (c *Cluster) groups(ctx context.Context) (out []group, _ error) {
	listed, err := c.admin.ListGroups(ctx)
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
				return nil, fmt.Errorf("read group %s in the source: %w", l.Group, err)
			}
			if g.active || len(g.offsets) > 0 {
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
		if err = cmp.Or(err, o.Err); o.At >= 0 {
			g.offsets[tiers.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = commit{
				tiers.Offset(o.At),
				o.Metadata,
			}
		}
	})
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
