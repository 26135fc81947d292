package storedlog

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/remote"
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
		if _, continues := l.pieceAt(p.End); !continues && p.End < l.segmentsEnd() {
			open, err := l.abortedAt(ctx, p.End)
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

// abortedAt returns the transactions that are open before a gap, unless they are known to be committed. They count as
// aborted, as they do once the loss is accepted.
func (l *Log) abortedAt(ctx context.Context, gap tiers.Offset) (out []local.AbortedTxn, _ error) {
	stored := opentxn.Log{Bucket: l.Bucket, Meta: l.Meta, Find: l.pieceAt, Lineage: l.Truth.Lineage}
	snapshot, err := stored.ProducersAt(ctx, gap)
	if err != nil {
		return nil, err
	}
	producers, err := local.LoadProducers(l.ID.String(), snapshot, time.Time{})
	if err != nil {
		return nil, err
	}
	for _, p := range producers.Open() {
		if !p.Committed {
			out = append(out, local.AbortedTxn{ProducerID: p.ID, First: p.OpenFrom, Last: gap - 1})
		}
	}
	return out, nil
}
