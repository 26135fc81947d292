package dataset

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// MaxValueBytes is the maximum total size of a set's values.
const MaxValueBytes = 256 << 20

// Version 2 of the stored form follows the hashes with the end of each key's value, and the values.
const (
	valuedVersion = 2
	endSize       = 4
)

// Valued is a Set with a value for each key. It implements plugins.ValuedDataSet.
type Valued struct{ *Set }

// ForPolicy returns the set as a Valued if it has values.
func (s *Set) ForPolicy() plugins.DataSet {
	if s.HasValues() {
		return Valued{s}
	}
	return s
}

// HasValues reports whether each key has a value.
func (s *Set) HasValues() bool { return binary.BigEndian.Uint16(s.stored[versionAt:]) == valuedVersion }

// Lookup returns the value of a key. The caller must not change it.
func (v Valued) Lookup(key []byte) (value []byte, found bool) {
	i, found := v.Index(key)
	if !found {
		return nil, false
	}
	ends, values := v.values[:v.Len()*endSize], v.values[v.Len()*endSize:]
	from, end := uint32(0), binary.BigEndian.Uint32(ends[i*endSize:])
	if i > 0 {
		from = binary.BigEndian.Uint32(ends[(i-1)*endSize:])
	}
	return values[from:end:end], true
}

// checkValues validates the part of a stored form that follows its hashes.
func checkValues(part []byte, count int) error {
	if len(part) < count*endSize {
		return errors.New("the values are truncated")
	}
	from := 0
	for i := range count {
		end := int(binary.BigEndian.Uint32(part[i*endSize:]))
		if end <= from || end-from > plugins.MaxDataSetValue {
			return fmt.Errorf("value %d has an invalid length", i)
		}
		from = end
	}
	if count*endSize+from != len(part) {
		return errors.New("the lengths of the values do not fit the object")
	}
	return nil
}

// row is one line of a file with values.
type row struct {
	key       hash
	from, end uint32 // of its value
	line      int
}

// ParseValues is like Parse for lines that consist of a key, a tab and a value. A value is text in every
// encoding. A key may be repeated only with the same value.
func ParseValues(r io.Reader, encoding Encoding) (*Set, error) {
	salt := NewBuilder().salt
	rows, values, err := readRows(r, encoding, &salt)
	var set *Set
	if err == nil {
		set, err = buildValued(&salt, rows, values)
	}
	if err != nil {
		return nil, tiers.E(tiers.InvalidRequest, "read keys and values", "", "%w", err)
	}
	return set, nil
}

func readRows(r io.Reader, encoding Encoding, salt *[saltSize]byte) (rows []row, values []byte, _ error) {
	keyOf, err := human.KeyDecoder(string(encoding))
	if err != nil {
		return nil, nil, err
	}
	number := 0
	for line, err := range human.Lines(r) {
		if err != nil {
			return nil, nil, err
		}
		number++
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		text, value, _ := bytes.Cut(line, []byte("\t"))
		key, err := keyOf(text)
		if err := cmp.Or(err, checkRow(key, value)); err != nil {
			return nil, nil, fmt.Errorf("line %d %w", number, err)
		}
		if len(rows) == MaxKeys || len(values)+len(value) > MaxValueBytes {
			return nil, nil, fmt.Errorf("the file has more than %d keys or %d MiB of values", MaxKeys, MaxValueBytes>>20)
		}
		rows = append(rows, row{hashOf(salt, key), uint32(len(values)), uint32(len(values) + len(value)), number})
		values = append(values, value...)
	}
	if len(rows) == 0 {
		return nil, nil, errors.New("the file has no keys; put a key and its value on each line")
	}
	return rows, values, nil
}

// checkRow rejects an empty value, which a policy might read as zero. Its errors continue the sentence "line N".
func checkRow(key, value []byte) error {
	switch {
	case len(key) == 0 || len(value) == 0:
		return errors.New("needs a key, a tab and a value")
	case len(value) > plugins.MaxDataSetValue:
		return fmt.Errorf("has a value of more than %d bytes", plugins.MaxDataSetValue)
	case !utf8.Valid(value) || bytes.ContainsFunc(value, unicode.IsControl) || len(bytes.TrimSpace(value)) < len(value):
		return errors.New("has a value that is not UTF-8 text, contains a tab, or begins or ends with a space")
	}
	return nil
}

func buildValued(salt *[saltSize]byte, rows []row, values []byte) (*Set, error) {
	slices.SortFunc(rows, func(a, b row) int { return cmp.Or(a.key.compare(b.key), a.line-b.line) })
	for i := 1; i < len(rows); i++ {
		if a, b := rows[i-1], rows[i]; a.key == b.key && !bytes.Equal(values[a.from:a.end], values[b.from:b.end]) {
			return nil, fmt.Errorf("lines %d and %d have the same key with different values; remove one", a.line, b.line)
		}
	}
	rows = slices.CompactFunc(rows, func(a, b row) bool { return a.key == b.key })
	be := binary.BigEndian
	out := make([]byte, 0, headerSize+len(rows)*(hashSize+endSize)+len(values)+crcSize)
	out = appendHeader(out, valuedVersion, len(rows), salt)
	for _, r := range rows {
		out = be.AppendUint64(be.AppendUint64(out, r.key.high), r.key.low)
	}
	end := uint32(0)
	for _, r := range rows {
		end += r.end - r.from
		out = be.AppendUint32(out, end)
	}
	for _, r := range rows {
		out = append(out, values[r.from:r.end]...)
	}
	return index(be.AppendUint32(out, remote.CRC32C(out)), headerSize), nil
}
