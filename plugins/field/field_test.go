package field

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
)

// fataler is a *testing.T or a *rapid.T.
type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

func mustCompile(t fataler, format Format, text string, references ...File) *Schema {
	t.Helper()
	s, err := Compile(format, File{"test.proto", text}, references)
	if err != nil {
		t.Fatalf("%v", err)
	}
	return s
}

func mustPath(t fataler, text string) Path {
	t.Helper()
	p, err := ParsePath(text)
	if err != nil {
		t.Fatalf("%v", err)
	}
	return p
}

func decoderFor(s *Schema) *Decoder {
	return NewDecoder(s.format, func(ID) (*Schema, error) { return s, nil })
}

// framed prefixes a payload with the schema ID 7.
func framed(payload ...byte) []byte { return append([]byte{0, 0, 0, 0, 7}, payload...) }

func redact(d *Decoder, value []byte, headers []plugins.Header, paths ...Path) ([]byte, error) {
	if _, err := d.Decode(value, headers); err != nil {
		return nil, err
	}
	for _, p := range paths {
		if _, err := d.Redact(p); err != nil {
			return nil, err
		}
	}
	if out, changed := d.Edited([]byte{}); changed {
		return out, nil
	}
	return value, nil
}

// mustRedact also checks that a second edit changes nothing.
func mustRedact(t fataler, d *Decoder, value []byte, paths ...Path) []byte {
	t.Helper()
	once, err := redact(d, value, nil, paths...)
	if err != nil {
		t.Fatalf("redact %v in %q: %v", paths, value, err)
	}
	if twice, err := redact(d, once, nil, paths...); err != nil || !bytes.Equal(once, twice) {
		t.Fatalf("a second edit of %v changed %q to %q: %v", paths, once, twice, err)
	}
	return once
}

// native converts a field to the types of encoding/json, except for numbers and bytes.
func native(v Value) any {
	switch v.Kind() {
	case Bool:
		return v.Bool()
	case Number:
		return v.Number()
	case String:
		return string(v.Bytes())
	case Bytes:
		return v.Bytes()
	case List:
		list := []any{}
		for _, element := range v.Children() {
			list = append(list, native(element))
		}
		return list
	case Object:
		object := map[string]any{}
		for name := range v.Children() {
			member, _ := v.Member(string(name))
			object[string(name)] = native(member)
		}
		return object
	case Opaque:
		return "?"
	default:
		return nil
	}
}

func mustDecode(t fataler, d *Decoder, value []byte) any {
	t.Helper()
	v, err := d.Decode(value, nil)
	if err != nil {
		t.Fatalf("decode %q: %v", value, err)
	}
	if text, err := v.JSON(MaxBytes); err != nil || !json.Valid(text) {
		t.Fatalf("%q is shown as %q: %v", value, text, err)
	}
	return native(v)
}

func TestPaths(t *testing.T) {
	want := Path{{"a", ByName}, {Index: Every}, {"é-1", ByName}, {Index: 2}, {`x."]`, ByName}}
	if got := mustPath(t, `a[*].é-1[2]["x.\"]"]`); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
	for text := range strings.SplitSeq("|.a|a.|a..b|a b|a,b|$.a|a[|a[]|a[-1]|a[b]|a[*]b|a.*", "|") {
		if p, err := ParsePath(text); err == nil {
			t.Errorf("%q was read as %v", text, p)
		}
	}
}

func FuzzPath(f *testing.F) {
	f.Add(`a[*].b[0]["c.d"]`)
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := ParsePath(text); err == nil && !slices.Equal(mustPath(t, p.String()), p) {
			t.Errorf("%q is printed as %q", text, p)
		}
	})
}

func TestUnusableSchemaIDsAreLookedUpOnlySoOften(t *testing.T) {
	lookups, failure := 0, errors.New("unknown")
	d := NewDecoder(Avro, func(ID) (*Schema, error) { lookups++; return nil, failure })
	for i := range 4 * maxUnusableIDs {
		if _, err := d.Decode([]byte{0, 0, 0, byte(i >> 9), byte(i >> 1)}, nil); err == nil {
			t.Fatal("a value without a schema was decoded")
		}
	}
	if lookups != maxUnusableIDs {
		t.Errorf("%d lookups", lookups)
	}
}

func TestAnOutageIsNotRemembered(t *testing.T) {
	s, err := mustCompile(t, Avro, `"int"`), fmt.Errorf("%w: refused", ErrUnavailable)
	d := NewDecoder(Avro, func(ID) (*Schema, error) { return s, err })
	if _, got := d.Decode(framed(2), nil); !errors.Is(got, ErrUnavailable) {
		t.Fatal(got)
	}
	err = nil
	if got := mustDecode(t, d, framed(2)); got != int64(1) {
		t.Error(got)
	}
}

// fuzzValues checks that whatever is decoded can be read, and that an edit of it is valid and final.
func fuzzValues(f *testing.F, s *Schema, valid func(payload []byte) error, paths ...string) {
	f.Helper()
	d := decoderFor(s)
	f.Fuzz(func(t *testing.T, payload []byte, choice uint8) {
		v, err := d.Decode(framed(payload...), nil)
		if err != nil {
			return
		}
		native(v)
		path := mustPath(t, paths[int(choice)%len(paths)])
		after := mustRedact(t, d, framed(payload...), path)[len(framed()):]
		if err := valid(after); err != nil && valid(payload) == nil {
			t.Errorf("redacting %s in %x gave %x: %v", path, payload, after, err)
		}
	})
}

func FuzzSchema(f *testing.F) {
	f.Add(avroUser, true, []byte{0, 2})
	f.Add(protoUser, false, []byte{0, 8, 1})
	f.Fuzz(func(t *testing.T, text string, isAvro bool, payload []byte) {
		format := Protobuf
		if isAvro {
			format = Avro
		}
		s, err := Compile(format, File{"fuzz.proto", text}, nil)
		if err != nil {
			return
		}
		d, all := decoderFor(s), Path{{Index: Every}}
		if v, err := d.Decode(framed(payload...), nil); err == nil && s.CheckRedact(all) == nil {
			native(v)
			mustRedact(t, d, framed(payload...), all)
		}
	})
}
