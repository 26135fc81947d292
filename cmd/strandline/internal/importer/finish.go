package importer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

// offsetsPerRequest keeps a request below 1 MiB even if every commit has the largest metadata.
const offsetsPerRequest = 150

// observation is the state of the source at one time.
type observation struct {
	at     time.Time
	bounds map[string][]bounds
	groups []group
}

func (im *Import) observe(ctx context.Context) (o observation, err error) {
	o.at = time.Now()
	if !slices.Contains(im.o.SkipGroups, "*") {
		if o.groups, err = im.o.Source.groups(ctx); err != nil {
			return o, err
		}
		o.groups = slices.DeleteFunc(o.groups, func(g group) bool { return slices.Contains(im.o.SkipGroups, g.name) })
		if i := slices.IndexFunc(o.groups, func(g group) bool { return g.err != nil }); i >= 0 {
			return o, o.groups[i].err
		}
	}
	o.bounds, err = im.o.Source.bounds(ctx) // after the groups, so that no offset is beyond the end
	return o, err
}

// Finish catches up, checks that the source is no longer in use, compares both sides, copies the
// groups' offsets and opens the topics. After an error, the remaining topics can be resumed.
func (im *Import) Finish(ctx context.Context) error {
	return im.retry(ctx, patience, func() error {
		if im.dropOpened(ctx); len(im.topics) == 0 { // the response to the last request was lost
			return nil
		}
		if err := im.catchUp(ctx); err != nil {
			return err
		}
		if err := im.awaitQuiet(ctx); err != nil {
			return err
		}
		if err := im.compare(ctx); err != nil {
			return err
		}
		if err := im.copyOffsets(ctx); err != nil {
			return err
		}
		return im.open(ctx)
	})
}

// awaitQuiet fails unless the source is unchanged for Options.Quiet. The time since the plan counts.
func (im *Import) awaitQuiet(ctx context.Context) error {
	for first := true; im.live; first = false {
		now, err := im.observe(ctx)
		if err != nil {
			return err
		}
		users, changes := im.users(now), im.changes(im.seen, now)
		if len(users) > 0 || len(changes) > 0 && !first {
			return permanent("the topics were not opened, because the source is still in use:\n  %s\n"+
				"stop these clients and run the command again, which resumes", strings.Join(append(users, changes...),
				"\n  "))
		}
		if len(changes) == 0 {
			now.at = im.seen.at
		}
		im.seen = now
		left := im.o.Quiet - time.Since(now.at)
		if left <= 0 && len(changes) == 0 || !first {
			break
		}
		if err := pause(ctx, left); err != nil {
			return err
		}
	}
	return nil
}

// users lists the open transactions and active groups.
func (im *Import) users(o observation) (out []string) {
	for _, t := range im.topics {
		for i, b := range o.bounds[t.name] {
			if b.stable < b.end {
				out = append(out,
					fmt.Sprintf("%s/%d has an open transaction or a writer at offset %d", t.name, i, b.stable))
			}
		}
	}
	for _, g := range o.groups {
		if g.active {
			out = append(out, fmt.Sprintf("group %s has active members (--skip-group leaves a group behind)", g.name))
		} else if g.pending {
			out = append(out, fmt.Sprintf("group %s has offsets in an open transaction", g.name))
		}
	}
	return out
}

// changes lists the writes and commits between two observations.
func (im *Import) changes(was, now observation) (out []string) {
	for _, t := range im.topics {
		for i, b := range now.bounds[t.name] {
			if old := was.bounds[t.name]; i >= len(old) || old[i].end != b.end {
				out = append(out, fmt.Sprintf("%s/%d has a writer: its end moved to offset %d", t.name, i, b.end))
			}
		}
	}
	for _, g := range now.groups {
		i := slices.IndexFunc(was.groups, func(old group) bool { return old.name == g.name })
		if !g.active && (i < 0 || !maps.Equal(was.groups[i].offsets, g.offsets)) {
			out = append(out, fmt.Sprintf("group %s is committing offsets", g.name))
		}
	}
	return out
}

// compare copies the last records, and makes sure that both sides have the same offsets and the same
// newest records.
func (im *Import) compare(ctx context.Context) error {
	if err := im.copyUpTo(ctx, im.seen.bounds, im.seen.at); err != nil {
		return err
	}
	return im.eachPartition(ctx, func(ctx context.Context, p *partition) error {
		b := im.seen.bounds[p.tp.Topic][p.tp.Partition]
		if err := p.resume(ctx, b); err != nil {
			return err
		}
		if p.end() != b.end {
			return fmt.Errorf("%s ends at offset %d instead of %d", p, p.end(), b.end)
		}
		return p.trim(ctx, b.start)
	})
}

func (im *Import) copyOffsets(ctx context.Context) error {
	ends := map[tiers.TopicPartition]tiers.Offset{}
	for _, t := range im.topics {
		for _, p := range t.partitions {
			ends[p.tp] = p.end()
		}
	}
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.SetLimit(4 * workers) // concurrent groups share a write to the bucket
	for _, g := range im.seen.groups {
		var offsets []client.ImportedOffset
		for tp, c := range g.offsets {
			end, ok := ends[tp]
			if !ok {
				continue
			}
			if c.offset > end { // the group would skip the next records
				im.o.Warn("group %s: offset %d of %s/%d is beyond the end, and becomes %d",
					g.name, c.offset, tp.Topic, tp.Partition, end)
			}
			offsets = append(offsets, client.ImportedOffset{
				Topic: tp.Topic, Partition: tp.Partition,
				Offset: int64(min(c.offset, end)), Metadata: []byte(c.metadata),
			})
		}
		for some := range slices.Chunk(offsets, offsetsPerRequest) {
			tasks.Go(func() error {
				if err := im.o.Admin.ImportOffsets(ctx, g.name, client.ImportedOffsets{Offsets: some}); err != nil {
					return fmt.Errorf("copy the offsets of group %s: %w", g.name, err)
				}
				return nil
			})
		}
	}
	return tasks.Wait()
}

func (im *Import) open(ctx context.Context) error {
	for _, t := range im.topics {
		change := client.ImportChange{TopicID: t.target.ID}
		for _, p := range t.partitions {
			change.OpenAt = append(change.OpenAt, p.at.End)
			p.resumed = false // after an error, the node may have lost records
		}
		if err := im.o.Admin.ChangeImport(ctx, t.name, change); err != nil {
			return err
		}
	}
	now, err := im.o.Source.bounds(ctx)
	if err != nil {
		im.o.Warn("the topics are open, but the source could not be checked for late writes: %v", err)
	} else if late := im.changes(im.seen, observation{bounds: now}); len(late) > 0 {
		return permanent("the topics are open, but they lack records that reached the source "+
			"during the final step:\n  %s",
			strings.Join(late, "\n  "))
	}
	return nil
}
