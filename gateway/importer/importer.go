package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// workers is how many partitions are copied at once. Each needs about three chunks of memory.
	workers = 4
	// lightWorkers is how many small requests run at once. They share writes to the bucket.
	lightWorkers = 16
	// followEvery is the time between two rounds that copy the source's new records.
	followEvery = 250 * time.Millisecond
	// patience is how long Finish retries without progress. It outlasts a restart of either side.
	patience = 2 * time.Minute
	// yieldFor is how long Follow leaves the copying to another run that got in its way.
	yieldFor = 10 * time.Second
)

// Options configures an import.
type Options struct {
	Admin         *client.Client
	Source        Source
	Topics        []string          // empty: all
	Configs       map[string]string // override the source's settings
	AdoptSettings bool              // use the settings in the metadata log of a log directory
	Replication   *int16            // nil: the node's default
	Groups        []string          // copied even if the source does not list them
	SkipGroups    []string          // neither checked nor copied; * stands for all
	Quiet         time.Duration     // how long the source must be unchanged before the topics open
	Wait          bool              // Finish waits for the source's clients to stop
	Warn          func(format string, args ...any)
	// Confirm asks whether to adopt settings that remove records. If it is nil, they are not adopted.
	Confirm func(question string) bool
}

// Import is one run of an import. Only Progress may be called concurrently with the other methods.
type Import struct {
	Plan Plan

	o         Options
	live      bool
	bucket    *Bucket       // the source, if it is one
	untiered  bool          // the node has no bucket; known only if the source is one
	origin    string        // see description
	patience  time.Duration // for one topic; 0 means forever
	seen      observation
	refreshed time.Time
	watchAt   time.Time                // of the next look for groups
	answers   map[string]bool          // of Confirm
	checks    map[string]client.Import // of readWanted, by the source's settings
	uploaded  time.Time                // when startUploads last ran
	waits     int64                    // how often Finish has waited for the source

	known   map[string]string // the identities of the source's topics that were planned
	topics  []*topic          // that are not open yet
	orphans []client.Topic    // named, but deleted in the source before the plan
	gone    []string          // deleted in the source since the plan
	closed  []string          // the copies that stay closed because the source has deleted their topics
	failed  []topicError
	opened  int
	late    error // records reached the source while their topics were being opened

	copiedGroups               []string
	copiedBytes, copiedRecords atomic.Int64
	remaining                  atomic.Pointer[func() int64]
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
	if t.target.ID == "" {
		t.target = begun.Topic // so that dropOpened recognizes it
	}
	if begun.Topic.Import == nil || t.target.ID != begun.Topic.ID {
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

// readBounds returns the bounds of the topics, and marks the topics that have none as failed.
func (im *Import) readBounds(ctx context.Context) (map[string][]bounds, error) {
	if len(im.topics) == 0 {
		return map[string][]bounds{}, nil
	}
	all, errs, err := im.o.Source.bounds(ctx, im.sources())
	for _, t := range im.topics {
		t.err = errs[t.name]
	}
	return all, err
}

// catchUp copies the records that the source has now.
func (im *Import) catchUp(ctx context.Context) error {
	if time.Since(im.refreshed) >= refreshEvery {
		if _, err := im.refresh(ctx); err != nil {
			return err
		}
	}
	asOf := time.Now()
	all, err := im.readBounds(ctx)
	if err != nil {
		return err
	}
	if im.bucket != nil { // its bounds change only after an error, and it has no quiet period
		im.seen.bounds = all
	}
	return im.copyUpTo(ctx, all, asOf)
}

func (im *Import) copyUpTo(ctx context.Context, all map[string][]bounds, asOf time.Time) error {
	ends := map[string][]atomic.Int64{}
	inParallel(im.healthy(), lightWorkers, func(t *topic) { t.err = im.prepare(ctx, t, len(all[t.name])) })
	for _, t := range im.healthy() {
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
	if err := im.storeOrigins(ctx); err != nil {
		return im.unlessOpened(ctx, err)
	}
	if err := im.rememberGroups(ctx, im.healthy(), im.seen.groups); err != nil { // they may stop during the copy
		return im.unlessOpened(ctx, err)
	}
	stop := im.keepWatchingGroups(ctx)
	im.eachPartition(workers, func(p *partition) error {
		return p.catchUp(ctx, all[p.tp.Topic][p.tp.Partition], asOf)
	})
	stop()
	for _, t := range im.healthy() {
		t.unchecked = false
	}
	im.storeSynced(ctx)
	if err := im.storeOrigins(ctx); err != nil { // of the topics that were unchecked
		return im.unlessOpened(ctx, err)
	}
	return im.settle(ctx)
}

// unlessOpened returns errAgain instead of err if another run has opened a topic meanwhile.
func (im *Import) unlessOpened(ctx context.Context, err error) error {
	before := im.opened
	im.dropOpened(ctx)
	if im.opened > before {
		return errAgain
	}
	return err
}

func inParallel[T any](items []T, limit int, f func(T)) {
	var tasks errgroup.Group
	tasks.SetLimit(limit)
	for _, item := range items {
		tasks.Go(func() error { f(item); return nil })
	}
	_ = tasks.Wait() // no task fails
}

// eachPartition calls f for several partitions at once, and stores the errors in their topics. Only a
// permanent error skips the topic's remaining partitions.
func (im *Import) eachPartition(limit int, f func(*partition) error) {
	var all []*partition
	for _, t := range im.healthy() {
		all = append(all, t.partitions...)
	}
	var mu sync.Mutex // guards topic.err
	hopeless := func(t *topic) bool { return t.err != nil && !transient(t.err) }
	inParallel(all, limit, func(p *partition) {
		mu.Lock()
		skip := hopeless(p.topic)
		mu.Unlock()
		if skip {
			return
		}
		err := f(p)
		mu.Lock()
		defer mu.Unlock()
		if err != nil && !hopeless(p.topic) {
			p.topic.err = err
		}
	})
}

// storeSynced tells a later run how recently the compacted topics had caught up. Each call changes
// the topic, so the stored time may lag by a tenth of delete.retention.ms.
func (im *Import) storeSynced(ctx context.Context) {
	for _, t := range im.healthy() {
		synced := slices.MinFunc(t.partitions, func(a, b *partition) int { return a.synced.Compare(b.synced) }).synced
		if t.tombstoneLife < 0 || synced.Sub(t.target.Import.Synced) < max(t.tombstoneLife/10, 10*time.Second) {
			continue
		}
		t.err = im.o.Admin.ChangeImport(ctx, t.name, client.ImportChange{TopicID: t.target.ID, Synced: &synced})
		if t.err == nil {
			t.target.Import.Synced = synced
		}
	}
}

// Progress returns what this run has copied, and how many offsets it still has to copy.
func (im *Import) Progress() (records, bytes, remaining int64) {
	if f := im.remaining.Load(); f != nil {
		remaining = (*f)()
	}
	return im.copiedRecords.Load(), im.copiedBytes.Load(), remaining
}

// Follow copies the source's records as they arrive, until ctx ends or no topic is left. It returns
// the errors of the topics that it gave up. Otherwise the result is nil once another run has opened them.
func (im *Import) Follow(ctx context.Context) error {
	for _, t := range im.orphans {
		im.gone = append(im.gone, t.Name)
	}
	var err error
	im.watchAt = time.Time{}
	for round := 1; err == nil && len(im.topics) > 0; round++ {
		err = im.retry(ctx, 0, func() error {
			err := im.catchUp(ctx)
			im.watchGroups(ctx, im.healthy())
			if isRace(err) {
				return im.yield(ctx)
			}
			return err
		})
		if round%8 == 0 {
			im.dropOpened(ctx)
		}
		if err == nil && len(im.topics) > 0 {
			pause.For(ctx, followEvery)
			err = ctx.Err()
		}
	}
	if ctx.Err() != nil {
		return cmp.Or(im.Failure(), ctx.Err())
	}
	return errors.Join(err, im.Failure())
}

// yield waits while another run, usually the final step, copies the same partitions.
func (im *Import) yield(ctx context.Context) error {
	for began := time.Now(); len(im.topics) > 0 && time.Since(began) < yieldFor; im.dropOpened(ctx) {
		if !pause.For(ctx, followEvery) {
			return ctx.Err()
		}
	}
	return nil
}

// retry repeats f after transient errors, until it has made no progress for a time. 0 means forever.
// The errors of single topics have their own limit, in settle.
func (im *Import) retry(ctx context.Context, limit time.Duration, f func() error) error {
	var warned string
	for since, retry := time.Now(), pause.Doubling(50*time.Millisecond, 5*time.Second); ; {
		before := im.copiedBytes.Load() + im.waits
		err := f()
		if im.copiedBytes.Load()+im.waits > before || errors.Is(err, errAgain) {
			since = time.Now()
			retry.Reset()
		}
		if err == nil || ctx.Err() != nil || !transient(err) {
			return err
		}
		delay := retry.Next()
		if _, ok := errors.AsType[topicError](err); ok {
			since, delay = time.Now(), min(delay, time.Second) // the other topics wait too
		}
		if limit > 0 && time.Since(since) > limit {
			return fmt.Errorf("%w; run the command again to resume", err)
		}
		if err.Error() != warned && !isRace(err) && !errors.Is(err, errAgain) {
			warned = err.Error()
			im.o.Warn("retrying: %v", err)
		}
		if !pause.For(ctx, delay) {
			return ctx.Err()
		}
	}
}
