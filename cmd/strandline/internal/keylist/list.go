// Package keylist reads the files of keys that a command sends to a node, and remembers where each key
// was written. The node knows a key only by its position in the request.
//
// A List stays in memory, so that every request gets the same keys even if a file is a pipe or changes
// meanwhile, and so that no temporary file holds them. No error of this package quotes a key.
package keylist

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sort"

	"github.com/strandline-io/strandline/gateway/human"
)

const chunkSize = 1 << 20

// Format describes a file of keys.
type Format struct {
	Encoding string // text (the default), hex or base64
	// Column, if set, makes the file a CSV file. It is a name in the header row or a number from 1.
	Column    string
	Separator rune // of the columns, or 0 to detect it
	// Spans, if set, is called with the first line of each row that continues on later lines.
	Spans func(line int)
}

// Place is where a key was written.
type Place struct {
	File string
	Line int
}

func (p Place) String() string { return fmt.Sprintf("%s:%d", p.File, p.Line) }

// List holds keys in the order in which they were read, with duplicates. The zero value is empty.
type List struct {
	chunks [][]byte // the keys in their encoding, each followed by a line feed
	lines  []uint32 // the line number of each key
	files  []file
}

type file struct {
	name  string
	end   int  // the position after its last key
	table bool // the keys are one of several columns, so they have no other reading
}

// Len returns the number of keys.
func (l *List) Len() int { return len(l.lines) }

// IsCells reports whether every key is a cell of a table with several columns, and so is not a row itself.
func (l *List) IsCells() bool {
	return !slices.ContainsFunc(l.files, func(f file) bool { return !f.table })
}

// Read appends the keys of a file, which must have at least one.
func (l *List) Read(name string, r io.Reader, f Format) error {
	keyOf, err := human.KeyDecoder(f.Encoding)
	if err != nil {
		return err
	}
	add := func(line int, text []byte) error {
		if _, err := keyOf(text); err != nil {
			return fmt.Errorf("line %d %w%s", line, err, columnHint(f, text))
		}
		if l.Len() == human.MaxKeys {
			return fmt.Errorf("there are more than %d keys, counting duplicates; remove those with sort -u",
				human.MaxKeys)
		}
		if f.Encoding != "" && f.Encoding != "text" {
			text = bytes.TrimSpace(text)
		}
		l.add(line, text)
		return nil
	}
	before, columns := l.Len(), 1
	if f.Column != "" {
		columns, err = readColumn(r, f, add)
	} else {
		err = readLines(r, add)
	}
	if err == nil && l.Len() == before {
		err = errors.New("the file has no keys; put one key on each line")
	}
	l.files = append(l.files, file{name, l.Len(), columns > 1})
	if err != nil {
		return fmt.Errorf("read the keys in %s: %w", name, err)
	}
	return nil
}

func columnHint(f Format, text []byte) string {
	if f.Column == "" && bytes.ContainsAny(text, ",;\t\"") {
		return "; if the file has several columns, pass --column"
	}
	return ""
}

func readLines(r io.Reader, add func(line int, text []byte) error) error {
	number := 0
	for line, err := range human.Lines(r) {
		number++
		if err == nil && len(bytes.TrimSpace(line)) > 0 {
			err = add(number, line)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *List) add(line int, text []byte) {
	last := len(l.chunks) - 1
	if last < 0 || len(l.chunks[last])+len(text) >= cap(l.chunks[last]) {
		l.chunks, last = append(l.chunks, make([]byte, 0, max(chunkSize, len(text)+1))), last+1
	}
	l.chunks[last] = append(append(l.chunks[last], text...), '\n')
	l.lines = append(l.lines, uint32(line))
}

// Body returns the keys as the body of a request, one per line.
func (l *List) Body() io.Reader {
	readers := make([]io.Reader, len(l.chunks))
	for i, chunk := range l.chunks {
		readers[i] = bytes.NewReader(chunk)
	}
	return io.MultiReader(readers...)
}

// Place returns where the key at a position was written.
func (l *List) Place(position int) Place {
	return Place{l.fileOf(position).name, int(l.lines[position])}
}

func (l *List) fileOf(position int) file {
	return l.files[sort.Search(len(l.files), func(i int) bool { return l.files[i].end > position })]
}

// all iterates over the positions and the keys in their encoding.
func (l *List) all() iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		position := 0
		for _, chunk := range l.chunks {
			for line := range bytes.Lines(chunk) {
				if !yield(position, line[:len(line)-1]) {
					return
				}
				position++
			}
		}
	}
}
