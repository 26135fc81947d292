package wal

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// A node finds the commits of other nodes within Options.PollEvery. These methods let it skip that
// wait when another node has told it of a commit.

// Progress is how far a node has seen the entries.
type Progress struct {
	Generation int64
	Visible    int64 // the last entry that producers and consumers may see
	Published  int64 // the last entry known to be in the bucket
}

// Progress covers every batch that this node has acknowledged.
func (w *WAL) Progress() Progress {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return Progress{w.o.Generation, w.visible, w.published}
}

// Learn adopts the Progress of another node, so that the batches it has acknowledged become visible.
func (w *WAL) Learn(ctx context.Context, p Progress) error {
	if p.Generation != w.o.Generation {
		return nil
	}
	seq, err := w.catchUpUnless(ctx, tiers.PartitionID{}, func(x *index) bool { return x.seq >= p.Visible })
	if err == nil && p.Published <= seq {
		w.markPublished(p.Published)
	}
	return err
}

// CatchUp lets Read find the offsets below end, which the partition's leader has made visible.
func (l *Log) CatchUp(ctx context.Context, end tiers.Offset) error {
	_, err := l.w.catchUpUnless(ctx, l.p.ID, func(x *index) bool {
		st, err := l.open(x)
		return err == nil && st.end >= end
	})
	return err
}

// catchUpUnless applies the stored entries unless the index is current, and returns the last one.
func (w *WAL) catchUpUnless(ctx context.Context, id tiers.PartitionID, current func(*index) bool) (int64, error) {
	w.mu.RLock()
	seq, ok := w.index.seq, current(w.index)
	w.mu.RUnlock()
	if ok {
		return seq, nil
	}
	return w.submit(ctx, id, func(*index, *entry) error { return nil })
}
