package undo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/runner"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// idleDelay is how soon a restore is found if the call that announces it was lost.
	idleDelay = time.Minute
	// collectEvery is the interval at which each topic with trash costs a listing.
	collectEvery = 15 * time.Minute
)

// Run advances the deletions and restores, and deletes expired trash, until ctx ends. In a cluster, the controller
// calls it.
func (s *Service) Run(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	jobs.Go(func() {
		s.collect(ctx)
		pause.Every(ctx, collectEvery, s.collect)
	})
	jobs.Go(func() { s.finishDeletions(ctx) })
	s.runner.Run(ctx, runner.Kind{
		Name: "restores", List: s.listRestores, Poll: idleDelay,
		FirstRetry: 100 * time.Millisecond, LastRetry: 10 * time.Second, Log: s.o.Log,
	})
}

func (s *Service) listRestores(ctx context.Context, _ func(string) bool) (out []runner.Request, _ error) {
	topics, err := s.o.Bin.Topics(ctx)
	for _, t := range topics {
		for _, r := range t.Restores {
			if r.Ended == 0 {
				attempt := func(ctx context.Context) bool { return s.stepRestore(ctx, t.ID, r.At) }
				out = append(out, runner.Request{ID: r.Source, Attempt: attempt})
			}
		}
	}
	return out, err
}

func (s *Service) collect(ctx context.Context) {
	if topics, _ := s.o.Bin.Topics(ctx); len(topics) == 0 {
		return
	}
	views, err := s.views(ctx, "")
	for _, v := range views {
		err = cmp.Or(s.o.Bin.Collect(ctx, v), err)
	}
	if err != nil && ctx.Err() == nil {
		s.o.Log.Warn("deleting expired trash failed and will be retried", "retry_in", collectEvery, "err", err)
	}
}

// Relieve empties the trash, the oldest topic's first, whenever the disk that holds the bucket is nearly full.
func (s *Service) Relieve(ctx context.Context) {
	pause.Every(ctx, 2*time.Second, func(ctx context.Context) {
		if !s.deps.DiskLow() {
			return
		}
		all, err := s.read(ctx, "")
		if err != nil {
			return
		}
		if entries := slices.DeleteFunc(entriesOf(all), func(e *entry) bool { return e.Held }); len(entries) > 0 {
			s.o.Log.Warn("emptying a topic's trash early, because the disk that holds the bucket is nearly full",
				"topic", entries[0].Topic, "err", s.discard(ctx, entries[0].of))
		}
	})
}

// stepRestore makes one attempt, and stores its outcome or its obstacle.
func (s *Service) stepRestore(ctx context.Context, id tiers.TopicID, at int64) (ended bool) {
	err := s.attempt(ctx, id, at)
	if err == nil || lasting(err) {
		return s.end(ctx, id, at, err) == nil
	}
	if ctx.Err() == nil {
		_ = s.edit(ctx, id, at, func(r *trash.Restore) { r.Error = err.Error() }) // the next attempt tries again
	}
	return false
}

var (
	errCanceled = errors.New("the new topic was deleted")
	errPaused   = errors.New("all records were copied, but the topic is classic, because its uploads are paused: " +
		"set " + copyDisable + "=false, and run `strandline topic switch`")
)

// lasting reports whether another attempt would fail in the same way.
func lasting(err error) bool {
	kind := tiers.KindOf(err)
	return errors.Is(err, errCanceled) || errors.Is(err, errPaused) ||
		kind == tiers.CorruptMessage || kind == tiers.InvalidRecord
}

// edit changes a restore, unless it has ended.
func (s *Service) edit(ctx context.Context, id tiers.TopicID, at int64, change func(*trash.Restore)) error {
	return s.o.Bin.Edit(ctx, id, func(t *trash.Topic) {
		if r := t.Restore(at); r != nil && r.Ended == 0 {
			change(r)
		}
	})
}

// end stores the outcome of a restore, which releases its manifests.
func (s *Service) end(ctx context.Context, id tiers.TopicID, at int64, failure error) error {
	name := ""
	err := s.edit(ctx, id, at, func(r *trash.Restore) {
		name, r.Ended, r.Error = r.Name, s.o.Broker.Now().UnixMilli(), ""
		if failure != nil {
			r.Error = failure.Error()
		}
	})
	switch {
	case err != nil || name == "":
	case failure != nil:
		s.o.Log.Warn("restoring a topic from the trash failed", "topic", name, "err", failure)
	default:
		s.o.Log.Info("restored a topic from the trash", "topic", name)
	}
	return err
}

// attempt takes a restore from its stored state to its end.
func (s *Service) attempt(ctx context.Context, id tiers.TopicID, at int64) error {
	b := s.o.Broker
	source, err := s.o.Bin.Topic(ctx, id)
	r := source.Restore(at)
	if err != nil || r == nil || r.Ended != 0 {
		return err
	}
	if err := b.Refresh(ctx); err != nil {
		if missing := s.explainMissing(ctx, r); errors.Is(missing, errCanceled) { // a full bucket fails every refresh
			return missing
		}
		return err
	}
	t, _ := b.Catalog().Topic(r.Name)
	if broker.ImportOf(t).Source != r.Source {
		return s.explainMissing(ctx, r)
	}
	if err := s.edit(ctx, id, at, func(r *trash.Restore) { r.Created = true }); err != nil {
		return err
	}
	if broker.ImportOf(t).Running && r.CanceledBy != "" {
		canceled := fmt.Errorf("%w, because erase request %s covers its records; restore it again", errCanceled, r.CanceledBy)
		return cmp.Or(b.DeleteTopic(ctx, t.ID), canceled)
	}
	paused := s.deps.Settings.Config(t.Configs).Retention.CopyPaused // the other obstacles to a switch are outages
	if broker.ImportOf(t).Running {
		ends, err := s.copyAll(ctx, id, r, t)
		if err == nil {
			err = s.checkErasures(ctx, source)
		}
		if err == nil && r.Hold {
			err = s.enable(ctx, t, topicconfig.LegalHold)
		}
		if err != nil {
			return err
		}
		if r.Diskless && !paused {
			return b.OpenImportedObjectFirst(ctx, t.ID, ends)
		}
		if err := b.OpenImported(ctx, t.ID, ends); err != nil {
			return err
		}
	}
	switch {
	case !r.Diskless || topicconfig.Diskless(t.Configs):
		return nil
	case paused:
		return errPaused
	}
	return s.enable(ctx, t, control.DisklessEnable) // a controller of release 0.6.0 has opened the topic
}

// enable applies a setting that postpone has left out.
func (s *Service) enable(ctx context.Context, t control.Topic, setting string) error {
	ops := []broker.ConfigOp{{Name: setting, Op: broker.OpSet, Value: new("true")}}
	if err := s.o.Broker.AlterConfigs(ctx, t.Name, ops, false, false); err != nil {
		return fmt.Errorf("all records were copied, but %s is not set yet: %w", setting, err)
	}
	return nil
}

// explainMissing returns why the catalog lacks the topic of a restore.
func (s *Service) explainMissing(ctx context.Context, r *trash.Restore) error {
	topics, err := s.deps.Store.Topics(ctx)
	stored := slices.ContainsFunc(topics, func(t control.Topic) bool {
		return !t.Deleted() && broker.ImportOf(t).Source == r.Source
	})
	lapsed := s.o.Bin.Now().Sub(time.UnixMilli(max(r.At, r.Renewed))) > 2*maxBegin
	if err == nil && !stored && (r.Created || lapsed) {
		return errCanceled
	}
	return cmp.Or(err, errors.New("the new topic has not been created yet"))
}
