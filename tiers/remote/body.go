package remote

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// CRC32C returns the CRC-32C (Castagnoli) of b.
func CRC32C(b []byte) uint32 { return UpdateCRC32C(0, b) }

// UpdateCRC32C returns crc extended by the bytes of b.
func UpdateCRC32C(crc uint32, b []byte) uint32 {
	return crc32.Update(crc, crc32.MakeTable(crc32.Castagnoli), b)
}

// BytesBody returns a Body for b, which must not change until Put returns.
func BytesBody(b []byte) Body { return ReaderAtBody(bytes.NewReader(b), 0, int64(len(b))) }

// ReaderAtBody returns a Body that lazily reads n bytes of r, starting at off.
func ReaderAtBody(r io.ReaderAt, off, n int64) Body { return readerAtBody{r, off, n} }

type readerAtBody struct {
	r      io.ReaderAt
	off, n int64
}

func (b readerAtBody) Size() int64 { return b.n }

func (b readerAtBody) Open(off, n int64) (io.ReadSeekCloser, error) {
	if off < 0 || n < 0 || off+n > b.n {
		return nil, fmt.Errorf("open bytes [%d,%d) of an upload of %d bytes: %w", off, off+n, b.n, ErrRange)
	}
	return section{io.NewSectionReader(b.r, b.off+off, n)}, nil
}

type section struct{ *io.SectionReader }

func (section) Close() error { return nil }

// WithCRC attaches a precomputed CRC-32C to body. Put fails if the content does not match it.
func WithCRC(body Body, crc uint32) Body { return knownCRC{body, crc, nil} }

// WithChunkCRCs is WithCRC that also attaches the CRC-32C of every ChunkSize bytes, which spares a
// multipart upload from reading each part twice.
func WithChunkCRCs(body Body, crc uint32, chunks []uint32) Body { return knownCRC{body, crc, &chunks} }

// KnownChunkCRCs returns the checksums attached by WithChunkCRCs, or nil.
func KnownChunkCRCs(body Body) []uint32 {
	if k, ok := body.(knownCRC); ok && k.chunks != nil {
		return *k.chunks
	}
	return nil
}

type knownCRC struct {
	Body
	crc    uint32
	chunks *[]uint32 // a pointer keeps bodies comparable
}

// KnownCRC32C returns the checksum attached by WithCRC, if any.
func KnownCRC32C(body Body) (crc uint32, known bool) {
	k, known := body.(knownCRC)
	return k.crc, known
}

// BodyCRC32C returns the checksum attached by WithCRC, or computes it by reading body.
func BodyCRC32C(body Body) (uint32, error) {
	if crc, known := KnownCRC32C(body); known {
		return crc, nil
	}
	r, err := body.Open(0, body.Size())
	if err != nil {
		return 0, fmt.Errorf("read the data to upload: %w", err)
	}
	crc, err := streamCRC(r, body.Size())
	if cerr := r.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return 0, fmt.Errorf("read the data to upload: %w", err)
	}
	return crc, nil
}

func streamCRC(r io.Reader, n int64) (uint32, error) {
	var crc uint32
	buf := make([]byte, min(n, 128<<10))
	for n > 0 {
		part := buf[:min(n, int64(len(buf)))]
		if _, err := io.ReadFull(r, part); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF // shorter than its Size
			}
			return 0, err
		}
		crc = UpdateCRC32C(crc, part)
		n -= int64(len(part))
	}
	return crc, nil
}
