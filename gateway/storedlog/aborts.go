package storedlog

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sort"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// aborts has the offsets of each producer's aborted transactions, disjoint and in order.
type aborts map[int64][]local.AbortedTxn

func newAborts(all []local.AbortedTxn) aborts {
	slices.SortFunc(all, func(a, b local.AbortedTxn) int { return cmp.Compare(a.First, b.First) })
	out := aborts{}
	for _, t := range all {
		if own := out[t.ProducerID]; len(own) > 0 && t.First <= own[len(own)-1].Last {
			own[len(own)-1].Last = max(own[len(own)-1].Last, t.Last)
		} else {
			out[t.ProducerID] = append(own, t)
		}
	}
	return out
}

func (a aborts) has(h batch.Header) bool {
	own := a[h.ProducerID]
	i := sort.Search(len(own), func(i int) bool { return own[i].Last >= h.Last() })
	return i < len(own) && own[i].First <= h.Last()
}

// aborts returns the aborted transactions of the whole log.
func (l *Log) aborts(ctx context.Context) (aborts, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.markers != nil {
		return l.markers, nil
	}
	all, gaps := slices.Clone(l.Aborted), gapJudge{Log: l.openTxns()}
	var deferred bool
	for p := range l.Pieces(0, l.segmentsEnd()) {
		gap, err := l.gapAfter(ctx, p)
		if err == nil && gap.From < gap.To {
			all, err = gaps.addAborts(ctx, gap, all)
		}
		if err != nil {
			return nil, err
		}
		if !p.Segment.HasAborted && !deferred {
			continue
		}
		var txns []local.AbortedTxn
		txns, deferred, err = l.txnIndex(ctx, p)
		if err != nil {
			return nil, err
		}
		discarded := func(t local.AbortedTxn) bool { return t.Last >= p.End }
		all = append(all, slices.DeleteFunc(txns, discarded)...)
	}
	l.markers = newAborts(all)
	return l.markers, nil
}

// txnIndex returns the transaction index of a piece's segment. If that is lost, its markers supply one. Their replay
// begins at the last intact metadata, so it is deferred to the last of consecutive segments without any.
func (l *Log) txnIndex(ctx context.Context, p remoteindex.Piece) (_ []local.AbortedTxn, deferred bool, _ error) {
	m, err := l.metaIfIntact(ctx, p.Segment)
	if err != nil {
		return nil, false, err
	}
	if m != nil {
		txns, err := local.DecodeTxnIndex(m.TxnIndex)
		if err != nil {
			return nil, false, corrupt(remote.MetaKey(p.Segment), err)
		}
		return txns, false, nil
	}
	if next, ok := l.pieceAt(p.End); ok && p.End < l.segmentsEnd() {
		m, err = l.metaIfIntact(ctx, next.Segment)
		if m == nil {
			return nil, true, err
		}
	}
	state, err := l.openTxns().ProducersAt(ctx, p.End)
	if err != nil {
		return nil, false, err
	}
	return state.Aborted, false, state.Damage
}

// abortedAtEnd returns the transactions that the chosen pieces leave open, unless they are known to be committed.
func (l *Log) abortedAtEnd(ctx context.Context) (aborts, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leftOpen != nil {
		return l.leftOpen, nil
	}
	gaps, after := gapJudge{Log: l.openTxns()}, local.Range{From: l.Chosen[len(l.Chosen)-1].End, To: math.MaxInt64}
	all, err := gaps.addAborts(ctx, after, nil)
	if err == nil {
		l.leftOpen = newAborts(all)
	}
	return l.leftOpen, err
}

// gapAfter returns the offsets after a piece whose markers are missing, which may be none. That includes all after the
// last segment of a classic log.
func (l *Log) gapAfter(ctx context.Context, p remoteindex.Piece) (none local.Range, _ error) {
	next, found := l.pieceFrom(p.End)
	switch {
	case found && p.End < l.segmentsEnd():
		unmarked, err := l.isUnmarkedLoss(ctx, next.Segment)
		if unmarked {
			return local.Range{From: p.End, To: next.End}, nil
		}
		return local.Range{From: p.End, To: next.From}, err
	case p.End < l.segmentsEnd(), l.Index != nil && l.WAL == nil:
		return local.Range{From: p.End, To: math.MaxInt64}, nil
	case l.Index == nil && len(l.History.Lineage) > 0:
		// Chosen pieces can end inside a segment, whose later records still show how their transactions have ended.
		m, err := l.metaIfIntact(ctx, p.Segment)
		if m != nil {
			p.End = l.servedEnd(m.Segment, p.End)
		}
		return local.Range{From: p.End, To: math.MaxInt64}, err
	}
	return none, nil
}

// isUnmarkedLoss is opentxn.IsUnmarkedLoss. A segment without records or metadata counts as one.
func (l *Log) isUnmarkedLoss(ctx context.Context, seg tiers.RemoteSegment) (bool, error) {
	if seg.MaxTimestamp >= 0 { // it has records
		return false, nil
	}
	m, err := l.metaIfIntact(ctx, seg)
	return err == nil && (m == nil || opentxn.IsUnmarkedLoss(m.Segment, m.Producers)), err
}

// metaIfIntact is Meta for a segment whose damage must not keep the others from being read.
func (l *Log) metaIfIntact(ctx context.Context, seg tiers.RemoteSegment) (*remote.SegmentMeta, error) {
	m, err := l.Meta(ctx, seg)
	if errors.Is(err, remote.ErrNotFound) || errors.Is(err, remote.ErrChecksum) {
		return nil, nil
	}
	return m, err
}

// gapJudge finds the transactions that the gaps of a log abort once their loss is accepted. It takes them in order.
type gapJudge struct {
	opentxn.Log
	earlier     *opentxn.State // the last one that rests on a producer snapshot
	earlierFrom tiers.Offset
}

func (j *gapJudge) addAborts(ctx context.Context, gap local.Range, all []local.AbortedTxn) ([]local.AbortedTxn, error) {
	state, err := j.ProducersAt(ctx, gap.From)
	if err != nil {
		return nil, err
	}
	add := func(s *opentxn.State, end tiers.Offset) {
		for _, p := range s.AbortedBy(gap.To) {
			all = append(all, local.AbortedTxn{ProducerID: p.ID, First: p.OpenFrom, Last: end - 1})
		}
	}
	add(state, gap.From)
	if j.earlier != nil && state.Partial && state.Damage == nil {
		add(j.earlier, j.earlierFrom) // no snapshot since that gap shows the transactions that have outlasted it
	} else {
		j.earlier, j.earlierFrom = state, gap.From
	}
	return all, nil
}

// history returns the log from which the pieces are.
func (l *Log) history() remoteindex.Truth {
	if l.Index == nil {
		return l.History
	}
	return l.Truth
}

// servedEnd returns the offset from which an election has discarded the records of a segment, or else its end. The
// records below known are part of the log.
func (l *Log) servedEnd(seg tiers.RemoteSegment, known tiers.Offset) tiers.Offset {
	if len(l.history().Lineage) == 0 {
		return seg.End
	}
	_, end := remoteindex.SafeRange(seg, l.history())
	return min(max(end, known), seg.End)
}

func (l *Log) openTxns() opentxn.Log {
	find := func(at tiers.Offset) (remoteindex.Piece, bool) {
		if last := len(l.Chosen) - 1; last >= 0 && l.Chosen[last].End <= at && at < l.Chosen[last].Segment.End {
			p := l.Chosen[last] // see gapAfter
			p.End = at + 1
			return p, true
		}
		return l.pieceAt(at)
	}
	return opentxn.Log{Bucket: l.Bucket, Meta: l.Meta, Find: find, Truth: l.history()}
}

// withMarkers is openTxns for the searches for markers. They include the rest of the last chosen segment.
func (l *Log) withMarkers(ctx context.Context) (opentxn.Log, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.searched == nil {
		whole := &Log{Bucket: l.Bucket, Index: l.Index, Chosen: slices.Clone(l.Chosen), History: l.History, Truth: l.Truth}
		if last := len(l.Chosen) - 1; l.Index == nil && l.Chosen[last].End < l.Chosen[last].Segment.End {
			m, err := l.metaIfIntact(ctx, l.Chosen[last].Segment)
			if err != nil {
				return opentxn.Log{}, err
			}
			if m != nil {
				whole.Chosen[last].End = l.servedEnd(m.Segment, l.Chosen[last].End)
			}
		}
		l.searched = whole
	}
	log := l.openTxns()
	log.Find, log.Scan, log.Sealed = l.searched.pieceAt, l.searched.scan, l.WAL != nil
	log.Abandoned = func(_, stop tiers.Offset) bool { return l.WAL == nil || stop < l.WALStart }
	return log, nil
}

// scan visits the batches of the segments that overlap some offsets, up to the first gap.
func (l *Log) scan(ctx context.Context, offsets local.Range, visit func(batch.Batch) error) error {
	for p := range l.Pieces(offsets.From, offsets.To) {
		if p.From > offsets.From {
			break
		}
		err := scanner.Open(ctx, l.Bucket, p.Segment).Batches(func(b batch.Batch) error {
			switch {
			case b.BaseOffset >= p.End:
				return errPieceEnds
			case b.Next() <= p.From:
				return nil
			}
			return visit(b)
		})
		if err != nil && !errors.Is(err, errPieceEnds) {
			return err
		}
		offsets.From = p.End
	}
	return nil
}
