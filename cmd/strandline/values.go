package main

import (
	"bufio"
	"bytes"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strandline-io/strandline/gateway/human"
)

// useHumanValues gives the typed flags of a command tree the syntax of the configuration.
func useHumanValues(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "bool":
			f.Value = humanBool{humanValue{f.Value}}
		case "duration", "int", "int16", "int32", "int64":
			if f.Value = (humanValue{f.Value}); f.DefValue == "0s" {
				f.DefValue = "0" // which the help omits
			}
		}
	})
	for _, sub := range c.Commands() {
		useHumanValues(sub)
	}
}

// humanValue is a flag value that falls back to the parsers of package human.
type humanValue struct{ pflag.Value }

type humanBool struct{ humanValue }

func (humanBool) IsBoolFlag() bool { return true }

func (v humanValue) Set(s string) error {
	if v.Value.Set(s) == nil {
		return nil
	}
	s, err := v.canonical(s)
	if err == nil && v.Value.Set(s) != nil {
		err = strconv.ErrRange
	}
	return err
}

func (v humanValue) canonical(s string) (string, error) {
	switch v.Type() {
	case "bool":
		on, err := human.Bool(s)
		return strconv.FormatBool(on), err
	case "duration":
		d, err := human.Duration(s)
		return d.String(), err
	}
	n, err := human.Int(s)
	return strconv.FormatInt(n, 10), err
}

// keyword normalizes a value such as earliest or latest.
func keyword(s string) string { return strings.ToLower(human.Trim(s)) }

// splitLines returns a split function for lines that end in LF, CRLF or CR. Lines keep their
// ending. A line longer than limit is returned in parts.
func splitLines(limit int) bufio.SplitFunc {
	return func(data []byte, atEOF bool) (int, []byte, error) {
		n := min(len(data), limit)
		switch i := bytes.IndexAny(data[:n], "\r\n"); {
		case i >= 0 && bytes.HasPrefix(data[i:], []byte("\r\n")):
			n = i + 2
		case i >= 0 && (data[i] == '\n' || i+1 < len(data)):
			n = i + 1
		case n == 0 || !atEOF && len(data) <= limit:
			return 0, nil, nil
		}
		return n, data[:n], nil
	}
}

// escapeLines escapes text that may span lines, such as compiler output, and keeps its layout.
func escapeLines(text string) string {
	lines := strings.Split(strings.ReplaceAll(text, "\t", "    "), "\n")
	for i := range lines {
		lines[i] = human.Escape(lines[i])
	}
	return strings.Join(lines, "\n")
}
