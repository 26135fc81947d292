package s3wire

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers/internal/crcjoin"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Limits on aborting a failed upload, which continues after the caller's context has ended.
const (
	abortTime  = 15 * time.Second // for all attempts
	abortTries = 3
	lingerTime = 2 * time.Second       // wait for the responses to completely sent parts
	abortPause = 50 * time.Millisecond // multiplied by the attempt number
)

// putParts uploads body in concurrent parts, without buffering them. The object becomes visible
// when the upload completes. After a failure, the upload is aborted.
func (b *Bucket) putParts(ctx context.Context, key string, body remote.Body) (remote.Object, error) {
	cuts := cutParts(body.Size(), b.cfg.PartSize)
	crc, err := remote.BodyCRC32C(body)
	if err != nil {
		return remote.Object{}, remote.Fail("put", b.place(key), err)
	}
	rctx, f, done := b.attempt(ctx, remote.OpCreateUpload, key, 0, 0)
	id, err := b.client.CreateUpload(rctx, b.full(key), b.partChecksum())
	done()
	if err != nil {
		return remote.Object{}, b.fail(ctx, "begin upload", key, reads, f, err)
	}
	parts, sent, err := b.sendParts(ctx, key, id, body, cuts)
	if err == nil && sent != crc {
		err = remote.Fail("put", b.place(key), errBodyChanged)
	}
	if err != nil {
		return remote.Object{}, b.abandon(ctx, key, id, err)
	}
	var etag string
	err = uploadGone(remote.RetryStep(ctx, "put", key, func() (err error) {
		etag, err = b.complete(ctx, key, id, body.Size(), parts, crc)
		return err
	}))
	if err != nil {
		return remote.Object{}, b.abandon(ctx, key, id, err)
	}
	return b.stored(key, body.Size(), etag, crc), nil
}

// cut is the range of one part.
type cut struct{ off, n int64 }

// cutParts divides size bytes into parts of partSize, or into larger parts if there would be more
// than maxParts.
func cutParts(size, partSize int64) []cut {
	if size > partSize*maxParts {
		partSize = (size + maxParts - 1) / maxParts
	}
	cuts := make([]cut, 0, (size+partSize-1)/partSize)
	for off := int64(0); off < size; off += partSize {
		cuts = append(cuts, cut{off, min(partSize, size-off)})
	}
	return cuts
}

// sendParts uploads all parts. It returns only when no part is in flight, so that an abort leaves
// nothing behind.
func (b *Bucket) sendParts(ctx context.Context, key, id string, body remote.Body, cuts []cut) ([]Part, uint32, error) {
	parts := make([]Part, len(cuts))
	crcs := make([]uint32, len(cuts))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(b.cfg.Concurrency)
	for i, c := range cuts {
		g.Go(func() error {
			if gctx.Err() != nil {
				return remote.Fail("upload parts", b.place(key), context.Cause(gctx))
			}
			return uploadGone(remote.RetryStep(gctx, "put", key, func() (err error) {
				parts[i], crcs[i], err = b.sendPart(ctx, gctx, key, id, i+1, body, c)
				return err
			}))
		})
	}
	if err := g.Wait(); err != nil {
		return nil, 0, err
	}
	var crc uint32
	for i, c := range cuts {
		crc = crcjoin.Join(crc, crcs[i], c.n)
	}
	return parts, crc, nil
}

// sendPart uploads one part. ctx is the caller's context, and gctx also ends when another part
// fails.
func (b *Bucket) sendPart(ctx, gctx context.Context, key, id string, number int, body remote.Body, c cut) (Part, uint32, error) {
	op := fmt.Sprintf("upload part %d", number)
	src, err := b.openPart(body, c)
	if err != nil {
		return Part{}, 0, remote.Fail(op, b.place(key), err)
	}
	defer func() { _ = src.Close() }()
	pctx, release := linger(ctx, gctx)
	defer release()
	rctx, f, done := b.attempt(pctx, remote.OpUploadPart, key, c.n, 0)
	defer done()
	got, err := b.client.UploadPart(rctx, b.full(key), id, number, Upload{Body: cuttable{src, gctx, c.n}, Size: c.n, Sum: src.sum})
	if err != nil {
		return Part{}, 0, b.fail(ctx, op, key, reads, f, err)
	}
	if err := b.compare(key, src.sum, got.CRC32C); err != nil {
		return Part{}, 0, err
	}
	return Part{Number: number, ETag: TrimETag(got.ETag), CRC32C: src.sum.CRC32C}, src.crc, nil
}

// openPart opens a part together with its checksum. If the checksums of its chunks are known, it does
// not read the part in advance.
func (b *Bucket) openPart(body remote.Body, c cut) (*summed, error) {
	const chunk = remote.ChunkSize
	chunks, end := remote.KnownChunkCRCs(body), c.off+c.n
	aligned := c.off%chunk == 0 && (end%chunk == 0 || end == body.Size())
	known := int64(len(chunks)) == (body.Size()+chunk-1)/chunk
	if !aligned || !known || b.partChecksum() != ChecksumCRC32C {
		return openSummed(body, c.off, c.n, b.partChecksum())
	}
	var crc uint32
	for at := c.off; at < end; at += chunk {
		crc = crcjoin.Join(crc, chunks[at/chunk], min(chunk, end-at))
	}
	src, err := body.Open(c.off, c.n)
	if err != nil {
		return nil, fmt.Errorf("open the data to upload at byte %d: %w", c.off, err)
	}
	src = &checked{ReadSeekCloser: src, size: c.n, want: crc}
	return &summed{ReadSeekCloser: src, sum: Sum{CRC32C: encodeCRC(crc)}, crc: crc}, nil
}

// checked is a part that withholds its last bytes if it does not match its checksum, so that even a
// store that ignores the checksum never receives all of it.
type checked struct {
	io.ReadSeekCloser
	size, at  int64
	want, crc uint32 // crc covers the bytes that were read since the start of the part
}

func (c *checked) Read(p []byte) (int, error) {
	n, err := c.ReadSeekCloser.Read(p)
	c.at, c.crc = c.at+int64(n), remote.UpdateCRC32C(c.crc, p[:n])
	if n > 0 && c.at == c.size && c.crc != c.want {
		return 0, errBodyChanged
	}
	return n, err
}

func (c *checked) Seek(offset int64, whence int) (int64, error) {
	at, err := c.ReadSeekCloser.Seek(offset, whence)
	c.at = at
	if at == 0 {
		c.crc = 0
	}
	return at, err
}

// cuttable is a part's body that fails when ctx ends, so that the store rejects the part. After the
// last byte it returns EOF regardless, because the store may already have the part.
type cuttable struct {
	*summed
	ctx  context.Context //nolint:containedctx // of the one request that reads it
	size int64
}

func (c cuttable) Read(p []byte) (int, error) {
	if c.ctx.Err() != nil {
		if at, err := c.Seek(0, io.SeekCurrent); err != nil || at < c.size {
			return 0, context.Cause(c.ctx)
		}
	}
	return c.summed.Read(p)
}

// linger returns the context for a part, which outlives its parents by lingerTime. A completely
// sent part must be awaited: if the store saves it after the abort, the upload reappears, as AWS
// documents and versitygw does. A partly sent part is interrupted instead.
func linger(ctx, gctx context.Context) (context.Context, context.CancelFunc) {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(gctx, func() {
		if pause.For(lasting, lingerTime) {
			cancel()
		}
	})
	return lasting, func() { stop(); cancel() }
}

func (b *Bucket) complete(ctx context.Context, key, id string, size int64, parts []Part, crc uint32) (etag string, err error) {
	var whole Sum
	if b.partChecksum() == ChecksumCRC32C {
		whole.CRC32C = encodeCRC(crc)
	}
	// Some stores concatenate the parts before responding, so allow one second per 16 MiB.
	rctx, f, done := b.attempt(ctx, remote.OpCompleteUpload, key, 0, time.Duration(size>>24)*time.Second)
	defer done()
	got, err := b.client.CompleteUpload(rctx, b.full(key), id, parts, whole)
	if err != nil {
		return "", b.fail(ctx, "complete upload", key, writes, f, err)
	}
	if err := b.compare(key, whole, got.CRC32C); err != nil {
		return "", err
	}
	return got.ETag, nil
}

// uploadGone maps a missing upload, aborted by a lifecycle rule or another node, to a transient
// error. Nothing was written, so the Put can be retried.
func uploadGone(err error) error {
	if errors.Is(err, remote.ErrNotFound) {
		return failf("upload", "", "%w: the multipart upload was aborted externally: %s", remote.ErrUnavailable, err.Error())
	}
	return err
}

// abandon aborts an upload after err, and adds any failure to the returned error. A part in flight
// can keep an upload alive, so abandon repeats the abort until the store reports the upload
// missing. MinIO never reports that, so there the result of the last attempt counts.
func (b *Bucket) abandon(ctx context.Context, key, id string, err error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTime)
	defer cancel()
	var aerr error
	for try := range abortTries {
		aerr = b.abort(ctx, b.full(key), id)
		if errors.Is(aerr, remote.ErrNotFound) {
			return err
		}
		if !pause.For(ctx, time.Duration(try)*abortPause) {
			break
		}
	}
	if aerr == nil {
		return err
	}
	// The abort error is not wrapped, because it does not describe the object.
	return fmt.Errorf("%w (could not abort the incomplete upload: %s)", err, aerr.Error())
}

// abort aborts the upload for a full key. It returns ErrNotFound if the upload does not exist.
func (b *Bucket) abort(ctx context.Context, whole, id string) error {
	key, _ := b.relative(whole)
	rctx, f, done := b.attempt(ctx, remote.OpAbortUpload, key, 0, 0)
	defer done()
	err := b.client.AbortUpload(rctx, whole, id)
	if err == nil {
		return nil
	}
	return b.fail(ctx, "abort upload", key, reads, f, err)
}
