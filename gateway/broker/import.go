package broker

// The node's side of `strandline import`, which reads the source and sends the batches. The progress
// of an import is the log end of each partition, so the only other state is two keys of
// Topic.Configs. Like settings, they reach the bucket before they take effect.

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
)

const opImport = "import"

// ImportState describes the import of a topic. It is zero for a topic that was not imported.
type ImportState struct {
	Source  string
	Running bool // the topic has not been opened yet
	// Synced is a time, on the importer's clock, up to which no deletion of a key can have been missed.
	Synced time.Time
}

// ImportOf returns the state of a topic's import.
func ImportOf(t control.Topic) ImportState {
	s := ImportState{Source: t.Configs[topicconfig.ImportSource], Running: topicconfig.Importing(t.Configs)}
	if s.Running {
		s.Synced = time.UnixMilli(topicconfig.IntegerOrZero(t.Configs[topicconfig.ImportSynced]))
	}
	return s
}

// Import is a request to begin the import of a topic.
type Import struct {
	CreateTopic                     // Configs override SourceConfigs, and must be valid
	Source        string            // identifies the source's topic
	SourceConfigs map[string]string // the source's effective settings, as far as they are known
	Synced        time.Time
}

// BeginImport creates a topic that accepts only imported batches, and returns it with the reason for
// each source setting that does not apply. If the topic was created for the same source, it only
// gains any missing partitions. Any other existing topic fails with TopicExists.
func (b *Broker) BeginImport(ctx context.Context, r Import) (_ control.Topic, skipped map[string]string, err error) {
	if r.Source == "" || len(r.Source) > 1024 {
		return control.Topic{}, nil, tiers.E(tiers.InvalidRequest, opImport, r.Name,
			"the source must have 1 to 1024 bytes")
	}
	if t, ok := b.Catalog().Topic(r.Name); ok {
		t, err = b.resumeImport(ctx, t, r)
		return t, nil, err
	}
	set, skipped := b.settings.Adopt(r.SourceConfigs)
	for name, value := range r.Configs {
		set[name] = value
		delete(skipped, name)
	}
	r.Configs = set
	t, err := b.CreateImported(ctx, r)
	if now, ok := b.Catalog().Topic(r.Name); ok && tiers.KindOf(err) == tiers.TopicExists {
		now, err = b.resumeImport(ctx, now, r) // another run was faster
		return now, nil, err
	}
	return t, skipped, err
}

// CreateImported is BeginImport for a new topic, which gets no settings but r.Configs.
func (b *Broker) CreateImported(ctx context.Context, r Import) (control.Topic, error) {
	t, errs := b.createTopics(ctx, []CreateTopic{r.CreateTopic}, map[string]string{
		topicconfig.ImportSource: r.Source, topicconfig.ImportSynced: strconv.FormatInt(r.Synced.UnixMilli(), 10),
	})
	return t[0], errs[0]
}

func (b *Broker) resumeImport(ctx context.Context, t control.Topic, r Import) (control.Topic, error) {
	switch state := ImportOf(t); {
	case state.Source != r.Source && state.Running:
		return t, tiers.E(tiers.TopicExists, opImport, t.Name,
			"the topic is being imported from %s, not from %s: resume that import, or delete the topic",
			state.Source, r.Source)
	case state.Source != r.Source:
		return t, tiers.E(tiers.TopicExists, opImport, t.Name, "the topic exists, and an import never overwrites one")
	case state.Running && int(r.Partitions) > len(t.Partitions):
		grown, err := b.AddPartitions(ctx, t.Name, r.Partitions, r.CheckOnly)
		if now, _ := b.Catalog().TopicByID(t.ID); err != nil && len(now.Partitions) >= int(r.Partitions) {
			return now, nil // another run was faster
		}
		return grown, err
	}
	return t, nil
}

// NoteImportSynced stores ImportState.Synced.
func (b *Broker) NoteImportSynced(ctx context.Context, id tiers.TopicID, synced time.Time) error {
	return b.changeImport(ctx, id, func(now *control.Topic) error {
		now.Configs[topicconfig.ImportSynced] = strconv.FormatInt(synced.UnixMilli(), 10)
		return nil
	})
}

// RestartImport purges a partition, unless its topic has been opened.
func (b *Broker) RestartImport(ctx context.Context, t control.Topic, h History) error {
	leader := b.LeaderOf(tiers.TopicPartition{Topic: t.Name, Partition: h.Partition})
	_, err := b.leaders.purge.Call(ctx, leader,
		purgeRequest{ID: t.ID, Topic: t.Name, Histories: []History{h}, Importing: true})
	return err
}

// OpenImported ends the import of a topic whose partitions have the given end offsets. It first
// uploads all records, because a rebuild must not restore an open topic without its last ones.
func (b *Broker) OpenImported(ctx context.Context, id tiers.TopicID, ends []tiers.Offset) error {
	t, err := b.flushImported(ctx, id, ends)
	if err != nil || !topicconfig.Importing(t.Configs) {
		return err
	}
	return b.changeImport(ctx, id, func(now *control.Topic) error { return endImport(t, now) })
}

// OpenImportedObjectFirst is OpenImported that begins the switch to object-first storage in the same transaction, so
// the topic takes no classic write. The bucket has all records by then, so the switch needs no offline replica.
func (b *Broker) OpenImportedObjectFirst(ctx context.Context, id tiers.TopicID, ends []tiers.Offset) error {
	t, err := b.flushImported(ctx, id, ends)
	if err != nil || !topicconfig.Importing(t.Configs) {
		return err
	}
	open := func(ctx context.Context, e *entry) error {
		if e.topic.ID != id {
			return errImportDeleted(id)
		}
		if !topicconfig.Importing(e.topic.Configs) {
			return nil
		}
		opened := e.topic.Clone()
		if err := endImport(t, &opened); err != nil {
			return err
		}
		enable := []ConfigOp{{Name: control.DisklessEnable, Value: new("true")}}
		configs, err := b.settings.Alter(opSwitch, opened, enable, false)
		if err == nil {
			err = b.switcher.checkSwitch(e, configs, SwitchOptions{AllowOfflineReplicas: true})
		}
		if err == nil {
			err = b.o.Format.Require(ctx, b.settings.LevelOf(configs))
		}
		if err != nil {
			return err
		}
		return b.switcher.beginSwitch(ctx, e.topic, configs)
	}
	return b.draining(ctx, t.Name, false, func() error { return b.switcher.changeSeal(ctx, t.Name, open) })
}

// endImport opens a topic, unless its partitions have changed since they were flushed.
func endImport(flushed control.Topic, now *control.Topic) error {
	if !slices.EqualFunc(flushed.Partitions, now.Partitions, func(a, b control.Partition) bool { return a.Gen == b.Gen }) {
		return tiers.E(tiers.Conflict, opImport, now.Name, "a partition was added or purged meanwhile")
	}
	delete(now.Configs, topicconfig.ImportSynced)
	return nil
}

// flushImported uploads the records of a topic that is being imported, and checks the ends of its partitions.
func (b *Broker) flushImported(ctx context.Context, id tiers.TopicID, ends []tiers.Offset) (control.Topic, error) {
	t, ok := b.Catalog().TopicByID(id)
	switch {
	case !ok:
		return t, errImportDeleted(id)
	case !topicconfig.Importing(t.Configs):
		return t, nil
	case len(ends) != len(t.Partitions):
		return t, tiers.E(tiers.InvalidRequest, opImport, t.Name,
			"the topic has %d partitions, but its source has %d", len(t.Partitions), len(ends))
	}
	var flushes errgroup.Group
	flushes.SetLimit(finalUploads)
	for i, tp := range PartitionsOf(t) {
		flushes.Go(func() error {
			end, err := b.leaders.flushImport.Call(ctx, b.LeaderOf(tp), tp)
			if err == nil && end != ends[i] {
				return tiers.E(tiers.Conflict, opImport, t.Name, "partition %d ends at offset %d instead of %d",
					i, end, ends[i])
			}
			return err
		})
	}
	return t, flushes.Wait()
}

// flushImport uploads a partition's records and returns its end offset.
func (b *Broker) flushImport(ctx context.Context, tp tiers.TopicPartition) (tiers.Offset, error) {
	o, err := b.Owner(tp.Topic, tp.Partition)
	if err != nil {
		return 0, err
	}
	end, err := o.Import(ctx, nil)
	if err != nil {
		return 0, err
	}
	return end, o.UploadDiskOnly(ctx)
}

// changeImport edits the state of a running import. It does nothing once the topic is open.
func (b *Broker) changeImport(ctx context.Context, id tiers.TopicID, edit func(*control.Topic) error) error {
	var t control.Topic
	err := b.updates.change(ctx, opImport, id.String(), func(c *Catalog) error {
		var ok bool
		if t, ok = c.TopicByID(id); !ok {
			return errImportDeleted(id)
		}
		if !topicconfig.Importing(t.Configs) {
			return errDone
		}
		t.Configs = maps.Clone(t.Configs)
		return edit(&t)
	}, func(ctx context.Context) error {
		_, err := b.o.Store.SetConfigs(ctx, b.updates.validated(), t.ID, t.Rev, t.Configs)
		return err
	})
	if errors.Is(err, errDone) {
		return nil
	}
	return err
}

func errImportDeleted(id tiers.TopicID) error {
	return tiers.E(tiers.UnknownTopicID, opImport, id.String(), "the topic was deleted during the import")
}
