package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/tiers"
)

// printChange prints the content of a replaced record before and after.
func printChange(w io.Writer, before, after plugins.Record) {
	fmt.Fprintf(w, "offset %d:\n", before.Offset)
	for line := range strings.Lines(author.Difference(before, after, "before", "after")) {
		fmt.Fprint(w, "  ", line)
	}
}

// printChanges is printChange for each pair of records, with values that have a schema shown as JSON.
func printChanges(w io.Writer, changes [][2]plugins.Record, decoder *field.Decoder) {
	const limit = 1 << 20
	readable := func(r plugins.Record) plugins.Record {
		if _, framed := field.SchemaID(r.Value, r.Headers); !framed {
			return r
		}
		if value, err := decoder.Decode(r.Value, r.Headers); err == nil {
			if text, err := value.JSON(limit); err == nil {
				r.Value = text
			}
		}
		return r
	}
	for _, change := range changes {
		printChange(w, readable(change[0]), readable(change[1]))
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
