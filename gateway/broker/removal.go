package broker

import (
	"context"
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

// maxDeletion limits a deletion together with its upload.
const maxDeletion = time.Hour

// deleteDetached is undoably for a deletion, whose upload can outlast any client's timeout. As in Kafka, a timeout
// does not cancel it, and a repeated request waits for the same result.
func (b *Broker) deleteDetached(caller context.Context, r Removal, remove func(context.Context) error) error {
	result := b.deleting.DoChan(r.Topic.ID.Hex(), func() (any, error) {
		ctx, cancel := context.WithTimeout(b.life, maxDeletion)
		defer cancel()
		err := b.undoably(ctx, r, remove)
		if err != nil && caller.Err() != nil {
			b.o.Log.Warn("deleting a topic failed after the request had ended", "topic", r.Topic.Name, "err", err)
		}
		return nil, err
	})
	select {
	case done := <-result:
		return done.Err
	case <-caller.Done():
		return tiers.E(tiers.TimedOut, "delete topic", r.Topic.Name,
			"the deletion continues, and takes effect once the records are in the trash: %w", context.Cause(caller))
	}
}
