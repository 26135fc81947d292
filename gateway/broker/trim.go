package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Trim selects the records to delete from the start of a partition.
type Trim struct {
	// To is the first offset to keep. tiers.NoOffset means the high watermark, and nil derives it from
	// Before.
	To *tiers.Offset
	// Before, in Unix milliseconds, protects records at or after this time unless AllowNewer is set.
	// Without To, the trim ends at the first such record, or at the high watermark. Older records after
	// that offset stay.
	Before     *int64
	AllowNewer bool
	// Gen, if not 0, must be the partition's history; otherwise the trim fails with Conflict.
	Gen tiers.HistoryGen
	// FreeSpace deletes the objects at once, even if the bucket cannot record the trim first.
	FreeSpace bool
	// AcceptLoss continues despite Trimmed.UndoObstacle.
	AcceptLoss bool
	// AcceptGap, if set, has the only offsets that the trash may lack. For any others, the trim fails with a
	// TrashGapError. It ignores earlier losses, and has no effect with FreeSpace, AcceptLoss or no trash.
	AcceptGap *TrashGap
}

// Trimmed describes what a trim deletes.
type Trimmed struct {
	Gen         tiers.HistoryGen
	LogStart    tiers.Offset // before the trim
	Offset      tiers.Offset // the log start after the trim
	Segments    int          // readable segments that are deleted completely
	LocalBytes  int64        // size of the deleted files
	RemoteBytes int64        // size of the deleted objects
	Newest      int64        // newest deleted timestamp, or -1
	Newer       bool         // Newest is not before Trim.Before
	Freed       Freed        // set by a trim with FreeSpace

	// UndoObstacle is why the trim could not be fully undone now. Only PlanTrim sets it.
	UndoObstacle string
	TrashGap     TrashGap // likewise
}

// ErrTrimUnknown is wrapped by an error of Trim if the records may have been deleted, or may still be.
var ErrTrimUnknown = errors.New("the outcome is unknown: the trim may have taken effect, or may still do so")

// withOutcome marks a failure to raise the log start, unless it is a refusal. The control database may have the new
// offset even if the bucket or the disk has failed, and the partition then applies it later.
func withOutcome(err error) error {
	switch tiers.KindOf(err) {
	case tiers.PolicyViolation, tiers.InvalidRequest, tiers.OffsetOutOfRange:
		return err
	default:
		return mayHaveTrimmed(err)
	}
}

func mayHaveTrimmed(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w; %w", err, ErrTrimUnknown)
}

// PlanTrim returns what Trim would delete now.
func (b *Broker) PlanTrim(ctx context.Context, topic string, index int32, t Trim) (Trimmed, error) {
	o, err := b.Owner(topic, index)
	if err != nil {
		return Trimmed{}, err
	}
	in, ok := b.Catalog().Topic(topic)
	if ok {
		if err := b.configs.CheckHold("trim", in.Configs, topic); err != nil {
			return Trimmed{}, err
		}
	}
	out, err := planTrim(ctx, o, t)
	if err != nil || !ok || t.FreeSpace {
		return out, err
	}
	marks := o.View().Watermarks
	if b.o.Trash.Promises(in) {
		out.UndoObstacle = trash.Unstable(marks, out.Offset)
	}
	held := trash.HeldFrom(o)
	m := trash.ManifestOf(o.SpanBelow(out.Offset))
	marks.RemoteEnd, _ = m.Unkept(held) // the watermark itself stops at an earlier loss
	out.TrashGap = b.trashGap(in, marks, b.diskShort(), out.Offset)
	return out, nil
}

// Trim deletes the records below an offset from every tier. It fails if that includes records that
// Trim.Before protects. After an error, nothing was deleted unless the error wraps ErrTrimUnknown.
func (b *Broker) Trim(ctx context.Context, topic string, index int32, t Trim) (Trimmed, error) {
	o, err := b.Owner(topic, index)
	if err != nil {
		return Trimmed{}, err
	}
	out, err := planTrim(ctx, o, t)
	if err != nil {
		return out, err
	}
	if out.Newer && !t.AllowNewer {
		return out, tiers.E(tiers.InvalidRequest, "trim", o.Identity().Name.String(),
			"nothing was deleted: the records below offset %d have timestamps up to %s, which is not before the requested cutoff %s: trim to a lower offset, or allow deleting newer records",
			out.Offset, stamp(out.Newest), stamp(*t.Before))
	}
	upTo := out.Offset
	if t.To != nil && *t.To >= 0 { // after an undone trim, another replica can have records below the leader's start
		upTo = *t.To
	}
	if t.FreeSpace {
		return b.trimToFreeSpace(ctx, o, upTo, out)
	}
	trim := func(ctx context.Context) error {
		start, err := o.DeleteRecords(ctx, upTo)
		out.Offset = max(out.Offset, start)
		return withOutcome(err)
	}
	if in, ok := b.Catalog().TopicByID(o.Identity().ID.Topic); ok && out.Offset > out.LogStart {
		err = b.undoably(ctx, Removal{
			Topic: in, Cause: trash.Trimmed, Histories: []History{{index, out.Gen}}, Below: out.Offset,
			AcceptLoss: t.AcceptLoss, AcceptGap: t.AcceptGap,
		}, trim)
	} else {
		err = trim(ctx)
	}
	return out, err
}

// trimmable is the part of an owner that planTrim uses.
type trimmable interface {
	Identity() partition.Identity
	View() *partition.View
	SyncHighWatermark(ctx context.Context, op string, upTo tiers.Offset) error
	ListOffset(ctx context.Context, ts int64, iso partition.Isolation, current tiers.LeaderEpoch) (partition.OffsetAt, error)
	FindUnindexed(ctx context.Context, ts int64, end tiers.Offset) (partition.OffsetAt, error)
	Segments(ctx context.Context) ([]partition.SegmentInfo, error)
}

func planTrim(ctx context.Context, o trimmable, t Trim) (Trimmed, error) {
	id := o.Identity()
	if t.Gen != 0 && t.Gen != id.Gen {
		if err := checkHistoryExists(t.Gen, id.Gen); err != nil {
			return Trimmed{}, tiers.E(tiers.Conflict, "trim", id.Name.String(), "nothing was deleted: %w", err)
		}
		return Trimmed{}, tiers.E(tiers.Conflict, "trim", id.Name.String(), "nothing was deleted: the partition was purged (its history generation is %d, the request has %d); check its current offsets", id.Gen, t.Gen)
	}
	to, err := trimOffset(ctx, o, t)
	if err != nil {
		return Trimmed{}, err
	}
	segments, err := o.Segments(ctx)
	if err != nil {
		return Trimmed{}, err
	}
	v := o.View()
	unindexed := int64(-1) // timestamp of a record that would be deleted and is not older than Before
	if t.Before != nil {
		switch at, err := o.FindUnindexed(ctx, *t.Before, to); {
		case err != nil:
			return Trimmed{}, tiers.E(tiers.Other, "trim", id.Name.String(), "cannot verify the age of the records; retry, or trim by offset only: %w", err)
		case at.Offset != tiers.NoOffset && t.To == nil:
			to = at.Offset
		default:
			unindexed = at.Timestamp
		}
	}
	out := Trimmed{Gen: id.Gen, LogStart: v.LogStart, Offset: max(to, v.LogStart), Newest: -1}
	for _, s := range segments {
		if s.Ends(v.LogStart, out.Offset) {
			out.Segments++
			out.LocalBytes += localBytes(s)
			out.RemoteBytes += remoteBytes(s)
		}
	}
	if out.Newest, err = newest(ctx, o, segments, out.LogStart, out.Offset); err != nil {
		return Trimmed{}, err
	}
	out.Newest = max(out.Newest, unindexed)
	out.Newer = t.Before != nil && out.Newest >= *t.Before
	return out, nil
}

// trimOffset resolves t to an offset.
func trimOffset(ctx context.Context, o trimmable, t Trim) (tiers.Offset, error) {
	place := o.Identity().Name.String()
	switch {
	case t.To == nil && t.Before == nil:
		return 0, tiers.E(tiers.InvalidRequest, "trim", place, "specify which records to delete: give an end offset, \"latest\" or a cutoff time")
	case t.Before != nil && *t.Before < 0:
		return 0, tiers.E(tiers.InvalidRequest, "trim", place, "the cutoff time %d (Unix milliseconds) is before 1970", *t.Before)
	case t.To == nil:
		return offsetAtCutoff(ctx, o, *t.Before)
	case *t.To == tiers.NoOffset && t.FreeSpace && o.Identity().Seal.Sealed():
		return o.View().HighWatermark, nil // a full bucket can keep the WAL from being synced
	case *t.To == tiers.NoOffset:
		return highWatermark(ctx, o, tiers.NoOffset)
	case *t.To < 0:
		return 0, tiers.E(tiers.OffsetOutOfRange, "trim", place, "offset %d is negative", *t.To)
	}
	end, err := highWatermark(ctx, o, *t.To)
	if err == nil && *t.To > end {
		err = tiers.E(tiers.OffsetOutOfRange, "trim", place, "offset %d is above the high watermark %d", *t.To, end)
	}
	return *t.To, err
}

func highWatermark(ctx context.Context, o trimmable, upTo tiers.Offset) (tiers.Offset, error) {
	err := o.SyncHighWatermark(ctx, "trim", upTo)
	return o.View().HighWatermark, err
}

// offsetAtCutoff returns the first offset at or after a time, or else the high watermark. That is read
// before the search, so that it covers only records that were searched.
func offsetAtCutoff(ctx context.Context, o trimmable, cutoff int64) (tiers.Offset, error) {
	end, endErr := highWatermark(ctx, o, tiers.NoOffset)
	at, err := o.ListOffset(ctx, cutoff, partition.ReadUncommitted, tiers.NoEpoch)
	if err == nil && at.Offset == tiers.NoOffset {
		return end, endErr
	}
	return at.Offset, err
}

// newest returns the newest timestamp in [start, to), or -1. In partly covered segments it does a
// binary search with lookups by time.
func newest(ctx context.Context, o trimmable, segments []partition.SegmentInfo, start, to tiers.Offset) (int64, error) {
	low, high := int64(-1), int64(-1) // the result is in [low, high]
	for _, s := range segments {
		switch {
		case s.Next <= start || s.Base >= to:
		case s.Base >= start && s.Next <= to:
			low = max(low, s.MaxTimestamp)
		default:
			high = max(high, s.MaxTimestamp)
		}
	}
	for guess := high; low < high; guess = low + (high-low+1)/2 {
		at, err := o.ListOffset(ctx, guess, partition.ReadUncommitted, tiers.NoEpoch)
		if tiers.KindOf(err) == tiers.OffsetNotAvailable {
			return high, nil // the range is unreadable, and must remain trimmable
		}
		if err != nil {
			return 0, err
		}
		if at.Offset != tiers.NoOffset && at.Offset < to {
			low = max(at.Timestamp, guess)
		} else {
			high = guess - 1
		}
	}
	return low, nil
}

// stamp formats a record's timestamp.
func stamp(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

// Retain runs a retention pass on a partition and waits for it to finish.
func (b *Broker) Retain(ctx context.Context, topic string, index int32) error {
	o, err := b.Owner(topic, index)
	if err != nil {
		return err
	}
	return o.Retain(ctx)
}
