package keylist

import (
	"bytes"
	"hash/maphash"
	"io"
	"iter"
	"slices"

	"golang.org/x/text/unicode/norm"

	"github.com/strandline-io/strandline/gateway/human"
)

// Readings holds keys that the author of a List may have meant instead of its lines. They serve only to
// count records, and must never select any.
type Readings struct {
	keys List // with positions in the List in place of line numbers
}

// Len returns the number of keys.
func (r *Readings) Len() int { return r.keys.Len() }

// Body returns the keys as text, one per line.
func (r *Readings) Body() io.Reader { return r.keys.Body() }

// Origin returns the position in the List of the line that has a reading. It does not decrease with i.
func (r *Readings) Origin(i int) int { return int(r.keys.lines[i]) }

// OtherReadings returns what the suspect keys of a text list are when they are unquoted, cut to their
// first column or composed, in parts that each fit a request. It omits the readings that are erased
// anyway, because the list has them too or because they begin with one of the prefixes.
func (l *List) OtherReadings(suspect func(position int) bool, prefixes [][]byte) iter.Seq[*Readings] {
	return func(yield func(*Readings) bool) {
		var listed func(key []byte) bool // most lists have no other reading, and do not need it
		part := new(Readings)
		for position, line := range l.all() {
			if !suspect(position) {
				continue
			}
			for _, key := range l.readings(position, line) {
				if listed == nil {
					listed = l.lookup()
				}
				begins := func(prefix []byte) bool { return bytes.HasPrefix(key, prefix) }
				if listed(key) || slices.ContainsFunc(prefixes, begins) {
					continue
				}
				if part.Len() == human.MaxKeys {
					if !yield(part) {
						return
					}
					part = new(Readings)
				}
				part.keys.add(position, key)
			}
		}
		if part.Len() > 0 {
			yield(part)
		}
	}
}

// lookup returns a test for the keys of the list. It compares hashes of 64 bits, so it is wrong about one
// key in 2^40 at the largest size.
func (l *List) lookup() func(key []byte) bool {
	seed := maphash.MakeSeed()
	table := make([]uint64, l.Len()+l.Len()/2+1) // with linear probing; 0 is a free slot
	slot := func(key []byte) (*uint64, uint64) {
		h := max(maphash.Bytes(seed, key), 1)
		i := h % uint64(len(table))
		for table[i] != 0 && table[i] != h {
			i = (i + 1) % uint64(len(table))
		}
		return &table[i], h
	}
	for _, key := range l.all() {
		s, h := slot(key)
		*s = h
	}
	return func(key []byte) bool {
		s, h := slot(key)
		return *s == h
	}
}

// FirstWithOtherReading returns the position of the first key of a text list that has quotes or columns.
func (l *List) FirstWithOtherReading() (position int, ok bool) {
	for position, line := range l.all() {
		if !l.fileOf(position).table && len(human.FirstCells(line)) > 0 {
			return position, true
		}
	}
	return 0, false
}

// Decomposed reports whether the key at a position is not in Unicode's usual form, NFC. It looks the
// same as the key in that form, but its accents are characters of their own.
func (l *List) Decomposed(position int) bool {
	for i, line := range l.all() {
		if i == position {
			return !norm.NFC.IsNormal(line)
		}
	}
	return false
}

func (l *List) readings(position int, line []byte) (keys [][]byte) {
	if !l.fileOf(position).table {
		keys = human.FirstCells(line)
	}
	if composed := norm.NFC.Bytes(line); !bytes.Equal(composed, line) && isKey(composed) {
		keys = append(keys, composed)
	}
	return keys
}

func isKey(text []byte) bool {
	keyOf, _ := human.KeyDecoder("text")
	_, err := keyOf(text)
	return err == nil && len(text) > 0
}
