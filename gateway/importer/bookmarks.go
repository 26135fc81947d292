package importer

// A run leaves two things about each topic for later runs: where its settings came from, and which
// groups have used it. They are the metadata of an offset in two groups on the node. That needs no
// format level, reaches the bucket, and is deleted with the topic. Losing them loses no records.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	settingsBookmarks = "strandline-import-settings"
	groupBookmarks    = "strandline-import-groups"

	// renewEvery keeps the bookmarks from expiring like the offsets of an idle group.
	renewEvery = time.Hour
)

// target is the state of the node.
type target struct {
	topics   map[string]client.Topic
	settings map[string]*origins // absent if 0.3.0 began the import
	groups   map[string][]string
}

func (im *Import) readTarget(ctx context.Context) (target, error) {
	out := target{topics: map[string]client.Topic{}}
	listed, err := im.o.Admin.Topics(ctx)
	if err != nil {
		return out, err
	}
	for _, t := range listed {
		out.topics[t.Name] = t
	}
	if out.settings, err = readBookmarks[*origins](ctx, im.o.Admin, settingsBookmarks); err != nil {
		return out, err
	}
	out.groups, err = readBookmarks[[]string](ctx, im.o.Admin, groupBookmarks)
	return out, err
}

// check fails unless the topic is still being imported.
func (here target) check(t *topic) error {
	if now := here.topics[t.name]; now.ID != t.target.ID || now.Import == nil {
		return permanent("topic %s was opened or deleted during the import", t.name)
	}
	return nil
}

func readBookmarks[T any](ctx context.Context, admin *client.Client, group string) (map[string]T, error) {
	g, err := admin.Group(ctx, group)
	if err != nil && !isKind(err, tiers.GroupNotFound) {
		return nil, fmt.Errorf("read the state of earlier runs from group %s: %w", group, err)
	}
	out := map[string]T{}
	for _, o := range g.Offsets {
		var value T
		if o.Partition == 0 && json.Unmarshal([]byte(o.Metadata), &value) == nil {
			out[o.Topic] = value
		}
	}
	return out, nil
}

func writeBookmarks[T any](ctx context.Context, admin *client.Client, group string, values map[string]T) error {
	var offsets []client.ImportedOffset
	for topic, value := range values {
		text, err := json.Marshal(value)
		if err != nil {
			return err
		}
		offsets = append(offsets, client.ImportedOffset{Topic: topic, Metadata: text})
	}
	for some := range slices.Chunk(offsets, offsetsPerRequest) {
		if err := admin.ImportOffsets(ctx, group, client.ImportedOffsets{Offsets: some}); err != nil {
			return fmt.Errorf("store the state of the import in group %s: %w", group, err)
		}
	}
	return nil
}

// forget deletes the bookmarks of topics that are open.
func (im *Import) forget(ctx context.Context, topics []string) {
	for _, group := range []string{settingsBookmarks, groupBookmarks} {
		for some := range slices.Chunk(topics, 100) {
			if err := im.o.Admin.DeleteOffsets(ctx, group, some...); err != nil && !isKind(err, tiers.GroupNotFound) {
				im.o.Warn("the offsets of group %s are no longer needed, but could not be deleted: %v", group, err)
			}
		}
	}
}

// watchGroups remembers the groups that use the topics now, if a look is due. The final step reports
// any errors.
func (im *Import) watchGroups(ctx context.Context, topics []*topic) {
	began := time.Now()
	if began.Before(im.watchAt) {
		return
	}
	if im.live && !im.skips("*") && len(topics) > 0 {
		now, _ := im.o.Source.groups(ctx, im.sources(), nil)
		_ = im.rememberGroups(ctx, topics, now)
	}
	im.watchAt = began.Add(max(refreshEvery, 10*time.Since(began))) // a source can have many groups
}

// keepWatchingGroups calls watchGroups during a round of copying, which can outlast a group. Until stop
// returns, its goroutine owns Import.watchAt and the topics' groups, and the set of topics must not change.
func (im *Import) keepWatchingGroups(ctx context.Context) (stop func()) {
	topics := im.healthy()
	copying, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for pause.For(copying, time.Until(im.watchAt)) {
			im.watchGroups(ctx, topics)
		}
	})
	return func() { cancel(); watcher.Wait() }
}

// rememberGroups stores the names of the groups, because some sources list a group only while it runs.
func (im *Import) rememberGroups(ctx context.Context, healthy []*topic, seen []group) error {
	if !im.live {
		return nil
	}
	for _, t := range im.topics {
		for _, g := range seen {
			if slices.Contains(g.topics, t.name) && !slices.Contains(t.groups, g.name) {
				t.groups, t.groupsStored = append(t.groups, g.name), time.Time{}
			}
		}
	}
	due := slices.DeleteFunc(slices.Clone(healthy), func(t *topic) bool {
		return len(t.groups) == 0 || t.target.ID == "" || time.Since(t.groupsStored) < renewEvery
	})
	if len(due) == 0 {
		return nil
	}
	stored, err := readBookmarks[[]string](ctx, im.o.Admin, groupBookmarks)
	if err != nil {
		return err
	}
	next := map[string][]string{}
	for _, t := range due {
		t.groups = slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.groups, stored[t.name]))))
		if next[t.name] = fitting(t.groups); len(next[t.name]) < len(t.groups) {
			im.o.Warn("%s has too many groups to remember; if the source lists only running groups, "+
				"name these with --group in the final step: %v", t.name, t.groups[len(next[t.name]):])
		}
	}
	if err := writeBookmarks(ctx, im.o.Admin, groupBookmarks, next); err != nil {
		return err
	}
	for _, t := range due {
		t.groupsStored = time.Now()
	}
	return nil
}

// fitting returns the first names, as many as a bookmark holds.
func fitting(names []string) []string {
	size := len("[")
	for i, name := range names {
		text, _ := json.Marshal(name) // a string cannot fail
		if size += len(text) + len(","); size > groups.MaxMetadata {
			return names[:i]
		}
	}
	return names
}

// expectedGroups returns the groups to ask for even if the source does not list them.
func (im *Import) expectedGroups() []string {
	names := slices.Clone(im.o.Groups)
	for _, t := range im.topics {
		names = append(names, t.groups...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func isKind(err error, kind tiers.Kind) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && p.Kind == kind.String()
}
