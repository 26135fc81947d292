package remote_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// zeros is a store whose records objects hold nothing but zeros, as large as one
// likes. It takes its time.
type zeros struct {
	remote.Bucket // the metadata objects

	rate int64 // bytes per second of one body; 0: no limit

	mu      sync.Mutex
	latency time.Duration // before the first byte
	gets    []remote.Range
	keys    []string
}

func (z *zeros) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	z.mu.Lock()
	z.gets, z.keys = append(z.gets, r), append(z.keys, key)
	z.mu.Unlock()
	if err := sleep(ctx, z.delay()); err != nil {
		return nil, remote.Object{}, err
	}
	return &zeroBody{ctx: ctx, left: r.Len, rate: z.rate}, remote.Object{Key: key, Size: 1 << 40}, nil
}

func (z *zeros) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	if err := sleep(ctx, z.delay()); err != nil {
		return 0, err
	}
	return z.Bucket.ReadAt(ctx, key, dst, off)
}

func (z *zeros) delay() time.Duration {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.latency
}

func (z *zeros) slow(latency time.Duration) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.latency = latency
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// requested is the requests for records so far.
func (z *zeros) requested() (gets []remote.Range, bytes int64) {
	z.mu.Lock()
	defer z.mu.Unlock()
	for _, r := range z.gets {
		bytes += r.Len
	}
	return slices.Clone(z.gets), bytes
}

type zeroBody struct {
	ctx  context.Context
	left int64
	rate int64
}

func (b *zeroBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.EOF
	}
	n := min(int64(len(p)), b.left)
	if b.rate > 0 {
		if err := sleep(b.ctx, time.Duration(n)*time.Second/time.Duration(b.rate)); err != nil {
			return 0, err
		}
	}
	clear(p[:n])
	b.left -= n
	return int(n), nil
}

func (*zeroBody) Close() error { return nil }

// segments stores the metadata of n consecutive all-zero segments of a partition.
func (z *zeros) segments(t *testing.T, partition int32, n int, size int64) []tiers.RemoteSegment {
	t.Helper()
	_, m := sample(1)
	chunk := make([]byte, remote.ChunkSize)
	m.ChunkCRC, m.ChunkTimes = nil, nil
	for at := int64(0); at < size; at += remote.ChunkSize {
		m.ChunkCRC = append(m.ChunkCRC, remote.CRC32C(chunk[:min(remote.ChunkSize, size-at)]))
	}
	m.Segment.Size, m.Segment.Partition.Index = size, partition
	var segs []tiers.RemoteSegment
	for i := range n {
		m.Segment.ID = tiers.SegmentID{byte(partition), byte(partition >> 8), byte(i), byte(i >> 8)}
		m.Segment.Base, m.Segment.End = tiers.Offset(1000*i), tiers.Offset(1000*(i+1))
		m.Segment.Epochs = tiers.Lineage{{Epoch: 3, Start: m.Segment.Base}}
		raw, err := remote.EncodeMeta(m)
		must(t, err)
		seg := m.Segment
		seg.MetaSize, seg.State = int64(len(raw)), tiers.CopyFinished
		_, err = z.Bucket.Put(t.Context(), remote.MetaKey(seg), remote.BytesBody(raw), remote.PutOptions{})
		must(t, err)
		segs = append(segs, seg)
	}
	return segs
}

func following(segs []tiers.RemoteSegment) remote.Following {
	return func(seg tiers.RemoteSegment) (next tiers.RemoteSegment, ok bool) {
		i := slices.IndexFunc(segs, func(s tiers.RemoteSegment) bool { return s.ID == seg.ID })
		if i < 0 || i+1 == len(segs) {
			return next, false
		}
		return segs[i+1], true
	}
}

// scan reads segments as a consumer does: n bytes at a time, each read a bit
// before the end of the last one, as if that had ended within a batch. It calls
// each with the place and the time that the read took.
func scan(t *testing.T, c *remote.Cache, segs []tiers.RemoteSegment, n, overlap int64, each func(seg int, off int64, took time.Duration)) {
	t.Helper()
	buf := make([]byte, n)
	for k, seg := range segs {
		for off := int64(0); off < seg.Size; {
			start := time.Now()
			c.Want(mustMeta(t, c, seg), off, n)
			got, err := c.ReadOn(t.Context(), seg, buf, off, following(segs))
			if err != nil && !errors.Is(err, io.EOF) {
				t.Error(err)
				return
			}
			if each != nil {
				each(k, off, time.Since(start))
			}
			off += int64(got)
			if off < seg.Size {
				off -= overlap
			}
		}
		if err := c.Books(); err != nil {
			t.Error(err)
			return
		}
	}
}

func mustMeta(t *testing.T, c *remote.Cache, seg tiers.RemoteSegment) *remote.SegmentMeta {
	t.Helper()
	m, err := c.Meta(t.Context(), seg)
	must(t, err)
	return m
}
