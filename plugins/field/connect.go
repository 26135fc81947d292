package field

// Kafka Connect's JsonConverter writes {"schema": ..., "payload": ...}. The embedded schema determines
// which strings are decimals in base64, and which fields cannot be null.

import (
	"bytes"
	"encoding/base64"
	"errors"
	"strconv"
)

// The names of logical types in Kafka Connect.
const (
	connectDecimal  = "org.apache.kafka.connect.data.Decimal"
	variableDecimal = "io.debezium.data.VariableScaleDecimal" // a struct of scale and value
)

var errInvalidEnvelope = errors.New("the edited value would violate its embedded schema")

// connectType is a part of an embedded schema.
type connectType struct {
	name   string // such as int32 or struct
	traits traits
	scale  int64

	members       map[string]*connectType
	needed        int  // the number of members that must be present
	hasDefault    bool // the converter then accepts null
	key, elements *connectType
}

func (t *connectType) needsValue() bool { return t.traits&required != 0 && !t.hasDefault }

// text returns a member that is a string, or "".
func (v Value) text(name string) string {
	if m, ok := v.Member(name); ok && m.Kind() == String {
		return string(m.Bytes())
	}
	return ""
}

// compileConnect returns nil if v does not describe a type.
func compileConnect(v Value, found bool) *connectType {
	if !found {
		return nil
	}
	t := &connectType{name: v.text("type")}
	if optional, ok := v.Member("optional"); !ok || !optional.Bool() {
		t.traits = required
	}
	_, t.hasDefault = v.Member("default")
	switch t.name {
	case "boolean", "int8", "int16", "int32", "int64", "float", "double", "string":
	case "bytes":
		t.traits |= inBase64
		if parameters, ok := v.Member("parameters"); ok && v.text("name") == connectDecimal {
			scale, err := strconv.ParseInt(parameters.text("scale"), 10, 32)
			if err != nil {
				scale = maxScale + 1 // the decimal has no reading
			}
			t.traits, t.scale = t.traits|decimal, scale
		}
	case "array":
		t.elements = compileConnect(v.Member("items"))
	case "map":
		t.key, t.elements = compileConnect(v.Member("keys")), compileConnect(v.Member("values"))
	case "struct":
		t.compileMembers(v)
	default:
		return nil
	}
	return t
}

func (t *connectType) compileMembers(v Value) {
	t.traits, t.members = t.traits|fixedMembers, map[string]*connectType{}
	if fields, ok := v.Member("fields"); ok {
		for _, f := range fields.Children() {
			member := compileConnect(f, true)
			t.members[f.text("field")] = member
			if member != nil && member.needsValue() {
				t.needed++
			}
		}
	}
	if unscaled := t.members["value"]; unscaled != nil && v.text("name") == variableDecimal {
		t.traits |= decimal
		unscaled.traits |= decimal
	}
}

// bindEnvelope gives the fields of a payload the traits of their types. It reports whether the value is
// an envelope that the converter can read.
func (d *Decoder) bindEnvelope() (valid bool) {
	root := Value{d, &d.nodes[0]}
	if root.Width() != 2 {
		return false
	}
	schema, hasSchema := root.Member("schema")
	payload, hasPayload := root.Member("payload")
	if !hasSchema || !hasPayload {
		return false
	}
	if text := d.src[schema.n.head:schema.n.end]; !bytes.Equal(text, d.embeddedText) {
		d.embeddedText, d.embedded = append(d.embeddedText[:0], text...), compileConnect(schema, true)
	}
	if d.embedded == nil {
		return false
	}
	root.n.traits = envelope
	return d.embedded.bind(payload)
}

// bind reports whether v is valid. A nil type accepts everything, as the converter ignores unknown members.
func (t *connectType) bind(v Value) (valid bool) {
	if t == nil {
		return true
	}
	v.n.traits = t.traits
	switch v.Kind() {
	case Null:
		return !t.needsValue()
	case Bool:
		return t.name == "boolean"
	case Number:
		return t.holds(v)
	case String:
		if t.name != "bytes" {
			return t.name == "string"
		}
		v.n.bits = uint64(t.scale)
		content, err := base64.StdEncoding.AppendDecode(nil, v.Bytes())
		return err == nil && (len(content) > 0 || t.traits&decimal == 0)
	default:
		return t.bindChildren(v)
	}
}

// holds reports whether the converter reads a number without truncating it.
func (t *connectType) holds(v Value) bool {
	switch t.name {
	case "int8", "int16", "int32", "int64":
		size, _ := strconv.Atoi(t.name[len("int"):])
		_, err := strconv.ParseInt(string(v.d.src[v.n.start:v.n.end]), 10, size)
		return err == nil
	case "bytes":
		return t.traits&decimal != 0
	}
	return t.name == "float" || t.name == "double"
}

func (t *connectType) bindChildren(v Value) bool {
	valid := t.name == "map" || t.name == "array" && v.Kind() == List || t.name == "struct" && v.Kind() == Object
	missing := t.needed
	for name, child := range v.Children() {
		switch member := t.members[string(name)]; {
		case member != nil:
			valid = member.bind(child) && valid
			if member.needsValue() {
				missing--
			}
		case t.name == "map" && v.Kind() == List:
			valid = t.bindPair(child) && valid
		default:
			valid = t.elements.bind(child) && valid
		}
	}
	return valid && missing <= 0
}

// bindPair binds an entry of a map whose keys are not strings.
func (t *connectType) bindPair(pair Value) bool {
	if pair.Width() != 2 {
		return false
	}
	pair.n.traits = required | fixedMembers
	validKey := t.key.bind(Value{pair.d, &pair.d.nodes[pair.n.first]})
	return t.elements.bind(Value{pair.d, &pair.d.nodes[pair.n.last]}) && validKey
}

// jsonBlank returns the redacted form of a field without a JSON Schema, or "" to redact its members.
func jsonBlank(n *node) string {
	switch {
	case n.kind == String && n.traits&inBase64 == 0:
		return `"` + Redacted + `"`
	case n.kind == Null || n.traits&required == 0:
		return "null"
	case n.traits&fixedMembers != 0 && (n.kind == Object || n.kind == List):
		return ""
	case n.kind == String && n.traits&decimal != 0:
		return `"AA=="` // Java cannot read a number from no bytes
	}
	return [Opaque]string{Bool: "false", Number: "0", String: `""`, List: "[]", Object: "{}"}[n.kind]
}

// checkEnvelope fails unless the converter can read a value.
func (d *Decoder) checkEnvelope(value []byte) error {
	if d.checker == nil {
		d.checker = NewDecoder(JSON, nil)
	}
	if _, err := d.checker.Decode(value, nil); err != nil || !d.checker.bindEnvelope() {
		return errInvalidEnvelope
	}
	return nil
}
