package field

import (
	"encoding/json"
	"iter"
	"math"
	"strconv"
)

// Kind is the type of a field, in any format.
type Kind uint8

// The kinds. An enum is the String of its symbol, and a map is an Object.
const (
	Null Kind = iota
	Bool
	Number
	String
	Bytes
	List
	Object
	Opaque // a Protobuf field whose type is not in its schema, or an unknown number of an enum
)

// node is one field of the decoded value. Its encoding is the bytes [head, end), including a Protobuf
// tag or the index of an Avro union. The content of a string or a JSON number starts at start.
type node struct {
	name  []byte // of an object's member, without escapes
	shape *shape // nil in JSON
	bits  uint64 // a boolean, or a number or enum in a binary format

	head, start, end int32
	// Indexes of other nodes. 0 stands for none, because the root is nobody's child or sibling.
	first, last, next int32
	children          int32

	kind    Kind
	escaped bool // a JSON string has escapes
	hidden  bool // it only marks bytes of a repeated Protobuf field, for redaction
	traits  traits
}

// traits are what an embedded schema or a registry's rules add to the type of a field.
type traits uint8

const (
	envelope     traits = 1 << iota // the root has an embedded schema
	required                        // the field cannot be null
	fixedMembers                    // its members cannot be removed
	inBase64
	decimal // node.bits has the scale of one in base64
	encrypted
)

// Value is a field of the value that a Decoder has decoded last.
type Value struct {
	d *Decoder
	n *node
}

// Kind returns the type of the field.
func (v Value) Kind() Kind { return v.n.kind }

// Bool returns the content of a Bool.
func (v Value) Bool() bool { return v.n.bits != 0 }

// Number returns the content of a Number as an int64, a uint64 or a float64. It returns nil for a
// JSON number that is too large for them, because rounding would make distinct IDs equal.
func (v Value) Number() any {
	switch s := v.n.shape; {
	case s == nil:
		return jsonNumber(v.d.src[v.n.start:v.n.end])
	case s.encoding == float32Bits:
		// The shortest decimal form makes a stored 0.1 equal to the literal 0.1.
		short := strconv.FormatFloat(float64(math.Float32frombits(uint32(v.n.bits))), 'g', -1, 32)
		f, _ := strconv.ParseFloat(short, 64) // it was just formatted
		return f
	case s.encoding == float64Bits:
		return math.Float64frombits(v.n.bits)
	case s.unsigned && v.n.bits > math.MaxInt64:
		return v.n.bits
	}
	return int64(v.n.bits)
}

// Bytes returns the content of a String or of Bytes. The caller must not change it.
func (v Value) Bytes() []byte {
	raw := v.d.src[v.n.start:v.n.end]
	switch s := v.n.shape; {
	case s != nil && s.symbols != nil:
		return s.symbols[int64(v.n.bits)]
	case s != nil:
		return raw
	case v.n.escaped:
		return unescape(raw)
	}
	return raw[1 : len(raw)-1]
}

// unescape returns the content of a valid JSON string.
func unescape(quoted []byte) []byte {
	var text string
	_ = json.Unmarshal(quoted, &text) // the scanner has checked it
	return []byte(text)
}

// IsEnvelope reports whether the value consists of an embedded schema and a payload.
func (v Value) IsEnvelope() bool { return v.n.traits&envelope != 0 }

// HasFixedNames reports whether a binary or an embedded schema declares the members of an Object.
func (v Value) HasFixedNames() bool {
	return v.n.traits&(envelope|fixedMembers) != 0 || v.n.shape != nil && v.n.shape.record != nil
}

// IsMap reports whether the field is a map of Avro or Protobuf.
func (v Value) IsMap() bool { return v.n.kind == Object && v.n.shape != nil && v.n.shape.record == nil }

// Width is the number of steps that Member and Children take.
func (v Value) Width() int { return int(v.n.children) }

// Member returns a member of an Object. Of several with one name it returns the last, as most parsers
// do. A Protobuf field without explicit presence always exists.
func (v Value) Member(name string) (Value, bool) {
	var found *node
	for i := v.n.first; i != 0; i = v.d.nodes[i].next {
		if n := &v.d.nodes[i]; string(n.name) == name && !n.hidden {
			found = n
		}
	}
	if s := v.n.shape; found == nil && s != nil && s.record != nil {
		if m := s.record.byName[name]; m != nil {
			found = m.absent
		}
	}
	return Value{v.d, found}, found != nil
}

// Children returns the elements of a List, or the members of an Object with their names. A name can
// occur more than once.
func (v Value) Children() iter.Seq2[[]byte, Value] {
	return func(yield func([]byte, Value) bool) {
		for i := v.n.first; i != 0; i = v.d.nodes[i].next {
			if n := &v.d.nodes[i]; !n.hidden && !yield(n.name, Value{v.d, n}) {
				return
			}
		}
		if v.n.shape == nil || v.n.shape.record == nil {
			return
		}
		for _, m := range v.n.shape.record.members {
			if now, _ := v.Member(string(m.name)); m.absent != nil && now.n == m.absent && !yield(m.name, now) {
				return
			}
		}
	}
}
