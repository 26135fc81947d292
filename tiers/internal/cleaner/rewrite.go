package cleaner

import (
	"math"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// Group is the segments Log.Segments[First:Next], which one rewritten segment replaces.
type Group struct{ First, Next int }

// Groups returns the rewrites of a decided round in offset order. Neighbours that change or are
// small are merged up to segmentBytes. If window is positive, only segments whose timestamps fall
// into the same window are merged, so that merging cannot postpone retention indefinitely.
func (r *Round) Groups(segmentBytes, window int64) (groups []Group) {
	segs := r.log.Segments
	mergeable := func(i int) bool {
		return r.marks[i].changed() || !r.log.Uncompacted && !r.marks[i].unread && segs[i].Size <= segmentBytes/4
	}
	for first := 0; first < len(r.marks); {
		head, size, next := segs[first], r.sizeAfter(first), first+1
		for ; next < len(r.marks) && mergeable(first) && mergeable(next); next++ {
			seg := segs[next]
			size += r.sizeAfter(next)
			if size > segmentBytes || seg.End-1-head.Base > math.MaxInt32 || seg.Local != head.Local || seg.Base == r.log.Seal ||
				window > 0 && seg.MaxTimestamp/window != head.MaxTimestamp/window {
				break
			}
			// An uncompacted log keeps aborted records. After a recovery, the producer snapshot that the group
			// would drop here can have the only record of their abort (R26).
			if r.log.Uncompacted && r.log.abortedAcross(seg.Base) {
				break
			}
		}
		if next-first > 1 || r.marks[first].changed() {
			groups = append(groups, Group{first, next})
		}
		first = next
	}
	return groups
}

// sizeAfter bounds the size of a segment after its rewrite, apart from changes in encoding.
func (r *Round) sizeAfter(i int) int64 {
	m := &r.marks[i]
	return min(r.log.Segments[i].Size, m.keptBytes+batch.HeaderSize) + m.replaced.growth
}

// Rewrite passes the surviving batches of a group to write. It returns the aborted transactions
// whose markers survive.
func (r *Round) Rewrite(g Group, write func([]byte) error) ([]local.AbortedTxn, error) {
	w := groupWriter{Round: r, write: write}
	for i := g.First; i < g.Next; i++ {
		seg, m := r.log.Segments[i], &r.marks[i]
		position, digest := 0, uint64(0)
		err := seg.Read(func(b batch.Batch) error {
			first := position
			position, digest = position+int(b.Count), addToDigest(digest, b.Header)
			return w.filter(b, m, first)
		})
		if err != nil {
			return nil, err
		}
		if digest != m.digest {
			return nil, r.log.errChanged(seg)
		}
	}
	if w.omitted { // an empty batch moves consumers to the end of the segment (CMP-K4)
		return w.aborted, w.encode(w.last.WithoutProducer(), nil)
	}
	return w.aborted, nil
}

type groupWriter struct {
	*Round
	write   func([]byte) error
	kept    []batch.Record
	keptAt  []int            // the positions of kept in their segment
	input   []plugins.Record // the buffer of replace
	aborted []local.AbortedTxn
	last    batch.Header // of the last batch read
	omitted bool         // that batch was not written
}

func (w *groupWriter) filter(b batch.Batch, m *marks, position int) error {
	h, n := b.Header, int(b.Count)
	w.last, w.omitted = h, false
	if w.log.givenUp(h) {
		return w.writeEmpty(h)
	}
	dropped := m.drop.count(position, n)
	if dropped == n {
		return w.writeEmpty(h)
	}
	if txn, ok := w.log.abortedTxn(h); ok && h.Control() {
		w.aborted = append(w.aborted, txn)
	}
	if m.stamp.count(position, n) > 0 {
		h = h.WithDeleteHorizon(w.deleteHorizon())
	} else if dropped == 0 && m.replaced.at.count(position, n) == 0 {
		return w.write(b.Bytes)
	}
	w.kept, w.keptAt = w.kept[:0], w.keptAt[:0]
	err := w.decoder.Records(b.Bytes, func(rec batch.Record) bool {
		if !m.drop.has(position) {
			w.kept, w.keptAt = append(w.kept, rec), append(w.keptAt, position)
		}
		position++
		return true
	})
	if err == nil {
		err = w.replace(&m.replaced, w.keptAt, h.Transactional())
	}
	if err != nil {
		return err
	}
	return w.encode(h, w.kept)
}

// writeEmpty keeps the header of an empty batch if it holds a producer's last sequence or starts a
// leader epoch. Recovery and followers derive both from the batches.
func (w *groupWriter) writeEmpty(h batch.Header) error {
	if last, active := w.log.Producers[h.ProducerID]; active && last == h.Last() {
		return w.encode(h, nil)
	}
	if w.log.Lineage.EpochFor(h.BaseOffset-1) != w.log.Lineage.EpochFor(h.Last()) {
		return w.encode(h.WithoutProducer(), nil)
	}
	w.omitted = true
	return nil
}

func (w *groupWriter) encode(h batch.Header, recs []batch.Record) error {
	b, err := w.rewriter.Rewrite(h, recs)
	if err != nil {
		return err
	}
	return w.write(b)
}
