package remoteindex

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Index holds the remote segments of one partition history. Create it with New.
type Index struct {
	partition tiers.PartitionID
	gen       tiers.HistoryGen

	rows    []*tiers.RemoteSegment // in any state, ordered by base offset and then ID
	epochs  map[tiers.LeaderEpoch][]span
	highest map[tiers.LeaderEpoch]tiers.Offset // per epoch, the highest end offset that was ever readable
	bytes   int64                              // size of the readable segments
	count   int                                // number of readable segments
}

// span is the part of a readable segment that belongs to one epoch. The spans of an epoch increase
// strictly in both start and end, because a span contained in another is omitted. If any span
// covers an offset, the last span starting at or below the offset does.
type span struct {
	start, end tiers.Offset
	seg        *tiers.RemoteSegment
}

// New builds an index from control database rows. It skips invalid rows and rows of other histories
// and reports them in the error. The index is usable even then.
func New(p tiers.PartitionID, gen tiers.HistoryGen, rows []tiers.RemoteSegment) (*Index, error) {
	x := &Index{partition: p, gen: gen, epochs: map[tiers.LeaderEpoch][]span{}, highest: map[tiers.LeaderEpoch]tiers.Offset{}}
	var errs []error
	for i := range rows {
		r := rows[i]
		if err := x.admit(r); err != nil {
			errs = append(errs, err)
			continue
		}
		if r.State != tiers.DeleteFinished {
			x.rows = append(x.rows, &r)
		}
	}
	slices.SortFunc(x.rows, order)
	x.rows = slices.CompactFunc(x.rows, func(a, b *tiers.RemoteSegment) bool {
		if a.ID != b.ID {
			return false
		}
		errs = append(errs, tiers.E(tiers.Conflict, "load remote segment", a.ID.Hex(), "duplicate segment ID"))
		return true
	})
	for _, r := range x.rows {
		if r.State == tiers.CopyFinished {
			x.count++
			x.bytes += r.Size
		}
	}
	all := map[tiers.LeaderEpoch][]span{}
	for _, r := range x.rows {
		if r.State == tiers.CopyFinished {
			for _, e := range r.Epochs {
				start, end, _ := within(r, e.Epoch)
				all[e.Epoch] = append(all[e.Epoch], span{start, end, r})
			}
		}
	}
	for e, spans := range all {
		x.setSpans(e, spans)
	}
	return x, errors.Join(errs...)
}

// Apply returns the index with row added or updated. A new row must be CopyStarted, and an existing
// one must make a valid state transition. Repeating a state has no effect. On error, the index is
// unchanged.
func (x *Index) Apply(row tiers.RemoteSegment) (*Index, error) {
	if err := x.admit(row); err != nil {
		return x, err
	}
	i, known := slices.BinarySearchFunc(x.rows, &row, order)
	var old *tiers.RemoteSegment
	if known {
		old = x.rows[i]
	}
	if keep, err := transition(old, row); keep || err != nil {
		return x, err
	}
	next := x.clone()
	switch {
	case !known:
		next.rows = slices.Insert(next.rows, i, &row)
	case row.State == tiers.DeleteFinished:
		next.rows = slices.Delete(next.rows, i, i+1)
	default:
		next.rows[i] = &row
	}
	next.account(old, -1)
	next.account(&row, +1)
	if row.State == tiers.CopyFinished || (known && old.State == tiers.CopyFinished) {
		for _, e := range row.Epochs {
			next.refresh(e.Epoch)
		}
	}
	return next, nil
}

// Move is like Apply, but changes only the state of an existing row.
func (x *Index) Move(id tiers.SegmentID, to tiers.SegmentState) (*Index, error) {
	r, ok := x.Get(id)
	if !ok {
		if to == tiers.DeleteFinished {
			return x, nil
		}
		return x, tiers.E(tiers.Conflict, "change the state of remote segment", id.Hex(), "cannot change the state to %s because the segment is not in the remote segment index", to)
	}
	r.State = to
	return x.Apply(r)
}

// MoveAll is Move for several rows. It skips rows that cannot make the transition and reports
// whether all succeeded. It ignores unknown IDs.
func (x *Index) MoveAll(ids []tiers.SegmentID, to tiers.SegmentState) (next *Index, all bool) {
	want := make(map[tiers.SegmentID]bool, len(ids))
	for _, id := range ids {
		want[id] = true
	}
	next, all = x.clone(), true
	touched, moved := map[tiers.LeaderEpoch]bool{}, 0
	for i, old := range next.rows {
		if !want[old.ID] || old.State == to {
			continue
		}
		if !old.State.CanMove(to) {
			all = false
			continue
		}
		row := *old
		row.State = to
		next.rows[i] = &row
		moved++
		next.account(old, -1)
		next.account(&row, +1)
		for _, e := range row.Epochs {
			touched[e.Epoch] = touched[e.Epoch] || old.State == tiers.CopyFinished || to == tiers.CopyFinished
		}
	}
	next.rows = slices.DeleteFunc(next.rows, func(r *tiers.RemoteSegment) bool { return r.State == tiers.DeleteFinished })
	for e, changed := range touched {
		if changed {
			next.refresh(e)
		}
	}
	if moved == 0 {
		return x, all
	}
	return next, all
}

// transition validates a row update and reports whether the index stays unchanged.
func transition(old *tiers.RemoteSegment, row tiers.RemoteSegment) (keep bool, err error) {
	const op = "update remote segment"
	switch {
	case old == nil && row.State == tiers.DeleteFinished:
		return true, nil // The row was already deleted.
	case old == nil && row.State != tiers.CopyStarted:
		return true, tiers.E(tiers.Conflict, op, row.ID.Hex(), "a new segment must be in state copy-started, not %s", row.State)
	case old == nil:
		return false, nil
	case !old.State.CanMove(row.State):
		return true, tiers.E(tiers.Conflict, op, row.ID.Hex(), "the segment state cannot change from %s to %s", old.State, row.State)
	case old.End != row.End || !slices.Equal(old.Epochs, row.Epochs):
		return true, tiers.E(tiers.Conflict, op, row.ID.Hex(), "a segment's offsets and leader epochs are immutable, but the update changes [%d,%d) with epochs %s to [%d,%d) with epochs %s", old.Base, old.End, old.Epochs, row.Base, row.End, row.Epochs)
	}
	return old.State == row.State, nil
}

func (x *Index) admit(row tiers.RemoteSegment) error {
	const op = "add remote segment to the index"
	switch {
	case row.Partition != x.partition:
		return tiers.E(tiers.Conflict, op, row.ID.Hex(), "the segment belongs to partition %s, not %s", row.Partition, x.partition)
	case row.Gen != x.gen:
		return tiers.E(tiers.Conflict, op, row.ID.Hex(), "the segment has history generation %d, but the partition has %d (each purge increments it)", row.Gen, x.gen)
	case row.State < tiers.CopyStarted || row.State > tiers.DeleteFinished:
		return tiers.E(tiers.Conflict, op, row.ID.Hex(), "the segment has the unknown lifecycle state %d", row.State)
	}
	if err := row.Valid(); err != nil {
		return tiers.E(tiers.Conflict, op, row.ID.Hex(), "%w", err)
	}
	return nil
}

func (x *Index) clone() *Index {
	c := *x
	c.rows = slices.Clone(x.rows)
	c.epochs = maps.Clone(x.epochs)
	c.highest = maps.Clone(x.highest)
	return &c
}

func (x *Index) account(r *tiers.RemoteSegment, sign int) {
	if r != nil && r.State == tiers.CopyFinished {
		x.count += sign
		x.bytes += int64(sign) * r.Size
	}
}

// refresh recomputes the spans of epoch e.
func (x *Index) refresh(e tiers.LeaderEpoch) {
	var all []span
	for _, r := range x.rows {
		if r.State != tiers.CopyFinished {
			continue
		}
		if s, end, ok := within(r, e); ok {
			all = append(all, span{s, end, r})
		}
	}
	x.setSpans(e, all)
}

// setSpans replaces the spans of epoch e. It may reorder all.
func (x *Index) setSpans(e tiers.LeaderEpoch, all []span) {
	// Sort by start, longest first. A span that extends no earlier span is then contained in one.
	slices.SortFunc(all, func(a, b span) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.end, a.end), newer(b.seg, a.seg))
	})
	kept, reach := all[:0], tiers.NoOffset
	for _, s := range all {
		if s.end > reach {
			kept, reach = append(kept, s), s.end
		}
	}
	if len(kept) == 0 {
		delete(x.epochs, e)
		return
	}
	x.epochs[e] = slices.Clip(kept)
	x.highest[e] = max(x.highest[e], reach)
}

// within returns the offsets of a segment that belong to epoch e.
func within(r *tiers.RemoteSegment, e tiers.LeaderEpoch) (start, end tiers.Offset, ok bool) {
	i, ok := slices.BinarySearchFunc(r.Epochs, e, func(s tiers.EpochStart, e tiers.LeaderEpoch) int { return cmp.Compare(s.Epoch, e) })
	if !ok {
		return 0, 0, false
	}
	end = r.End
	if i+1 < len(r.Epochs) {
		end = r.Epochs[i+1].Start
	}
	return r.Epochs[i].Start, end, true
}

func order(a, b *tiers.RemoteSegment) int {
	return cmp.Or(cmp.Compare(a.Base, b.Base), slices.Compare(a.ID[:], b.ID[:]))
}

// newer compares by the uploader's epoch, generation and creation time, so that reads prefer the
// most recently written of equal spans.
func newer(a, b *tiers.RemoteSegment) int {
	return cmp.Or(cmp.Compare(a.CopierEpoch, b.CopierEpoch), cmp.Compare(a.Generation, b.Generation), a.CreatedAt.Compare(b.CreatedAt), slices.Compare(a.ID[:], b.ID[:]))
}
