package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

// Removal is a purge or a trim that a person has requested.
type Removal struct {
	Topic     control.Topic
	Cause     trash.Cause
	Histories []History
	Below     tiers.Offset // of a trim

	AcceptLoss bool      // continue although the trash would lack something
	AcceptGap  *TrashGap // of a trim; see Trim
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
