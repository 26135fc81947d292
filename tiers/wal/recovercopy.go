package wal

// Recovery from a copy of a bucket, whose commit log need not match its other objects.

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers/remote"
)

// UncommittedSince counts the WAL objects that no entry names and that were created after since.
func (r *Recovery) UncommittedSince(ctx context.Context, b remote.Bucket, since time.Time) (n int, err error) {
	listed, err := listData(ctx, b, remote.ListOptions{Prefix: dataPrefix, StartAfter: newObjectID(since).key()})
	for id := range listed {
		if r.index.objects[id] == nil {
			n++
		}
	}
	return n, err
}

// Preserve duplicates the WAL objects of the index under new keys, and returns their number.
//
// A node deletes an object once the index says that segments have its records. If those segments are missing,
// the object holds the only copy, and the index no longer tells which objects those are. No entry names
// the duplicates, so they stay like any orphan from before a rebuild, and erase requests cover them.
func (r *Recovery) Preserve(ctx context.Context, b remote.Bucket) (int64, error) {
	var kept atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for id := range r.index.objects {
		g.Go(func() error {
			raw, corrupt, err := readObject(ctx, b, id.key(), func(raw []byte) ([]byte, error) { return raw, nil })
			if err != nil || corrupt != "" {
				return err
			}
			kept.Add(1)
			return put(ctx, b, newObjectID(time.Now()).key(), raw)
		})
	}
	err := g.Wait()
	return kept.Load(), err
}
