package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// printChange prints the content of a replaced record before and after.
func printChange(w io.Writer, before, after plugins.Record) {
	fmt.Fprintf(w, "offset %d:\n", before.Offset)
	for line := range strings.Lines(author.Difference(before, after, "before", "after")) {
		fmt.Fprint(w, "  ", line)
	}
}

func recordWith(offset int64, content *client.RecordContent) plugins.Record {
	r := plugins.Record{Offset: tiers.Offset(offset), Value: content.Value}
	if d := content.Decoded; d != nil && d.JSON != "" {
		r.Value = []byte(d.JSON)
	}
	for _, h := range content.Headers {
		r.Headers = append(r.Headers, plugins.Header(h))
	}
	return r
}
