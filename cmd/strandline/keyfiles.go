package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/keylist"
	"github.com/strandline-io/strandline/gateway/human"
)

// keyFileFlags describe the files of keys that a command reads.
type keyFileFlags struct {
	encoding, column, separator string
	literal                     bool
}

func (f *keyFileFlags) add(cmd *cobra.Command) {
	addKeyEncoding(cmd, &f.encoding)
	flags := cmd.Flags()
	flags.StringVar(&f.column, "column", "",
		"read the keys from this column of a CSV file: a name in its header row, or a number from 1 if it has none")
	flags.StringVar(&f.separator, "column-separator", "",
		`character between the columns; \t is a tab (default: a comma, semicolon, tab or |, as in the first row)`)
	flags.BoolVar(&f.literal, "literal", false, "take the keys as written, and skip the checks for other readings")
}

// checksReadings reports whether quotes or columns may have been mistaken for a part of the keys.
func (f *keyFileFlags) checksReadings() bool {
	return !f.literal && (f.encoding == "" || f.encoding == "text")
}

// warnOfOtherReadings is the check for a command that has no records to compare the keys with.
func (f *keyFileFlags) warnOfOtherReadings(c *cobra.Command, keys *keylist.List) {
	if !f.checksReadings() {
		return
	}
	if position, ok := keys.FirstWithOtherReading(); ok {
		human.Fprintf(c.ErrOrStderr(), "warning: %s has quotes or several columns, which became part of its key; "+
			"pass --column to read the file as CSV, or --literal if the keys are right\n",
			keys.Place(position).String())
	}
}

func (f *keyFileFlags) format(c *cobra.Command) (keylist.Format, error) {
	format := keylist.Format{Encoding: f.encoding, Column: f.column}
	switch separator := []rune(strings.ReplaceAll(f.separator, `\t`, "\t")); {
	case f.column == "" && (c.Flags().Changed("column") || len(separator) > 0):
		return format, usageError{errors.New("pass --column with the name or the number of a column")}
	case len(separator) > 1 || strings.ContainsAny(f.separator, "\"\r\n"):
		return format, usageError{errors.New("--column-separator must be one character other than a quote")}
	case len(separator) == 1:
		format.Separator = separator[0]
	}
	return format, nil
}

// warnOfSpans returns a keylist.Format.Spans that warns once.
func warnOfSpans(c *cobra.Command, name string) func(line int) {
	warned := false
	return func(line int) {
		if !warned {
			human.Fprintf(c.ErrOrStderr(), "warning: the row at %s:%d continues on later lines; "+
				"if a stray quote causes that, the keys on those lines are skipped\n", name, line)
		}
		warned = true
	}
}

// read reads the keys of all files, of which one may be - for standard input.
func (f *keyFileFlags) read(c *cobra.Command, names ...string) (*keylist.List, error) {
	format, err := f.format(c)
	if err != nil {
		return nil, err
	}
	list := new(keylist.List)
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			continue
		}
		file, err := openKeyFile(c, name)
		if err != nil {
			return nil, err
		}
		if name == "-" {
			name = "stdin"
		}
		format.Spans = warnOfSpans(c, name)
		if err := errors.Join(list.Read(name, file, format), file.Close()); err != nil {
			return nil, err
		}
	}
	return list, nil
}
