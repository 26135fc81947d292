package field

import (
	"strings"
	"testing"
)

func TestIdentifiers(t *testing.T) {
	plain := NewDecoder(JSON, nil)
	avro := decoderFor(mustCompile(t, Avro, `{"type": "record", "name": "R", "fields": [
		{"name": "a", "type": ["null", "long"]}, {"name": "b", "type": "bytes"}, {"name": "c", "type": "float"}]}`))
	proto := decoderFor(mustCompile(t, Protobuf,
		`syntax = "proto3"; message M { uint64 a = 1; repeated string b = 2; int32 c = 3; }`))
	avroValue := string(framed(2, 83, 2, 'x', 0, 0, 0, 0))
	protoValue := string(framed(0, 18, 1, 'x', 8, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1, 18, 1, 'y'))
	for _, c := range []struct {
		d                 *Decoder
		value, path, want string
		fails             bool
	}{
		{plain, `{"a": {"b": "\u0034\u0032"}}`, "a.b", "42", false},
		{plain, `{"a": 1, "a": "2", "b": 3}`, "a", "1 2", false},
		{plain, `{"a": -123456789012345678901234567890}`, "a", "-123456789012345678901234567890", false},
		{plain, `{"a": [{"b": 1}, {"c": 2}, {"b": null}, {"b": 4}]}`, "a[*].b", "1 4", false},
		{plain, `{"a": [1, 2]}`, "a[1]", "2", false},
		{plain, `{"a": "text"}`, "a.b", "", false},
		{plain, `{"a": [{"b": 7}]}`, "a.b", "", true},
		{plain, `[{"a": 7}]`, "a", "", true},
		{plain, `{"a": "{\"b\": 7}"}`, "a.b", "", true},
		{plain, `{"a": []}`, "a.b", "", false},
		{plain, `{"a": [1]}`, "a", "", true},
		{plain, `{"a": {"string": "1"}}`, "a", "", true},
		{plain, `{"a": [42.0, 7, true]}`, "a[*]", "7", true},
		{avro, avroValue, "a", "-42", false},
		{avro, avroValue, "b", "x", false},
		{avro, avroValue, "c", "", true},
		{proto, protoValue, "a", "18446744073709551615", false},
		{proto, protoValue, "b[*]", "x y", false},
		{proto, protoValue, "c", "0", false},
	} {
		v, err := c.d.Decode([]byte(c.value), nil)
		if err != nil {
			t.Fatalf("%q: %v", c.value, err)
		}
		got, err := identifiers(v, mustPath(t, c.path), Listing{})
		if strings.Join(got, " ") != c.want || (err != nil) != c.fails {
			t.Errorf("%s of %q: %q, %v", c.path, c.value, got, err)
		}
	}
}

func identifiers(v Value, path Path, list Listing) (texts []string, _ error) {
	err := v.Each(path, func(v Value) error {
		text, err := list.Identifier(v)
		if err == nil {
			texts = append(texts, string(text))
		}
		return err
	})
	return texts, err
}
