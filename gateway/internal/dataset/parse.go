package dataset

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
)

// Encoding is how a file spells its keys.
type Encoding string

// The encodings. The zero value means Text.
const (
	Text   Encoding = "text"
	Hex    Encoding = "hex"
	Base64 Encoding = "base64"
)

// Parse reads one key per line, as human.Lines and human.KeyDecoder describe. It ignores blank lines
// and duplicates.
//
// All errors have the kind InvalidRequest, and wrap the error of r if there is one.
func Parse(r io.Reader, encoding Encoding) (*Set, error) {
	b, err := parse(r, encoding, nil)
	if err != nil {
		return nil, err
	}
	return b.finish(), nil
}

// ParseInOrder is like Parse. It also returns the Set.Index of the key on each line that is not blank.
// visit, if not nil, sees each key.
func ParseInOrder(r io.Reader, encoding Encoding, visit func([]byte)) (*Set, []uint32, error) {
	b, err := parse(r, encoding, visit)
	if err != nil {
		return nil, nil, err
	}
	s, order := b.Indexed()
	return s, order, nil
}

func parse(r io.Reader, encoding Encoding, visit func([]byte)) (*Builder, error) {
	b := NewBuilder()
	if err := b.read(r, encoding, MaxKeys, visit); err != nil {
		return nil, tiers.E(tiers.InvalidRequest, "read keys", "", "%w", err)
	}
	return b, nil
}

func (b *Builder) read(r io.Reader, encoding Encoding, limit int, visit func([]byte)) error {
	keyOf, err := human.KeyDecoder(string(encoding))
	if err != nil {
		return err
	}
	number := 0
	for line, err := range human.Lines(r) {
		if err != nil {
			return err
		}
		number++
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		key, err := keyOf(line)
		if err != nil {
			return fmt.Errorf("line %d %w", number, err)
		}
		if len(b.order) == limit {
			return fmt.Errorf("the file has more than %d keys, counting duplicates; remove those with sort -u", limit)
		}
		if visit != nil {
			visit(key)
		}
		b.Add(key)
	}
	if len(b.order) == 0 {
		return errors.New("the file has no keys; put one key on each line")
	}
	return nil
}
