package s3wire

import (
	"context"
	"crypto/md5" //nolint:gosec // Content-MD5 guards against accidents, not against people
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/internal/contract"
)

// Put atomically stores body under key. Bodies above Config.SinglePut use a multipart upload.
func (b *Bucket) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	if err := contract.CheckPut(key, body.Size(), o.If); err != nil {
		return remote.Object{}, err
	}
	if body.Size() > b.cfg.SinglePut {
		return b.putParts(ctx, key, body)
	}
	if o.If != (remote.Cond{}) {
		return b.putIf(ctx, key, body, o.If)
	}
	return b.putOne(ctx, key, body, o.If)
}

func (b *Bucket) putOne(ctx context.Context, key string, body remote.Body, cond remote.Cond) (remote.Object, error) {
	size := body.Size()
	crc, err := remote.BodyCRC32C(body)
	if err != nil {
		return remote.Object{}, remote.Fail("put", b.place(key), err)
	}
	src, err := b.openPut(body, crc)
	if err != nil {
		return remote.Object{}, remote.Fail("put", b.place(key), err)
	}
	defer func() { _ = src.Close() }()
	rctx, f, done := b.attempt(ctx, remote.OpPut, key, size, 0)
	defer done()
	got, err := b.client.Put(rctx, b.full(key), Upload{Body: src, Size: size, Sum: src.sum, If: b.sendCond(f, cond)})
	if err != nil {
		return remote.Object{}, missingAsPrecondition(b.fail(ctx, "put", key, effectOf(cond), f, err), cond)
	}
	if err := b.compare(key, src.sum, got.CRC32C); err != nil {
		return remote.Object{}, err
	}
	return b.stored(key, size, got.ETag, crc), nil
}

// openPut opens the whole body, whose CRC is known. If the store verifies only MD5, openPut
// verifies the CRC itself.
func (b *Bucket) openPut(body remote.Body, crc uint32) (*summed, error) {
	if b.checksum() == ChecksumMD5 {
		src, err := openSummed(body, 0, body.Size(), ChecksumMD5)
		if err == nil && src.crc != crc {
			_ = src.Close()
			return nil, errBodyChanged
		}
		return src, err
	}
	src, err := contract.OpenBody(body)
	if err != nil {
		return nil, err
	}
	return &summed{ReadSeekCloser: src, sum: Sum{CRC32C: encodeCRC(crc)}, crc: crc}, nil
}

// missingAsPrecondition marks a 404 response to If-Match as a failed precondition: the object to
// replace no longer exists.
func missingAsPrecondition(err error, cond remote.Cond) error {
	if cond.ETag != "" && errors.Is(err, remote.ErrNotFound) {
		return remote.Fail("put", "", fmt.Errorf("%w: %w", remote.ErrPrecondition, err))
	}
	return err
}

func effectOf(c remote.Cond) effect {
	if c == (remote.Cond{}) {
		return writes
	}
	return swaps
}

func (b *Bucket) stored(key string, size int64, etag string, crc uint32) remote.Object {
	o := remote.Object{Key: key, Size: size, ETag: TrimETag(etag), Modified: b.cfg.Now().UTC()}
	if b.checksum() == ChecksumCRC32C {
		o.CRC32C, o.HasCRC = crc, true
	}
	return o
}

// compare checks the CRC in the store's response, if there is one.
func (b *Bucket) compare(key string, sent Sum, got string) error {
	if sent.CRC32C == "" || got == "" || got == sent.CRC32C {
		return nil
	}
	return failf("put", b.place(key), "%w: the upload had CRC-32C %s, but the store reports %s", remote.ErrChecksum, sent.CRC32C, got)
}

// errBodyChanged is detected before the object becomes visible.
var errBodyChanged = fmt.Errorf("%w: the data to upload does not match its CRC-32C", remote.ErrChecksum)

// summed is a reader for a range of a body, together with the range's checksum.
type summed struct {
	io.ReadSeekCloser
	sum Sum
	crc uint32
}

// openSummed opens n bytes of body at off and reads them once to compute the checksum, which must
// be sent in a header before the bytes.
func openSummed(body remote.Body, off, n int64, checksum string) (*summed, error) {
	src, err := body.Open(off, n)
	if err != nil {
		return nil, fmt.Errorf("open the data to upload at byte %d: %w", off, err)
	}
	s := &summed{ReadSeekCloser: src}
	if err := s.compute(n, checksum); err != nil {
		_ = src.Close()
		return nil, fmt.Errorf("read the data to upload at byte %d: %w", off, err)
	}
	return s, nil
}

func (s *summed) compute(n int64, checksum string) error {
	digest := md5.New() //nolint:gosec // as above
	buf := scratch.Get().(*[]byte)
	defer scratch.Put(buf)
	for left := n; left > 0; {
		part := (*buf)[:min(left, int64(len(*buf)))]
		if _, err := io.ReadFull(s, part); err != nil {
			return fmt.Errorf("the data ends %d bytes early: %w", left, err)
		}
		s.crc = remote.UpdateCRC32C(s.crc, part)
		if checksum == ChecksumMD5 {
			_, _ = digest.Write(part)
		}
		left -= int64(len(part))
	}
	if _, err := s.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if checksum == ChecksumMD5 {
		s.sum.MD5 = base64.StdEncoding.EncodeToString(digest.Sum(nil))
	} else {
		s.sum.CRC32C = encodeCRC(s.crc)
	}
	return nil
}

// scratch is a pool of buffers for computing checksums.
var scratch = sync.Pool{New: func() any { b := make([]byte, 128<<10); return &b }} //nolint:gochecknoglobals // a pool of buffers, shared by all buckets
