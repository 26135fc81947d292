package dataset

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// MaxKeys is the maximum number of keys in a set.
const MaxKeys = human.MaxKeys

// The layout of the stored form (docs/internals/format/data-sets.md).
const (
	magic      = "SLDS"
	version    = 1
	versionAt  = 4
	lengthAt   = 6
	countAt    = 8
	saltAt     = 12
	saltSize   = 16
	headerSize = saltAt + saltSize
	hashSize   = 16
	crcSize    = 4
	maxSize    = 1<<16 + MaxKeys*(hashSize+endSize) + MaxValueBytes + crcSize
)

// hash is the first half of the SHA-256 of a salt and a key. At 128 bits, the chance that a set of
// MaxKeys contains a given other key is below 2^-104, and producers cannot construct such a key.
type hash struct{ high, low uint64 }

func hashOf(salt *[saltSize]byte, key []byte) hash {
	var short [128]byte // keeps ordinary keys off the heap
	sum := sha256.Sum256(append(append(short[:0], salt[:]...), key...))
	return hashAt(sum[:], 0)
}

func hashAt(hashes []byte, i uint32) hash {
	at := hashes[int(i)*hashSize:]
	return hash{binary.BigEndian.Uint64(at), binary.BigEndian.Uint64(at[8:])}
}

func (h hash) compare(other hash) int {
	if h.high != other.high {
		return cmp.Compare(h.high, other.high)
	}
	return cmp.Compare(h.low, other.low)
}

// Set is an immutable set of keys, of about 17 bytes each. It is safe for concurrent use.
type Set struct {
	stored []byte
	salt   [saltSize]byte
	hashes []byte // the part of stored that holds the hashes, in ascending order
	values []byte // the part that follows them; empty without values

	// The hashes whose high half, shifted right by shift, equals p are those in
	// [starts[p],starts[p+1]). There are four to eight of them on average.
	starts []uint32
	shift  int
}

// Len returns the number of distinct keys.
func (s *Set) Len() int { return len(s.hashes) / hashSize }

// The values of the byte that extends the header from format level 4.
const (
	spelledAsText  = 1
	spelledAsBytes = 2
)

// IsText reports whether the keys were written as text, and whether the set records that.
func (s *Set) IsText() (text, recorded bool) {
	recorded = binary.BigEndian.Uint16(s.stored[lengthAt:]) > headerSize
	return recorded && s.stored[headerSize] == spelledAsText, recorded
}

// Spelled returns a copy of a new set that records the encoding of its file. Storing it needs format level 4.
func (s *Set) Spelled(encoding Encoding) *Set {
	spelling := spelledAsBytes
	if cmp.Or(encoding, Text) == Text {
		spelling = spelledAsText
	}
	out := slices.Concat(s.stored[:headerSize], []byte{byte(spelling)}, s.stored[headerSize:])
	end := len(out) - crcSize
	binary.BigEndian.PutUint16(out[lengthAt:], headerSize+1)
	binary.BigEndian.PutUint32(out[end:], remote.CRC32C(out[:end]))
	return index(out, headerSize+1)
}

// Contains reports whether the set has the key.
func (s *Set) Contains(key []byte) bool {
	_, ok := s.Index(key)
	return ok
}

// Index returns a number below Len that identifies a key of the set, in every copy of the set.
func (s *Set) Index(key []byte) (index uint32, ok bool) { return s.find(hashOf(&s.salt, key)) }

func (s *Set) find(h hash) (index uint32, ok bool) {
	p := h.high >> s.shift
	for i := s.starts[p]; i < s.starts[p+1]; i++ {
		if hashAt(s.hashes, i) == h {
			return i, true
		}
	}
	return 0, false
}

// Of returns a set of the given keys, of which there must be at most MaxKeys.
func Of(keys ...[]byte) *Set {
	b := NewBuilder()
	for _, key := range keys {
		b.Add(key)
	}
	return b.finish()
}

// Builder collects hashes by their first byte, so that neither growing nor sorting handles more than
// a small part of a large set at a time.
type Builder struct {
	salt  [saltSize]byte
	parts [256][]hash // each in the order of addition
	order []byte      // the part of each key that was added
}

// NewBuilder returns an empty builder.
func NewBuilder() *Builder {
	b := &Builder{}
	_, _ = rand.Read(b.salt[:]) // never fails
	return b
}

// Add adds a key, of which a set can have MaxKeys.
func (b *Builder) Add(key []byte) {
	h := hashOf(&b.salt, key)
	b.parts[h.high>>56] = append(b.parts[h.high>>56], h)
	b.order = append(b.order, byte(h.high>>56))
}

// Set returns a set of the keys so far.
func (b *Builder) Set() *Set { return b.finish() }

// Indexed returns the set, and the Set.Index of each key in the order of addition. The builder must not be
// used again.
func (b *Builder) Indexed() (*Set, []uint32) {
	s := b.finish()
	return s, b.indexesIn(s)
}

// Select returns a set of the keys whose position in the order of addition keep accepts. The builder
// must not be used again.
func (b *Builder) Select(keep func(position int) bool) *Set {
	var read, kept [len(b.parts)]int
	for position, p := range b.order {
		if keep(position) {
			b.parts[p][kept[p]] = b.parts[p][read[p]]
			kept[p]++
		}
		read[p]++
	}
	for p := range b.parts {
		b.parts[p] = b.parts[p][:kept[p]]
	}
	return b.finish()
}

func appendHeader(dst []byte, version uint16, count int, salt *[saltSize]byte) []byte {
	be := binary.BigEndian
	dst = be.AppendUint16(be.AppendUint16(append(dst, magic...), version), headerSize)
	return append(be.AppendUint32(dst, uint32(count)), salt[:]...)
}

func (b *Builder) finish() *Set {
	be := binary.BigEndian
	out := appendHeader(make([]byte, 0, headerSize+len(b.order)*hashSize+crcSize), version, 0, &b.salt)
	var sorted []hash
	for _, part := range b.parts {
		sorted = append(sorted[:0], part...)
		slices.SortFunc(sorted, hash.compare)
		for _, h := range slices.Compact(sorted) {
			out = be.AppendUint64(be.AppendUint64(out, h.high), h.low)
		}
	}
	be.PutUint32(out[countAt:], uint32((len(out)-headerSize)/hashSize))
	return index(be.AppendUint32(out, remote.CRC32C(out)), headerSize)
}

// indexesIn returns the index in s of each key that was added, and releases the hashes. It looks them up
// part by part, which reads s almost in sequence.
func (b *Builder) indexesIn(s *Set) []uint32 {
	var byPart [len(b.parts)][]uint32
	for p, part := range b.parts {
		byPart[p], b.parts[p] = make([]uint32, len(part)), nil
		for i, h := range part {
			byPart[p][i], _ = s.find(h)
		}
	}
	indexes := make([]uint32, len(b.order))
	for i, p := range b.order {
		indexes[i], byPart[p] = byPart[p][0], byPart[p][1:]
	}
	return indexes
}

// index returns the set for a valid stored form, which it retains.
func index(stored []byte, header int) *Set {
	end := header + int(binary.BigEndian.Uint32(stored[countAt:]))*hashSize
	s := &Set{stored: stored, salt: [saltSize]byte(stored[saltAt:])}
	s.hashes, s.values = stored[header:end], stored[end:len(stored)-crcSize]
	width := bits.Len(uint(s.Len() / 8))
	s.starts, s.shift = make([]uint32, 1<<width+1), 64-width
	for i := range uint32(s.Len()) {
		s.starts[hashAt(s.hashes, i).high>>s.shift+1]++
	}
	for p := range 1 << width {
		s.starts[p+1] += s.starts[p]
	}
	return s
}

// decode validates a stored form and returns its set, which retains stored.
func decode(stored []byte) (*Set, error) {
	be, end := binary.BigEndian, len(stored)-crcSize
	if end < headerSize || string(stored[:len(magic)]) != magic {
		return nil, errors.New("the object is not a data set")
	}
	if be.Uint32(stored[end:]) != remote.CRC32C(stored[:end]) {
		return nil, errors.New("checksum mismatch")
	}
	v := be.Uint16(stored[versionAt:])
	if v != version && v != valuedVersion {
		return nil, tiers.E(tiers.UnsupportedVersion, "decode data set", "",
			"format version %d is newer than this release; upgrade the node", v)
	}
	header, count := int(be.Uint16(stored[lengthAt:])), be.Uint32(stored[countAt:])
	values := header + int(count)*hashSize
	if header < headerSize || count > MaxKeys || values > end || v == version && values < end {
		return nil, fmt.Errorf("a header of %d bytes and %d keys do not fit %d bytes", header, count, len(stored))
	}
	if v == valuedVersion {
		if err := checkValues(stored[values:end], int(count)); err != nil {
			return nil, err
		}
	}
	for i := uint32(1); i < count; i++ {
		if hashAt(stored[header:], i-1).compare(hashAt(stored[header:], i)) >= 0 {
			return nil, fmt.Errorf("hash %d is out of order", i)
		}
	}
	return index(stored, header), nil
}
