package rules

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

const framed = "\x00\x00\x00\x00\x01"

var shortcutCases = []struct {
	format field.Format
	schema string
	values []string
}{
	{field.JSON, "", []string{
		`{"s":"a","n":1,"l":["x","y"],"e":"A"}`, `{"s":"a","s":"\u00e9","l":["x",2]}`, `{"s":"REDACTED"}`, `{"s":5}`, "{",
	}},
	{
		field.Avro, `{"type": "record", "name": "R", "fields": [{"name": "s", "type": ["null", "string"]},
		{"name": "n", "type": "long"}, {"name": "l", "type": {"type": "array", "items": "string"}},
		{"name": "e", "type": {"type": "enum", "name": "E", "symbols": ["A", "REDACTED"]}}]}`,
		[]string{framed + "\x02\x02a\x02\x04\x02x\x02y\x00\x02", framed + "\x00\x02\x03\x08\x02x\x02y\x00\x00"},
	},
	{
		field.Protobuf, `syntax = "proto3"; message R { string s = 1; int64 n = 2; repeated string l = 3; bytes e = 4; }`,
		[]string{framed + "\x00\x0a\x01a\x10\x01\x1a\x01x\x1a\x01y\x22\x01z", framed + "\x00\x10\x01"},
	},
}

// shortcutCodec returns a constructor of codecs for the values of one schema.
func shortcutCodec(format field.Format, text string) func() *Fields {
	paths, _ := PathsOf(plugins.Manifest{Fields: []string{"s", "n", "l[*]", "l", "l[1]", "e"}})
	schema, err := field.Compile(format, field.File{Name: "r", Text: text}, nil)
	lookup := func(field.ID) (*field.Schema, error) { return schema, err }
	return func() *Fields { return paths.Codec(field.NewDecoder(format, lookup)) }
}

// readAndEdit returns all results of a Read and of the edits of each record, and the replacements.
func readAndEdit(f *Fields, in []plugins.Record, repeat bool, edits []plugins.FieldEdit) (string, []plugins.Record) {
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

// compareShortcuts applies a series of edits with one codec, and each with a new one, which has no shortcuts. It
// reports whether the first codec took both shortcuts.
func compareShortcuts(t *testing.T, codec func() *Fields, values []string, series [][]plugins.FieldEdit) bool {
	t.Helper()
	var records []plugins.Record
	for _, value := range values {
		records = append(records, record(value))
	}
	used, expected, masked := codec(), 0, 0
	for i, edits := range series {
		got, replaced := readAndEdit(used, records, false, edits)
		expected, masked = expected+len(used.expected), masked+len(used.masked)
		want, _ := readAndEdit(codec(), records, false, edits)
		again := series[i-i%2] // every second time, the module asks for other edits
		gotAgain, _ := readAndEdit(used, replaced, true, again)
		wantAgain, _ := readAndEdit(codec(), replaced, true, again)
		if got != want || gotAgain != wantAgain {
			t.Errorf("%q, %v: got\n%s\n%s\nwant\n%s\n%s", values, edits, got, gotAgain, want, wantAgain)
		}
	}
	return expected > 0 && masked > 0
}

func TestShortcutsChangeNoResult(t *testing.T) {
	redact := func(fields ...int) (edits []plugins.FieldEdit) {
		for _, i := range fields {
			edits = append(edits, plugins.FieldEdit{Field: i, Action: plugins.EditRedact})
		}
		return edits
	}
	series := [][]plugins.FieldEdit{
		redact(0), redact(0), redact(0, 2), redact(0, 2), redact(1), redact(1), redact(3), redact(0, 1), redact(4),
		redact(5), redact(0),
		{{Action: plugins.EditRemove}},
	}
	for _, c := range shortcutCases {
		if !compareShortcuts(t, shortcutCodec(c.format, c.schema), c.values, series) {
			t.Errorf("%s: a shortcut was never taken", c.format)
		}
	}
}

// Each byte of steps has a bit for each of the six fields to edit. Its highest bit removes the fields.
func FuzzShortcuts(f *testing.F) {
	var codecs []func() *Fields
	for i, c := range shortcutCases {
		codecs = append(codecs, shortcutCodec(c.format, c.schema))
		f.Add(uint8(i), c.values[0], c.values[1], []byte{1, 1, 5, 5, 0x81, 0x3f})
	}
	f.Fuzz(func(t *testing.T, format uint8, a, b string, steps []byte) {
		series := make([][]plugins.FieldEdit, min(len(steps), 8))
		for i := range series {
			action := [...]plugins.EditAction{plugins.EditRedact, plugins.EditRemove}[steps[i]>>7]
			for path := range 6 {
				if steps[i]>>path&1 != 0 {
					series[i] = append(series[i], plugins.FieldEdit{Field: path, Action: action})
				}
			}
		}
		compareShortcuts(t, codecs[int(format)%len(codecs)], []string{a, b}, series)
	})
}
