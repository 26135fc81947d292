package storedlog

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sort"
	"time"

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
	all := slices.Clone(l.Aborted)
	for p := range l.Pieces(0, l.segmentsEnd()) {
		if gap, ok := l.gapAt(p.End); ok {
			open, err := l.abortedBefore(ctx, gap)
			if err != nil {
				return nil, err
			}
			all = append(all, open...)
		}
		if !p.Segment.HasAborted {
			continue
		}
		m, err := l.Meta(ctx, p.Segment)
		if err != nil {
			return nil, err
		}
		txns, err := local.DecodeTxnIndex(m.TxnIndex)
		if err != nil {
			return nil, corrupt(remote.MetaKey(p.Segment), err)
		}
		discarded := func(t local.AbortedTxn) bool { return t.Last >= p.End }
		all = append(all, slices.DeleteFunc(txns, discarded)...)
	}
	l.markers = newAborts(all)
	return l.markers, nil
}

// gapAt returns the offsets from the end of a piece on that no segment has. The markers after the last segment of a
// classic log are missing too, whereas those after a range of the trash are in the live log.
func (l *Log) gapAt(at tiers.Offset) (gap local.Range, ok bool) {
	gap = local.Range{From: at, To: math.MaxInt64}
	if next, found := l.pieceFrom(at); found {
		gap.To = next.From
		return gap, gap.To > at && at < l.segmentsEnd()
	}
	return gap, at < l.segmentsEnd() || l.Index != nil && l.WAL == nil
}

// abortedBefore returns the transactions that are open before a gap, unless they are known to be committed. They count
// as aborted, as they do once the loss is accepted.
func (l *Log) abortedBefore(ctx context.Context, gap local.Range) (out []local.AbortedTxn, _ error) {
	snapshot, err := l.openTxns().BeforeGap(ctx, gap)
	if err != nil {
		return nil, err
	}
	producers, err := local.LoadProducers(l.ID.String(), snapshot, time.Time{})
	if err != nil {
		return nil, err
	}
	for _, p := range producers.Open() {
		if !p.Committed {
			out = append(out, local.AbortedTxn{ProducerID: p.ID, First: p.OpenFrom, Last: gap.From - 1})
		}
	}
	return out, nil
}

// ownAborts returns what the aborts in a segment's index and snapshot show in this log.
func (l *Log) ownAborts(ctx context.Context, named opentxn.Named) (aborts, error) {
	named.Served = named.Segment.End
	if l.Index != nil {
		_, named.Served = remoteindex.SafeRange(named.Segment, l.Truth)
	}
	all, err := l.openTxns().Aborts(ctx, named, math.MaxInt64)
	return newAborts(all), err
}

func (l *Log) openTxns() opentxn.Log {
	return opentxn.Log{Bucket: l.Bucket, Meta: l.Meta, Find: l.pieceAt, Truth: l.Truth, Scan: l.scan}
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
