package s3wire_test

import (
	"bytes"
	"io"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

type countingReaderAt struct {
	io.ReaderAt
	bytes atomic.Int64
}

func (c *countingReaderAt) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.ReaderAt.ReadAt(p, off)
	c.bytes.Add(int64(n))
	return n, err
}

func TestPartsWithKnownChunksAreReadOnceAndStillChecked(t *testing.T) {
	content := noise(5, s3wire.MinPartSize+remote.ChunkSize+12345)
	var chunks []uint32
	for chunk := range slices.Chunk(content, remote.ChunkSize) {
		chunks = append(chunks, remote.CRC32C(chunk))
	}
	each(t, func(t on) {
		b := open(t, t.driver, t.bucket, func(c *s3wire.Config) {
			c.Checksum, c.SinglePut, c.PartSize = s3wire.ChecksumCRC32C, s3wire.MinPartSize, s3wire.MinPartSize
		})
		put := func(key string, from io.ReaderAt) error {
			body := remote.ReaderAtBody(from, 0, int64(len(content)))
			_, err := b.Put(t.Context(), key, remote.WithChunkCRCs(body, remote.CRC32C(content), chunks), remote.PutOptions{})
			return err
		}
		file := &countingReaderAt{ReaderAt: bytes.NewReader(content)}
		if err := put("intact", file); err != nil || file.bytes.Load() != int64(len(content)) {
			t.Errorf("read %d bytes of %d: %v", file.bytes.Load(), len(content), err)
		}
		wantContent(t, b, "intact", content)

		changed := slices.Clone(content)
		changed[len(changed)-20_000] ^= 1
		wantErr(t, put("changed", bytes.NewReader(changed)), remote.ErrChecksum)
		wantAbsent(t, b, "changed")
		wantNoUploads(t, t.bucket)
	})
}
