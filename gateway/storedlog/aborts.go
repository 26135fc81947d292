package storedlog

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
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
