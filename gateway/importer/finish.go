package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

// offsetsPerRequest keeps a request below 1 MiB even if every commit has the largest metadata.
const offsetsPerRequest = 150

// Finish catches up, checks that the source is no longer in use, adopts its settings, compares both
// sides, copies the groups' offsets and opens the topics. A topic that fails does not stop the others,
// and can be resumed.
func (im *Import) Finish(ctx context.Context) error {
	im.patience = patience
	err := im.retry(ctx, patience, func() error {
		im.dropOpened(ctx) // the response to the last request may have been lost
		for _, step := range []func(context.Context) error{
			im.catchUp, im.awaitQuiet, im.lookAgain, im.compare, im.adoptSettings, im.copyOffsets, im.restoreSettings,
			im.open,
		} {
			if len(im.topics) == 0 {
				break
			}
			if err := step(ctx); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		im.openOrphans(ctx)
	}
	return errors.Join(err, im.Failure(), im.late)
}

// lookAgain reads the settings that the source has after its clients have stopped.
func (im *Import) lookAgain(ctx context.Context) error {
	added, err := im.refresh(ctx)
	if added && err == nil {
		return errAgain
	}
	return err
}

// compare copies the last records, and makes sure that both sides have the same offsets and the same
// newest records.
func (im *Import) compare(ctx context.Context) error {
	if err := im.copyUpTo(ctx, im.seen.bounds, im.seen.at); err != nil {
		return err
	}
	im.eachPartition(lightWorkers, func(p *partition) error {
		b := im.seen.bounds[p.tp.Topic][p.tp.Partition]
		if err := p.resume(ctx, b, im.seen.at); err != nil {
			return err
		}
		if p.end() != b.end {
			return fmt.Errorf("%s ends at offset %d instead of %d", p, p.end(), b.end)
		}
		return p.trim(ctx, b.start)
	})
	im.recheckHoles(ctx)
	return im.settle(ctx)
}

// recheckHoles makes sure that the source still has no batches where the copies end in a gap.
func (im *Import) recheckHoles(ctx context.Context) {
	var holes []hole
	for _, t := range im.healthy() {
		for i, p := range t.partitions {
			b := im.seen.bounds[t.name][i]
			if from := max(p.end()-p.unseen, b.start); from < p.end() {
				holes = append(holes, hole{p.tp, from, b})
			}
		}
	}
	doubtful := im.o.Source.recheck(ctx, holes)
	im.eachPartition(lightWorkers, func(p *partition) error {
		if i := slices.IndexFunc(doubtful, func(h hole) bool { return h.tp == p.tp }); i >= 0 {
			return p.compareTail(ctx, doubtful[i].bounds, false)
		}
		return nil
	})
}

func (im *Import) copyOffsets(ctx context.Context) error {
	ends, topics := map[tiers.TopicPartition]tiers.Offset{}, map[string]*topic{}
	for _, t := range im.topics {
		topics[t.name] = t
		for _, p := range t.partitions {
			ends[p.tp] = p.end()
		}
	}
	for _, note := range im.missingGroups() {
		if !slices.Contains(im.Plan.Notes, note) {
			im.note("%s", note)
			im.o.Warn("note: %s", note)
		}
	}
	var mu sync.Mutex // guards topic.err and copiedGroups
	inParallel(im.seen.groups, lightWorkers, func(g group) {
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
		if len(offsets) == 0 {
			return
		}
		err := im.deleteOwnOffsets(ctx, g)
		for some := range slices.Chunk(offsets, offsetsPerRequest) {
			if err == nil {
				err = im.o.Admin.ImportOffsets(ctx, g.name, client.ImportedOffsets{Offsets: some})
			}
		}
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			im.copiedGroups = append(im.copiedGroups, g.name)
			return
		}
		for _, o := range offsets {
			topics[o.Topic].err = fmt.Errorf("copy the offsets of group %s to Strandline: %w", g.name, err)
		}
	})
	return im.settle(ctx)
}

// CopiedGroups returns the sorted names of the groups whose offsets Finish has copied.
func (im *Import) CopiedGroups() []string {
	return slices.Compact(slices.Sorted(slices.Values(im.copiedGroups)))
}

func (im *Import) open(ctx context.Context) error {
	inParallel(im.topics, lightWorkers, func(t *topic) {
		change := client.ImportChange{TopicID: t.target.ID, ObjectFirst: im.wasObjectFirst(t.name)}
		for _, p := range t.partitions {
			change.OpenAt = append(change.OpenAt, p.at.End)
			p.resumed = false // after an error, the node may have lost records
		}
		t.err = im.o.Admin.ChangeImport(ctx, t.name, change)
		if t.err != nil && change.ObjectFirst && !transient(t.err) { // see switchRestored
			change.ObjectFirst = false
			t.err = im.o.Admin.ChangeImport(ctx, t.name, change)
		}
		t.unanswered = t.unanswered || t.err != nil && transient(t.err) && !isRace(t.err)
	})
	opened := im.healthy()
	im.topics = slices.DeleteFunc(im.topics, func(t *topic) bool { return t.err == nil })
	im.opened += len(opened)
	im.afterOpening(ctx, opened)
	return im.settle(ctx)
}

// afterOpening looks for records that reached the source too late, and removes the bookmarks.
func (im *Import) afterOpening(ctx context.Context, opened []*topic) {
	if len(opened) == 0 {
		return
	}
	var names, late []string
	var sources []sourceTopic
	for _, t := range opened {
		names, sources = append(names, t.name), append(sources, t.sourceTopic)
		im.late = errors.Join(im.late, im.switchRestored(ctx, t.name))
	}
	now, errs, err := im.o.Source.bounds(ctx, sources)
	for _, name := range names {
		err = cmp.Or(err, errs[name])
	}
	if err != nil {
		im.o.Warn("the topics are open, but the source could not be checked for late writes: %v", err)
	}
	for _, u := range changes(opened, im.seen, observation{bounds: now}) {
		late = append(late, u.detail)
	}
	if len(late) > 0 {
		im.late = errors.Join(im.late, fmt.Errorf("the topics are open, but they lack records that reached the source "+
			"during the final step:\n  %s", strings.Join(late, "\n  ")))
	}
	im.forget(ctx, names)
}

// openOrphans opens the copies of the topics that the source has deleted, as they are.
func (im *Import) openOrphans(ctx context.Context) {
	for _, t := range im.orphans {
		err := im.retry(ctx, patience, func() error {
			set := map[string]*string{}
			for name, value := range im.o.Configs {
				set[name] = &value
			}
			detail, err := im.o.Admin.Topic(ctx, t.Name)
			if err == nil && len(set) > 0 {
				err = im.o.Admin.AlterConfigs(ctx, t.Name, set)
			}
			if err != nil {
				return err
			}
			change := client.ImportChange{TopicID: t.ID}
			for _, p := range detail.Detail {
				change.OpenAt = append(change.OpenAt, p.LogEnd)
			}
			return im.o.Admin.ChangeImport(ctx, t.Name, change)
		})
		if err != nil {
			im.failed = append(im.failed, topicError{t.Name, err})
			continue
		}
		im.opened++
		im.forget(ctx, []string{t.Name})
	}
}
