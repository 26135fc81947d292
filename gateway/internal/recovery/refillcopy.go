package recovery

import (
	"cmp"
	"context"
	"io"
	"iter"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// parallelCopies bounds the objects that are copied at once.
const parallelCopies = 4

// dropDamaged reads the objects that were added since its last call, and removes those that are damaged in the backup,
// so that the plan names their records as lost. It sorts the others.
func (r *Refill) dropDamaged(ctx context.Context) error {
	added := r.objects[r.verified:]
	damaged := make([]bool, len(added))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelCopies)
	for i, o := range added {
		if _, ok := r.packed[o.Key]; !ok { // packing has read the others
			g.Go(func() (err error) {
				damaged[i], err = r.isDamaged(ctx, o)
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	drop := map[string]bool{}
	for i, o := range added {
		drop[o.Key] = drop[o.Key] || damaged[i]
		if name, foreign := remote.ParseKey(o.Key); damaged[i] && foreign == nil {
			drop[remote.MetaKey(name.Segment())] = true
		}
	}
	r.objects = slices.DeleteFunc(r.objects, func(o remote.Object) bool { return drop[o.Key] })
	slices.SortFunc(r.objects, func(a, b remote.Object) int { return cmp.Compare(a.Key, b.Key) })
	r.verified = len(r.objects)
	return nil
}

func (r *Refill) isDamaged(ctx context.Context, o remote.Object) (bool, error) {
	crc, err := remote.BodyCRC32C(scanner.Body(ctx, r.from, o))
	if isDamage(err) {
		return true, nil
	}
	return err == nil && crc != o.CRC32C, unreachable(r.from.url, err)
}

// Copy stores the objects in the bucket. An interruption can leave half of a segment, which a repeat completes.
func (r *Refill) Copy(ctx context.Context, to remote.Bucket) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelCopies)
	for _, o := range r.objects {
		g.Go(func() error {
			if p, ok := r.packed[o.Key]; ok {
				return r.copyPacked(ctx, p, o.Key, to)
			}
			return r.copyObject(ctx, o, o.Key, to)
		})
	}
	return g.Wait()
}

func (r *Refill) copyObject(ctx context.Context, o remote.Object, key string, to remote.Bucket) error {
	_, err := to.Put(ctx, key, remote.WithCRC(scanner.Body(ctx, r.from, o), o.CRC32C), remote.PutOptions{})
	return err
}

func (r *Refill) copyFromWAL(ctx context.Context, p packed, to remote.Bucket) error {
	records, err := p.log.ReadWAL(ctx, seal.Range{From: p.segment.Base, End: p.segment.End})
	if err != nil {
		return unreachable(r.from.url, err)
	}
	body := remote.WithCRC(remote.BytesBody(records), p.segment.CRC32C)
	_, err = to.Put(ctx, remote.SegmentKey(p.segment), body, remote.PutOptions{})
	return err
}

// copyPacked stores both objects of a segment if key is that of its records, so that the metadata comes last.
func (r *Refill) copyPacked(ctx context.Context, p packed, key string, to remote.Bucket) (err error) {
	if key != remote.SegmentKey(p.segment) {
		return nil
	}
	if p.log.Log != nil {
		err = r.copyFromWAL(ctx, p, to)
	} else {
		err = r.copyObject(ctx, p.source, key, to)
	}
	if err != nil {
		return err
	}
	meta, _ := r.metadata.Bytes(remote.MetaKey(p.segment))
	_, err = to.Put(ctx, remote.MetaKey(p.segment), remote.BytesBody(meta), remote.PutOptions{})
	return err
}

// Preview returns a bucket that reads like b after the copy, except for the records of packed segments.
func (r *Refill) Preview(b remote.Bucket) remote.Bucket { return refilled{b, r} }

type refilled struct {
	remote.Bucket
	refill *Refill
}

func (b refilled) holder(key string) remote.Bucket {
	if _, ok := b.refill.packed[key]; ok {
		return b.refill.metadata
	}
	byKey := func(o remote.Object, key string) int { return cmp.Compare(o.Key, key) }
	if _, copied := slices.BinarySearchFunc(b.refill.objects, key, byKey); copied {
		return b.refill.from
	}
	return b.Bucket
}

func (b refilled) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	return b.holder(key).Get(ctx, key, r)
}

func (b refilled) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	return b.holder(key).ReadAt(ctx, key, dst, off)
}

func (b refilled) Stat(ctx context.Context, key string) (remote.Object, error) {
	if p, ok := b.refill.packed[key]; ok && key == remote.SegmentKey(p.segment) {
		return remote.Object{Key: key, Size: p.segment.Size}, nil
	}
	return b.holder(key).Stat(ctx, key)
}

func (b refilled) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	return func(yield func(remote.Object, error) bool) {
		added := b.added(o)
		for own, err := range b.Bucket.List(ctx, o) {
			for ; err == nil && len(added) > 0 && added[0].Key <= own.Key; added = added[1:] {
				if added[0].Key == own.Key { // a truncated object, or a common prefix
					own = added[0]
				} else if !yield(added[0], nil) {
					return
				}
			}
			if !yield(own, err) || err != nil {
				return
			}
		}
		for _, next := range added {
			if !yield(next, nil) {
				return
			}
		}
	}
}

// added returns the listing of the copied objects alone.
func (b refilled) added(o remote.ListOptions) (listed []remote.Object) {
	last := o.StartAfter
	for _, next := range b.refill.objects {
		rest, under := strings.CutPrefix(next.Key, o.Prefix)
		if dir, _, nested := strings.Cut(rest, "/"); nested && o.Delimiter != "" {
			next = remote.Object{Key: o.Prefix + dir + "/", IsPrefix: true}
		}
		if under && next.Key > last {
			listed, last = append(listed, next), next.Key
		}
	}
	return listed
}
