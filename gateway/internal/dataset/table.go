package dataset

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sort"
)

const (
	// tableMemory is the size above which a Table moves to a file.
	tableMemory = 256 << 10
	// blockHashes is how many hashes a lookup reads at a time.
	blockHashes = 64
)

// Scratch is a temporary file, which Close removes.
type Scratch interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// Table is a set without values whose memory does not depend on its size. It has the stored form
// of a Set, but may exceed MaxKeys. It belongs to one goroutine.
type Table struct {
	salt  [saltSize]byte
	count int64
	last  hash

	create func() (Scratch, error)
	file   Scratch // nil while the stored form fits memory
	memory []byte  // the stored form, or with a file the last block that was read
}

// NewTable returns an empty table. If create is nil, the table stays in memory.
func NewTable(create func() (Scratch, error)) *Table {
	return &Table{salt: NewBuilder().salt, create: create}
}

// Len returns the number of keys.
func (t *Table) Len() int64 { return t.count }

// Close removes the table's file.
func (t *Table) Close() {
	if t.file != nil {
		_ = t.file.Close() // its content is no longer needed
	}
}

// Hash returns the form of a key that Append takes.
func (t *Table) Hash(key []byte) (out [hashSize]byte) {
	h := hashOf(&t.salt, key)
	binary.BigEndian.PutUint64(out[:], h.high)
	binary.BigEndian.PutUint64(out[8:], h.low)
	return out
}

// Append adds concatenated hashes, each of which must exceed all earlier ones. An error leaves the
// table unusable.
func (t *Table) Append(hashes []byte) error {
	at := positionOf(t.count)
	for i := range uint32(len(hashes) / hashSize) {
		h := hashAt(hashes, i)
		if t.count > 0 && t.last.compare(h) >= 0 || t.count == math.MaxUint32 {
			return errors.New("the hashes of the data set are out of order or too many")
		}
		t.last, t.count = h, t.count+1
	}
	return t.write(hashes, at)
}

func positionOf(index int64) int64 { return headerSize + index*hashSize }

func (t *Table) write(p []byte, at int64) error {
	end := at + int64(len(p))
	if t.file == nil && (end <= tableMemory || t.create == nil) {
		t.memory = append(t.memory, make([]byte, max(int(end)-len(t.memory), 0))...)
		copy(t.memory[at:], p)
		return nil
	}
	if t.file == nil {
		file, err := t.create()
		if err != nil {
			return err
		}
		t.file = file
		if _, err := file.WriteAt(t.memory, 0); err != nil {
			return err
		}
		t.memory = make([]byte, blockHashes*hashSize)
	}
	_, err := t.file.WriteAt(p, at)
	return err
}

// block returns the n hashes from an index on.
func (t *Table) block(from, n int64) ([]byte, error) {
	if t.file == nil {
		return t.memory[positionOf(from):positionOf(from+n)], nil
	}
	block := t.memory[:n*hashSize]
	if got, err := t.file.ReadAt(block, positionOf(from)); got < len(block) {
		return nil, err
	}
	return block, nil
}

// Contains reports whether the table has a key. Salted hashes are uniform, so interpolation finds
// one among millions in about three reads.
func (t *Table) Contains(key []byte) (bool, error) {
	h := hashOf(&t.salt, key)
	low, high := uint64(0), uint64(math.MaxUint64) // bound the hashes in [from,end)
	for from, end := int64(0), t.count; from < end; {
		n, share := min(end-from, blockHashes), float64(h.high-low)/(float64(high-low)+1)
		at := min(max(from+int64(share*float64(end-from))-n/2, from), end-n)
		block, err := t.block(at, n)
		if err != nil {
			return false, err
		}
		i, found := sort.Find(int(n), func(i int) int { return h.compare(hashAt(block, uint32(i))) })
		switch {
		case found || 0 < i && i < int(n):
			return found, nil
		case i == 0:
			end, high = at, hashAt(block, 0).high
		default:
			from, low = at+n, hashAt(block, uint32(n-1)).high
		}
	}
	return false, nil
}

func (t *Table) header() []byte { return appendHeader(nil, version, int(t.count), &t.salt) }

func (t *Table) content() io.ReaderAt {
	if t.file != nil {
		return t.file
	}
	return bytes.NewReader(t.memory)
}

// seal completes the stored form, and returns its size.
func (t *Table) seal() (int64, error) {
	if err := t.write(t.header(), 0); err != nil {
		return 0, err
	}
	sum, end := crc32.New(crc32.MakeTable(crc32.Castagnoli)), positionOf(t.count)
	if _, err := io.CopyN(sum, io.NewSectionReader(t.content(), 0, end), end); err != nil {
		return 0, err
	}
	return end + crcSize, t.write(sum.Sum(nil), end)
}

// read fills an empty table from a stored form.
func (t *Table) read(r io.Reader) error {
	sum, header := crc32.New(crc32.MakeTable(crc32.Castagnoli)), make([]byte, headerSize)
	summed := io.TeeReader(r, sum)
	if _, err := io.ReadFull(summed, header); err != nil {
		return err
	}
	t.salt = [saltSize]byte(header[saltAt:])
	count := int64(binary.BigEndian.Uint32(header[countAt:]))
	chunk := make([]byte, min(count*hashSize, tableMemory/4))
	for t.count < count {
		chunk = chunk[:min(int64(len(chunk)), (count-t.count)*hashSize)]
		if _, err := io.ReadFull(summed, chunk); err != nil {
			return err
		}
		if err := t.Append(chunk); err != nil {
			return err
		}
	}
	rest, err := io.ReadAll(io.LimitReader(r, crcSize+1))
	if err == nil && (!slices.Equal(header, t.header()) || !slices.Equal(rest, sum.Sum(nil))) {
		return errors.New("the object has a wrong header or checksum")
	}
	return err
}
