package rules

// The identifier that listed() and lookup() see in a field.

import (
	"reflect"
	"slices"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/strandline-io/strandline/plugins/field"
)

// origins maps CEL values to the decimals and UUIDs that they were converted from. Other operations see
// those as ordinary strings and bytes, whose types cannot carry a mark, so the address of the content
// identifies them. Equal content would not do, because two fields can have different scales.
type origins map[any]field.Value

// addressOf returns nil unless v is a string or bytes. Go shares the content of strings of one byte.
func addressOf(v ref.Val) any {
	text, _ := v.(types.String)
	content, _ := v.(types.Bytes)
	if len(text) < 2 && len(content) == 0 {
		return nil
	}
	return reflect.ValueOf(v).UnsafePointer()
}

// converted returns the CEL value of a field with a string or bytes, and remembers its origin.
func (s *scope) converted(from field.Value, to ref.Val) ref.Val {
	if from.IsEncrypted() {
		s.undecided = field.ErrEncrypted
		return unusable()
	}
	if s.dataSet != nil && from.IsLogical() && addressOf(to) != nil {
		if s.origins == nil {
			s.origins = origins{}
		}
		s.origins[addressOf(to)] = from
	}
	return to
}

// identifier returns what to look up in the data set for v.
func (s *scope) identifier(v ref.Val) (key []byte, ok bool) {
	from, logical := s.origins[addressOf(v)]
	if o, isObject := v.(*object); isObject && o.value != (field.Value{}) {
		from, logical = o.value, o.value.IsLogical()
	}
	if !logical {
		return keyOf(v)
	}
	const stepsPerDecimal = 100
	if !s.spend(stepsPerDecimal) {
		return nil, false
	}
	key, err := field.ListingOf(s.dataSet).Identifier(from)
	if err != nil {
		s.undecided = err
	}
	return key, err == nil
}

// ListsDecimal reports whether a condition that uses the data set reads a decimal of a schema.
func (s *Set) ListsDecimal(schema *field.Schema) bool {
	isDecimal := func(at read) bool { return schema.HasDecimal(at.path) }
	return slices.ContainsFunc(s.rules, func(r rule) bool {
		return r.when != nil && r.when.usesDataSet && slices.ContainsFunc(r.when.reads, isDecimal)
	})
}
