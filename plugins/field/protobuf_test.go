package field

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"pgregory.net/rapid"
)

const protoUser = `syntax = "proto3";
package shop;
message User {
	message Address { string street = 1; sint32 floor = 2; bool lift = 3; }
	enum Plan { option allow_alias = true; FREE = 0; PAID = 1; PRO = 1; }
	int64 id = 1;
	string email = 2;
	optional double score = 3;
	Address home = 4;
	repeated Address others = 5;
	map<string, string> labels = 6;
	map<int32, Address> sites = 7;
	repeated int32 codes = 8;
	repeated fixed64 unpacked = 9 [packed = false];
	oneof contact { string phone = 10; uint32 pager = 11; }
	Plan plan = 12;
	sfixed32 balance = 13;
	bytes photo = 14;
	User friend = 300;
}`

// unknownField is the field 99, which no test schema has.
const unknownField = "\x9a\x06\x01x"

func protoUserType(t fataler) protoreflect.MessageDescriptor {
	file, err := (&protoLinker{}).link(File{"user.proto", protoUser})
	if err != nil {
		t.Fatalf("%v", err)
	}
	return file.Messages().Get(0)
}

func drawProto(t *rapid.T, of protoreflect.MessageDescriptor, depth int) protoreflect.Message {
	m := dynamicpb.NewMessage(of)
	for i := range of.Fields().Len() {
		f := of.Fields().Get(i)
		for range rapid.IntRange(0, 2).Draw(t, "occurrences") {
			switch {
			case f.Message() != nil && depth == 2:
			case f.IsMap():
				m.Mutable(f).Map().Set(drawProtoValue(t, f.MapKey(), depth).MapKey(), drawProtoValue(t, f.MapValue(), depth))
			case f.IsList():
				m.Mutable(f).List().Append(drawProtoValue(t, f, depth))
			default:
				m.Set(f, drawProtoValue(t, f, depth))
			}
		}
	}
	if rapid.Bool().Draw(t, "unknown") {
		m.SetUnknown([]byte(unknownField))
	}
	return m
}

func drawProtoValue(t *rapid.T, f protoreflect.FieldDescriptor, depth int) protoreflect.Value {
	if f.Message() != nil {
		return protoreflect.ValueOf(drawProto(t, f.Message(), depth+1))
	}
	n := rapid.Int64().Draw(t, "number")
	text := strings.Repeat("é", int(uint64(n)%70)) // around the length at which a prefix needs two bytes
	return protoreflect.ValueOf(map[string]any{
		"bool": n%2 == 0, "int64": n, "int32": int32(n), "sint32": int32(n), "sfixed32": int32(n), "uint32": uint32(n),
		"fixed64": uint64(n), "double": float64(n) / 4, "enum": protoreflect.EnumNumber(n & 1),
		"string": text, "bytes": []byte(text),
	}[f.Kind().String()])
}

// nativeProto is native for the library's messages.
func nativeProto(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	out := object{}
	switch v := v.Interface().(type) {
	case protoreflect.Message:
		for i := range v.Descriptor().Fields().Len() {
			if f := v.Descriptor().Fields().Get(i); v.Has(f) || !f.HasPresence() {
				out[string(f.Name())] = nativeProto(f, v.Get(f))
			}
		}
	case protoreflect.Map:
		for key, value := range v.Range {
			out[key.String()] = nativeProto(f.MapValue(), value)
		}
	case protoreflect.List:
		list := []any{}
		for i := range v.Len() {
			list = append(list, nativeProto(f, v.Get(i)))
		}
		return list
	case protoreflect.EnumNumber:
		return f.Enum().Values().ByNumber(v).Name()
	default:
		return v
	}
	return out
}

// redactProto is the model of Redact.
func redactProto(m protoreflect.Message, path Path) {
	f := m.Descriptor().Fields().ByName(protoreflect.Name(path[0].Name))
	element := func(f protoreflect.FieldDescriptor, v, zero protoreflect.Value) protoreflect.Value {
		switch {
		case len(path) > 2:
			redactProto(v.Message(), path[2:])
			return v
		case f.Kind() == protoreflect.StringKind:
			return protoreflect.ValueOf(Redacted)
		}
		return zero
	}
	switch {
	case !m.Has(f):
	case len(path) == 1 && f.Kind() == protoreflect.StringKind:
		m.Set(f, protoreflect.ValueOf(Redacted))
	case len(path) == 1:
		m.Clear(f)
	case f.IsMap():
		entries := m.Mutable(f).Map()
		for key, v := range entries.Range {
			entries.Set(key, element(f.MapValue(), v, entries.NewValue()))
		}
	case f.IsList():
		for i, list := 0, m.Mutable(f).List(); i < list.Len(); i++ {
			list.Set(i, element(f, list.Get(i), list.NewElement()))
		}
	default:
		redactProto(m.Mutable(f).Message(), path[1:])
	}
}

var protoPaths = strings.Fields(`id email score home home.street others others[*] others[*].street labels labels[*]
	sites[*] sites[*].street codes codes[*] unpacked unpacked[*] phone pager plan balance photo friend friend.email
	friend.others[*].street friend.codes[*]`)

func TestProtobufEditChangesOnlyTheNamedFields(t *testing.T) {
	of, d := protoUserType(t), decoderFor(mustCompile(t, Protobuf, protoUser))
	rapid.Check(t, func(t *rapid.T) {
		user := drawProto(t, of, 0)
		value, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(framed(0), user.Interface())
		if err != nil {
			t.Fatal(err)
		}
		want := nativeProto(nil, protoreflect.ValueOf(user))
		if got := mustDecode(t, d, value); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("read %v, want %v", got, want)
		}
		var paths []Path
		for _, path := range protoPaths {
			if rapid.IntRange(0, 5).Draw(t, path) == 0 {
				paths = append(paths, mustPath(t, path))
				redactProto(user, mustPath(t, path))
			}
		}
		got := dynamicpb.NewMessage(of)
		after, sameID := bytes.CutPrefix(mustRedact(t, d, value, paths...), framed(0))
		if err := proto.Unmarshal(after, got); err != nil || !sameID || !proto.Equal(got, user.Interface()) {
			t.Fatalf("redacting %v gave %v, want %v: %v", paths, got, user, err)
		}
	})
}

func TestProtobufRedactsEveryOccurrence(t *testing.T) {
	d := decoderFor(mustCompile(t, Protobuf, protoUser))
	value := framed([]byte("\x00\x12\x01a\x40\x01\x08\x05\x42\x02\x02\x03\x12\x01b")...)
	got := mustRedact(t, d, value, mustPath(t, "email"), mustPath(t, "codes"))
	if want := framed([]byte("\x00\x12\x08REDACTED\x08\x05\x12\x08REDACTED")...); !bytes.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestProtobufRedactsAListAndItsElementsInAnyOrder(t *testing.T) {
	d := decoderFor(mustCompile(t, Protobuf, protoUser))
	value, list, elements := framed([]byte("\x00\x2a\x03\x0a\x01a")...), mustPath(t, "others"), mustPath(t, "others[*]")
	for _, paths := range [][]Path{{list, elements}, {elements, list}} {
		if got := mustRedact(t, d, value, paths...); !bytes.Equal(got, framed(0)) {
			t.Errorf("%v: got %q", paths, got)
		}
	}
}

func TestProtobufRequiredFieldsStay(t *testing.T) {
	s := mustCompile(t, Protobuf, `syntax = "proto2"; enum E { ONE = 1; }
		message M { required int32 n = 1; required E e = 2; optional int32 o = 3 [default = 5]; repeated M more = 4; }`)
	got := mustRedact(t, decoderFor(s), framed(0, 8, 9, 16, 1, 24, 9), mustPath(t, "n"), mustPath(t, "o"))
	if !bytes.Equal(got, framed(0, 8, 0, 16, 1)) {
		t.Errorf("got %v", got)
	}
	for path, allowed := range map[string]bool{"e": false, "more[*]": false, "more": true, "more[*].n": true} {
		if err := s.CheckRedact(mustPath(t, path)); (err == nil) != allowed {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestProtobufRejectsMalformedAndAmbiguousValues(t *testing.T) {
	d := decoderFor(mustCompile(t, Protobuf, protoUser))
	for payload, want := range map[string]error{
		"":                      errIndex,
		"\x02\x02":              errIndex,
		"\x04\x00\x00":          nil, // User.Address
		"\x04\x00\x02":          errAmbiguousIndex,
		"\x00\x12\x05a":         errTruncated,
		"\x00\x12\x01\xff":      errUTF8,
		"\x00\x10\x01":          errProtobuf,
		"\x00\x00":              errProtobuf,
		"\x00\x22\x00\x22\x00":  errMerged,
		"\x00\x52\x01a\x58\x01": errMerged,
	} {
		if _, err := d.Decode(framed([]byte(payload)...), nil); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", payload, err, want)
		}
	}
}

func TestProtobufImports(t *testing.T) {
	const main = `syntax = "proto3"; import "a/b.proto"; import "google/protobuf/timestamp.proto";
		import "confluent/meta.proto"; import "confluent/type/decimal.proto";
		message M { b.B b = 1 [(confluent.field_meta).tags = "PII"]; google.protobuf.Timestamp at = 2;
			confluent.type.Decimal price = 3; }`
	imported := File{"dir/a/b.proto", `syntax = "proto3"; package b; message B { string s = 1; }`}
	d := decoderFor(mustCompile(t, Protobuf, main, imported))
	value := framed([]byte("\x00\x0a\x03\x0a\x01x\x12\x02\x08\x09\x1a\x02\x18\x02")...)
	if got := fmt.Sprint(mustDecode(t, d, value)); got != "map[at:map[nanos:0 seconds:9] b:map[s:x] price:?]" {
		t.Error(got)
	}
	if _, err := redact(d, value, nil, mustPath(t, "price.scale")); !errors.Is(err, errOpaque) {
		t.Errorf("a path into an undefined type: %v", err)
	}
	circular := File{"a/b.proto", `syntax = "proto3"; import "a/b.proto"; package b; message B {}`}
	for _, references := range [][]File{nil, {circular}} {
		if _, err := Compile(Protobuf, File{"m.proto", main}, references); err == nil {
			t.Errorf("the schema compiled with the references %v", references)
		}
	}
}

func FuzzProtobuf(f *testing.F) {
	of := protoUserType(f)
	for i := range protoPaths {
		user := rapid.Custom(func(t *rapid.T) proto.Message { return drawProto(t, of, 1).Interface() }).Example(i)
		payload, _ := proto.MarshalOptions{}.MarshalAppend([]byte{0}, user)
		f.Add(payload, uint8(i))
	}
	fuzzValues(f, mustCompile(f, Protobuf, protoUser), func(payload []byte) error {
		if payload[0] != 0 { // another message
			return nil
		}
		return proto.Unmarshal(payload[1:], dynamicpb.NewMessage(of))
	}, protoPaths...)
}
