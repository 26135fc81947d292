package control

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/strandline-io/strandline/tiers"
)

// The envelope of every object that the control database writes to the bucket;
// docs/internals/format/control-objects.md has the layout.
const (
	envelopeMajor  = 1
	envelopeMinor  = 0
	envelopeHeader = 28
	flagZstd       = 1 // the body is one zstd frame; must be understood
	flagLevel      = 2 // the body has a format level; must be understood
	flagParts      = 4 // the body is the head of a snapshot that has parts; must be understood
	flagMark       = 8 // the body is a Mark instead of a claim; must be understood

	// maxObject limits the size of an object in memory, both compressed and decompressed.
	maxObject = 1 << 30
	// maxPart limits a snapshot's part likewise.
	maxPart = 64 << 20
	// maxWindow limits the zstd window. No release has used more than 8 MiB.
	maxWindow = 64 << 20
)

type envelopeKind [4]byte

var (
	kindClaim    = envelopeKind{'S', 'T', 'R', 'C'} //nolint:gochecknoglobals // magic numbers of the format
	kindChange   = envelopeKind{'S', 'T', 'R', 'J'} //nolint:gochecknoglobals // magic numbers of the format
	kindSnapshot = envelopeKind{'S', 'T', 'R', 'S'} //nolint:gochecknoglobals // magic numbers of the format
	kindPart     = envelopeKind{'S', 'T', 'R', 'P'} //nolint:gochecknoglobals // magic numbers of the format
)

// ErrUnreadable is wrapped by the error for an object that is not written because its reader would
// reject it. Retrying does not help until the cause is removed.
var ErrUnreadable = errors.New("it would be unreadable")

// limit returns the size limit of an object of kind k, both stored and decompressed.
func (k envelopeKind) limit() int {
	switch k {
	case kindClaim:
		return maxClaim
	case kindPart:
		return maxPart
	}
	return maxObject
}

// checkSize rejects a body of n bytes that the kind's reader would reject.
func (k envelopeKind) checkSize(n int) error {
	if limit := k.limit() - envelopeHeader; n > limit {
		return fmt.Errorf("the object was not written, because %w: it has %d bytes, and the limit is %d",
			ErrUnreadable, n, limit)
	}
	return nil
}

// seal wraps body in an envelope. Only snapshots are large enough to benefit from compress.
func (k envelopeKind) seal(body []byte, compress bool) ([]byte, error) {
	if !compress {
		return k.wrap(body, 0)
	}
	if err := k.checkSize(len(body)); err != nil {
		return nil, err
	}
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, fmt.Errorf("zstd: %w", err)
	}
	return k.wrap(enc.EncodeAll(body, nil), flagZstd)
}

// wrap puts a header with the given flags before body.
func (k envelopeKind) wrap(body []byte, flags uint32) ([]byte, error) {
	if err := k.checkSize(len(body)); err != nil {
		return nil, err
	}
	out := make([]byte, envelopeHeader, envelopeHeader+len(body))
	copy(out, k[:])
	out[4], out[5] = envelopeMajor, envelopeMinor
	binary.BigEndian.PutUint16(out[6:], envelopeHeader)
	binary.BigEndian.PutUint32(out[8:], flags)
	binary.BigEndian.PutUint64(out[12:], uint64(len(body)))
	binary.BigEndian.PutUint32(out[20:], sum(body))
	binary.BigEndian.PutUint32(out[24:], sum(out[:24]))
	return append(out, body...), nil
}

// unwrap checks the envelope b of kind k, and returns its body as stored and its flags.
func (k envelopeKind) unwrap(b []byte) ([]byte, uint32, error) {
	switch {
	case len(b) < envelopeHeader:
		return nil, 0, fmt.Errorf("the object has %d bytes, fewer than its %d-byte header", len(b), envelopeHeader)
	case envelopeKind(b[:4]) != k:
		return nil, 0, fmt.Errorf("the object starts with the magic bytes %q, expected %q", b[:4], k[:])
	case sum(b[:24]) != binary.BigEndian.Uint32(b[24:]):
		return nil, 0, fmt.Errorf("header checksum mismatch")
	case b[4] != envelopeMajor:
		return nil, 0, tiers.E(tiers.UnsupportedVersion, "", "", "format version %d.%d was written by a newer release, and this one reads version %d: upgrade Strandline", b[4], b[5], envelopeMajor)
	}
	head := binary.BigEndian.Uint16(b[6:])
	flags := binary.BigEndian.Uint32(b[8:])
	if head < envelopeHeader || int(head) > len(b) {
		return nil, 0, fmt.Errorf("the header length %d must be between %d and the object's size, %d bytes", head, envelopeHeader, len(b))
	}
	if flags&0xffff&^(flagZstd|flagLevel|flagParts|flagMark) != 0 {
		return nil, 0, tiers.E(tiers.UnsupportedVersion, "", "", "header flags %#x were written by a newer release: upgrade Strandline", flags)
	}
	body := b[head:]
	switch n := binary.BigEndian.Uint64(b[12:]); {
	case n < uint64(len(body)) && bytes.HasPrefix(body[n:], []byte(dirTrailerMagic)):
		return nil, 0, tiers.E(tiers.UnsupportedVersion, "", "", "the object is an uploaded file of a dir: bucket, "+
			"which has a format of its own: name the original directory as dir:PATH")
	case n != uint64(len(body)):
		return nil, 0, fmt.Errorf("the body has %d bytes, but the header specifies %d", len(body), n)
	case sum(body) != binary.BigEndian.Uint32(b[20:]):
		return nil, 0, fmt.Errorf("body checksum mismatch")
	}
	return body, flags, nil
}

// open checks the envelope b of kind k and returns its body, decompressed.
func (k envelopeKind) open(b []byte) ([]byte, error) {
	body, flags, err := k.unwrap(b)
	if err != nil || flags&flagZstd == 0 {
		return body, err
	}
	r, err := decompress(body, flags)
	if err != nil {
		return nil, err
	}
	plain, err := io.ReadAll(io.LimitReader(r, int64(k.limit())+1))
	if err = errors.Join(err, r.Close()); err != nil {
		return nil, fmt.Errorf("zstd: %w", err)
	}
	if len(plain) > k.limit() {
		return nil, fmt.Errorf("the decompressed body exceeds %d bytes", k.limit())
	}
	return plain, nil
}

// decompress returns a reader of the content of a stored body.
func decompress(body []byte, flags uint32) (io.ReadCloser, error) {
	if flags&flagZstd == 0 {
		return io.NopCloser(bytes.NewReader(body)), nil
	}
	dec, err := zstd.NewReader(bytes.NewReader(body),
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
	if err != nil {
		return nil, fmt.Errorf("zstd: %w", err)
	}
	return dec.IOReadCloser(), nil
}

// cutEnvelope splits b after its first envelope. If the header is unusable, first is all of b.
func cutEnvelope(b []byte) (first, rest []byte) {
	if len(b) < envelopeHeader {
		return b, nil
	}
	n := min(uint64(binary.BigEndian.Uint16(b[6:]))+binary.BigEndian.Uint64(b[12:]), uint64(len(b)))
	if n < envelopeHeader {
		return b, nil
	}
	return b[:n], b[n:]
}

// sum returns the CRC-32C of b.
func sum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// dirTrailerMagic follows the content of each file of a dir: bucket.
const dirTrailerMagic = "SLDO"
