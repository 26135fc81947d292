package rules

// Most modules that edit fields redact the same ones in record after record. Two shortcuts make that nearly as cheap
// as a rule. Neither changes what the module sees or what its edits do:
//
//   - Read applies the redactions that it expects while each value's index is still in the processor's cache. Edit
//     uses the result only if the module asks for exactly those.
//   - The host shows each replacement to the module again. If the edits only masked strings, its fields follow from
//     the index of the original, and repeating the edits changes nothing, so the replacement is not decoded.

import (
	"slices"

	"github.com/strandline-io/strandline/plugins"
)

// shortcuts is the part of Fields that only saves work.
type shortcuts struct {
	// A module may edit few records of a first Read, but a repeated one has only records that it has edited.
	first, repeated guess
	guess           *guess // for the current Read

	expected []plugins.FieldEdit // nil unless the current Read edits in advance
	ahead    []edited            // by record

	masked []maskedValue   // the results of Edit since the last Read whose fields are known
	after  []plugins.Field // holds those fields
}

// guess finds the redactions that most records of a Read get, by a majority vote.
type guess struct {
	edits         []plugins.FieldEdit
	lead, records int
}

func (g *guess) vote(edits []plugins.FieldEdit) {
	switch {
	case sameRedactions(edits, g.edits):
		g.lead++
	case g.lead > 0:
		g.lead--
	case onlyRedacts(edits):
		g.edits, g.lead = slices.Clone(edits), 1
	}
}

func onlyRedacts(edits []plugins.FieldEdit) bool {
	return !slices.ContainsFunc(edits, func(e plugins.FieldEdit) bool { return e.Action != plugins.EditRedact })
}

func sameRedactions(a, b []plugins.FieldEdit) bool {
	return len(a) > 0 && slices.EqualFunc(a, b, func(a, b plugins.FieldEdit) bool {
		return a.Field == b.Field && a.Action == plugins.EditRedact && b.Action == plugins.EditRedact
	})
}

// beginRead chooses the expected edits, and returns the masked values that the current Read may have, in order.
func (f *Fields) beginRead() (masked []maskedValue) {
	if f.repeat {
		f.guess, masked = &f.repeated, f.masked
	} else {
		f.guess, f.after = &f.first, f.after[:0]
	}
	f.masked, f.expected = f.masked[:0], nil // a repeated Read adds none, so masked stays intact
	if g := f.guess; 2*g.lead > g.records {
		f.expected = g.edits
	}
	if f.expected != nil && !f.repeat {
		size := 0
		for i := range f.records {
			size += len(f.records[i].Value)
		}
		f.values = slices.Grow(f.values, size) // growing it by a quarter at a time would copy it five times
	}
	f.guess.lead, f.guess.records = 0, len(f.records)
	f.ahead = append(f.ahead[:0], make([]edited, len(f.records))...)
	return masked
}

// maskedFields returns the fields of the value that the decoder has just redacted, or nil if it must be decoded.
func (f *Fields) maskedFields(size int) []plugins.Field {
	root, ok := f.decoder.OnlyMasks()
	if !ok {
		return nil
	}
	f.after = append(f.after, make([]plugins.Field, len(f.paths))...)
	fields := f.after[len(f.after)-len(f.paths):]
	if f.collectAll(fields, root, size) == nil {
		return fields
	}
	return nil
}

// maskedValue is a replacement, with the headers that selected its schema.
type maskedValue struct {
	edited
	headers []plugins.Header
}

// is compares addresses. The value outlasts one more Read, so nothing else can be there.
func (m *maskedValue) is(r *plugins.Record) bool {
	return sameSlice(m.value, r.Value) && sameSlice(m.headers, r.Headers)
}

func sameSlice[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// readMasked reads the record at an index, which has the value m.
func (f *Fields) readMasked(record int, m *maskedValue) {
	copy(f.records[record].Fields, m.fields)
	f.ahead[record] = edited{edits: m.edits}
}
