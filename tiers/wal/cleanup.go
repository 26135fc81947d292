package wal

import (
	"context"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// deleteReleased deletes the objects that had no extent left as of the published entry seq.
func (w *WAL) deleteReleased(ctx context.Context, seq int64) error {
	var ids []objectID
	var keys []string
	w.mu.RLock()
	for id, o := range w.index.objects {
		if o.refs == 0 && o.released <= seq {
			ids, keys = append(ids, id), append(keys, id.key())
		}
	}
	w.mu.RUnlock()
	if err := w.deleteKeys(ctx, keys); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		delete(w.index.objects, id)
	}
	return nil
}

func (w *WAL) cleansUp() bool { return w.o.CleansUp == nil || w.o.CleansUp() }

func (w *WAL) deleteKeys(ctx context.Context, keys []string) error {
	if len(keys) == 0 || !w.cleansUp() { // the orphan sweep finds what a failed node leaves
		return nil
	}
	if err := w.o.CheckClaim(ctx); err != nil {
		return err
	}
	return w.o.Bucket.Delete(ctx, keys...)
}

// Uncommitted returns the WAL objects in the bucket that no commit names, and how many objects it
// listed. A crash between upload and commit leaves such objects. They may be deleted once they are
// a day old, because no node commits an object that late.
func (w *WAL) Uncommitted(ctx context.Context) (objects []remote.Object, listed int, err error) {
	found, err := listData(ctx, w.o.Bucket, remote.ListOptions{Prefix: dataPrefix})
	if listed = len(found); listed == 0 {
		return nil, 0, err
	}
	_, err = w.submit(ctx, tiers.PartitionID{}, func(x *index, _ *entry) error {
		maps.DeleteFunc(found, func(id objectID, _ remote.Object) bool { return x.objects[id] != nil })
		return nil
	})
	if err != nil {
		return nil, 0, err
	}
	return slices.Collect(maps.Values(found)), listed, nil
}
