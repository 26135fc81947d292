package field

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// enveloped returns what JsonConverter writes for a struct with the field f.
func enveloped(fieldType, value string) string {
	return `{"schema":{"type":"struct","fields":[{` + fieldType + `,"field":"f"}],"optional":false},` +
		`"payload":{"f":` + value + `}}`
}

func decimalType(scale string) string {
	return `"type":"bytes","name":"` + connectDecimal + `","parameters":{"scale":"` + scale + `"}`
}

const variableType = `"type":"struct","name":"` + variableDecimal +
	`","fields":[{"type":"int32","field":"scale"},{"type":"bytes","field":"value"}]`

func TestRedactionIsValidUnderTheEmbeddedSchema(t *testing.T) {
	d := NewDecoder(JSON, nil)
	for _, c := range []struct{ fieldType, value, want string }{
		{`"type":"int32","name":"io.debezium.time.Date"`, "7305", "0"},
		{`"type":"int32","optional":true`, "7305", "null"},
		{decimalType("2"), `"B6Eg"`, `"AA=="`},
		{decimalType("2"), "5000.00", "0"},
		{decimalType("2") + `,"optional":true`, `"B6Eg"`, "null"},
		{variableType, `{"scale":2,"value":"B6Eg"}`, `{"scale":0,"value":"AA=="}`},
		{`"type":"bytes"`, `"B6Eg"`, `""`},
		{`"type":"string"`, `"ana"`, `"REDACTED"`},
		{`"type":"boolean"`, "true", "false"},
		{`"type":"array","items":{"type":"int8"}`, "[1]", "[]"},
		{`"type":"map","keys":{"type":"int8"},"values":{"type":"int8"}`, "[[1,2]]", "[]"},
	} {
		got := mustRedact(t, d, []byte(enveloped(c.fieldType, c.value)), mustPath(t, "payload.f"))
		if err := d.CheckResult(got); string(got) != enveloped(c.fieldType, c.want) || err != nil {
			t.Errorf("%s: %s, %v", c.value, got, err)
		}
	}
	valid := enveloped(`"type":"int8"`, "1")
	for _, edit := range []string{`"f":null`, `"f":"1"`, `"f":300`, ""} {
		if d.CheckEdit([]byte(valid), []byte(strings.Replace(valid, `"f":1`, edit, 1))) == nil {
			t.Errorf("the edit %q is accepted", edit)
		}
	}
}

func TestDecimalsAndUUIDsCompareAsWritten(t *testing.T) {
	const (
		whole    = `{"type":"bytes","logicalType":"decimal","precision":10}`
		cents    = `{"type":"fixed","name":"F","size":2,"logicalType":"decimal","precision":4,"scale":2}`
		uuid     = `{"type":"fixed","name":"F","size":16,"logicalType":"uuid"}`
		variable = `{"type":"record","name":"` + variableDecimal +
			`","fields":[{"name":"scale","type":"int"},{"name":"value","type":"bytes"}]}`
	)
	// want has the result for a list of text, of bytes, and of an unknown encoding: yes, no, or ? for an error.
	for _, c := range []struct{ avro, value, listed, want string }{
		{whole, "\x02\x2a", "42", "yn?"},
		{whole, "\x0442", "42", "ny?"},
		{whole, "\x02\x2a", "\x2a", "nyy"},
		{whole, "\x02\xd6", "-42", "yn?"},
		{`["null",` + whole + `]`, "\x02\x02\x2a", "42", "yn?"},
		{cents, "\x10\x68", "42", "yn?"},
		{cents, "\x10\x68", "42.00", "yn?"},
		{cents, "\x10\x68", "4200", "nnn"},
		{`{"type":"bytes","logicalType":"big-decimal"}`, "\x06\x02\x2a\x02", "4.2", "yn?"},
		{variable, "\x00\x02\x2a", "42", "y??"},
		{uuid, "\x12\xab" + strings.Repeat("\x00", 14), "12ab0000-0000-0000-0000-000000000000", "yn?"},
		{"", enveloped(decimalType("0"), `"Kg=="`), "42", "yn?"},
		{"", enveloped(decimalType("0"), `"1234"`), "1234", "ny?"},
		{"", enveloped(decimalType("0"), "42"), "42", "yyy"},
		{"", enveloped(decimalType("2"), "4.200E+1"), "42", "y??"},
		{"", enveloped(decimalType("99999999"), `"Kg=="`), "42", "?n?"},
		{"", enveloped(variableType, `{"scale":-1,"value":"Kg=="}`), "420", "y??"},
	} {
		d, value, path := NewDecoder(JSON, nil), []byte(c.value), mustPath(t, "payload.f")
		if c.avro != "" {
			d, value, path = decoderFor(mustCompile(t, Avro, c.avro)), framed(value...), nil
		}
		v, err := d.Decode(value, nil)
		if err != nil {
			t.Fatal(err)
		}
		var got []byte
		for _, spelling := range []Spelling{AsText, AsBytes, Unrecorded} {
			list := Listing{spelling, func(text []byte) bool { return string(text) == c.listed }}
			switch texts, err := identifiers(v, path, list); {
			case err != nil:
				got = append(got, '?')
			case slices.Contains(texts, c.listed):
				got = append(got, 'y')
			default:
				got = append(got, 'n')
			}
		}
		if string(got) != c.want {
			t.Errorf("%q: %s", c, got)
		}
	}
}

func TestEncryptedFieldsAreNeitherComparedNorEdited(t *testing.T) {
	const avro = `{"type":"record","name":"R","fields":[{"name":"a","type":"string","confluent:tags":["PII"]},
		{"name":"b","type":"string","confluent:tags":["other"]},{"name":"c","type":"string"}]}`
	const proto = `syntax = "proto3"; import "confluent/meta.proto";
		message R { string a = 1 [(confluent.field_meta) = {tags: ["PII"]}]; string b = 2; string c = 3; }`
	for format, c := range map[Format][2]string{
		Avro:     {avro, "\x02x\x02y\x02z"},
		Protobuf: {proto, "\x00\x0a\x01x\x12\x01y\x1a\x01z"},
		JSON:     {`{"properties":{"a":{"confluent:tags":["PII"]}}}`, `{"a":"x","b":"y","c":"z"}`},
	} {
		s := mustCompile(t, format, c[0])
		s.Encrypt([]string{"PII"}, []File{{Text: c[0]}}, map[string][]string{"**.c": {"PII"}})
		d := decoderFor(s)
		for name, want := range map[string]error{"a": ErrEncrypted, "b": nil, "c": ErrEncrypted} {
			v, err := d.Decode(framed([]byte(c[1])...), nil)
			if err != nil {
				t.Fatal(err)
			}
			path := mustPath(t, name)
			_, compared := identifiers(v, path, Listing{})
			_, redacted := d.Redact(path)
			if !errors.Is(compared, want) || !errors.Is(redacted, want) || !errors.Is(d.Set(path, "new"), want) {
				t.Errorf("%s in %s: %v, %v", name, format, compared, redacted)
			}
		}
	}
}

func TestProtobufMapWithAnExplicitEntryType(t *testing.T) {
	d := decoderFor(mustCompile(t, Protobuf, `syntax = "proto3"; package p;
		message M { repeated .p.M.LabelsEntry labels = 1;
			message LabelsEntry { option map_entry = true; string key = 1; string value = 2; } }`))
	v, err := d.Decode(framed(0, 10, 6, 10, 1, 'k', 18, 1, 'v'), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := v.JSON(100); string(got) != `{"labels":{"k":"v"}}` {
		t.Errorf("%s", got)
	}
}

func FuzzEnvelope(f *testing.F) {
	f.Add(decimalType("2"), `"B6Eg"`)
	f.Add(variableType, `{"scale":2,"value":"B6Eg"}`)
	f.Add(`"type":"map","keys":{"type":"int8"},"values":{"type":"int8"}`, "[[1,2]]")
	f.Fuzz(func(t *testing.T, fieldType, content string) {
		d, value, path := NewDecoder(JSON, nil), []byte(enveloped(fieldType, content)), mustPath(t, "payload.f")
		v, err := d.Decode(value, nil)
		if err != nil {
			return
		}
		_, _ = identifiers(v, path, Listing{AsText, func([]byte) bool { return false }}) // must not panic
		if err := d.CheckEdit(value, mustRedact(t, d, value, path)); err != nil {
			t.Error(err)
		}
	})
}
