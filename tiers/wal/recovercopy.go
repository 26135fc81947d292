package wal

// Recovery from a copy of a bucket, whose commit log need not match its other objects.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers/remote"
)

// UncommittedSince counts the WAL objects that no entry names and that were created after since. span is the
// time over which such objects were created after the last one that an entry names.
func (r *Recovery) UncommittedSince(
	ctx context.Context, b remote.Bucket, since time.Time,
) (n int, span time.Duration, err error) {
	listed, err := listData(ctx, b, remote.ListOptions{Prefix: dataPrefix, StartAfter: newObjectID(since).key()})
	var first time.Time
	for _, id := range slices.SortedFunc(maps.Keys(listed), func(a, b objectID) int { return bytes.Compare(a[:], b[:]) }) {
		if r.index.objects[id] != nil {
			first, span = time.Time{}, 0
			continue
		}
		n++
		if id.ordered() {
			created := time.UnixMilli(int64(binary.BigEndian.Uint64(id[:]) >> 16))
			first = cmp.Or(first, created)
			span = created.Sub(first)
		}
	}
	return n, span, err
}

// Complete reports whether the bucket has the whole commit log and every WAL object that is in use.
func (r *Recovery) Complete() bool {
	return len(r.missing) == 0 && !slices.Contains(slices.Collect(maps.Values(r.unreadable)), true)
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
