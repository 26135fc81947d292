package importer

// A closed copy of a Kafka topic can be read, so groups on the node can have members and offsets of their own.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

// markActiveHere finds the groups whose offsets the node would reject, because they have members there.
func (im *Import) markActiveHere(ctx context.Context, groups []group) {
	if len(groups) == 0 || im.bucket != nil { // no consumer sees a restored topic before it opens
		return
	}
	listed, _ := im.o.Admin.Groups(ctx) // it needs every node, and copyOffsets reports the members too
	for i, g := range groups {
		groups[i].activeHere = len(g.offsets) > 0 &&
			slices.ContainsFunc(listed, func(l client.Group) bool { return l.ID == g.name && l.Members > 0 })
	}
}

// ownOffsets returns the partitions of the topics in which g has an offset on the node, but not in the source.
func (im *Import) ownOffsets(ctx context.Context, g group) (out []tiers.TopicPartition, _ error) {
	here, err := im.o.Admin.Group(ctx, g.name)
	if isKind(err, tiers.GroupNotFound) {
		return nil, nil
	}
	imported := namesOf(im.sources())
	for _, o := range here.Offsets {
		tp := tiers.TopicPartition{Topic: o.Topic, Partition: o.Partition}
		if _, ok := g.offsets[tp]; !ok && imported[o.Topic] && o.Committed >= 0 {
			out = append(out, tp)
		}
	}
	return out, err
}

func partitionNames(all []tiers.TopicPartition) (names []string) {
	for _, tp := range all {
		names = append(names, fmt.Sprintf("%s/%d", tp.Topic, tp.Partition))
	}
	return names
}

// deleteOwnOffsets keeps a group from skipping the records that it read here before the cutover.
func (im *Import) deleteOwnOffsets(ctx context.Context, g group) error {
	own, err := im.ownOffsets(ctx, g)
	if err != nil || len(own) == 0 {
		return err
	}
	names := partitionNames(own)
	for some := range slices.Chunk(names, 100) {
		if err := im.o.Admin.DeleteOffsets(ctx, g.name, some...); err != nil {
			return err
		}
	}
	im.o.Warn("group %s: deleted its offsets of %s here, because it has none in the source",
		g.name, strings.Join(abridged(names), ", "))
	return nil
}

// targetGroupNotes describes the members and offsets that groups have on the node. It ignores errors.
func (im *Import) targetGroupNotes(ctx context.Context) (notes []string) {
	listed, _ := im.o.Admin.Groups(ctx)
	resumes := slices.ContainsFunc(im.topics, func(t *topic) bool { return !t.fresh })
	var mu sync.Mutex // guards notes
	inParallel(listed, lightWorkers, func(l client.Group) {
		if l.ID == settingsBookmarks || l.ID == groupBookmarks || im.skips(l.ID) {
			return
		}
		g, fate := group{name: l.ID}, "they stay, because the source has no offsets of the group"
		if i := slices.IndexFunc(im.seen.groups, func(g group) bool { return g.name == l.ID }); i >= 0 {
			g = im.seen.groups[i]
		}
		if len(g.offsets) > 0 {
			fate = "the final step deletes them"
		}
		var own []tiers.TopicPartition
		if resumes {
			own, _ = im.ownOffsets(ctx, g)
		}
		mu.Lock()
		defer mu.Unlock()
		if g.activeHere {
			notes = append(notes, activeHereText(g.name))
		}
		if len(own) > 0 {
			notes = append(notes, fmt.Sprintf("group %s has offsets of %s in Strandline that the source lacks; %s",
				g.name, strings.Join(abridged(partitionNames(own)), ", "), fate))
		}
	})
	slices.Sort(notes)
	return notes
}

func activeHereText(group string) string {
	return "group " + group + " has active members in Strandline, which must stop before its offsets can be copied"
}
