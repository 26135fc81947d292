package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/keylist"
)

// readValues reads two columns of a CSV file, and returns them as a node takes them: a key, a tab and a
// value on each line. Every row keeps its line number, to which the node's errors refer.
func (f *keyFileFlags) readValues(c *cobra.Command, name, valueColumn string) (io.Reader, error) {
	_, keyErr := strconv.Atoi(f.column)
	_, valueErr := strconv.Atoi(valueColumn)
	if f.column == "" || valueColumn == "" || (keyErr == nil) != (valueErr == nil) {
		return nil, usageError{errors.New("pass both --column and --value-column, either as names or as numbers")}
	}
	format, err := f.format(c)
	if err != nil {
		return nil, err
	}
	file, err := openKeyFile(c, name)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(file) // it may be a pipe, and is parsed once for each column
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	if name == "-" {
		name = "stdin"
	}
	var keys, values keylist.List
	format.Spans = warnOfSpans(c, name)
	if err := keys.Read(name, bytes.NewReader(content), format); err != nil {
		return nil, err
	}
	format = keylist.Format{Column: valueColumn, Separator: format.Separator}
	if err := values.Read(name, bytes.NewReader(content), format); err != nil {
		ofValues := strings.NewReplacer(" keys in ", " values in ", " no key ", " no value ") // they have the same syntax
		return nil, errors.New("--value-column: " + ofValues.Replace(err.Error()))
	}
	if keys.Len() != values.Len() || keys.Place(0) != values.Place(0) {
		return nil, fmt.Errorf("%s: --column and --value-column are not in the same header row", name)
	}
	return joinColumns(&keys, &values), nil
}

func joinColumns(keys, values *keylist.List) io.Reader {
	var out bytes.Buffer
	left, right := bufio.NewReader(keys.Body()), bufio.NewReader(values.Body())
	for i, line := 0, 1; i < keys.Len(); i, line = i+1, line+1 {
		for ; line < keys.Place(i).Line; line++ {
			out.WriteByte('\n')
		}
		key, _ := left.ReadBytes('\n') // both lists are in memory, and end each entry with a line feed
		value, _ := right.ReadBytes('\n')
		key[len(key)-1] = '\t'
		out.Write(append(key, value...))
	}
	return &out
}
