package tlp

// The calls of ABI 1.3. Those that reach the host are not methods; see ReplaceValue.

import (
	"iter"
	"math"
	"strconv"
	"unsafe"
)

// FieldKind is the type of a Field.
type FieldKind uint32

// The kinds of fields.
const (
	FieldMissing FieldKind = iota // also every field of a tombstone
	FieldNull
	FieldBool
	FieldInt
	FieldUint // an integer above the range of FieldInt
	FieldFloat
	FieldString // UTF-8 text, or the symbol of an enum
	FieldBytes
	FieldList  // the fields that a path with [*] selects, of which there is at least one
	FieldOther // an object, a list, or a number that no other kind can hold
)

// Field is the content of a record's value at one of the paths in policy.json. Each getter also
// reports whether the field has its type. A Field is valid only during the call.
type Field struct {
	fieldEntry
	b *Batch
}

type fieldEntry struct {
	Kind   FieldKind
	length uint32
	bits   uint64 // a number, or the position of the content
}

// recordTail follows a record whose batch has newer counts or fields.
type recordTail struct {
	newer         uint32
	fields, flags uint16
}

const (
	noNewer   = 1 // a flag of recordTail
	fieldSize = uint32(unsafe.Sizeof(fieldEntry{}))
)

// tail returns nil if the batch has neither newer counts nor fields.
func (b *Batch) tail(r *Record) *recordTail {
	if uintptr(unsafe.Pointer(r))-uintptr(unsafe.Pointer(b))-uintptr(b.records) >= uintptr(b.count)*uintptr(b.stride) {
		panic("a copy of a record has no newer count and no fields")
	}
	if uintptr(b.stride) < unsafe.Sizeof(*r)+unsafe.Sizeof(recordTail{}) {
		return nil
	}
	return (*recordTail)(unsafe.Add(unsafe.Pointer(r), unsafe.Sizeof(*r)))
}

// Field returns the field at an index of "fields" in policy.json. r must come from b, and not be a copy.
func (b *Batch) Field(r *Record, index int) Field {
	const first = unsafe.Sizeof(Record{}) + unsafe.Sizeof(recordTail{})
	tail, at := b.tail(r), first+uintptr(index)*uintptr(fieldSize)
	if tail == nil || uint(index) >= uint(tail.fields) || at+uintptr(fieldSize) > uintptr(b.stride) {
		panic(`field index out of range; list the paths under "fields" in policy.json`)
	}
	return Field{*(*fieldEntry)(unsafe.Add(unsafe.Pointer(r), at)), b}
}

// Bool returns the content of a FieldBool.
func (f Field) Bool() (_, ok bool) { return f.Kind == FieldBool && f.bits != 0, f.Kind == FieldBool }

// Int returns the content of a FieldInt.
func (f Field) Int() (_ int64, ok bool) {
	if f.Kind != FieldInt {
		return 0, false
	}
	return int64(f.bits), true
}

// Uint returns an integer that is not negative.
func (f Field) Uint() (_ uint64, ok bool) {
	if f.Kind != FieldUint && (f.Kind != FieldInt || int64(f.bits) < 0) {
		return 0, false
	}
	return f.bits, true
}

// Float returns any number. It rounds a large integer.
func (f Field) Float() (_ float64, ok bool) {
	switch f.Kind {
	case FieldInt:
		return float64(int64(f.bits)), true
	case FieldUint:
		return float64(f.bits), true
	case FieldFloat:
		return math.Float64frombits(f.bits), true
	default:
		return 0, false
	}
}

// Text returns a copy of a FieldString.
func (f Field) Text() (_ string, ok bool) {
	if f.Kind != FieldString {
		return "", false
	}
	return string(f.b.part(uint32(f.bits), f.length)), true
}

// Bytes returns the content of a FieldString or FieldBytes, without copying it.
func (f Field) Bytes() (_ []byte, ok bool) {
	if f.Kind != FieldString && f.Kind != FieldBytes {
		return nil, false
	}
	return f.b.part(uint32(f.bits), f.length), true
}

// Key returns a field as a key of a data set: a string or bytes as they are, and an integer in decimal.
func (f Field) Key() (_ []byte, ok bool) {
	switch f.Kind {
	case FieldInt:
		return strconv.AppendInt(nil, int64(f.bits), 10), true
	case FieldUint:
		return strconv.AppendUint(nil, f.bits, 10), true
	default:
		return f.Bytes()
	}
}

// Elements iterates over the fields of a FieldList. Other kinds have none.
func (f Field) Elements() iter.Seq[Field] {
	return func(yield func(Field) bool) {
		for i := uint32(0); f.Kind == FieldList && i < f.length; i++ {
			entry := f.b.part(uint32(f.bits)+i*fieldSize, fieldSize)
			if !yield(Field{fieldEntry{FieldKind(le.Uint32(entry)), le.Uint32(entry[4:]), le.Uint64(entry[8:])}, f.b}) {
				return
			}
		}
	}
}

// The operations of an edit, besides the kinds that it can set.
const (
	opRedact = 16
	opRemove = 17
)

// RedactField keeps record i with the fields at an index of "fields" redacted, as a rule would do it.
// Like all edits, it requires the capability "replace". If the schema forbids one edit of a record, the
// node applies none of them and counts the record.
func RedactField(v *Verdicts, i, index int, reason uint16) {
	hostEditField(uint32(i), uint32(index), opRedact, nil, 0)
	v.cite(i, reason)
}

// RemoveField keeps record i without the fields at an index of "fields". In Avro they become null.
func RemoveField(v *Verdicts, i, index int, reason uint16) {
	hostEditField(uint32(i), uint32(index), opRemove, nil, 0)
	v.cite(i, reason)
}

// number is the argument of the current SetField.
var number uint64

// SetField keeps record i with another value in the fields at an index of "fields": nil, a bool, an int,
// an int64, a uint64, a float64, a string or a []byte. The policy must not change the result again.
func SetField(v *Verdicts, i, index int, value any, reason uint16) {
	kind, content, size := FieldInt, unsafe.Pointer(&number), int(unsafe.Sizeof(number))
	switch value := value.(type) {
	case nil:
		kind, size = FieldNull, 0
	case bool:
		kind, number = FieldBool, 0
		if value {
			number = 1
		}
	case int:
		number = uint64(value)
	case int64:
		number = uint64(value)
	case uint64:
		kind, number = FieldUint, value
	case float64:
		kind, number = FieldFloat, math.Float64bits(value)
	case string:
		kind, content, size = FieldString, unsafe.Pointer(unsafe.StringData(value)), len(value)
	case []byte:
		kind, content, size = FieldBytes, unsafe.Pointer(unsafe.SliceData(value)), len(value)
	default:
		panic("a field can be set to nil, a bool, an int, an int64, a uint64, a float64, a string or a []byte")
	}
	hostEditField(uint32(i), uint32(index), uint32(kind), content, uint32(size))
	v.cite(i, reason)
}

// found receives the value of the current Lookup.
var found [255]byte

// Lookup returns the value of a key in the policy's data set, and whether the data set has the key.
func Lookup(key []byte) (value string, ok bool) {
	n := hostLookup(unsafe.Pointer(unsafe.SliceData(key)), uint32(len(key)), unsafe.Pointer(&found), uint32(len(found)))
	if n < 0 {
		return "", false
	}
	return string(found[:n]), true
}
