package dataset

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/strandline-io/strandline/tiers"
)

// Values yields the value of each key, in no particular order. The caller must not change them.
func (v Valued) Values(yield func([]byte) bool) {
	ends, values := v.values[:v.Len()*endSize], v.values[v.Len()*endSize:]
	for from := uint32(0); len(ends) > 0; ends = ends[endSize:] {
		end := binary.BigEndian.Uint32(ends)
		if !yield(values[from:end:end]) {
			return
		}
		from = end
	}
}

// Matches reports whether a file has the keys of the set, and its values if it has any, in whatever order.
func (s *Set) Matches(r io.Reader, encoding Encoding) (bool, error) {
	other, err := s.parseAlike(r, encoding)
	if err != nil {
		return false, tiers.E(tiers.InvalidRequest, "read data set", "", "%w", err)
	}
	return bytes.Equal(s.stored, other.stored) || bytes.Equal(s.stored, other.Spelled(encoding).stored), nil
}

// parseAlike parses a file with the salt of s.
func (s *Set) parseAlike(r io.Reader, encoding Encoding) (*Set, error) {
	if s.HasValues() {
		rows, values, err := readRows(r, encoding, &s.salt)
		if err != nil {
			return nil, err
		}
		return buildValued(&s.salt, rows, values)
	}
	b := &Builder{salt: s.salt}
	if err := b.read(r, encoding, MaxKeys, nil); err != nil {
		return nil, err
	}
	return b.finish(), nil
}
