package dataset

import (
	"bytes"
	"io"
)

// ReadStored reads the object of a data set.
func ReadStored(r io.Reader) (*Set, error) {
	stored, err := io.ReadAll(io.LimitReader(r, maxSize+1))
	if err != nil {
		return nil, err
	}
	return decode(stored)
}

// ValidObject reports whether raw is a Set, a Table or the reservation of a name.
func ValidObject(raw []byte) bool {
	_, err := decode(raw)
	return err == nil || len(raw) == headerSize || NewTable(nil).read(bytes.NewReader(raw)) == nil
}

// Identical reports whether two sets are copies of one object.
func (s *Set) Identical(other *Set) bool { return bytes.Equal(s.stored, other.stored) }
