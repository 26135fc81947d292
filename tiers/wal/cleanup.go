package wal

import (
	"context"
	"encoding/hex"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// orphanAge is the age at which an uncommitted object can no longer be committed by any node.
const orphanAge = 24 * time.Hour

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

func (w *WAL) deleteKeys(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	if err := w.o.CheckClaim(ctx); err != nil {
		return err
	}
	return w.o.Bucket.Delete(ctx, keys...)
}

// Orphans lists the WAL objects that were uploaded more than a day ago and never committed, as
// happens when a node crashes between the two steps.
func (w *WAL) Orphans(ctx context.Context) ([]remote.Object, error) {
	listed, err := listData(ctx, w.o.Bucket)
	if err != nil {
		return nil, err
	}
	var orphans []remote.Object
	_, err = w.submit(ctx, tiers.PartitionID{}, func(x *index, _ *entry) error {
		for id, o := range listed {
			if x.objects[id] == nil && !o.Modified.IsZero() && time.Since(o.Modified) > orphanAge {
				orphans = append(orphans, o)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return orphans, nil
}

// listData lists the WAL objects. It ignores keys that this package did not write.
func listData(ctx context.Context, b remote.Bucket) (map[objectID]remote.Object, error) {
	listed := map[objectID]remote.Object{}
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: dataPrefix}) {
		if err != nil {
			return nil, unavailable(err)
		}
		var id objectID
		raw, _ := hex.DecodeString(strings.TrimPrefix(o.Key, dataPrefix))
		if copy(id[:], raw); id.key() == o.Key {
			listed[id] = o
		}
	}
	return listed, nil
}
