package scanner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// window is the size of one request. It begins at a chunk, so that the checksums of the metadata apply.
	window = 16 * remote.ChunkSize
	// maxDownloads lets two downloads agree although another one was garbled.
	maxDownloads = 3
)

// ErrDamaged means that the stored object is not what was uploaded. It wraps remote.ErrChecksum, which alone may
// also come from a transfer or from a visitor.
var ErrDamaged = fmt.Errorf("%w", remote.ErrChecksum)

// IsDamage reports whether a read has failed because an object is missing or corrupt, as opposed to unreachable.
func IsDamage(err error) bool {
	return errors.Is(err, remote.ErrNotFound) || errors.Is(err, remote.ErrChecksum) ||
		tiers.KindOf(err) == tiers.CorruptMessage
}

// Object is the records object of a segment. It is safe for concurrent use, and lives no longer than its context.
type Object struct {
	ctx    context.Context //nolint:containedctx // io.ReaderAt takes none
	bucket remote.Bucket
	key    string
	size   int64
	meta   func() (*remote.SegmentMeta, error) // nil without an error if it is lost

	mu       sync.Mutex // guards the last window of ReadAt
	cached   []byte
	cachedAt int64
}

// New returns the object of a segment whose key and size are known. If meta is nil, all bytes are downloaded twice.
func New(ctx context.Context, b remote.Bucket, seg tiers.RemoteSegment, meta *remote.SegmentMeta) *Object {
	known := func() (*remote.SegmentMeta, error) { return meta, nil }
	return &Object{ctx: ctx, bucket: b, key: remote.SegmentKey(seg), size: seg.Size, meta: known}
}

// Open is New for a segment whose metadata object is read on first use. That object may be missing or corrupt.
func Open(ctx context.Context, b remote.Bucket, seg tiers.RemoteSegment) *Object {
	o := New(ctx, b, seg, nil)
	o.meta = sync.OnceValues(func() (meta *remote.SegmentMeta, _ error) {
		_, damage, err := remote.ReadSound(ctx, b, remote.MetaKey(seg), remote.MaxMetaSize, func(raw []byte) (err error) {
			meta, err = remote.DecodeMeta(raw)
			return err
		})
		if damage != nil || err != nil {
			return nil, err
		}
		return meta, nil
	})
	return o
}

// download is what distinguishes the results of reading the same bytes.
type download struct {
	size     int64
	crc      uint32
	rejected bool // the driver's own check failed
	intact   bool // it matches the checksums from the upload
}

// settle repeats a download until its result is that of the stored object (SCAN-S1), and returns the last one.
func settle(key string, try func() (download, error)) (download, error) {
	var earlier []download
	for range maxDownloads {
		d, err := try()
		d.rejected = errors.Is(err, remote.ErrChecksum)
		switch {
		case err != nil && !d.rejected:
			return d, err
		case d.rejected && slices.Contains(earlier, d):
			return d, fmt.Errorf("%w: %w", ErrDamaged, err)
		case d.intact && !d.rejected, slices.Contains(earlier, d):
			return d, nil
		}
		earlier = append(earlier, d)
	}
	return download{}, fmt.Errorf("read %s: %w: %d downloads returned different data",
		key, remote.ErrUnavailable, maxDownloads)
}

// fill reads the stored bytes from pos, where a chunk begins. It reads fewer than len(dst) only if the object is
// truncated. differs means that they are known not to be the uploaded ones.
func (o *Object) fill(dst []byte, pos int64) (n int, differs bool, _ error) {
	meta, err := o.meta()
	if err != nil {
		return 0, false, err
	}
	d, err := settle(o.key, func() (download, error) {
		n, err := o.bucket.ReadAt(o.ctx, o.key, dst, pos)
		if errors.Is(err, io.EOF) || errors.Is(err, remote.ErrRange) {
			err = nil
		}
		if err == nil && n == len(dst) && matches(meta, dst, pos) {
			return download{size: int64(n), intact: true}, nil
		}
		return download{size: int64(n), crc: remote.CRC32C(dst[:n])}, err
	})
	if err != nil {
		return 0, false, err
	}
	if n = int(d.size); n < len(dst) {
		return n, true, confirmEnd(o.ctx, o.bucket, o.key, pos+d.size)
	}
	return n, !d.intact && meta != nil, nil
}

func matches(meta *remote.SegmentMeta, chunks []byte, pos int64) bool {
	if meta == nil {
		return false
	}
	i := int(pos / remote.ChunkSize)
	for chunk := range slices.Chunk(chunks, remote.ChunkSize) {
		if i >= len(meta.ChunkCRC) || remote.CRC32C(chunk) != meta.ChunkCRC[i] {
			return false
		}
		i++
	}
	return true
}

// confirmEnd returns an error if the object has bytes from end on, because a proxy can cut every response alike.
func confirmEnd(ctx context.Context, b remote.Bucket, key string, end int64) error {
	stored, err := b.Stat(ctx, key)
	if err == nil && stored.Size > end {
		return fmt.Errorf("read %s: %w: the download ended at byte %d of %d", key, remote.ErrUnavailable, end, stored.Size)
	}
	return err
}

// ReadAt implements io.ReaderAt over the stored bytes, whether or not they are damaged.
func (o *Object) ReadAt(dst []byte, off int64) (n int, _ error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for n < len(dst) {
		pos := off + int64(n)
		if pos >= o.size {
			return n, io.EOF
		}
		if pos < o.cachedAt || pos >= o.cachedAt+int64(len(o.cached)) {
			o.cachedAt = pos - pos%remote.ChunkSize
			size := int(min(window, o.size-o.cachedAt))
			o.cached = slices.Grow(o.cached[:0], size)
			stored, _, err := o.fill(o.cached[:size], o.cachedAt)
			if err != nil {
				return n, err
			}
			o.cached = o.cached[:stored]
			if pos >= o.cachedAt+int64(stored) {
				return n, io.EOF
			}
		}
		n += copy(dst[n:], o.cached[pos-o.cachedAt:])
	}
	return n, nil
}

// Batches visits the batches as they were uploaded, and fails with ErrDamaged before it would visit one that may have
// changed. The bytes of a batch are valid only during its visit.
func (o *Object) Batches(visit func(batch.Batch) error) error {
	_, err := o.scan(false, visit)
	return err
}

// ValidBatches is Batches for a search, which must also see what a damaged object still holds. It continues up to the
// first batch that is invalid in itself. differs means that the object has changed, though possibly in no such way.
func (o *Object) ValidBatches(visit func(batch.Batch) error) (differs bool, _ error) {
	return o.scan(true, visit)
}

func (o *Object) scan(search bool, visit func(batch.Batch) error) (differs bool, _ error) {
	meta, err := o.meta()
	if err != nil {
		return false, err
	}
	differs = meta != nil && meta.Segment.Size != o.size
	var data []byte // begins with the next batch
	var next tiers.Offset
	for pos := int64(0); pos < o.size; {
		size := int(min(window, o.size-pos))
		data = slices.Grow(data, size)
		n, changed, err := o.fill(data[len(data):len(data)+size], pos)
		if err != nil {
			return differs, err
		}
		if changed && !search {
			return true, o.damaged(fmt.Errorf("bytes %d to %d differ from the uploaded ones", pos, pos+int64(size)))
		}
		differs = differs || changed
		pos += int64(n)
		rest := data[:len(data)+n]
		for len(rest) >= batch.HeaderSize {
			h, err := batch.Parse(rest)
			if err == nil && h.Size() > int64(len(rest))+o.size-pos {
				err = io.ErrUnexpectedEOF
			}
			if err != nil {
				return true, o.damaged(err)
			}
			if h.Size() > int64(len(rest)) {
				break
			}
			b := batch.Batch{Header: h, Bytes: rest[:h.Size():h.Size()]}
			if search || meta == nil { // otherwise the checksums of the chunks have covered it
				if err := validate(b, next); err != nil {
					return true, o.damaged(err)
				}
			}
			if err := visit(b); err != nil {
				return differs, err
			}
			next, rest = h.Next(), rest[h.Size():]
		}
		if n < size || pos == o.size && len(rest) > 0 {
			return true, o.damaged(io.ErrUnexpectedEOF)
		}
		data = append(data[:0], rest...)
	}
	return differs, nil
}

func validate(b batch.Batch, next tiers.Offset) error {
	if b.BaseOffset < next {
		return fmt.Errorf("the batch at offset %d follows one that ends at %d", b.BaseOffset, next)
	}
	_, err := batch.CheckStored(b.Bytes)
	return err
}

func (o *Object) damaged(cause error) error {
	return fmt.Errorf("read %s: %w: %w", o.key, ErrDamaged, cause)
}

// Verify compares a whole object with the CRC-32C of its upload, in one request unless they differ. It returns
// ErrDamaged if the stored object does.
func Verify(ctx context.Context, b remote.Bucket, key string, crc uint32) error {
	d, err := settle(key, func() (d download, _ error) {
		body, _, err := b.Get(ctx, key, remote.Range{})
		if err != nil {
			return d, err
		}
		_, err = io.Copy(&d, body)
		d.intact = d.crc == crc
		return d, errors.Join(err, body.Close())
	})
	if err != nil || d.intact {
		return err
	}
	if err := confirmEnd(ctx, b, key, d.size); err != nil {
		return err
	}
	return ErrDamaged
}

func (d *download) Write(p []byte) (int, error) {
	d.size += int64(len(p))
	d.crc = remote.UpdateCRC32C(d.crc, p)
	return len(p), nil
}
