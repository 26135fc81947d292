package spool

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The layout is docs/internals/format/cache-files.md. All numbers are big endian.
const (
	magic         = "SLCP"
	major         = 1
	minor         = 0
	headerSize    = 4 + 1 + 1 + 4 + 2 + 16 + 8 + 8 + 4
	maxHeaderSize = 4096 // a newer minor version may have a longer one
	mustFlags     = 0xffff
)

func fileSize(n int64) int64 { return blocks(headerSize + n) }

// encode returns the file content for a piece.
func encode(id remote.PieceID, b []byte) []byte {
	out := make([]byte, 0, headerSize+len(b))
	out = append(out, magic...)
	out = append(out, major, minor)
	out = binary.BigEndian.AppendUint32(out, 0) // flags
	out = binary.BigEndian.AppendUint16(out, headerSize)
	out = append(out, id.Segment[:]...)
	out = binary.BigEndian.AppendUint64(out, uint64(id.Chunk))
	out = binary.BigEndian.AppendUint64(out, uint64(len(b)))
	crc := remote.UpdateCRC32C(remote.CRC32C(out), b)
	out = binary.BigEndian.AppendUint32(out, crc)
	return append(out, b...)
}

// decode verifies that raw is the file of piece id, and returns the piece as a subslice of raw.
func decode(id remote.PieceID, raw []byte) ([]byte, error) {
	switch {
	case len(raw) < headerSize || string(raw[:4]) != magic:
		return nil, fmt.Errorf("%w: cache file of %d bytes has no valid header", remote.ErrChecksum, len(raw))
	case raw[4] != major:
		return nil, fmt.Errorf("%w: cache file has format version %d, expected %d", remote.ErrChecksum, raw[4], major)
	}
	flags, size := binary.BigEndian.Uint32(raw[6:]), int(binary.BigEndian.Uint16(raw[10:]))
	if flags&mustFlags != 0 || size < headerSize || size > min(maxHeaderSize, len(raw)) {
		return nil, fmt.Errorf("%w: cache file has invalid flags %08x or header length %d", remote.ErrChecksum, flags, size)
	}
	head, b := raw[:size], raw[size:]
	crc := remote.UpdateCRC32C(remote.CRC32C(head[:size-4]), b)
	if want := binary.BigEndian.Uint32(head[size-4:]); crc != want {
		return nil, fmt.Errorf("%w: cache file has CRC-32C %08x, expected %08x", remote.ErrChecksum, crc, want)
	}
	got := remote.PieceID{Segment: tiers.SegmentID(head[12:28]), Chunk: int64(binary.BigEndian.Uint64(head[28:]))}
	if n := binary.BigEndian.Uint64(head[36:]); got != id || n != uint64(len(b)) {
		return nil, fmt.Errorf("%w: cache file holds chunk %d of segment %s with %d bytes, expected chunk %d of segment %s with %d bytes", remote.ErrChecksum, got.Chunk, got.Segment, n, id.Chunk, id.Segment, len(b))
	}
	return b, nil
}

// Files are named SHARD/SEGMENT-CHUNK or SHARD/SEGMENT-meta. SHARD is a one-byte hash of the
// segment ID in hexadecimal, which keeps directories small.

const metaName = "meta"

func (s *Spool) name(id remote.PieceID) string {
	chunk := metaName
	if id.Chunk != remote.MetaPiece {
		chunk = strconv.FormatInt(id.Chunk, 10)
	}
	return path.Join(s.o.Dir, shardOf(id.Segment), id.Segment.Hex()+"-"+chunk)
}

func shardOf(id tiers.SegmentID) string {
	var sum byte
	for _, b := range id {
		sum = sum*31 + b
	}
	return hex.EncodeToString([]byte{sum})
}

func isShard(name string) bool {
	b, err := hex.DecodeString(name)
	return err == nil && len(b) == 1 && hex.EncodeToString(b) == name
}

// parseName parses the name of a cache file, which may be temporary.
func parseName(shard, name string) (id remote.PieceID, temp, ok bool) {
	name, temp = strings.CutSuffix(name, fsys.TempSuffix)
	hexID, chunk, ok := strings.Cut(name, "-")
	if !ok {
		return id, false, false
	}
	segment, err := tiers.ParseSegmentID(hexID)
	if err != nil || shardOf(segment) != shard {
		return id, false, false
	}
	if chunk == metaName {
		return remote.PieceID{Segment: segment, Chunk: remote.MetaPiece}, temp, true
	}
	n, err := strconv.ParseInt(chunk, 10, 64)
	if err != nil || n < 0 || strconv.FormatInt(n, 10) != chunk {
		return id, false, false
	}
	return remote.PieceID{Segment: segment, Chunk: n}, temp, true
}
