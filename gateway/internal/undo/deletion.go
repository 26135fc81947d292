package undo

// The upload that follows a deletion (TRASH-6). The topic's mark is all the state there is, so a single node or the
// controller resumes it after any failure.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/runner"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	deletionsAtOnce = 16
	// patience is how long a deletion waits for a partition whose records cannot be uploaded although the bucket works.
	// It outlasts a restart, and Kafka's default limit on the timeout of a transaction.
	patience = 15 * time.Minute
	// minPatience applies once a restore has accepted the loss.
	minPatience = time.Duration(broker.ThroughFailover)
)

// finishDeletions uploads and removes the deleted topics until ctx ends.
func (s *Service) finishDeletions(ctx context.Context) {
	turns := make(chan struct{}, deletionsAtOnce)
	list := func(_ context.Context, running func(string) bool) (out []runner.Request, _ error) {
		for _, t := range s.o.Broker.Catalog().WithDeleted().Topics() {
			if t.Deleted() && !running(t.ID.Hex()) {
				d := s.newDeletion(t)
				attempt := func(ctx context.Context) bool { return d.step(ctx, turns) }
				out = append(out, runner.Request{ID: t.ID.Hex(), Attempt: attempt})
			}
		}
		return out, nil
	}
	// The mark reaches the controller with its catalog, so a deletion needs no announcement.
	new(runner.Runner).Run(ctx, runner.Kind{
		Name: "deletions", List: list, Changed: s.o.Broker.OwnersChanged, Poll: idleDelay,
		FirstRetry: 50 * time.Millisecond, LastRetry: 5 * time.Second, Log: s.o.Log,
	})
}

// deletion is the upload of one deleted topic.
type deletion struct {
	removal

	at      int64                  // of its manifests, once it has begun to store them
	ready   bool                   // all of them are stored
	ends    map[int32]tiers.Offset // of the partitions that were completely uploaded
	waiting map[int32]time.Time    // since when each incomplete partition has been so, with a working bucket
}

func (s *Service) newDeletion(t control.Topic) *deletion {
	what := broker.Removal{Topic: t, Cause: trash.Deleted, Below: logEnd}
	for _, p := range t.Partitions {
		what.Histories = append(what.Histories, broker.History{Partition: p.Index, Gen: p.Gen})
	}
	keep := time.Duration(t.Deletion().KeepMs) * time.Millisecond
	return &deletion{Service: s, Removal: what, keep: keep, ends: map[int32]tiers.Offset{}}
}

// step makes one attempt, and stores its obstacle.
func (d *deletion) step(ctx context.Context, turns chan struct{}) (ended bool) {
	turns <- struct{}{}
	err := d.attempt(ctx)
	<-turns
	if err == nil || ctx.Err() != nil {
		return err == nil
	}
	if tiers.KindOf(err) == tiers.RemoteUnavailable { // that can also be why a partition is offline
		d.waiting = nil
	}
	d.report(ctx, remote.Brief(err).Error())
	return false
}

func (d *deletion) report(ctx context.Context, obstacle string) {
	stored, err := d.o.Bin.Topic(ctx, d.Topic.ID)
	if err != nil || stored.Obstacle == obstacle {
		return
	}
	if stored.Obstacle == "" {
		d.o.Log.Warn("the upload of a deleted topic is delayed", "topic", d.Topic.Deletion().Name, "err", obstacle)
	}
	_ = d.o.Bin.Edit(ctx, d.Topic.ID, func(t *trash.Topic) { t.Obstacle = obstacle }) // the next attempt tries again
}

func (d *deletion) attempt(ctx context.Context) error {
	v, err := d.view(ctx)
	if err == nil && v.Pending != nil && v.Expired(*v.Pending) {
		err = d.o.Bin.ReadHold(ctx, v)
	}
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
	all, err := d.captureSettled(ctx)
	if err == nil {
		d.rememberEnds(all)
		err = d.checkComplete(ctx, all)
	}
	for i, p := range d.Topic.Partitions {
		all[i].Leaderless = all[i].Leaderless || d.Topic.Deletion().Rebuilt && !p.Seal.Sealed()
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

// rememberEnds keeps a partition complete if it goes offline after its upload.
func (d *deletion) rememberEnds(all []uploaded) {
	for i, u := range all {
		if end, known := d.ends[u.Partition.Index]; u.Leaderless && known && u.To == end {
			all[i].Leaderless, all[i].obstacle = false, ""
		} else if !u.Leaderless && u.obstacle == "" {
			d.ends[u.Partition.Index] = u.To
		}
	}
}

// checkComplete returns an error while a partition is worth waiting for.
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
	if err != nil || v.Pending == nil {
		return err
	}
	if err := d.o.Bin.ReadHold(ctx, v); err != nil {
		return err
	}
	since, wait := d.waiting[last.Partition.Index], patience
	if !v.Suspended { // the other records must become restorable before they expire
		wait = min(wait, v.Deadline(*v.Pending).Sub(since)/2)
	}
	const format = "partition %d: %s; the upload waits until %s, or until a restore with --accept-loss gives up its " +
		"newest records"
	switch until := since.Add(wait); {
	case now.UnixMilli() < v.HurryUntil && now.Sub(since) >= minPatience:
	case v.Held:
		return fmt.Errorf(format, last.Partition.Index, last.obstacle, "the legal hold ends")
	case now.Before(until):
		return fmt.Errorf(format, last.Partition.Index, last.obstacle, until.UTC().Format(time.RFC3339))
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

// awaitUploads waits for the deleted topics that a restore can choose from.
func (s *Service) awaitUploads(ctx context.Context, in client.NewRestore) error {
	bin := s.o.Bin
	for _, t := range s.o.Broker.Catalog().WithDeleted().Topics() {
		if !t.Deleted() || t.Deletion().Name != in.Topic || in.Entry != "" && !hasEntry(t.ID, in.Entry) {
			continue
		}
		err := bin.AwaitUpload(ctx, t.ID)
		if tiers.KindOf(err) == tiers.OffsetNotAvailable && in.AcceptLoss && !in.DryRun {
			err = s.hurry(ctx, t.ID, cmp.Or(in.As, in.Topic))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hurry ends the wait for partitions, for a restore under the given name.
func (s *Service) hurry(ctx context.Context, id tiers.TopicID, name string) error {
	entry := entryID(trash.Range{Partition: tiers.PartitionID{Topic: id}, Cause: trash.Deleted})
	if err := s.checkName(name, entry); err != nil {
		return err
	}
	bin := s.o.Bin
	until := bin.Now().Add(2 * minPatience)
	if err := bin.Edit(ctx, id, func(t *trash.Topic) { t.HurryUntil = until.UnixMilli() }); err != nil {
		return err
	}
	for {
		err := bin.AwaitUpload(ctx, id)
		if tiers.KindOf(err) != tiers.OffsetNotAvailable || ctx.Err() != nil || bin.Now().After(until) {
			return err
		}
	}
}

// Warnings lists problems that do not affect readiness. A nil Service has none.
func (s *Service) Warnings() []string {
	if s == nil {
		return nil
	}
	return s.o.Bin.Warnings()
}
