package wal

import (
	"context"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Reading a recovered WAL without owning its bucket.

// Sequence returns the number of the last entry.
func (r *Recovery) Sequence() int64 { return r.index.seq }

// Overtaken reports whether the commit log in b has grown beyond the recovered one.
func (r *Recovery) Overtaken(ctx context.Context, b remote.Bucket) (bool, error) {
	names, err := listCommitLog(ctx, b)
	return names.head().seq > r.index.seq, err
}

// Lacking returns the keys of the WAL objects that are in use, and missing or truncated.
func (r *Recovery) Lacking() (keys []string) {
	for o, unreadable := range r.unreadable {
		if unreadable {
			keys = append(keys, o.id.key())
		}
	}
	return keys
}

// CheckObject verifies the checksums of a WAL object.
func CheckObject(raw []byte) error {
	_, err := body(magicData, raw)
	return err
}

// Uncommitted transactions of a recovered log end here, because no marker will follow.
const never = math.MaxInt64

// Aborted returns the transactions of a partition that its WAL aborts or leaves open. The latter have the highest
// possible Last. The partition must have an open WAL.
func (r *Recovery) Aborted(id tiers.PartitionID) (out []local.AbortedTxn) {
	l := r.index.logs[id]
	for _, m := range l.markers {
		if !m.Commit && m.first != tiers.NoOffset {
			out = append(out, local.AbortedTxn{ProducerID: m.ProducerID, First: m.first, Last: m.offset})
		}
	}
	for _, p := range l.producers.Open() {
		out = append(out, local.AbortedTxn{ProducerID: p.ID, First: p.OpenFrom, Last: never})
	}
	return out
}

// Read returns the verified data batches of a partition's next extents, beginning with the one that holds from,
// and the offset that follows them. The partition must have an open WAL that ends above from.
func (r *Recovery) Read(
	ctx context.Context, b remote.Bucket, id tiers.PartitionID, from tiers.Offset,
) (batches []byte, next tiers.Offset, _ error) {
	l := r.index.logs[id]
	extents := l.extents[l.find(from):]
	extents, next = extents[:min(len(extents), parallelReads)], l.end
	if n := len(extents); n > 0 {
		next = extents[n-1].next
	}
	parts, err := readExtents(ctx, b, extents, l.Seal.Epoch)
	return slices.Concat(parts...), next, err
}

// readExtents returns the stamped batches of each extent that has an object.
func readExtents(ctx context.Context, b remote.Bucket, extents []extent, epoch tiers.LeaderEpoch) ([][]byte, error) {
	parts := make([][]byte, len(extents))
	g, ctx := errgroup.WithContext(ctx)
	for i, e := range extents {
		if e.object == nil {
			continue
		}
		g.Go(func() error {
			parts[i] = make([]byte, e.size)
			if n, err := b.ReadAt(ctx, e.object.id.key(), parts[i], e.pos); n < len(parts[i]) {
				return err
			}
			return e.stamp(parts[i], epoch)
		})
	}
	return parts, g.Wait()
}
