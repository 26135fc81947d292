package rules

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

// A codec that has just redacted the same values must agree with a new one, which has no shortcuts.
func TestShortcutsChangeNoResult(t *testing.T) {
	const id = "\x00\x00\x00\x00\x01"
	const avro = `{"type": "record", "name": "R", "fields": [{"name": "s", "type": ["null", "string"]},
		{"name": "n", "type": "long"}, {"name": "l", "type": {"type": "array", "items": "string"}},
		{"name": "e", "type": {"type": "enum", "name": "E", "symbols": ["A", "REDACTED"]}}]}`
	const protobuf = `syntax = "proto3"; message R { string s = 1; int64 n = 2; repeated string l = 3; bytes e = 4; }`
	redact := func(fields ...int) (edits []plugins.FieldEdit) {
		for _, i := range fields {
			edits = append(edits, plugins.FieldEdit{Field: i, Action: plugins.EditRedact})
		}
		return edits
	}
	series := [][]plugins.FieldEdit{
		redact(0), redact(0), redact(0, 2), redact(0, 2), redact(1), redact(1), redact(3), redact(0, 1), redact(4),
		redact(5), redact(0), {{Action: plugins.EditRemove}},
	}
	paths, _ := PathsOf(plugins.Manifest{Fields: []string{"s", "n", "l[*]", "l", "l[1]", "e"}})
	for _, c := range []struct {
		format field.Format
		schema string
		values []string
	}{
		{field.JSON, "", []string{
			`{"s":"a","n":1,"l":["x","y"],"e":"A"}`, `{"s":"a","s":"\u00e9","l":["x",2]}`, `{"s":"REDACTED"}`, `{"s":5}`, "{",
		}},
		{field.Avro, avro, []string{id + "\x02\x02a\x02\x04\x02x\x02y\x00\x02", id + "\x00\x02\x03\x08\x02x\x02y\x00\x00"}},
		{field.Protobuf, protobuf, []string{id + "\x00\x0a\x01a\x10\x01\x1a\x01x\x1a\x01y\x22\x01z", id + "\x00\x10\x01"}},
	} {
		file := field.File{Name: "r", Text: c.schema}
		lookup := func(field.ID) (*field.Schema, error) { return field.Compile(c.format, file, nil) }
		codec := func() *Fields { return paths.Codec(field.NewDecoder(c.format, lookup)) }
		// run returns all results of a Read and of the edits of each record, and the replacements.
		run := func(f *Fields, in []plugins.Record, repeat bool, edits []plugins.FieldEdit) (string, []plugins.Record) {
			var out []plugins.Record
			in, before := slices.Clone(in), f.RuleReport().Undecoded
			text := fmt.Sprint(f.Read(in, repeat))
			for i, r := range in {
				if r.Fields == nil {
					continue
				}
				value, ok := f.Edit(i, edits)
				text += fmt.Sprintf("\n%v %q %t", r.Fields, value, ok)
				if value != nil {
					out = append(out, plugins.Record{Value: value, Headers: r.Headers})
				}
			}
			return fmt.Sprint(text, f.RuleReport().Undecoded-before), out
		}
		var records []plugins.Record
		for _, value := range c.values {
			records = append(records, record(value))
		}
		used, expected, masked := codec(), 0, 0
		for i, edits := range series {
			got, replaced := run(used, records, false, edits)
			expected, masked = expected+len(used.expected), masked+len(used.masked)
			want, _ := run(codec(), records, false, edits)
			again := series[i-i%2] // every second time, the module asks for other edits
			gotAgain, _ := run(used, replaced, true, again)
			wantAgain, _ := run(codec(), replaced, true, again)
			if got != want || gotAgain != wantAgain {
				t.Errorf("%s, %v: got\n%s\n%s\nwant\n%s\n%s", c.format, edits, got, gotAgain, want, wantAgain)
			}
		}
		if expected == 0 || masked == 0 {
			t.Errorf("%s: %d edits were expected, and %d values masked", c.format, expected, masked)
		}
	}
}
