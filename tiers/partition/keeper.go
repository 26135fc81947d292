package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
)

type (
	// Keeper keeps removed records in the bucket, so that their removal can be undone.
	Keeper = catalog.Keeper
	// Span is a range of a log, with the remote segments that hold its uploaded records.
	Span = catalog.Span
)

// SpanBelow returns the range from the log start to end.
func (o *Owner) SpanBelow(end tiers.Offset) Span {
	v := o.latest()
	truth := v.Between(min(v.Start, end), end)
	tiered := v.Tiered || v.Err != nil // the view of a closed owner has no settings, and its successor may upload
	return Span{ID: o.id.ID, Gen: o.id.Gen, Index: v.Index, Truth: truth, Uploading: tiered && v.RemoteEnd < end}
}

// UploadStable uploads the records below end and the last stable offset. It fails with OffsetNotAvailable if the
// last stable offset has ended the upload within a segment.
func (o *Owner) UploadStable(ctx context.Context, end tiers.Offset) error {
	if err := o.syncLogEnd(ctx, "upload"); err != nil {
		return err
	}
	if v := o.View(); min(end, v.LastStable) <= max(v.RemoteEnd, v.LogStart) {
		return nil
	}
	unrolled := o.Roll(ctx) // a full disk must not keep the closed segments from the bucket
	return cmp.Or(o.copyAll(ctx, true), unrolled)
}

// beingRemoved returns an error if the Keeper would miss an acknowledged batch.
func (p *PendingAppend) beingRemoved() error {
	if o := p.owner; o.deps.Keeper != nil && !p.call.header.Control() {
		return o.deps.Keeper.Admit(o.id.ID, o.id.Gen)
	}
	return nil
}

var errNotKept = errors.New("the expired records are not in the trash yet")

// keptAdvanceLimit bounds an advance that is offered to the Keeper, because an erase request waits only that long for
// the removal of kept records to take effect.
const keptAdvanceLimit = 2 * time.Minute

// offered reports whether the Keeper may keep the records that the advance removes.
func (j advanceJob) offered(o *Owner) bool {
	byRetention := j.reason == catalog.ReasonPolicy || j.reason == catalog.ReasonAge || j.reason == catalog.ReasonSize
	return o.deps.Keeper != nil && byRetention
}

// preparingKeeper is a Keeper with work that can take any time, and that must therefore precede keptAdvanceLimit.
type preparingKeeper interface {
	PrepareExpired(ctx context.Context, s Span, byPolicy bool) error
}

var errHeldMeanwhile = errors.New("the topic was put on legal hold")

// prepare lets the Keeper do that work for an advance that is offered to it. A legal hold ends it, because
// Configure waits for the advance, and the hold is meant to prevent it.
func (j advanceJob) prepare(ctx context.Context, o *Owner) error {
	k, ok := o.deps.Keeper.(preparingKeeper)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	o.endPreparation.Store(&cancel)
	o.interruptIfHeld() // the hold may have come before the store
	if err := k.PrepareExpired(ctx, o.SpanBelow(j.to), j.reason == catalog.ReasonPolicy); err != nil {
		return fmt.Errorf("%w: %w", errNotKept, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// interruptIfHeld ends a running prepare if the topic is on legal hold. Only one advance runs at a time.
func (o *Owner) interruptIfHeld() {
	if cancel := o.endPreparation.Load(); cancel != nil && o.config.Load().Retention.LegalHold {
		(*cancel)(errHeldMeanwhile)
	}
}

// keep offers the records that retention removes to the Keeper.
func (j advanceJob) keep(ctx context.Context, o *Owner) error {
	if !j.offered(o) {
		return nil
	}
	byPolicy := j.reason == catalog.ReasonPolicy
	// A rewrite can replace and delete a segment before the Keeper has noted it, and the replacement must then be kept.
	for span := o.SpanBelow(j.to); ; {
		if err := o.deps.Keeper.KeepExpired(ctx, span, byPolicy); err != nil {
			return fmt.Errorf("%w: %w", errNotKept, err)
		}
		now := o.SpanBelow(j.to)
		if now.Index == span.Index || slices.Equal(segmentsOf(now), segmentsOf(span)) {
			return nil
		}
		span = now
	}
}

// segmentsOf returns the remote segments that serve a span, in order.
func segmentsOf(s Span) (ids []tiers.SegmentID) {
	for from := s.Truth.Start; ; {
		for piece := range s.Index.Pieces(from, s.Truth.Bound, s.Truth) {
			ids, from = append(ids, piece.Segment.ID), piece.End
		}
		next, ok := s.Index.Next(from, s.Truth)
		if !ok || next.From <= from {
			return ids
		}
		from = next.From
	}
}
