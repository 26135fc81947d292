package broker

import (
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

// Removal is a deletion, a purge or a trim that a person has requested.
type Removal struct {
	Topic     control.Topic
	Cause     trash.Cause
	Histories []History
	Below     tiers.Offset // of a trim
}

// Remover calls remove once a removal can be undone.
type Remover func(ctx context.Context, r Removal, remove func(context.Context) error) error

// RemoveWith makes all removals go through r.
func (b *Broker) RemoveWith(r Remover) { b.remover.Store(&r) }

func (b *Broker) undoably(ctx context.Context, r Removal, remove func(context.Context) error) error {
	remover := b.remover.Load()
	if remover == nil {
		return remove(ctx)
	}
	if err := b.configs.CheckHold(string(r.Cause)+" topic", r.Topic.Configs, r.Topic.Name); err != nil {
		return err
	}
	return (*remover)(ctx, r, remove)
}

const (
	// maxDeletion limits a deletion together with its upload.
	maxDeletion = time.Hour
	// deletionsAtOnce is how many topics upload their trash together.
	deletionsAtOnce = 16
)

var errOutdated = errors.New("the topic has changed")

func historiesOf(t control.Topic) (all []History) {
	for _, p := range t.Partitions {
		all = append(all, History{p.Index, p.Gen})
	}
	return all
}

// deleteUndoably starts again whenever the topic gets other partitions or settings during its upload.
func (b *Broker) deleteUndoably(ctx context.Context, t control.Topic) error {
	for exists := true; exists; t, exists = b.Catalog().TopicByID(t.ID) {
		r := Removal{Topic: t, Cause: trash.Deleted, Histories: historiesOf(t)}
		err := b.undoably(ctx, r, func(ctx context.Context) error { return b.deleteTopic(ctx, t) })
		if !errors.Is(err, errOutdated) {
			return err
		}
	}
	return nil
}

// deleteDetached runs a deletion apart from its caller, because the upload can outlast any client's timeout.
// A repeated request waits for the same result.
func (b *Broker) deleteDetached(caller context.Context, t control.Topic) error {
	unfinished := tiers.E(tiers.TimedOut, "delete topic", t.Name,
		"the deletion continues, unless the upload to the trash fails or the node stops; repeat the request for its result")
	return b.deleting.Do(caller, t.ID.Hex(), unfinished, func(ctx context.Context) error {
		err := b.deleteUndoably(ctx, t)
		if err != nil && caller.Err() != nil {
			b.o.Log.Warn("deleting a topic failed after the request had ended", "topic", t.Name, "err", err)
		}
		return err
	})
}
