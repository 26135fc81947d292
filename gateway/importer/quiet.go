package importer

// The topics open only after the source's writers, transactions and group members are gone.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// remindEvery is the time after which a wait is reported again although nothing has changed.
	remindEvery = 30 * time.Second
	// uploadEvery limits the segments that a long wait adds to each partition.
	uploadEvery = 5 * time.Minute
	// maxShown limits the users of the source that a message lists.
	maxShown = 20
)

// observation is the state of the source at one time.
type observation struct {
	at      time.Time
	bounds  map[string][]bounds
	groups  []group
	skipped []string // the groups that Options.SkipGroups names
}

func (im *Import) observe(ctx context.Context) (o observation, err error) {
	o.at = time.Now()
	if !im.skips("*") && len(im.topics) > 0 {
		if o.groups, err = im.o.Source.groups(ctx, im.sources(), im.expectedGroups()); err != nil {
			return o, err
		}
		for _, g := range o.groups {
			if im.skips(g.name) {
				o.skipped = append(o.skipped, g.name)
			}
		}
		o.groups = slices.DeleteFunc(o.groups, func(g group) bool { return im.skips(g.name) })
		im.markActiveHere(ctx, o.groups)
		if i := slices.IndexFunc(o.groups, func(g group) bool { return g.err != nil }); i >= 0 {
			return o, o.groups[i].err
		}
	}
	o.bounds, err = im.readBounds(ctx) // after the groups, so that no offset is beyond the end
	return o, err
}

// use is a sign that the source is in use.
type use struct {
	who    string // stays the same while the client runs
	detail string
}

// awaitQuiet returns once the source has had no users and no changes for Options.Quiet. The time since
// the plan counts. Without Options.Wait, it fails instead of starting that time more than once.
func (im *Import) awaitQuiet(ctx context.Context) error {
	var w waitReport
	for first := true; im.live && len(im.topics) > 0; first = false {
		now, err := im.observe(ctx)
		if err != nil {
			return err
		}
		if err := im.rememberGroups(ctx, im.healthy(), now.groups); err != nil {
			return im.unlessOpened(ctx, err)
		}
		before := len(im.topics)
		if err := im.settle(ctx); err != nil {
			return err
		} else if len(im.topics) < before {
			return errAgain // the groups of the remaining topics may be idle
		}
		users, changed := users(im.topics, im.seen, now), changes(im.topics, im.seen, now)
		if !im.o.Wait && (len(users) > 0 || len(changed) > 0 && !first) {
			return errInUse(append(users, changed...))
		}
		began := now.at
		if len(changed) == 0 {
			now.at = im.seen.at
		}
		im.seen = now
		if len(users)+len(changed) == 0 && began.Sub(now.at) >= im.o.Quiet {
			break
		}
		took := time.Since(began)
		if im.o.Wait {
			w.report(im, users, changed)
		}
		im.startUploads(ctx)
		left := im.o.Quiet - time.Since(now.at)
		if im.o.Wait {
			err = im.copyMeanwhile(ctx, left, took)
		} else {
			pause.For(ctx, left)
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// startUploads rolls the partitions, so that the node uploads their records during the wait. A topic opens
// only after its last upload, and a partition can hold 64 MiB.
func (im *Import) startUploads(ctx context.Context) {
	if time.Since(im.uploaded) < uploadEvery {
		return
	}
	im.uploaded = time.Now()
	im.eachPartition(lightWorkers, func(p *partition) error {
		_ = im.o.Admin.Roll(ctx, p.tp.Topic, p.tp.Partition) // opening the topic rolls it too, and reports errors
		return nil
	})
}

// copyMeanwhile is one round of waiting. A source that is slow to observe is observed less often.
func (im *Import) copyMeanwhile(ctx context.Context, left, took time.Duration) error {
	if err := im.catchUp(ctx); err != nil {
		return err
	}
	im.waits++
	im.dropOpened(ctx)
	for _, t := range im.topics {
		t.failingSince = time.Time{}
	}
	delay := max(followEvery, took)
	if left > 0 {
		delay = min(delay, left)
	}
	pause.For(ctx, delay)
	return ctx.Err()
}

func errInUse(uses []use) error {
	var lines []string
	for _, u := range uses {
		lines = append(lines, u.detail)
	}
	return permanent("the topics were not opened, because they are still in use:\n  %s\n"+
		"stop these clients and run the command again with --wait, which opens the topics once they are gone",
		strings.Join(abridged(lines), "\n  "))
}

func abridged(lines []string) []string {
	if len(lines) <= maxShown {
		return lines
	}
	return append(lines[:maxShown], fmt.Sprintf("and %d more", len(lines)-maxShown))
}

// waitReport shows what Finish is waiting for, whenever that changes.
type waitReport struct {
	changed map[string]time.Time // when each client last changed the source
	text    string
	at      time.Time
}

func (w *waitReport) report(im *Import, users, changed []use) {
	if w.changed == nil {
		w.changed = map[string]time.Time{}
	}
	maps.DeleteFunc(w.changed, func(_ string, at time.Time) bool { return time.Since(at) > im.o.Quiet })
	for _, u := range changed {
		w.changed[u.who] = time.Now()
	}
	all := slices.Collect(maps.Keys(w.changed))
	for _, u := range users {
		all = append(all, u.who)
	}
	slices.Sort(all)
	text := strings.Join(abridged(slices.Compact(all)), ", ")
	if text == "" {
		text = "the end of the quiet period"
	}
	if text != w.text || time.Since(w.at) >= remindEvery {
		w.text, w.at = text, time.Now()
		im.o.Warn("waiting for %s", text)
	}
}

// users lists the active groups and open transactions.
func users(topics []*topic, was, o observation) (out []use) {
	for _, g := range o.groups {
		if g.activeHere {
			out = append(out, use{"the members of group " + g.name + " in Strandline", activeHereText(g.name)})
		}
		if g.active {
			out = append(out, use{"the members of group " + g.name, fmt.Sprintf("group %s has active members "+
				"(a closed Streams application stays a member until its session expires)", g.name)})
		} else if g.pending {
			out = append(out, use{
				"a transaction of group " + g.name, fmt.Sprintf("group %s has offsets in an open transaction", g.name),
			})
		}
	}
	for _, t := range topics {
		for i, b := range o.bounds[t.name] {
			if b.stable == b.end {
				continue
			}
			who := "the writers of topic " + t.name // the end was read after the last stable offset
			if old := was.bounds[t.name]; i < len(old) && old[i].stable == b.stable {
				who = "an open transaction in topic " + t.name
			}
			out = append(out,
				use{who, fmt.Sprintf("%s/%d has an open transaction or a writer at offset %d", t.name, i, b.stable)})
		}
	}
	return out
}

// changes lists the commits and writes between two observations.
func changes(topics []*topic, was, now observation) (out []use) {
	for _, g := range now.groups {
		i := slices.IndexFunc(was.groups, func(old group) bool { return old.name == g.name })
		if !g.active && (i < 0 || !maps.Equal(was.groups[i].offsets, g.offsets)) {
			out = append(out, use{
				"the commits of group " + g.name, fmt.Sprintf("group %s is committing offsets", g.name),
			})
		}
	}
	for _, t := range topics {
		for i, b := range now.bounds[t.name] {
			if old := was.bounds[t.name]; i >= len(old) || old[i].end != b.end {
				out = append(out, use{
					"the writers of topic " + t.name,
					fmt.Sprintf("%s/%d has a writer: its end moved to offset %d", t.name, i, b.end),
				})
			}
		}
	}
	return out
}
