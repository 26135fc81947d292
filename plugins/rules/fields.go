package rules

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

// Limits on the fields that the paths with [*] select in one value. An Avro null takes no bytes.
const (
	maxElements     = 1 << 16
	freeElements    = 256
	elementsPerByte = 2
)

var errElements = errors.New("the paths with [*] select too many fields of the value")

// Paths are the fields that a module's manifest lists.
type Paths []field.Path

// PathsOf parses the fields of a manifest.
func PathsOf(m plugins.Manifest) (Paths, error) {
	var paths Paths
	for _, text := range m.Fields {
		path, err := field.ParsePath(text)
		if err != nil {
			return nil, plugins.Fail(plugins.ABI, "manifest: fields: %w", err)
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// CheckSchemas rejects a path that none of the schemas has. Without schemas it accepts everything.
func (paths Paths) CheckSchemas(schemas []*field.Schema) error {
	for _, path := range paths {
		if !anyHas(schemas, path) {
			return fmt.Errorf("no schema of the topic has the field %s, which the policy's manifest lists", path)
		}
	}
	return nil
}

// Fields is the plugins.FieldCodec of a module. It belongs to one goroutine.
type Fields struct {
	paths     Paths
	decoder   *field.Decoder
	undecoded *undecoded
	asText    bool   // decimals and binary UUIDs are passed as strings
	redacted  []byte // the content of a masked string

	// The state of the last Read.
	records []plugins.Record
	repeat  bool
	fields  []plugins.Field // of all records
	saved   field.Saved     // their indexes, once the module has edited a record
	editing bool
	missed  error // why the current edit may have left a field

	shortcuts

	// The edited values since the last Read, and those between the two Reads before.
	values, earlier []byte

	elementsLeft int   // in the current record
	unreadable   error // why one of its fields cannot be passed
}

// Codec returns the codec for one pass.
func (paths Paths) Codec(decoder *field.Decoder) *Fields {
	return &Fields{paths: paths, decoder: decoder, undecoded: &undecoded{}, redacted: []byte(field.Redacted)}
}

// For adapts the codec to the ABI version of a module, and returns it.
func (f *Fields) For(m plugins.Manifest) *Fields {
	f.asText = m.ABIMinor >= plugins.IdentifiersMinor
	return f
}

// RuleReport returns the count of undecoded records so far.
func (f *Fields) RuleReport() *plugins.RuleReport { return f.undecoded.report(nil) }

// Read implements plugins.FieldCodec. It fails only with field.ErrUnavailable.
func (f *Fields) Read(records []plugins.Record, repeat bool) error {
	width := len(f.paths)
	f.records, f.repeat = records, repeat
	f.fields = slices.Grow(f.fields[:0], width*len(records))[:width*len(records)]
	clear(f.fields)
	f.saved.Reset(len(records))
	f.values, f.earlier = f.earlier[:0], f.values
	masked := f.beginRead()
	for i := range records {
		r := &records[i]
		r.Fields = f.fields[i*width:][:width:width]
		if len(masked) > 0 && masked[0].is(r) {
			f.readMasked(i, &masked[0])
			masked = masked[1:]
			continue
		}
		switch err := f.read(r); {
		case errors.Is(err, field.ErrUnavailable):
			return err
		case err != nil:
			r.Fields = nil
			f.count(r, err)
		case r.Value == nil:
		case f.expected != nil:
			f.ahead[i] = f.apply(r, f.expected, true)
		case f.editing:
			f.decoder.Save(&f.saved, i)
		}
	}
	return nil
}

func (f *Fields) count(r *plugins.Record, cause error) {
	if !f.repeat {
		f.undecoded.add(r, cause)
	}
}

func (f *Fields) read(r *plugins.Record) error {
	if r.Value == nil {
		return nil
	}
	value, err := f.decoder.Decode(r.Value, r.Headers)
	if err != nil {
		return err
	}
	return f.collectAll(r.Fields, value, len(r.Value))
}

// collectAll stores the fields of a value that has size bytes.
func (f *Fields) collectAll(to []plugins.Field, value field.Value, size int) error {
	f.unreadable = nil
	f.elementsLeft = min(maxElements, freeElements+elementsPerByte*size)
	for i, path := range f.paths {
		f.collect(&to[i], value, path, slices.Contains(path, field.Step{Index: field.Every}))
	}
	if f.elementsLeft < 0 {
		return errElements
	}
	return f.unreadable
}

// collect stores the field at a path below v, or with many, adds the fields there to a list.
func (f *Fields) collect(to *plugins.Field, v field.Value, path field.Path, many bool) {
	switch kind := v.Kind(); {
	case len(path) > 0 && kind != field.Opaque:
		f.collectBelow(to, v, path, many)
	case !many:
		*to = f.present(v)
	default:
		f.elementsLeft--
		if f.elementsLeft >= 0 {
			to.Kind, to.Elements = plugins.FieldList, append(to.Elements, f.present(v))
		}
	}
}

func (f *Fields) collectBelow(to *plugins.Field, v field.Value, path field.Path, many bool) {
	step := path[0]
	if step.Index != field.ByName {
		f.collectElements(to, v, path, many)
	} else if member, found := v.Member(step.Name); found && v.Kind() == field.Object {
		f.collect(to, member, path[1:], many)
	}
}

func (f *Fields) collectElements(to *plugins.Field, v field.Value, path field.Path, many bool) {
	position := 0
	for _, child := range v.Children() {
		if path[0].Index == field.Every || path[0].Index == position && v.Kind() == field.List {
			f.collect(to, child, path[1:], many)
		}
		position++
	}
}

// present returns a field as the module sees it.
func (f *Fields) present(v field.Value) plugins.Field {
	switch {
	case v.IsMasked():
		return plugins.Field{Kind: plugins.FieldString, Bytes: f.redacted}
	case f.asText && v.IsEncrypted():
		f.unreadable = field.ErrEncrypted
	case f.asText && v.IsLogical():
		text, err := v.Text()
		f.unreadable = cmp.Or(f.unreadable, err)
		return plugins.Field{Kind: plugins.FieldString, Bytes: text}
	}
	return fieldOf(v)
}

func fieldOf(v field.Value) plugins.Field {
	switch v.Kind() {
	case field.Null:
		return plugins.Field{Kind: plugins.FieldNull}
	case field.Bool:
		if v.Bool() {
			return plugins.Field{Kind: plugins.FieldBool, Bits: 1}
		}
		return plugins.Field{Kind: plugins.FieldBool}
	case field.String:
		return plugins.Field{Kind: plugins.FieldString, Bytes: v.Bytes()}
	case field.Bytes:
		return plugins.Field{Kind: plugins.FieldBytes, Bytes: v.Bytes()}
	case field.Number:
		switch n := v.Number().(type) {
		case int64:
			return plugins.Field{Kind: plugins.FieldInt, Bits: uint64(n)}
		case uint64:
			return plugins.Field{Kind: plugins.FieldUint, Bits: n}
		case float64:
			return plugins.Field{Kind: plugins.FieldFloat, Bits: math.Float64bits(n)}
		}
	default:
	}
	return plugins.Field{Kind: plugins.FieldOther}
}

// valueOf returns a field in the form that field.Decoder.Set takes.
func valueOf(f plugins.Field) any {
	switch f.Kind {
	case plugins.FieldBool:
		return f.Bits != 0
	case plugins.FieldInt:
		return int64(f.Bits)
	case plugins.FieldUint:
		return f.Bits
	case plugins.FieldFloat:
		return math.Float64frombits(f.Bits)
	case plugins.FieldString:
		return string(f.Bytes)
	case plugins.FieldBytes:
		return f.Bytes
	default:
		return nil
	}
}

// Edit implements plugins.FieldCodec. It applies all edits or none.
func (f *Fields) Edit(record int, edits []plugins.FieldEdit) (value []byte, ok bool) {
	r := &f.records[record]
	if r.Value == nil {
		return nil, true
	}
	f.editing = true
	f.guess.vote(edits)
	result := f.ahead[record]
	if !sameRedactions(edits, result.edits) {
		result = f.apply(r, edits, f.decoder.Restore(&f.saved, record))
	}
	if cause := cmp.Or(result.err, result.missed); cause != nil {
		f.count(r, cause)
	}
	if result.err != nil {
		return nil, false
	}
	if result.fields != nil {
		f.masked = append(f.masked, maskedValue{result, r.Headers})
	}
	return result.value, true
}

// edited is the result of edits of one record.
type edited struct {
	edits       []plugins.FieldEdit
	value       []byte // nil if it does not change
	err, missed error
	fields      []plugins.Field // of value; nil unless they are known without decoding it
}

// apply counts nothing, because the module may not ask for these edits.
func (f *Fields) apply(r *plugins.Record, edits []plugins.FieldEdit, decoded bool) edited {
	f.missed = nil
	out := edited{edits: edits}
	out.value, out.err = f.edit(r, edits, decoded)
	out.missed = f.missed
	if out.err == nil && out.value != nil && !f.repeat && onlyRedacts(edits) {
		out.fields = f.maskedFields(len(out.value))
	}
	return out
}

func (f *Fields) edit(r *plugins.Record, edits []plugins.FieldEdit, decoded bool) (_ []byte, err error) {
	value, d := r.Value, f.decoder
	redacts := onlyRedacts(edits)
	for ; len(edits) > 0; decoded = false {
		if !decoded {
			_, err = d.Decode(value, r.Headers)
		}
		if err == nil {
			edits, err = f.mark(d, edits)
			f.missed = cmp.Or(f.missed, d.Missed())
		}
		if err != nil {
			return nil, err
		}
		values, changed := d.Edited(slices.Grow(f.values, 1)) // an empty Protobuf message must not be nil
		if !changed {
			continue
		}
		value = slices.Clip(values[len(f.values):])
		if err := (plugins.Record{Value: r.Value}).CheckGrowth(len(value)); err != nil {
			return nil, err
		}
		f.values = values
	}
	if string(value) == string(r.Value) {
		return nil, nil
	}
	if redacts {
		return value, d.CheckEdit(r.Value, value)
	}
	return value, d.CheckResult(value)
}

// mark marks the first edit, or all leading redactions, and returns the other edits.
func (f *Fields) mark(d *field.Decoder, edits []plugins.FieldEdit) (rest []plugins.FieldEdit, err error) {
	switch first := edits[0]; first.Action {
	case plugins.EditSet:
		if first.Value.Kind == plugins.FieldOther {
			return nil, errors.New("the new content of a field is too large for the record")
		}
		if f.asText && first.Value.Kind == plugins.FieldString && d.HasLogical(f.paths[first.Field]) {
			return nil, errors.New("a decimal or a UUID cannot be set to text") // "1234" is also valid base64
		}
		return edits[1:], d.Set(f.paths[first.Field], valueOf(first.Value))
	case plugins.EditRemove:
		return edits[1:], d.Remove(f.paths[first.Field])
	default:
	}
	for ; err == nil && len(edits) > 0 && edits[0].Action == plugins.EditRedact; edits = edits[1:] {
		_, err = d.Redact(f.paths[edits[0].Field])
	}
	return edits, err
}
