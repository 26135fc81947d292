package read

// Where a segment is lost, the segments before it must show how their transactions have ended. Consumers with
// read_committed stop before the first one whose outcome is unknown.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/remote"
)

// lookup is the progress of a search for the aborted transactions that overlap [from, end).
type lookup struct {
	*Reader
	v         *view.View
	from, end tiers.Offset
	removing  bool
	records   []byte // those of the range, if the caller has read them

	found    []local.AbortedTxn
	markers  map[beginning]tiers.Offset // the last one of each transaction in the passed indexes
	holders  []Segment                  // the segments that hold the range
	last     remoteindex.Piece          // the last piece that the search has passed
	diverged bool                       // it has passed a segment whose snapshot includes discarded records
	decided  bool                       // every transaction of the range is known to have a marker or an outcome
}

type beginning struct {
	producer int64
	first    tiers.Offset
}

func beginningOf(t local.AbortedTxn) beginning { return beginning{t.ProducerID, t.First} }

func (l *lookup) pass(p remoteindex.Piece, served tiers.Offset) {
	l.last, l.diverged = p, l.diverged || served < p.Segment.End
}

func namedBy(v *view.View, p remoteindex.Piece, snapshot []byte) opentxn.Named {
	return opentxn.Named{Segment: p.Segment, From: p.From, Served: servedEnd(v, p), Snapshot: snapshot}
}

// add adds the aborts that a segment names, as far as they hold in the surviving history.
func (l *lookup) add(ctx context.Context, p remoteindex.Piece, index []local.AbortedTxn, snapshot []byte) error {
	named := namedBy(l.v, p, snapshot)
	for _, t := range index {
		if t.Last >= named.Served {
			named.Index = append(named.Index, t)
		} else {
			l.noteMarked(t)
		}
	}
	log := l.openTxns(l.v)
	log.Removing = l.removing
	if l.records != nil {
		log.Writers = l.writers
	}
	aborts, err := log.Aborts(ctx, named, l.end)
	if err == nil {
		for _, t := range aborts {
			l.note(t, named.Served)
		}
		return nil
	}
	if errors.As(err, new(opentxn.UndecidedError)) {
		return err
	}
	first := l.end
	for _, t := range slices.Concat(index, local.AbortedLater(snapshot)) {
		if t.Last >= named.Served { // its marker is not among the served records
			first = min(first, t.First)
		}
	}
	return opentxn.UndecidedError{Err: err, From: first}
}

// writers returns the producers that have transactional records in the range.
func (l *lookup) writers() map[int64]bool {
	producers := map[int64]bool{}
	for b, err := range batch.Split(l.records) {
		if err == nil && b.Transactional() && !b.Control() && b.Count > 0 {
			producers[b.ProducerID] = true
		}
	}
	return producers
}

// note adds an abort whose transaction was still open just before an offset. An accepted loss may have given it an
// earlier marker. The rest of it then counts as a transaction of its own, and not as a duplicate.
func (l *lookup) note(t local.AbortedTxn, openAt tiers.Offset) {
	if earlier, ok := l.markers[beginningOf(t)]; ok && earlier < min(openAt, t.Last) {
		t.First = earlier + 1
	}
	l.found = append(l.found, t)
}

// noteMarked adds an abort whose marker is served. They come in the order of their markers.
func (l *lookup) noteMarked(t local.AbortedTxn) {
	l.note(t, t.Last)
	l.markers[beginningOf(t)] = t.Last
}

// addUnmarked adds the transactions that an accepted loss aborts without markers, if p is one.
func (l *lookup) addUnmarked(ctx context.Context, p remoteindex.Piece) error {
	if l.decided || len(l.holders) == 0 || !opentxn.IsUnmarkedLoss(p.Segment, nil) {
		return nil
	}
	first, err := l.firstUnknown(ctx)
	if err != nil || first >= l.end {
		l.decided = p.From >= l.end
		return err
	}
	s, err := l.OpenSegment(ctx, p.Segment)
	if err != nil {
		l.Damage.NoteRemoteRead(l.Latest, p, err)
		return opentxn.UndecidedError{Err: err, From: first}
	}
	if !opentxn.IsUnmarkedLoss(p.Segment, s.meta.Producers) {
		return nil
	}
	state, err := l.openTxns(l.v).ProducersAt(ctx, p.From)
	if err == nil {
		err = state.Damage
	}
	if err != nil {
		return opentxn.UndecidedError{Err: err, From: first}
	}
	for _, open := range state.AbortedBy(p.End) {
		if open.OpenFrom < l.end {
			l.found = append(l.found, local.AbortedTxn{ProducerID: open.ID, First: open.OpenFrom, Last: p.From - 1})
		}
	}
	return nil
}

// checkOutcomes returns nil if the outcome of every transaction in the range is known, so that the index of the next
// segment is not needed. Otherwise it returns cause, which is an UndecidedError if earlier records can be read.
func (l *lookup) checkOutcomes(ctx context.Context, cause error) error {
	first, err := l.firstUnknown(ctx)
	switch {
	case err != nil:
		return cause
	case first < l.end:
		return opentxn.UndecidedError{Err: cause, From: first}
	}
	return nil
}

// firstUnknown returns where the first transaction of the range begins whose outcome the passed segments do not show,
// or the end of the range.
func (l *lookup) firstUnknown(ctx context.Context) (tiers.Offset, error) {
	if l.diverged || slices.ContainsFunc(l.holders, func(s Segment) bool { return len(s.meta.Producers) == 0 }) {
		return l.firstWithoutMarker(ctx)
	}
	return l.firstUndecided(l.holders...)
}

// checkDecided fails if a hole follows the last piece, and may have the marker of a transaction in the range. Only a
// segment that a recovery or a repair has made, or whose markers an election has discarded, can lack such an outcome.
func (l *lookup) checkDecided(ctx context.Context) error {
	seg := l.last.Segment
	if seg.End == 0 || !slices.ContainsFunc(l.v.Holes(), func(h local.Range) bool { return h.From == l.last.End }) {
		return nil
	}
	s, err := l.OpenSegment(ctx, seg)
	if err != nil {
		return err
	}
	// A later leader may have recorded an abort that the holders lack.
	if err := l.add(ctx, l.last, nil, s.meta.Producers); err != nil {
		return err
	}
	var first tiers.Offset
	if l.last.End < seg.End || len(s.meta.Producers) == 0 {
		first, err = l.firstWithoutMarker(ctx)
	} else {
		first, err = l.firstUndecided(s)
	}
	if err != nil || first >= l.end {
		return err
	}
	err = tiers.E(tiers.StorageFailed, "read", l.Place, "the outcome of the transaction at offset %d "+
		"is unknown, because the records from offset %d on are missing: see `strandline status`", first, l.last.End)
	return opentxn.UndecidedError{Err: err, From: first}
}

// firstUndecided returns where the first transaction begins that is open without an outcome at the end of one of the
// segments, or the end of the range.
func (l *lookup) firstUndecided(segments ...Segment) (tiers.Offset, error) {
	first, log := l.end, l.openTxns(l.v)
	for _, s := range segments {
		producers, err := local.LoadProducers(l.Place, log.Recorded(s.seg, s.meta.Producers), time.Time{})
		if err != nil {
			return 0, tiers.E(tiers.CorruptMessage, "read", remote.MetaKey(s.seg), "%w", err)
		}
		for _, p := range producers.Undecided() {
			if !l.isAborted(p.ID, max(p.OpenFrom, l.from)) {
				first = min(first, p.OpenFrom)
			}
		}
	}
	return first, nil
}

// firstWithoutMarker is firstUndecided for the served records up to the end of the last piece, where no snapshot
// applies. It reads batch headers only until the transactions of the range have ended.
func (l *lookup) firstWithoutMarker(ctx context.Context) (tiers.Offset, error) {
	open := map[int64]tiers.Offset{}
	for p := range l.v.Index.Pieces(l.from, l.last.End, l.v.Readable()) {
		s, err := l.OpenSegment(ctx, p.Segment)
		if err != nil {
			return 0, err
		}
		pos, h, ok, err := s.find(ctx, p.From)
		for ; err == nil && ok && h.BaseOffset < p.End; h, ok, err = s.headerAt(ctx, pos) {
			switch _, known := open[h.ProducerID]; {
			case h.BaseOffset >= l.end && len(open) == 0:
				return l.end, nil
			case h.Control():
				delete(open, h.ProducerID)
			case h.BaseOffset < l.end && h.Transactional() && h.Count > 0 && !known && !l.isAborted(h.ProducerID, h.Last()):
				open[h.ProducerID] = h.BaseOffset
			}
			pos += h.Size()
		}
		if err != nil {
			return 0, err
		}
	}
	first := l.end
	for _, at := range open {
		first = min(first, at)
	}
	return first, nil
}

func (l *lookup) isAborted(producer int64, o tiers.Offset) bool {
	return slices.ContainsFunc(l.found, func(t local.AbortedTxn) bool {
		return t.ProducerID == producer && t.First <= o && o <= t.Last
	})
}
