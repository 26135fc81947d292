package field

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/avro"
)

// maxBlankFixed limits the zeros that a compiled schema holds for one field.
const maxBlankFixed = 256

func compileAvro(file File, references []File) (*Schema, error) {
	var cache avro.SchemaCache
	names := avro.WithLaxNames(nil) // registries accept names that the specification does not
	for _, r := range references {
		if _, err := cache.Parse(r.Text, names); err != nil {
			return nil, fmt.Errorf("parse the Avro schema %s: %w", r.Name, err)
		}
	}
	parsed, err := cache.Parse(file.Text, names)
	if err != nil {
		return nil, fmt.Errorf("parse the Avro schema: %w", err)
	}
	root, err := avroNames{}.shape(parsed.Root(), "")
	if err != nil {
		return nil, err
	}
	return &Schema{format: Avro, roots: []*shape{root}}, nil
}

// avroNames holds the named types by full name.
type avroNames map[string]*shape

func (names avroNames) shape(n *avro.SchemaNode, namespace string) (s *shape, err error) {
	if s = avroPrimitive(n); s != nil {
		return s, nil
	}
	switch n.Type {
	case "array":
		s = &shape{kind: List, encoding: blocks, blank: "\x00"}
		s.element, err = names.shape(n.Items, namespace)
	case "map":
		s = &shape{kind: Object, encoding: blocks, blank: "\x00"}
		s.element, err = names.shape(n.Values, namespace)
	case "union":
		return names.union(n, namespace)
	case "record", "error", "enum", "fixed":
		return names.define(n)
	default:
		if s = names[namespace+"."+n.Type]; s == nil || strings.Contains(n.Type, ".") {
			s = names[qualified(n.Type, "")]
		}
		if s == nil {
			err = fmt.Errorf("the Avro schema does not define the type %q", n.Type)
		}
	}
	return s, err
}

// qualified returns a full name. It starts with a dot in the null namespace.
func qualified(name, namespace string) string {
	if strings.Contains(name, ".") {
		return name
	}
	return namespace + "." + name
}

func avroPrimitive(n *avro.SchemaNode) *shape {
	switch n.Type {
	case "null":
		return &shape{kind: Null}
	case "boolean":
		return &shape{kind: Bool, encoding: oneByte, blank: "\x00"}
	case "int", "long":
		return &shape{kind: Number, encoding: zigzag, narrow: n.Type == "int", blank: "\x00"}
	case "float":
		return &shape{kind: Number, encoding: float32Bits, blank: strings.Repeat("\x00", 4)}
	case "double":
		return &shape{kind: Number, encoding: float64Bits, blank: strings.Repeat("\x00", 8)}
	case "string":
		s := &shape{kind: String, encoding: delimited, blank: avroLong(len(Redacted)) + Redacted, logical: n.LogicalType}
		if n.LogicalType == "uuid" {
			s.noBlank = errors.New("it is or contains a UUID that cannot be null")
		}
		return s
	case "bytes":
		s := &shape{kind: Bytes, encoding: delimited, blank: "\x00", logical: n.LogicalType}
		switch n.LogicalType { // Java cannot read a number from no bytes
		case "decimal":
			s.blank, s.scale = "\x02\x00", int64(n.Scale)
		case "big-decimal":
			s.blank = "\x06\x02\x00\x00"
		}
		return s
	}
	return nil
}

func avroLong(n int) string { return string(binary.AppendVarint(nil, int64(n))) }

func (names avroNames) define(n *avro.SchemaNode) (*shape, error) {
	s, name := &shape{}, qualified(n.Name, n.Namespace)
	names[name] = s
	switch n.Type {
	case "enum":
		*s = shape{kind: String, encoding: zigzag, symbols: map[int64][]byte{}}
		s.noBlank = errors.New("it is or contains an enum that cannot be null")
		for i, symbol := range n.Symbols {
			s.symbols[int64(i)] = []byte(symbol)
		}
	case "fixed":
		*s = shape{kind: Bytes, encoding: fixedBytes, size: n.Size, logical: n.LogicalType, scale: int64(n.Scale)}
		if n.Size > maxBlankFixed {
			s.noBlank = fmt.Errorf("it is or contains a fixed type of more than %d bytes", maxBlankFixed)
		} else {
			s.blank = strings.Repeat("\x00", n.Size)
		}
	default:
		*s = shape{kind: Object, record: &record{byName: map[string]*member{}}, blankMembers: true}
		for i := range n.Fields {
			of, err := names.shape(&n.Fields[i].Type, name[:strings.LastIndex(name, ".")])
			if err != nil {
				return nil, err
			}
			s.record.add(&member{name: []byte(n.Fields[i].Name), shape: of})
		}
		if digits := s.record.byName["value"]; name == variableDecimal && digits != nil && digits.shape.kind == Bytes &&
			digits.shape.encoding == delimited {
			s.logical, digits.shape = name, avroPrimitive(&avro.SchemaNode{Type: "bytes", LogicalType: "decimal"})
		}
	}
	return s, nil
}

// union gives each branch a blank that starts with the index of a branch.
func (names avroNames) union(n *avro.SchemaNode, namespace string) (*shape, error) {
	s := &shape{encoding: union}
	null := slices.IndexFunc(n.Branches, func(b avro.SchemaNode) bool { return b.Type == "null" })
	for i := range n.Branches {
		shared, err := names.shape(&n.Branches[i], namespace)
		if err != nil {
			return nil, err
		}
		branch := *shared
		branch.union = s
		if null >= 0 && (branch.kind != String || branch.noBlank != nil) {
			branch.blank, branch.blankMembers, branch.noBlank = avroLong(null), false, nil
		} else {
			branch.blank = avroLong(i) + branch.blank
		}
		s.branches = append(s.branches, &branch)
	}
	return s, nil
}
