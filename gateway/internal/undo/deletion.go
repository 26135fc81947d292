package undo

// The upload that follows a deletion (TRASH-6). The topic's mark is all the state there is, so a single node or the
// controller resumes it after any failure.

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
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	deletionsAtOnce = 16
	// patience is how long a deletion waits for a partition whose records cannot be uploaded although the bucket works.
	// It outlasts a restart, and Kafka's default limit on the timeout of a transaction.
	patience = 15 * time.Minute
)

// finishDeletions uploads and removes the deleted topics until ctx ends.
func (s *Service) finishDeletions(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	var running sync.Map
	turns := make(chan struct{}, deletionsAtOnce)
	for {
		changed := s.o.Broker.OwnersChanged()
		for _, t := range s.o.Broker.Catalog().WithDeleted().Topics() {
			if !t.Deleted() {
				continue
			}
			if _, known := running.LoadOrStore(t.ID, true); !known {
				jobs.Go(func() {
					defer running.Delete(t.ID)
					s.newDeletion(t).run(ctx, turns)
				})
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// deletion is the upload of one deleted topic.
type deletion struct {
	removal

	at       int64               // of its manifests, once it has begun to store them
	ready    bool                // all of them are stored
	waiting  map[int32]time.Time // since when each incomplete partition has been so, with a working bucket
	obstacle string              // as last stored
}

func (s *Service) newDeletion(t control.Topic) *deletion {
	what := broker.Removal{Topic: t, Cause: trash.Deleted, Below: logEnd}
	for _, p := range t.Partitions {
		what.Histories = append(what.Histories, broker.History{Partition: p.Index, Gen: p.Gen})
	}
	keep := time.Duration(t.Deletion().KeepMs) * time.Millisecond
	return &deletion{removal: removal{Service: s, Removal: what, keep: keep}}
}

func (d *deletion) run(ctx context.Context, turns chan struct{}) {
	for retry := pause.Doubling(50*time.Millisecond, 5*time.Second); ; {
		turns <- struct{}{}
		err := d.attempt(ctx)
		<-turns
		if err == nil || ctx.Err() != nil {
			return
		}
		if tiers.KindOf(err) == tiers.RemoteUnavailable { // that can also be why a partition is offline
			d.waiting = nil
		}
		d.report(ctx, remote.Brief(err).Error())
		if !retry.Wait(ctx) {
			return
		}
	}
}

func (d *deletion) report(ctx context.Context, obstacle string) {
	if obstacle == d.obstacle {
		return
	}
	if d.obstacle == "" {
		d.o.Log.Warn("the upload of a deleted topic is delayed", "topic", d.Topic.Deletion().Name, "err", obstacle)
	}
	if err := d.o.Bin.Edit(ctx, d.Topic.ID, func(t *trash.Topic) { t.Obstacle = obstacle }); err == nil {
		d.obstacle = obstacle
	}
}

func (d *deletion) attempt(ctx context.Context) error {
	v, err := d.view(ctx)
	switch {
	case err != nil || v.Pending == nil:
		return err
	case d.ready:
	case v.Expired(*v.Pending):
		d.o.Log.Warn("the trash of a deleted topic has expired or was emptied before its upload finished", "topic", v.Name)
	default:
		if err := d.upload(ctx); err != nil {
			return err
		}
		d.ready = true
	}
	return d.deleteRow(ctx)
}

// deleteRow blocks all other changes of topics while it waits for the bucket, including those that would free space
// there. So only one deletion waits, and not for long.
func (d *deletion) deleteRow(ctx context.Context) error {
	if err := d.finishing.Take(ctx); err != nil {
		return err
	}
	defer d.finishing.Release()
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	return d.o.Broker.FinishDeletion(ctx, d.Topic.ID)
}

func (d *deletion) view(ctx context.Context) (*trash.View, error) {
	t, err := d.o.Bin.Topic(ctx, d.Topic.ID)
	if err == nil && t.ID.IsZero() { // a rebuild has used a snapshot from before the deletion
		t.ID = d.Topic.ID
		_, err = d.o.Bin.Begin(ctx, d.Topic)
	}
	return d.o.Bin.View(t), err
}

func (d *deletion) upload(ctx context.Context) error {
	if m := d.o.Broker.Cluster(); m != nil { // a node acknowledges records until it has the mark
		if err := m.AwaitApplied(ctx, cluster.Progress{Topics: d.Topic.Rev}); err != nil {
			return err
		}
	}
	all, err := d.captureAll(ctx, captureCall{Settle: time.Now().Add(settleFor)})
	if err == nil {
		err = d.checkComplete(ctx, all)
	}
	if err != nil || !used(all) {
		return err
	}
	if d.at == 0 {
		at, err := d.o.Bin.Begin(ctx, d.Topic)
		if err != nil {
			return err
		}
		d.at = at
	}
	// Emptying covers only the manifests that have their At by then.
	if v, err := d.view(ctx); err != nil || v.Pending == nil || v.Pending.At <= v.Emptied {
		return err
	}
	return d.store(ctx, all, d.at)
}

// checkComplete returns an error while a partition is worth waiting for. Under a legal hold, it always is.
func (d *deletion) checkComplete(ctx context.Context, all []uploaded) error {
	now, before := d.o.Bin.Now(), d.waiting
	d.waiting = map[int32]time.Time{}
	all = slices.DeleteFunc(slices.Clone(all), func(u uploaded) bool { return u.obstacle == "" })
	if len(all) == 0 {
		return nil
	}
	for _, u := range all {
		d.waiting[u.Partition.Index] = cmp.Or(before[u.Partition.Index], now)
	}
	last := slices.MaxFunc(all, func(a, b uploaded) int {
		return d.waiting[a.Partition.Index].Compare(d.waiting[b.Partition.Index])
	})
	if _, err := d.o.Bin.RangesOf(ctx, last.Partition); err != nil { // detects an outage of the bucket
		return err
	}
	v, err := d.view(ctx)
	text := fmt.Sprintf("partition %d: %s", last.Partition.Index, last.obstacle)
	switch until := d.waiting[last.Partition.Index].Add(patience); {
	case err != nil:
		return err
	case v.Held:
		return errors.New(text + "; the upload waits for as long as the legal hold lasts")
	case now.Before(until):
		return fmt.Errorf("%s; the upload waits until %s, and then leaves a gap", text, until.UTC().Format(time.RFC3339))
	}
	return nil
}

// dropPending deletes a topic whose upload has not finished. Like all emptying, it works on a full bucket.
func (s *Service) dropPending(ctx context.Context, v *trash.View) error {
	if v.Pending == nil {
		return nil
	}
	if err := s.o.Bin.DiscardAll(ctx, *v.Pending); err != nil {
		return err
	}
	_, err := s.o.Broker.DeleteTopicToFreeSpace(ctx, v.ID)
	return err
}

// awaitUploads waits for the deleted topics of a name, or for the one that has an entry.
func (s *Service) awaitUploads(ctx context.Context, name, entry string) error {
	for _, t := range s.o.Broker.Catalog().WithDeleted().Topics() {
		if t.Deleted() && t.Deletion().Name == name && (entry == "" || hasEntry(t.ID, entry)) {
			if err := s.o.Bin.AwaitUpload(ctx, t.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// Warnings lists problems that do not affect readiness. A nil Service has none.
func (s *Service) Warnings() []string {
	if s == nil {
		return nil
	}
	return s.o.Bin.Warnings()
}
