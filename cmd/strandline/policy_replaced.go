package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/plugins"
)

// printChange prints the content of a replaced record before and after.
func printChange(w io.Writer, before, after plugins.Record) {
	fmt.Fprintf(w, "offset %d:\n", before.Offset)
	for line := range strings.Lines(author.Difference(before, after, "before", "after")) {
		fmt.Fprint(w, "  ", line)
	}
}
