package field

// Confluent's serializers encrypt the strings and bytes whose tags a rule of the schema names. Comparing
// the ciphertext would miss every match, and editing it would make the record unreadable.

import (
	"encoding/json"
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"
)

// ErrEncrypted is the reason why an encrypted field cannot be compared or edited.
var ErrEncrypted = errors.New("a rule of the schema encrypts the field")

// protoOptions matches the name and the options of a Protobuf field.
var protoOptions = regexp.MustCompile(`(\w+)\s*=\s*\d+\s*\[((?:"(?:[^"\\]|\\.)*"|[^;"])*)\]\s*;`)

// Encrypt marks the fields with one of the tags as encrypted, or all fields if there are no tags. Fields
// are tagged in the schema's files, or by a pattern of their full name in external. Only the last part of a name
// is compared, so a namesake in another record also counts. Call it before the schema is used.
func (s *Schema) Encrypt(tags []string, files []File, external map[string][]string) {
	if len(tags) == 0 {
		s.encrypted = append(s.encrypted, "*")
	}
	for _, tag := range tags {
		for pattern, has := range external {
			if slices.Contains(has, tag) {
				s.encrypted = append(s.encrypted, pattern[strings.LastIndex(pattern, ".")+1:])
			}
		}
		for _, f := range files {
			s.encryptInline(tag, f.Text)
		}
	}
}

func (s *Schema) encryptInline(tag, text string) {
	var document any
	switch {
	case json.Unmarshal([]byte(text), &document) == nil:
		s.encryptTagged(tag, "*", document)
	case !strings.Contains(text, ";"): // a descriptor in base64, whose options are not decoded
		s.encrypted = append(s.encrypted, "*")
	default:
		for _, m := range protoOptions.FindAllStringSubmatch(text, -1) {
			if strings.Contains(m[2], tag) {
				s.encrypted = append(s.encrypted, m[1])
			}
		}
	}
}

// encryptTagged searches a part of an Avro or JSON schema that describes the field with the given name.
func (s *Schema) encryptTagged(tag, name string, part any) {
	switch part := part.(type) {
	case []any:
		for _, element := range part {
			s.encryptTagged(tag, name, element)
		}
	case map[string]any:
		if own, ok := part["name"].(string); ok && s.format == Avro {
			name = own
		}
		if has, _ := part["confluent:tags"].([]any); slices.Contains(has, any(tag)) {
			s.encrypted = append(s.encrypted, name)
		}
		for keyword, child := range part {
			properties, ok := child.(map[string]any)
			if !ok || keyword != "properties" {
				s.encryptTagged(tag, name, child)
				continue
			}
			for name, property := range properties {
				s.encryptTagged(tag, name, property)
			}
		}
	}
}

// markEncrypted marks the strings and bytes in the fields whose names match a pattern.
func (v Value) markEncrypted(patterns []string, within bool) {
	if within && (v.n.kind == String || v.n.kind == Bytes) {
		v.n.traits |= encrypted
	}
	for i := v.n.first; i != 0; i = v.d.nodes[i].next {
		child := Value{v.d, &v.d.nodes[i]}
		child.markEncrypted(patterns, within || slices.ContainsFunc(patterns, func(pattern string) bool {
			matches, err := path.Match(pattern, string(child.n.name))
			return matches || err != nil
		}))
	}
}

// IsEncrypted reports whether the field holds ciphertext.
func (v Value) IsEncrypted() bool { return v.n.traits&encrypted != 0 }
