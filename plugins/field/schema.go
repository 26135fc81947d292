package field

import (
	"errors"
	"fmt"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"google.golang.org/protobuf/encoding/protowire"
)

// Limits of a schema together with its references.
const (
	MaxSchemaBytes = 2 << 20
	MaxReferences  = 100
)

// File is the text of a schema. The name of a Protobuf file is, or ends in, the path that imports it.
type File struct{ Name, Text string }

// Schema is a compiled Avro, Protobuf or JSON schema. It is safe for concurrent use.
type Schema struct {
	format Format
	roots  []*shape   // the type of an Avro schema, or the top-level messages of a Protobuf file
	json   subschemas // only the root of a JSON Schema

	encrypted []string // patterns of field names
}

// shape is the type of a field at one place in a schema.
type shape struct {
	kind     Kind
	encoding encoding
	unsigned bool
	narrow   bool   // the number has 32 bits
	size     int    // of an Avro fixed
	required bool   // a Protobuf field is
	logical  string // the logical type in Avro
	scale    int64  // of a decimal

	record   *record          // of an Object that is not a map; shared by all places with that type
	element  *shape           // of a List or a map
	branches []*shape         // of an Avro union, which is never the shape of a node
	union    *shape           // of which it is a branch
	symbols  map[int64][]byte // of an enum
	key      *shape           // of a Protobuf map
	packed   *shape           // element, in the packed form of a repeated Protobuf field

	// Redaction fails with noBlank, or redacts all members, or else replaces the encoding with blank.
	noBlank      error
	blankMembers bool
	blank        string
}

// encoding is the representation of a shape in a binary format.
type encoding uint8

const (
	noBytes encoding = iota // null, an Avro record, or a type that the schema does not define
	oneByte
	varint
	zigzag
	int32Bits
	int64Bits
	float32Bits
	float64Bits
	fixedBytes
	delimited
	blocks // an Avro array or map
	union
	group
)

// record is an Avro record or a Protobuf message.
type record struct {
	members []*member
	byName  map[string]*member

	// Protobuf only.
	byNumber map[int32]*member
	slots    int      // the number of distinct values of member.slot
	nested   []*shape // the messages that it declares; nil for the entry type of a map
}

type member struct {
	name  []byte
	shape *shape

	// Protobuf only.
	number protowire.Number
	slot   int   // shared by the members of a oneof
	absent *node // the value of a field without explicit presence that is not on the wire
}

func (r *record) add(m *member) {
	r.members = append(r.members, m)
	r.byName[string(m.name)] = m
}

// Compile compiles a schema. In Avro, each reference must follow those that it uses.
func Compile(format Format, file File, references []File) (_ *Schema, err error) {
	defer func() { // anyone who can register a schema reaches the parsers, which must not stop the node
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the parser failed on the schema: %v", cause)
		}
	}()
	size := len(file.Text)
	for _, r := range references {
		size += len(r.Text)
	}
	switch {
	case size > MaxSchemaBytes || len(references) > MaxReferences:
		return nil, fmt.Errorf("the schema exceeds %d bytes or %d references", MaxSchemaBytes, MaxReferences)
	case format == Avro:
		return compileAvro(file, references)
	case format == Protobuf:
		return compileProtobuf(file, references)
	case format == JSON:
		return compileJSONSchema(file, references)
	}
	return nil, fmt.Errorf("schemas in the format %s are not supported", format)
}

// Format returns the format of the values that the schema describes.
func (s *Schema) Format() Format { return s.format }

// Has reports whether a value of the schema can have a field at a path.
func (s *Schema) Has(path Path) bool {
	if s.json != nil {
		return s.json.has(path)
	}
	return len(s.shapesAt(path)) > 0
}

// HasDecimal reports whether a field at a path can be an Avro decimal.
func (s *Schema) HasDecimal(path Path) bool {
	return slices.ContainsFunc(s.shapesAt(path), (*shape).isDecimal)
}

// CheckRedact fails if a value of the schema can have a field at a path that cannot be redacted.
func (s *Schema) CheckRedact(path Path) error {
	if err := s.json.at(path).checkRedact(map[*jsonschema.Schema]bool{}); err != nil {
		return fmt.Errorf("%s cannot be redacted: %w", path, err)
	}
	visited := map[*record]bool{}
	for todo := s.shapesAt(path); len(todo) > 0; todo = todo[1:] {
		switch next := todo[0]; {
		case next.noBlank != nil:
			return fmt.Errorf("%s cannot be redacted: %w", path, next.noBlank)
		case next.blankMembers && !visited[next.record]:
			visited[next.record] = true
			todo = append(todo, next.below(Step{Index: Every})...)
		}
	}
	return nil
}

func (s *Schema) shapesAt(path Path) []*shape {
	var shapes []*shape
	for todo := slices.Clone(s.roots); len(todo) > 0; todo = todo[1:] {
		if root := todo[0]; root != nil && root.record != nil {
			todo = append(todo, root.record.nested...)
		}
		shapes = todo[0].appendAlternatives(shapes)
	}
	for _, step := range path {
		var next []*shape
		visited := map[any]bool{} // recursive types would otherwise multiply at each step
		for _, at := range shapes {
			var identity any = at
			if at.record != nil {
				identity = at.record
			}
			if !visited[identity] {
				visited[identity], next = true, append(next, at.below(step)...)
			}
		}
		shapes = next
	}
	return shapes
}

// below returns the shapes that a step can select.
func (s *shape) below(step Step) (out []*shape) {
	switch {
	case s.record != nil:
		for _, m := range s.record.members {
			if step.Index == Every || step == (Step{string(m.name), ByName}) {
				out = m.shape.appendAlternatives(out)
			}
		}
	case s.element != nil && (step.Index == Every || (step.Index == ByName) == (s.kind == Object)):
		out = s.element.appendAlternatives(out)
	}
	return out
}

func (s *shape) appendAlternatives(to []*shape) []*shape {
	switch {
	case s == nil:
		return to
	case s.encoding == union:
		return append(to, s.branches...)
	}
	return append(to, s)
}

var errOpaque = errors.New("the schema does not define the type of a field on the path")
