package control

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/klauspost/compress/zstd"

	"github.com/strandline-io/strandline/tiers"
)

// The envelope of every object that the control plane writes to the bucket;
// docs/format/control-objects.md has the layout.
const (
	envelopeMajor  = 1
	envelopeMinor  = 0
	envelopeHeader = 28
	flagZstd       = 1 // the body is one zstd frame; must be understood
	flagLevel      = 2 // the body has a format level; must be understood

	// maxObject limits the size of an object in memory, both compressed and decompressed.
	maxObject = 1 << 30
)

type envelopeKind [4]byte

var (
	kindClaim    = envelopeKind{'S', 'T', 'R', 'C'} //nolint:gochecknoglobals // magic numbers of the format
	kindChange   = envelopeKind{'S', 'T', 'R', 'J'} //nolint:gochecknoglobals // magic numbers of the format
	kindSnapshot = envelopeKind{'S', 'T', 'R', 'S'} //nolint:gochecknoglobals // magic numbers of the format
)

// ErrUnreadable is wrapped by the error for an object that is not written because its reader would
// reject it. Retrying does not help until the cause is removed.
var ErrUnreadable = errors.New("it would be unreadable")

// checkSize rejects a body of n bytes, stored or decompressed, that the kind's reader would reject.
func (k envelopeKind) checkSize(n int) error {
	limit := maxObject - envelopeHeader
	if k == kindClaim {
		limit = maxClaim - envelopeHeader
	}
	if n > limit {
		return fmt.Errorf("the object was not written, because %w: it has %d bytes, and the limit is %d", ErrUnreadable, n, limit)
	}
	return nil
}

// seal wraps body in an envelope. Only snapshots are large enough to benefit from compress.
func (k envelopeKind) seal(body []byte, compress bool) ([]byte, error) {
	if err := k.checkSize(len(body)); err != nil {
		return nil, err
	}
	var flags uint32
	if compress {
		enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		if err != nil {
			return nil, fmt.Errorf("zstd: %w", err)
		}
		body = enc.EncodeAll(body, nil)
		flags |= flagZstd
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

// open checks the envelope b of kind k and returns its body.
func (k envelopeKind) open(b []byte) ([]byte, error) {
	switch {
	case len(b) < envelopeHeader:
		return nil, fmt.Errorf("the object has %d bytes, fewer than its %d-byte header", len(b), envelopeHeader)
	case envelopeKind(b[:4]) != k:
		return nil, fmt.Errorf("the object starts with the magic bytes %q, expected %q", b[:4], k[:])
	case sum(b[:24]) != binary.BigEndian.Uint32(b[24:]):
		return nil, fmt.Errorf("header checksum mismatch")
	case b[4] != envelopeMajor:
		return nil, tiers.E(tiers.UnsupportedVersion, "", "", "format version %d.%d was written by a newer release, and this one reads version %d: upgrade Strandline", b[4], b[5], envelopeMajor)
	}
	head := binary.BigEndian.Uint16(b[6:])
	flags := binary.BigEndian.Uint32(b[8:])
	if head < envelopeHeader || int(head) > len(b) {
		return nil, fmt.Errorf("the header length %d must be between %d and the object's size, %d bytes", head, envelopeHeader, len(b))
	}
	if flags&0xffff&^(flagZstd|flagLevel) != 0 {
		return nil, tiers.E(tiers.UnsupportedVersion, "", "", "header flags %#x were written by a newer release: upgrade Strandline", flags)
	}
	body := b[head:]
	switch n := binary.BigEndian.Uint64(b[12:]); {
	case n != uint64(len(body)):
		return nil, fmt.Errorf("the body has %d bytes, but the header specifies %d", len(body), n)
	case sum(body) != binary.BigEndian.Uint32(b[20:]):
		return nil, fmt.Errorf("body checksum mismatch")
	case flags&flagZstd == 0:
		return body, nil
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxObject))
	if err != nil {
		return nil, fmt.Errorf("zstd: %w", err)
	}
	defer dec.Close()
	plain, err := dec.DecodeAll(body, nil)
	if err != nil {
		return nil, fmt.Errorf("zstd: %w", err)
	}
	return plain, nil
}

// sum returns the CRC-32C of b.
func sum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
