package importer

// A topic gets the source's settings when it is created, and their changes in the final step.

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// readWanted asks the node which overrides the source's settings amount to. The node answers that only
// for a new topic, so the request is a dry run under an unused name.
func (im *Import) readWanted(ctx context.Context, t *topic) error {
	if t.wanted != nil {
		return nil
	}
	key := fmt.Sprintf("%q", t.configs) // most topics have the same settings
	planned, ok := im.checks[key]
	if !ok {
		var err error
		planned, err = im.o.Admin.BeginImport(ctx, client.NewImport{
			Topic: client.NewTopic{
				Name: "import-check-" + rand.Text(), Partitions: new(int32(1)), Replication: new(int16(1)),
				CheckOnly: true,
			},
			Source: t.identity, SourceConfigs: t.configs, Synced: time.Now(),
		})
		if err != nil {
			return fmt.Errorf("check the source's settings of topic %s: %w", t.name, err)
		}
		im.checks[key] = planned
	}
	t.wanted, t.skipped = maps.Clone(planned.Topic.Configs), maps.Clone(planned.Skipped)
	maps.DeleteFunc(t.skipped, func(name, _ string) bool { _, set := im.o.Configs[name]; return set })
	return nil
}

// storeOrigins applies --set to the topics that already existed, and stores their bookmarks.
func (im *Import) storeOrigins(ctx context.Context) error {
	due := slices.DeleteFunc(im.healthy(), func(t *topic) bool {
		return t.unchecked || time.Since(t.originsStored) < renewEvery
	})
	if len(due) == 0 {
		return nil
	}
	here, err := im.readTarget(ctx)
	if err != nil {
		return err
	}
	next := map[string]*origins{}
	for _, t := range due {
		if t.err = here.check(t); t.err != nil {
			continue
		}
		if next[t.name], t.err = im.originsOf(ctx, t, here.settings[t.name]); t.err != nil {
			delete(next, t.name)
		}
	}
	if err := writeBookmarks(ctx, im.o.Admin, settingsBookmarks, next); err != nil {
		return err
	}
	for _, t := range due {
		if t.err == nil {
			t.originsStored = time.Now()
		}
	}
	return nil
}

func (im *Import) originsOf(ctx context.Context, t *topic, stored *origins) (*origins, error) {
	if stored == nil && t.fresh {
		stored = &origins{Adopted: map[string]string{}}
		for name := range t.target.Configs {
			stored.record(name, t.target.Configs)
		}
	} else if stored == nil {
		if err := im.readWanted(ctx, t); err != nil {
			return nil, err
		}
		stored = new(merge(t.target.Configs, nil, nil, t).origins)
	}
	stored.pin(im.o.Configs)
	changes := map[string]*string{}
	for name, value := range im.o.Configs {
		if now, ok := t.target.Configs[name]; !t.fresh && t.originsStored.IsZero() && (!ok || now != value) {
			changes[name] = &value
		}
	}
	if len(changes) == 0 {
		return stored, nil
	}
	return stored, im.o.Admin.AlterConfigs(ctx, t.name, changes)
}

// adoptSettings gives the topics the settings that the source has now.
func (im *Import) adoptSettings(ctx context.Context) error {
	here, err := im.readTarget(ctx)
	if err != nil {
		return err
	}
	next, asked := map[string]*origins{}, len(im.answers)
	for _, t := range im.healthy() {
		if t.err = cmp.Or(here.check(t), im.readWanted(ctx, t)); t.err == nil {
			m := merge(here.topics[t.name].Configs, here.settings[t.name], im.o.Configs, t)
			if t.err = im.adopt(ctx, t, m); t.err == nil && len(m.changes) > 0 {
				next[t.name] = m.applied()
			}
		}
	}
	if err := writeBookmarks(ctx, im.o.Admin, settingsBookmarks, next); err != nil {
		return err
	}
	if err := im.settle(ctx); err != nil || len(im.answers) == asked {
		return err
	}
	return errAgain // the source may have changed while the question was open
}

func (im *Import) adopt(ctx context.Context, t *topic, m merged) error {
	if err := im.protect(ctx, t, m); err != nil {
		return err
	}
	if len(m.changes) > 0 {
		if err := im.o.Admin.AlterConfigs(ctx, t.name, m.changes); err != nil {
			return fmt.Errorf("change the settings of topic %s: %w", t.name, err)
		}
	}
	for _, text := range m.describe() {
		t.warnOnce(im, "%s: %s", t.name, text)
	}
	return nil
}

// protect replaces the adopted settings that would remove records, unless they are confirmed.
func (im *Import) protect(ctx context.Context, t *topic, m merged) error {
	next, adopts := m.result(), func(name string) bool { _, ok := m.changes[name]; return ok && !m.local(name) }
	var risks []string
	var remedies []func()
	for _, name := range []string{retentionMs, retentionBytes} {
		if !adopts(name) && !adopts(cleanupPolicy) || !stricter(next.limit(name), m.here.limit(name)) {
			continue
		}
		if exceeded, err := im.exceeds(ctx, t, name, next.limit(name)); err != nil {
			return err
		} else if exceeded {
			risks = append(risks, fmt.Sprintf("%s=%s with %s=%s", name, next[name], cleanupPolicy, next[cleanupPolicy]))
			remedies = append(remedies, func() { m.keepLimit(name) })
		}
	}
	if next.compacts() && (adopts(cleanupPolicy) || adopts("delete.retention.ms") || adopts("min.compaction.lag.ms")) {
		preview, err := im.o.Admin.PreviewConfigs(ctx, t.name, m.changes)
		if err != nil {
			return err
		}
		if len(preview.Compaction) > 0 {
			risks, remedies = append(risks, "compaction"), append(remedies, m.keepCompaction)
		}
	}
	if len(risks) == 0 {
		return nil
	}
	question := fmt.Sprintf("%s: the source's settings have changed, and %s would remove records",
		t.name, strings.Join(risks, " and "))
	if _, asked := im.answers[question]; !asked && im.o.Confirm != nil {
		im.answers[question] = im.o.Confirm(question)
	}
	if !im.answers[question] {
		t.warnOnce(im, "warning: %s, so the topic keeps safer ones; `strandline topic config` changes them", question)
		for _, remedy := range remedies {
			remedy()
		}
	}
	return ctx.Err()
}

// exceeds reports whether a partition of the copy is beyond a limit of retention.ms or retention.bytes.
func (im *Import) exceeds(ctx context.Context, t *topic, name string, limit int64) (bool, error) {
	if name == retentionMs {
		return im.hasExpired(ctx, t.name, im.seen.bounds[t.name], limit)
	}
	detail, err := im.o.Admin.Topic(ctx, t.name)
	return slices.ContainsFunc(detail.Detail, func(p client.Partition) bool {
		return p.Reason != "" || p.LocalBytes+p.RemoteBytes > limit
	}), err
}

var errEnough = errors.New("the visitor has seen enough")

// hasExpired reports whether the first batch of a source partition is older than ms.
func (im *Import) hasExpired(ctx context.Context, topic string, all []bounds, ms int64) (expired bool, _ error) {
	decoder := batch.NewDecoder(math.MaxInt32)
	for i, b := range all {
		tp := tiers.TopicPartition{Topic: topic, Partition: int32(i)}
		err := im.o.Source.read(ctx, tp, b.sampled(), b.start, b.stable, func(b batch.Batch, committed bool) error {
			if !committed || b.Count == 0 {
				return nil
			}
			newest := correct(decoder, b).MaxTimestamp
			expired = newest >= 0 && time.Now().UnixMilli()-newest > ms
			return errEnough
		})
		if expired {
			return true, nil
		}
		if err != nil && !errors.Is(err, errEnough) {
			return false, err
		}
	}
	return false, nil
}

// expiryNotes describes the topics from which retention can remove records as soon as they open.
func (im *Import) expiryNotes(ctx context.Context, topics []*topic, all map[string][]bounds) (notes []string) {
	const remedy = "so retention can remove them as soon as the topic opens; --set %s=-1 keeps them"
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // the oldest records may be in remote storage
	defer cancel()
	var mu sync.Mutex
	inParallel(topics, lightWorkers, func(t *topic) {
		var found []string
		if ms := t.planned.limit(retentionMs); ms >= 0 {
			if expired, err := im.hasExpired(ctx, t.name, all[t.name], ms); expired || err != nil {
				verb := "has"
				if err != nil { // the copy reports it, unless the source was only slow
					verb = "may have"
				}
				found = append(found, fmt.Sprintf("%s %s records older than %s=%d, "+remedy,
					t.name, verb, retentionMs, ms, retentionMs))
			}
		}
		if n := t.planned.limit(retentionBytes); stricter(n, settings(t.configs).limit(retentionBytes)) ||
			n >= 0 && slices.ContainsFunc(all[t.name], func(b bounds) bool { return b.bytes > n }) {
			found = append(found, fmt.Sprintf("%s may have records beyond %s=%d, "+remedy,
				t.name, retentionBytes, n, retentionBytes))
		}
		mu.Lock()
		defer mu.Unlock()
		notes = append(notes, found...)
	})
	slices.Sort(notes)
	return notes
}
