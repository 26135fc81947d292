package keylist

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
)

const (
	separators = human.ColumnSeparators
	// maxTitleLines is how many lines may precede the header row.
	maxTitleLines = 20
)

// layout is the shape of a CSV file.
type layout struct {
	separator rune
	width     int      // the number of cells in each row
	column    int      // of the keys, from 0
	header    []string // nil if every row has a key
}

// readColumn reads one column of a CSV file, and returns how many there are. A cell that is cut or joined
// wrongly would be another key, so it fails wherever the shape of the file is in doubt.
func readColumn(r io.Reader, f Format, add func(line int, text []byte) error) (columns int, _ error) {
	next, stop := iter.Pull2(human.Lines(r))
	defer stop()
	lines := &lineReader{next: next}
	shape, skipped, err := findLayout(lines, f)
	if err != nil {
		return 0, err
	}
	return shape.width, readRows(lines, skipped, shape, f.Spans, add)
}

// readRows reads the rest of a file, after the given number of lines.
func readRows(
	lines io.Reader, skipped int, shape layout, spans func(line int), add func(line int, text []byte) error,
) error {
	rows := csv.NewReader(lines)
	rows.Comma, rows.FieldsPerRecord, rows.ReuseRecord = shape.separator, -1, true
	var key []byte
	for {
		row, err := rows.Read()
		switch bad, invalid := errors.AsType[*csv.ParseError](err); {
		case invalid:
			return fmt.Errorf("line %d is not valid CSV: %w", skipped+bad.StartLine, bad.Err)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		line, _ := rows.FieldPos(0)
		line += skipped
		if spans != nil && slices.ContainsFunc(row, func(cell string) bool { return strings.Contains(cell, "\n") }) {
			spans(line)
		}
		switch {
		case !slices.ContainsFunc(row, hasText), slices.Equal(row, shape.header): // as in concatenated files
		case len(row) != shape.width:
			err = fmt.Errorf("line %d has %s, but the first row has %d; "+
				"check its quotes, or pass --column-separator", line, human.Count(len(row), "column"), shape.width)
		case !hasText(row[shape.column]):
			err = fmt.Errorf("line %d has no key in column %d; fill it in or remove the row", line, shape.column+1)
		default:
			key = append(key[:0], row[shape.column]...)
			err = add(line, key)
		}
		if err != nil {
			return err
		}
	}
}

func hasText(cell string) bool { return strings.TrimSpace(cell) != "" }

// findLayout reads up to the header row, or up to the first row if the column has a number. It leaves that
// row in lines, and returns how many lines precede it.
func findLayout(lines *lineReader, f Format) (shape layout, skipped int, _ error) {
	number, notNumber := strconv.Atoi(f.Column)
	if notNumber == nil && number < 1 {
		return shape, 0, errors.New("columns are numbered from 1")
	}
	for ; notNumber == nil || skipped <= maxTitleLines; skipped++ {
		if err := lines.advance(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return shape, 0, err
		}
		line := bytes.TrimSuffix(lines.rest, []byte("\n"))
		if declared, ok := bytes.CutPrefix(line, []byte("sep=")); ok && len(declared) == 1 && skipped == 0 {
			if f.Separator == 0 { // Excel's hint
				f.Separator = rune(declared[0])
			}
			continue
		}
		if len(bytes.Trim(line, separators+" ")) == 0 {
			continue
		}
		var found []layout
		for separator, cells := range splittings(line, f.Separator) {
			if notNumber == nil {
				found = append(found, layout{separator, len(cells), number - 1, nil})
				continue
			}
			for i, cell := range cells {
				if strings.EqualFold(strings.TrimSpace(cell), strings.TrimSpace(f.Column)) {
					found = append(found, layout{separator, len(cells), i, cells})
				}
			}
		}
		if len(found) > 0 || notNumber == nil {
			shape, err := onlyLayout(found)
			if err != nil {
				err = fmt.Errorf("line %d %w", skipped+1, err)
			}
			return shape, skipped, err
		}
	}
	if notNumber == nil {
		return shape, 0, errors.New("the file has no rows")
	}
	return shape, 0, fmt.Errorf("no header row has the column %q; without a header, pass its number", f.Column)
}

// onlyLayout returns the layout if there is no doubt about it. Its errors continue the sentence "line N".
func onlyLayout(found []layout) (layout, error) {
	switch {
	case len(found) == 0:
		return layout{}, errors.New("is not a row of CSV; check its quotes")
	case len(found) > 1 && found[0].separator == found[1].separator:
		return layout{}, errors.New("has two columns of that name; rename one")
	case len(found) > 1:
		return layout{}, fmt.Errorf("has both %q and %q; pass --column-separator",
			found[0].separator, found[1].separator)
	case found[0].column >= found[0].width:
		return layout{}, fmt.Errorf("has only %s", human.Count(found[0].width, "column"))
	}
	return found[0], nil
}

// splittings iterates over the separators that divide a line into several cells. If there is none, the
// line is one cell of a file with commas.
func splittings(line []byte, given rune) iter.Seq2[rune, []string] {
	return func(yield func(rune, []string) bool) {
		candidates, divided := []rune(separators), false
		if given != 0 {
			candidates = []rune{given}
		}
		for _, separator := range candidates {
			if cells := split(line, separator); len(cells) > 1 {
				divided = true
				if !yield(separator, cells) {
					return
				}
			}
		}
		if cells := split(line, candidates[0]); !divided && cells != nil {
			yield(candidates[0], cells)
		}
	}
}

// split returns the cells of a line, or nil if it is not a row.
func split(line []byte, separator rune) []string {
	r := csv.NewReader(bytes.NewReader(line))
	r.Comma = separator
	cells, err := r.Read()
	if err != nil {
		return nil
	}
	return cells
}

// lineReader joins lines with line feeds, because package csv reads neither UTF-16 nor a bare carriage return.
type lineReader struct {
	next       func() ([]byte, error, bool)
	line, rest []byte // rest is the unread part of line
}

func (r *lineReader) advance() error {
	line, err, ok := r.next()
	if !ok {
		return io.EOF
	}
	if err == nil {
		r.line = append(append(r.line[:0], line...), '\n')
		r.rest = r.line
	}
	return err
}

func (r *lineReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		if err := r.advance(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
