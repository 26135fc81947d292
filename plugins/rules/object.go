package rules

import (
	"errors"
	"maps"
	"reflect"
	"slices"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"

	"github.com/strandline-io/strandline/plugins/field"
)

// convert returns a field as a CEL value. The members of an object are converted when they are used.
func (s *scope) convert(v field.Value) ref.Val {
	switch v.Kind() {
	case field.Null:
		return types.NullValue
	case field.Bool:
		return types.Bool(v.Bool())
	case field.Number:
		if n := v.Number(); n != nil {
			return types.DefaultTypeAdapter.NativeToValue(n)
		}
	case field.String, field.Bytes:
		if s.steps > maxSteps {
			break
		}
		content := v.Bytes()
		s.spend(len(content) / 8)
		if v.Kind() == field.Bytes {
			return s.converted(v, types.Bytes(content))
		}
		return s.converted(v, types.String(content))
	case field.List:
		if !s.spend(v.Width()) {
			break
		}
		elements := make([]ref.Val, 0, v.Width())
		for _, element := range v.Children() {
			elements = append(elements, s.convert(element))
		}
		return types.NewRefValList(types.DefaultTypeAdapter, elements)
	case field.Object:
		return &object{scope: s, value: v}
	case field.Opaque:
	}
	return unusable()
}

// object is a CEL map with string keys: an object of the value, or the headers.
type object struct {
	scope   *scope
	value   field.Value
	members map[string]ref.Val // nil until an operation needs all of them
}

var _ traits.Mapper = (*object)(nil)

func (o *object) all() map[string]ref.Val {
	if o.members != nil {
		return o.members
	}
	o.members = map[string]ref.Val{}
	if o.scope.spend(o.value.Width()) {
		for name, member := range o.value.Children() {
			o.scope.spend(len(name) / 8)
			o.members[string(name)] = o.scope.convert(member)
		}
	}
	return o.members
}

// Find implements traits.Mapper.
func (o *object) Find(key ref.Val) (ref.Val, bool) {
	name, ok := key.(types.String)
	switch {
	case ok && o.members != nil:
		member, found := o.members[string(name)]
		return member, found
	case !ok || !o.scope.spend(o.value.Width()):
		return unusable(), true
	}
	if member, found := o.value.Member(string(name)); found {
		return o.scope.convert(member), true
	}
	return nil, false
}

// Get implements traits.Indexer.
func (o *object) Get(key ref.Val) ref.Val {
	if member, found := o.Find(key); found {
		return member
	}
	return unusable()
}

// Contains implements traits.Container.
func (o *object) Contains(key ref.Val) ref.Val {
	member, found := o.Find(key)
	if found && types.IsError(member) {
		return member
	}
	return types.Bool(found)
}

// Size implements traits.Sizer.
func (o *object) Size() ref.Val { return types.Int(len(o.all())) }

// Iterator returns the names in sorted order, so that every evaluation gives the same result.
func (o *object) Iterator() traits.Iterator {
	if !o.scope.spend(len(o.all())) {
		return types.NewStringList(types.DefaultTypeAdapter, nil).Iterator()
	}
	return types.NewStringList(types.DefaultTypeAdapter, slices.Sorted(maps.Keys(o.all()))).Iterator()
}

// Type implements ref.Val.
func (*object) Type() ref.Type { return types.MapType }

// Value implements ref.Val.
func (o *object) Value() any { return o }

// Equal implements ref.Val.
func (o *object) Equal(other ref.Val) ref.Val {
	if other == types.NullValue {
		return types.False
	}
	return o.scope.equal(o, other)
}

// ConvertToType implements ref.Val.
func (o *object) ConvertToType(t ref.Type) ref.Val {
	switch t {
	case types.MapType:
		return o
	case types.TypeType:
		return types.MapType
	}
	return unusable()
}

// ConvertToNative implements ref.Val.
func (*object) ConvertToNative(reflect.Type) (any, error) { return nil, errors.ErrUnsupported }
