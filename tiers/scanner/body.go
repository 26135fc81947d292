package scanner

import (
	"context"
	"io"

	"github.com/strandline-io/strandline/tiers/remote"
)

// Body streams a stored object of a known key and size, for a copy of it. It lives no longer than its context.
func Body(ctx context.Context, b remote.Bucket, o remote.Object) remote.Body {
	return storedBody{o.Size, func() io.ReaderAt {
		if name, foreign := remote.ParseKey(o.Key); foreign == nil && !name.Meta {
			seg := name.Segment()
			seg.Size = o.Size
			return Open(ctx, b, seg)
		}
		noMeta := func() (*remote.SegmentMeta, error) { return nil, nil }
		return &Object{ctx: ctx, bucket: b, key: o.Key, size: o.Size, meta: noMeta}
	}}
}

// storedBody gives each part of an upload a reader of its own.
type storedBody struct {
	size int64
	open func() io.ReaderAt
}

func (b storedBody) Size() int64 { return b.size }

func (b storedBody) Open(off, n int64) (io.ReadSeekCloser, error) {
	return remote.ReaderAtBody(b.open(), 0, b.size).Open(off, n)
}
