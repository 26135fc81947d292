package trash

// What an erase request needs to find and delete the segments that hold its records.

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Object is the records object of a segment with removed records.
type Object struct {
	tiers.RemoteSegment // only its key and its size

	Shared     bool    // it may also serve a live log, so only that log's leader can delete it
	restorable []Piece // of all manifests
}

// Restorable reports whether a restore would read an offset from the object.
func (o Object) Restorable(at tiers.Offset) bool {
	return slices.ContainsFunc(o.restorable, func(p Piece) bool { return p.From <= at && at < p.End })
}

// ViewOf is Views for one topic. If it has no document, like stands in for that. It waits for the upload of a
// deleted topic.
func (b *Bin) ViewOf(ctx context.Context, like Topic) (*View, error) {
	if err := b.AwaitUpload(ctx, like.ID); err != nil {
		return nil, err
	}
	t, err := b.Topic(ctx, like.ID)
	if err != nil {
		return nil, err
	}
	if t.ID.IsZero() {
		t = like
	}
	topics, err := b.o.Store.Topics(ctx)
	if err != nil {
		return nil, err
	}
	v := b.View(t)
	b.applyStored(v, topics)
	if v.Pending != nil || (v.Live == nil) != (v.stored == nil) {
		return nil, tiers.E(tiers.OffsetNotAvailable, "read the trash of", t.Name, "the topic is being created or deleted")
	}
	return v, nil
}

// Objects lists a partition's trash by history and offset. That is every object of a history that has ended, and
// otherwise those that a manifest names below the log start.
func (b *Bin) Objects(ctx context.Context, v *View, index int32) (out []Object, _ error) {
	id := tiers.PartitionID{Topic: v.ID, Index: index}
	ranges, err := b.RangesOf(ctx, id)
	if err != nil || len(ranges) == 0 && v.Live != nil {
		return nil, err
	}
	named := map[tiers.SegmentID]Object{}
	for _, r := range ranges {
		m, err := b.Read(ctx, r)
		if err != nil && tiers.KindOf(err) != tiers.CorruptMessage { // no restore reads a corrupt one
			return nil, err
		}
		for _, p := range m.Pieces {
			if v.Current(r) && p.From >= v.logStart(r) {
				continue
			}
			o := named[p.ID]
			o.Shared = v.Current(r) && p.SegmentEnd > v.logStart(r)
			if v.Restorable(r) {
				o.restorable = append(o.restorable, p)
			}
			named[p.ID] = o
		}
	}
	for listed, err := range b.o.Bucket.List(ctx, remote.ListOptions{Prefix: remote.PartitionPrefix(id)}) {
		if err != nil {
			return nil, unavailable(err)
		}
		name, err := remote.ParseKey(listed.Key)
		if o, ok := named[name.ID]; err == nil && !name.Meta && (ok || !v.Current(Range{Partition: id, Gen: name.Gen})) {
			o.RemoteSegment = name.Segment()
			o.Size = listed.Size
			out = append(out, o)
		}
	}
	return out, nil
}

// ErrDamaged means that the rest of an object cannot be read as batches.
var ErrDamaged = errors.New("the segment is damaged")

// Scan visits all batches of an object, including aborted and discarded ones. A deleted object has none.
func (b *Bin) Scan(ctx context.Context, o Object, visit func(batch.Batch) error) error {
	body, _, err := b.o.Bucket.Get(ctx, remote.SegmentKey(o.RemoteSegment), remote.Range{})
	if errors.Is(err, remote.ErrNotFound) {
		return nil
	}
	if err != nil {
		return unavailable(err)
	}
	defer func() { _ = body.Close() }() // it was only read
	return scanBatches(bufio.NewReaderSize(body, 256<<10), o.Size, visit)
}

func scanBatches(r *bufio.Reader, size int64, visit func(batch.Batch) error) error {
	var raw []byte
	for ; size > 0; size -= int64(len(raw)) {
		head, err := r.Peek(int(min(size, batch.HeaderSize)))
		if err != nil {
			return readFailure(err)
		}
		h, err := batch.Parse(head)
		if err != nil || h.Size() > size {
			return ErrDamaged
		}
		raw = slices.Grow(raw[:0], int(h.Size()))[:h.Size()]
		if _, err := io.ReadFull(r, raw); err != nil {
			return readFailure(err)
		}
		if !batch.VerifyCRC(raw) {
			return ErrDamaged
		}
		if err := visit(batch.Batch{Header: h, Bytes: raw}); err != nil {
			return err
		}
	}
	return nil
}

func readFailure(err error) error {
	if errors.Is(err, remote.ErrChecksum) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return unavailable(err)
}

// Erase deletes objects in order, except the shared ones. It first writes a snapshot, so that no rebuild
// returns to a log that needs them.
func (b *Bin) Erase(ctx context.Context, of *View, objects []Object) error {
	if slices.ContainsFunc(objects, func(o Object) bool { return len(o.restorable) > 0 || !o.Shared }) {
		if err := b.Edit(ctx, of.ID, func(t *Topic) { t.Erased = b.NextAt(t) }); err != nil {
			return err
		}
	}
	objects = slices.DeleteFunc(slices.Clone(objects), func(o Object) bool { return o.Shared })
	if len(objects) == 0 {
		return nil
	}
	if err := b.host.Snapshot(ctx); err != nil {
		return err
	}
	for _, o := range objects {
		if err := b.View(of.Topic).CheckErasable(); err != nil {
			return err
		}
		keys := []string{remote.MetaKey(o.RemoteSegment), remote.SegmentKey(o.RemoteSegment)}
		if err := b.delete(ctx, b.host.MayDelete, keys...); err != nil {
			return err
		}
	}
	return nil
}

// CheckErasable returns an error while the trash is held.
func (v *View) CheckErasable() error {
	if v.Held {
		return tiers.E(tiers.PolicyViolation, "erase from", v.Name, "its trash is on legal hold (strandline.legal.hold)")
	}
	return nil
}
