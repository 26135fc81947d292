package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

const (
	// workers is how many partitions are copied at once. Each needs about three chunks of memory.
	workers = 4
	// followEvery is the time between two rounds that copy the source's new records.
	followEvery = 250 * time.Millisecond
	// patience is how long Finish retries without progress. It outlasts a restart of either side.
	patience = 2 * time.Minute
)

// Options configures an import.
type Options struct {
	Admin       *client.Client
	Source      Source
	Topics      []string          // empty: all
	Configs     map[string]string // override the source's settings
	Replication *int16            // nil: the node's default
	SkipGroups  []string          // neither checked nor copied; * stands for all
	Quiet       time.Duration     // how long the source must be unchanged before the topics open
	Warn        func(format string, args ...any)
}

// Plan describes what an import will do.
type Plan struct {
	Topics   []TopicPlan `json:"topics"`
	Groups   []string    `json:"groups"`   // whose offsets will be copied
	Problems []string    `json:"problems"` // reasons why the copy may be incomplete, which need confirmation
	Notes    []string    `json:"notes"`
}

// The values of TopicPlan.Action.
const (
	Create = "create"
	Resume = "resume"
	Done   = "done" // the topic was already imported and opened
)

// TopicPlan describes the import of one topic.
type TopicPlan struct {
	Name       string            `json:"name"`
	Action     string            `json:"action"`
	Partitions []Range           `json:"partitions"` // the source's offsets
	Configs    map[string]string `json:"configs"`
	Skipped    map[string]string `json:"skipped_configs,omitempty"` // with the reasons
}

// Range is the half-open range of offsets [Start, End).
type Range struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
}

// Import is one run of an import. Only Progress may be called concurrently with the other methods.
type Import struct {
	Plan Plan

	o      Options
	live   bool
	topics []*topic // that are not open yet
	seen   observation

	copiedBytes, copiedRecords atomic.Int64
	remaining                  atomic.Pointer[func() int64]
}

type topic struct {
	sourceTopic
	tombstoneLife time.Duration // delete.retention.ms; negative unless the source compacts the topic
	target        client.Topic
	partitions    []*partition
	ends          []atomic.Int64 // of the partitions, for Progress
}

// New reads the source and plans the import. It changes nothing.
func New(ctx context.Context, o Options) (*Import, error) {
	d, err := o.Source.describe(ctx, o.Topics)
	if err != nil {
		return nil, err
	}
	if len(d.topics) == 0 {
		return nil, errors.New("the source has no topics")
	}
	im := &Import{o: o, live: d.live}
	im.Plan = Plan{
		Groups: []string{}, Problems: append([]string{}, d.problems...),
		Notes: append([]string{}, d.notes...),
	}
	err = im.retry(ctx, patience, func() (err error) { // a partition or group may be changing its leader
		im.seen, err = im.observe(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, g := range im.seen.groups {
		im.Plan.Groups = append(im.Plan.Groups, g.name)
	}
	for _, s := range d.topics {
		t := &topic{sourceTopic: s, tombstoneLife: -1}
		if ms, err := strconv.ParseInt(s.configs["delete.retention.ms"], 10, 64); err == nil && s.compacted() {
			t.tombstoneLife = time.Duration(min(ms, 1<<43)) * time.Millisecond
		}
		planned, err := im.begin(ctx, t, len(im.seen.bounds[s.name]), true)
		if err != nil {
			return nil, err
		}
		plan := TopicPlan{Name: s.name, Action: Resume, Configs: planned.Topic.Configs, Skipped: planned.Skipped}
		for _, b := range im.seen.bounds[s.name] {
			plan.Partitions = append(plan.Partitions, Range{int64(b.start), int64(b.stable)})
		}
		if planned.Topic.Import == nil {
			plan.Action = Done
		} else if im.topics = append(im.topics, t); planned.Topic.ID == "" {
			plan.Action = Create
		}
		im.Plan.Topics = append(im.Plan.Topics, plan)
	}
	if len(im.topics) == 0 {
		return nil, errors.New("nothing to do: the topics were already imported and opened, " +
			"and an import never overwrites a topic")
	}
	return im, nil
}

func (im *Import) begin(ctx context.Context, t *topic, partitions int, checkOnly bool) (client.Import, error) {
	return im.o.Admin.BeginImport(ctx, client.NewImport{
		Topic: client.NewTopic{
			Name: t.name, Partitions: new(int32(partitions)), Replication: im.o.Replication,
			Configs: im.o.Configs, CheckOnly: checkOnly,
		},
		Source: t.identity, SourceConfigs: t.configs, Synced: time.Now(),
	})
}

// prepare creates a topic, or adds the partitions that the source has gained.
func (im *Import) prepare(ctx context.Context, t *topic, partitions int) error {
	if partitions == len(t.partitions) {
		return nil
	}
	if partitions < len(t.partitions) { // a broker's metadata can lag
		return fmt.Errorf("the source reports only %d partitions of topic %s", partitions, t.name)
	}
	begun, err := im.begin(ctx, t, partitions, false)
	if err != nil {
		return err
	}
	if begun.Topic.Import == nil || t.target.ID != "" && t.target.ID != begun.Topic.ID {
		return permanent("topic %s was opened or recreated during the import", t.name)
	}
	t.target, t.ends = begun.Topic, make([]atomic.Int64, partitions)
	for i := range int32(partitions) {
		if int(i) == len(t.partitions) {
			tp := tiers.TopicPartition{Topic: t.name, Partition: i}
			t.partitions = append(t.partitions,
				&partition{Import: im, topic: t, tp: tp, synced: begun.Topic.Import.Synced})
		}
		t.ends[i].Store(t.partitions[i].at.End)
	}
	return nil
}

// catchUp copies the records that the source has now.
func (im *Import) catchUp(ctx context.Context) error {
	asOf := time.Now()
	all, err := im.o.Source.bounds(ctx)
	if err != nil {
		return err
	}
	return im.copyUpTo(ctx, all, asOf)
}

func (im *Import) copyUpTo(ctx context.Context, all map[string][]bounds, asOf time.Time) error {
	ends := map[string][]atomic.Int64{}
	for _, t := range im.topics {
		if err := im.prepare(ctx, t, len(all[t.name])); err != nil {
			return err
		}
		ends[t.name] = t.ends
	}
	im.remaining.Store(new(func() (n int64) {
		for name, copied := range ends {
			for i, b := range all[name] {
				n += max(int64(b.stable)-max(copied[i].Load(), int64(b.start)), 0)
			}
		}
		return n
	}))
	err := im.eachPartition(ctx, func(ctx context.Context, p *partition) error {
		return p.catchUp(ctx, all[p.tp.Topic][p.tp.Partition], asOf)
	})
	if err != nil {
		return err
	}
	return im.storeSynced(ctx)
}

// eachPartition calls f for several partitions at once. A transient error does not stop the others.
func (im *Import) eachPartition(ctx context.Context, f func(context.Context, *partition) error) error {
	var retriable atomic.Pointer[error]
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.SetLimit(workers)
	for _, t := range im.topics {
		for _, p := range t.partitions {
			tasks.Go(func() error {
				err := f(ctx, p)
				if err == nil || !transient(err) {
					return err
				}
				retriable.CompareAndSwap(nil, &err)
				return nil
			})
		}
	}
	if err := tasks.Wait(); err != nil || retriable.Load() == nil {
		return err
	}
	return *retriable.Load()
}

// storeSynced tells a later run how recently the compacted topics had caught up. Each call changes
// the topic, so the stored time may lag by a tenth of delete.retention.ms.
func (im *Import) storeSynced(ctx context.Context) error {
	for _, t := range im.topics {
		synced := slices.MinFunc(t.partitions, func(a, b *partition) int { return a.synced.Compare(b.synced) }).synced
		if t.tombstoneLife < 0 || synced.Sub(t.target.Import.Synced) < max(t.tombstoneLife/10, 10*time.Second) {
			continue
		}
		if err := im.o.Admin.ChangeImport(ctx, t.name,
			client.ImportChange{TopicID: t.target.ID, Synced: &synced}); err != nil {
			return err
		}
		t.target.Import.Synced = synced
	}
	return nil
}

// Progress returns what this run has copied, and how many offsets it still has to copy.
func (im *Import) Progress() (records, bytes, remaining int64) {
	if f := im.remaining.Load(); f != nil {
		remaining = (*f)()
	}
	return im.copiedRecords.Load(), im.copiedBytes.Load(), remaining
}

// Follow copies the source's records as they arrive. It returns when ctx ends, after a permanent
// error, or with nil once another run has opened all topics.
func (im *Import) Follow(ctx context.Context) error {
	for round := 1; len(im.topics) > 0; round++ {
		err := im.retry(ctx, 0, func() error { return im.catchUp(ctx) })
		if err != nil || round%8 == 0 {
			if im.dropOpened(ctx) {
				continue
			}
		}
		if err != nil {
			return err
		}
		if err := pause(ctx, followEvery); err != nil {
			return err
		}
	}
	return nil
}

// dropOpened forgets the topics that are open, and reports whether there were any.
func (im *Import) dropOpened(ctx context.Context) bool {
	listed, _ := im.o.Admin.Topics(ctx) // a later call tries again
	before := len(im.topics)
	im.topics = slices.DeleteFunc(im.topics, func(t *topic) bool {
		return slices.ContainsFunc(listed, func(l client.Topic) bool { return l.ID == t.target.ID && l.Import == nil })
	})
	return len(im.topics) < before
}

// retry repeats f after transient errors, until it has made no progress for a time. 0 means forever.
func (im *Import) retry(ctx context.Context, limit time.Duration, f func() error) error {
	var warned string
	for since, delay := time.Now(), 50*time.Millisecond; ; delay = min(2*delay, 5*time.Second) {
		before := im.copiedBytes.Load()
		err := f()
		if im.copiedBytes.Load() > before {
			since, delay = time.Now(), 50*time.Millisecond
		}
		if err == nil || ctx.Err() != nil || !transient(err) {
			return err
		}
		if limit > 0 && time.Since(since) > limit {
			return fmt.Errorf("%w; run the command again to resume", err)
		}
		if err.Error() != warned {
			warned = err.Error()
			im.o.Warn("retrying: %v", err)
		}
		if err := pause(ctx, delay); err != nil {
			return err
		}
	}
}
