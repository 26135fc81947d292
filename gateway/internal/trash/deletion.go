package trash

// A deleted topic keeps its row, under control.DeletedMark, until its manifests are stored (TRASH-6).

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// briefObstacle is how long a request waits for an upload that has failed, and may succeed when it is retried.
	briefObstacle = 10 * time.Second
	// slowUpload is the age at which an unfinished upload causes a warning.
	slowUpload = 2 * time.Minute
)

// BeginDeletion is Begin for a deletion, and returns the settings that mark the topic as deleted. They are nil if
// it has no trash, or is on legal hold.
func (b *Bin) BeginDeletion(ctx context.Context, live control.Topic) (marked map[string]string, _ error) {
	if keep := b.Keep(live); keep > 0 && !b.holds(live.Configs) {
		at, err := b.Begin(ctx, live)
		if err != nil {
			return nil, NotKept(err)
		}
		marked = live.Clone().Configs
		marked[control.DeletedMark] = control.Deletion{At: at, KeepMs: keep.Milliseconds(), Name: live.Name}.String()
	}
	return marked, nil
}

// NotKept returns the error of a removal that was not made, because it could not have been undone.
func NotKept(cause error) error {
	return tiers.Unlabeled(tiers.KindOf(cause), fmt.Errorf(
		"nothing was deleted, because the trash cannot be written: %w; "+
			"try again, or give up undo with strandline.undo.ms=0",
		remote.Brief(cause)))
}

// unmarked returns a topic as it was before its deletion.
func unmarked(t control.Topic) control.Topic {
	t.Name, t.Configs = t.Deletion().Name, maps.Clone(t.Configs)
	delete(t.Configs, control.DeletedMark)
	return t
}

// pendingRange stands in for the manifests of a deleted topic.
func pendingRange(t control.Topic) *Range {
	d := t.Deletion()
	return &Range{Partition: tiers.PartitionID{Topic: t.ID}, Cause: Deleted, At: d.At, KeepMs: d.KeepMs}
}

// Uploading reports whether a topic was deleted, and its records are not all in the trash yet.
func (b *Bin) Uploading(id tiers.TopicID) bool {
	t, _ := b.host.Catalog().TopicByID(id)
	return t.Deleted()
}

// AwaitUpload waits while a topic is Uploading, unless an obstacle persists.
func (b *Bin) AwaitUpload(ctx context.Context, id tiers.TopicID) error {
	unhindered := time.Now()
	for retry := pause.Doubling(5*time.Millisecond, time.Second/2); b.Uploading(id); {
		t, err := b.Topic(ctx, id)
		if err != nil {
			return err
		}
		if t.Obstacle == "" {
			unhindered = time.Now()
		}
		if time.Since(unhindered) > briefObstacle || !retry.Wait(ctx) {
			return t.errUploading()
		}
	}
	return nil
}

// CheckUploaded is AwaitUpload without the wait.
func (b *Bin) CheckUploaded(ctx context.Context, id tiers.TopicID) error {
	if !b.Uploading(id) {
		return nil
	}
	t, err := b.Topic(ctx, id)
	if err != nil {
		return err
	}
	return t.errUploading()
}

func (t *Topic) errUploading() error {
	text := "deleted topic " + t.Name + " is still being uploaded to the trash"
	if t.Obstacle != "" {
		text += ": " + t.Obstacle
	}
	return tiers.Unlabeled(tiers.OffsetNotAvailable, errors.New(text))
}

// Warnings names a deleted topic whose upload is overdue.
func (b *Bin) Warnings() []string {
	for _, t := range b.host.Catalog().Topics() {
		if d := t.Deletion(); t.Deleted() && b.Now().Sub(time.UnixMilli(d.At)) > slowUpload {
			return []string{"deleted topic " + d.Name + " uses disk space until its records are in the trash: " +
				"see `strandline trash list`"}
		}
	}
	return nil
}
