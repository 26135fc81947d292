package abi

import (
	"bytes"
	"encoding/binary"
	"slices"
	"unicode/utf8"

	"github.com/strandline-io/strandline/plugins"
)

// The operations of edit_field, besides the kinds that it can set.
const (
	opRedact = 16
	opRemove = 17
)

// noNewer flags a record entry that has room for a newer count only because fields follow it.
const noNewer = 1

// fieldsSize returns the size of what the fields of a record have outside its entry.
func fieldsSize(fields []plugins.Field) (n int) {
	for i := range fields {
		n += len(fields[i].Bytes)
		if len(fields[i].Elements) > 0 {
			n += fieldSize*len(fields[i].Elements) + fieldsSize(fields[i].Elements)
		}
	}
	return n
}

// fieldsOf returns the fields that the input has for a record. Any that it lacks are missing.
func (s Show) fieldsOf(r *plugins.Record) []plugins.Field {
	return r.Fields[:min(len(r.Fields), s.Fields)]
}

// fields fills the entries at the start of to.
func (w *blob) fields(to []byte, fields []plugins.Field) {
	le := binary.LittleEndian
	for i := range fields {
		f, entry := &fields[i], to[i*fieldSize:][:fieldSize]
		length, bits := 0, f.Bits
		switch f.Kind {
		case plugins.FieldString, plugins.FieldBytes:
			length, bits = len(f.Bytes), uint64(w.bytes(f.Bytes))
		case plugins.FieldList:
			length, bits = len(f.Elements), uint64(w.at)
			w.at += fieldSize * length
			w.fields(w.in[bits:], f.Elements)
		default:
		}
		le.PutUint32(entry, uint32(f.Kind))
		le.PutUint32(entry[4:], uint32(length))
		le.PutUint64(entry[8:], bits)
	}
}

// EditField records a call of edit_field for record i, with a copy of its content. The edits of a
// record take effect in the order of their first calls.
func (p *Replacements) EditField(i, field, op uint32, content []byte) error {
	change, err := p.at(i, 0)
	if err != nil {
		return err
	}
	r := &p.Records[i]
	if uint64(field) >= uint64(len(r.Fields)) {
		return plugins.Fail(plugins.Output, "offset %d: the policy edited field %d, but its manifest lists only %d, "+
			"which are numbered from 0", r.Offset, field, len(r.Fields))
	}
	// Content that cannot fit is not copied. The codec then keeps the record and counts it.
	edit, ok := plugins.FieldEdit{Value: plugins.Field{Kind: plugins.FieldOther}}, true
	kind := plugins.FieldKind(op)
	if op > uint32(plugins.FieldBytes) || kind != plugins.FieldString && kind != plugins.FieldBytes ||
		r.CheckGrowth(len(content)) == nil {
		edit, ok = readEdit(op, content)
	}
	if !ok {
		return plugins.Fail(plugins.Output, "offset %d: the policy edited field %d with the operation %d and "+
			"%d bytes, which is invalid; a string must be UTF-8", r.Offset, field, op, len(content))
	}
	edit.Field = int(field)
	if p.edits == nil {
		p.edits = make([]plugins.FieldEdit, len(p.Records))
	}
	if change.Edits == nil {
		change.Edits = p.edits[i : i : i+1]
	}
	if at := slices.IndexFunc(change.Edits, func(e plugins.FieldEdit) bool { return e.Field == edit.Field }); at >= 0 {
		change.Edits[at] = edit
	} else {
		change.Edits = append(change.Edits, edit)
	}
	return nil
}

func readEdit(op uint32, content []byte) (edit plugins.FieldEdit, ok bool) {
	kind := plugins.FieldKind(op)
	switch {
	case op == opRedact:
		return plugins.FieldEdit{Action: plugins.EditRedact}, len(content) == 0
	case op == opRemove:
		return plugins.FieldEdit{Action: plugins.EditRemove}, len(content) == 0
	case op > uint32(plugins.FieldBytes) || kind == plugins.FieldMissing:
		return edit, false
	}
	edit.Value.Kind = kind
	switch kind {
	case plugins.FieldNull:
		return edit, len(content) == 0
	case plugins.FieldString, plugins.FieldBytes:
		edit.Value.Bytes = bytes.Clone(content)
		return edit, kind == plugins.FieldBytes || utf8.Valid(content)
	default:
	}
	if len(content) != 8 {
		return edit, false
	}
	edit.Value.Bits = binary.LittleEndian.Uint64(content)
	return edit, kind != plugins.FieldBool || edit.Value.Bits <= 1
}
