package wal

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The header of every stored value has the layout of the control database's objects.
const (
	headerSize  = 28
	formatMajor = 1

	magicData       = "STRW"
	magicEntry      = "STRE"
	magicCommitLog  = "STRL"
	magicCheckpoint = "STRK"
	magicFence      = "STRF"
	magicStart      = "STRS"

	// flagExtended marks a value in the layout of format level 2. Release 0.2.0 rejects the flag.
	flagExtended = 0x2
)

// putHeader fills in the first headerSize bytes of b, which the body follows.
func putHeader(magic string, b []byte) []byte {
	copy(b, magic)
	b[4] = formatMajor
	binary.BigEndian.PutUint16(b[6:], headerSize)
	binary.BigEndian.PutUint64(b[12:], uint64(len(b)-headerSize))
	binary.BigEndian.PutUint32(b[20:], remote.CRC32C(b[headerSize:]))
	binary.BigEndian.PutUint32(b[24:], remote.CRC32C(b[:24]))
	return b
}

// body verifies the header of b and returns what follows it.
func body(magic string, b []byte) ([]byte, error) {
	be := binary.BigEndian
	switch {
	case len(b) < headerSize || string(b[:4]) != magic || remote.CRC32C(b[:24]) != be.Uint32(b[24:]):
		return nil, errors.New("invalid header")
	case b[4] != formatMajor || be.Uint32(b[8:])&0xffff&^flagExtended != 0:
		return nil, tiers.E(tiers.UnsupportedVersion, "", "", "format version %d.%d with flags %#x was written by a newer release: upgrade Strandline", b[4], b[5], be.Uint32(b[8:]))
	}
	rest := b[min(max(int(be.Uint16(b[6:])), headerSize), len(b)):]
	if uint64(len(rest)) != be.Uint64(b[12:]) || remote.CRC32C(rest) != be.Uint32(b[20:]) {
		return nil, errors.New("checksum mismatch")
	}
	return rest, nil
}

// codec encodes or decodes a sequence of fields, so that one function describes each layout for
// both directions. Encoding never writes through the pointers that it is given.
type codec struct {
	decoding bool
	extended bool // the header has flagExtended
	buf      []byte
	err      error
}

func encode(magic string, layout func(*codec)) []byte {
	c := &codec{buf: make([]byte, headerSize, 512)}
	if layout(c); c.extended {
		binary.BigEndian.PutUint32(c.buf[8:], flagExtended)
	}
	return putHeader(magic, c.buf)
}

// encodeReadable is like encode, but fails if the value violates its layout or exceeds limit bytes.
func encodeReadable(magic string, layout func(*codec), limit int) ([]byte, error) {
	var invalid error
	raw := encode(magic, func(c *codec) {
		layout(c)
		invalid = c.err
	})
	if invalid == nil && len(raw) > limit {
		invalid = fmt.Errorf("it has %d bytes, and the limit is %d", len(raw), limit)
	}
	if invalid != nil {
		return nil, fmt.Errorf("the write-ahead log index was not stored, because it would be unreadable: %w", invalid)
	}
	return raw, nil
}

func decode(magic string, raw []byte, layout func(*codec)) error {
	b, err := body(magic, raw)
	if err != nil {
		return err
	}
	c := &codec{decoding: true, extended: binary.BigEndian.Uint32(raw[8:])&flagExtended != 0, buf: b}
	layout(c)
	return c.err
}

// level handles the header flag that selects the layout of format level 2.
func (c *codec) level(extended *bool) {
	if c.decoding {
		*extended = c.extended
	}
	c.extended = *extended
}

// require fails the decoding unless ok. It reports whether decoding may continue.
func (c *codec) require(ok bool, what string) bool {
	if !ok && c.err == nil {
		c.err = fmt.Errorf("invalid %s", what)
	}
	return c.err == nil
}

// varint handles zigzag-encoded integers.
func varint[T ~int | ~int64 | ~int32 | ~int16 | ~uint8](c *codec, values ...*T) {
	for _, v := range values {
		if !c.decoding {
			c.buf = binary.AppendVarint(c.buf, int64(*v))
		} else if n, size := binary.Varint(c.buf); c.require(size > 0 && int64(T(n)) == n, "integer") {
			*v, c.buf = T(n), c.buf[size:]
		}
	}
}

// fixed handles len(b) raw bytes.
func (c *codec) fixed(b []byte) {
	if !c.decoding {
		c.buf = append(c.buf, b...)
	} else if c.require(len(b) <= len(c.buf), "length") {
		c.buf = c.buf[copy(b, c.buf):]
	}
}

// blob handles a length followed by that many bytes.
func blob[T ~string | ~[]byte](c *codec, v *T) {
	n := len(*v)
	if varint(c, &n); !c.decoding {
		c.buf = append(c.buf, *v...)
	} else if c.require(0 <= n && n <= len(c.buf), "length") {
		*v, c.buf = T(c.buf[:n:n]), c.buf[n:]
	}
}

// repeated handles a count followed by that many elements.
func repeated[S ~[]T, T any](c *codec, s *S, element func(*codec, *T)) {
	n := len(*s)
	varint(c, &n)
	for i := 0; i < n && (c.err == nil || !c.decoding); i++ {
		if c.decoding {
			*s = append(*s, *new(T))
		}
		element(c, &(*s)[i])
	}
}
