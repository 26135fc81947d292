package human

import (
	"bytes"
	"slices"
	"strings"
)

// ColumnSeparators are those that spreadsheets and databases export.
const ColumnSeparators = ",;\t|"

// FirstCells returns the valid keys, other than the line itself, that a line of a table could stand for.
func FirstCells(line []byte) (keys [][]byte) {
	if !bytes.ContainsAny(line, ColumnSeparators+`"'“`) {
		return nil
	}
	add := func(key []byte) {
		key = bytes.TrimSpace(key)
		known := slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) })
		if _, err := textKey(key); err == nil && len(key) > 0 && !known && !bytes.Equal(key, line) {
			keys = append(keys, key)
		}
	}
	if cell, ok := unquoteFirst(line); ok {
		add(cell)
		if formula, ok := unquoteFirst(cell); ok && cell[0] == '=' {
			add(formula)
		}
		return keys
	}
	for _, separator := range []byte(ColumnSeparators) {
		if cell, _, ok := bytes.Cut(line, []byte{separator}); ok {
			add(cell)
		}
	}
	if line[0] == '\'' { // marks a number as text in a spreadsheet
		add(line[1:])
	}
	return keys
}

// unquoteFirst returns the content of a line's first cell, if it is quoted. Spreadsheets write ="007" to keep zeros.
func unquoteFirst(line []byte) (cell []byte, ok bool) {
	for _, q := range [][2]string{{`"`, `"`}, {`="`, `"`}, {`'`, `'`}, {"“", "”"}} {
		rest, quoted := bytes.CutPrefix(line, []byte(q[0]))
		for closing := []byte(q[1]); quoted; {
			var text []byte
			if text, rest, quoted = bytes.Cut(rest, closing); !quoted {
				return nil, false
			}
			cell = append(cell, text...)
			if after := bytes.TrimSpace(rest); len(after) == 0 || strings.IndexByte(ColumnSeparators, after[0]) >= 0 {
				return cell, true
			}
			cell, rest = append(cell, closing...), bytes.TrimPrefix(rest, closing) // a quote within the cell is doubled
		}
	}
	return nil, false
}
