package erase

// The list of a request, and the other readings of its lines.

import (
	"bytes"
	"io"
	"slices"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/plugins/field"
)

// These follow the ID of a list in the IDs of the data sets that are derived from it.
const (
	variantsSuffix = ".variants" // its other readings
	foldedSuffix   = ".folded"   // its lines in lower case
)

// ListOptions are the fields of client.EraseOptions that concern the list.
type ListOptions struct {
	Encoding                dataset.Encoding
	Matches, Literal, Cells bool
	IgnoreCase              bool // some target ignores case
}

func (o ListOptions) isText() bool { return o.Encoding == "" || o.Encoding == dataset.Text }

// List is a list as it was submitted. It holds only hashes.
type List struct {
	Keys
	ListOptions

	order       []uint32 // the index in Set of each line
	foldedOrder []uint32 // the same for folded
	variants    *dataset.Builder
	rows        []int32 // for each variant, the line whose first cell it is, or notACell
}

const notACell = -1

// Prefix selects the keys that begin with a prefix, which must not be empty.
func Prefix(prefix []byte, encoding dataset.Encoding) List {
	return List{
		Set: dataset.Of(prefix), PrefixLength: len(prefix),
		Encoding: encoding, Literal: true,
	}
}

// ReadList reads one identifier per line.
func ReadList(r io.Reader, o ListOptions) (l List, err error) {
	if o.IgnoreCase && !o.isText() {
		return l, invalid("case can be ignored only in a list of text")
	}
	l = List{ListOptions: o, variants: dataset.NewBuilder()}
	line, folded := int32(0), dataset.NewBuilder()
	l.Set, l.order, err = dataset.ParseInOrder(r, o.Encoding, func(key []byte) {
		if o.IgnoreCase {
			folded.Add(lower(key))
		}
		if !l.Literal && o.isText() {
			l.addVariants(line, key)
		}
		line++
	})
	if o.IgnoreCase {
		l.folded, l.foldedOrder = folded.Indexed()
	}
	return l, err
}

// matched returns the indexes in Set of the lines that have matched in either case, given Keys.seen.
func (l List) matched(seen bitmap) bitmap {
	out := newBitmap(l.Set.Len())
	for line, index := range l.order {
		if seen.has(index) || l.folded != nil && seen.has(uint32(l.Set.Len())+l.foldedOrder[line]) {
			out.add(index)
		}
	}
	return out
}

func (l *List) addVariants(line int32, key []byte) {
	if plain := normalize(key); !bytes.Equal(plain, key) {
		l.variants.Add(plain)
		l.rows = append(l.rows, notACell)
	}
	if !l.Cells {
		for _, cell := range human.FirstCells(key) {
			l.variants.Add(normalize(cell))
			l.rows = append(l.rows, line)
		}
	}
	l.Literal = len(l.rows) > dataset.MaxKeys // the result then shows that nothing was searched
}

func (l List) hasVariants() bool { return len(l.rows) > 0 }

func (l List) hasRows() bool {
	return slices.ContainsFunc(l.rows, func(line int32) bool { return line != notACell })
}

// matchesRow reports whether a line that has cells has matched as written.
func (l List) matchesRow(matched bitmap) bool {
	return slices.ContainsFunc(l.rows, func(line int32) bool { return line != notACell && matched.has(l.order[line]) })
}

// variantSet returns the other readings, without the cells of the lines that have matched.
func (l List) variantSet(matched bitmap) *dataset.Set {
	return l.variants.Select(func(i int) bool { return l.rows[i] == notACell || !matched.has(l.order[l.rows[i]]) })
}

func isPlainASCII(text []byte) bool {
	return !slices.ContainsFunc(text, func(c byte) bool { return c >= utf8.RuneSelf || 'A' <= c && c <= 'Z' })
}

// lower returns text in lower case, and other bytes as they are.
func lower(text []byte) []byte {
	if isPlainASCII(text) || !utf8.Valid(text) {
		return text
	}
	return bytes.ToLower(text)
}

// normalize removes the differences that people and spreadsheets introduce: case, surrounding space, the
// composition of accents, and the zeros before and after a number.
func normalize(text []byte) []byte {
	if !isPlainASCII(text) {
		text = norm.NFC.Bytes(lower(text))
	}
	text = bytes.TrimSpace(text)
	if !field.IsNumeral(text) {
		return text
	}
	if bytes.IndexByte(text, '.') >= 0 {
		text = bytes.TrimSuffix(bytes.TrimRight(text, "0"), []byte("."))
	}
	for len(text) > 1 && text[0] == '0' && text[1] != '.' {
		text = text[1:]
	}
	return text
}
