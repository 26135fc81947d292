package field

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/avro"
	"pgregory.net/rapid"
)

const avroUser = `{"type": "record", "name": "User", "namespace": "shop", "fields": [
	{"name": "id", "type": "long"},
	{"name": "email", "type": "string"},
	{"name": "phone", "type": ["null", "string"]},
	{"name": "score", "type": ["double", "null"]},
	{"name": "home", "type": {"type": "record", "name": "Address", "fields": [
		{"name": "street", "type": "string"}, {"name": "floor", "type": "int"}, {"name": "lift", "type": "boolean"}]}},
	{"name": "others", "type": {"type": "array", "items": "Address"}},
	{"name": "labels", "type": {"type": "map", "values": "string"}},
	{"name": "pin", "type": {"type": "fixed", "name": "Pin", "size": 2}},
	{"name": "plan", "type": {"type": "enum", "name": "Plan", "symbols": ["FREE", "PAID"]}},
	{"name": "friend", "type": ["null", "shop.User"]}]}`

type object = map[string]any

func drawAvroUser(t *rapid.T, depth int) object {
	text := func() any { return rapid.StringN(0, 70, -1).Draw(t, "text") }
	orNull := func(draw func() any) any {
		if rapid.Bool().Draw(t, "null") {
			return nil
		}
		return draw()
	}
	address := func() any {
		return object{"street": text(), "floor": rapid.Int32().Draw(t, "floor"), "lift": rapid.Bool().Draw(t, "lift")}
	}
	others, labels := []any{}, object{}
	for i := range rapid.IntRange(0, 3).Draw(t, "others") {
		others, labels[fmt.Sprint("k", i)] = append(others, address()), text()
	}
	user := object{
		"id": rapid.Int64().Draw(t, "id"), "email": text(), "phone": orNull(text), "home": address(), "others": others,
		"score": orNull(func() any { return rapid.Float64().Draw(t, "score") }), "labels": labels, "friend": nil,
		"pin":  rapid.SliceOfN(rapid.Byte(), 2, 2).Draw(t, "pin"),
		"plan": rapid.SampledFrom([]string{"FREE", "PAID"}).Draw(t, "plan"),
	}
	if depth < 2 {
		user["friend"] = orNull(func() any { return drawAvroUser(t, depth+1) })
	}
	return user
}

// avroEdits has the effect of redacting each path.
var avroEdits = []struct {
	path  string
	apply func(object)
}{
	{"id", func(u object) { u["id"] = 0 }},
	{"email", func(u object) { u["email"] = Redacted }},
	{"phone", func(u object) {
		if u["phone"] != nil {
			u["phone"] = Redacted
		}
	}},
	{"score", func(u object) { u["score"] = nil }},
	{"home.street", func(u object) { u["home"].(object)["street"] = Redacted }},
	{"home", func(u object) { u["home"] = object{"street": Redacted, "floor": 0, "lift": false} }},
	{"others[*].floor", func(u object) {
		for _, a := range u["others"].([]any) {
			a.(object)["floor"] = 0
		}
	}},
	{"others", func(u object) { u["others"] = []any{} }},
	{"labels.k1", func(u object) {
		if labels := u["labels"].(object); labels["k1"] != nil {
			labels["k1"] = Redacted
		}
	}},
	{"pin", func(u object) { u["pin"] = []byte{0, 0} }},
	{"friend.email", func(u object) {
		if friend, ok := u["friend"].(object); ok {
			friend["email"] = Redacted
		}
	}},
	{"friend", func(u object) { u["friend"] = nil }},
}

func TestAvroEditChangesOnlyTheNamedFields(t *testing.T) {
	library, d := avro.MustParse(avroUser), decoderFor(mustCompile(t, Avro, avroUser))
	rapid.Check(t, func(t *rapid.T) {
		user := drawAvroUser(t, 0)
		value, err := library.AppendEncode(framed(), user)
		if err != nil {
			t.Fatal(err)
		}
		if got := mustDecode(t, d, value); fmt.Sprint(got) != fmt.Sprint(user) {
			t.Fatalf("read %v, want %v", got, user)
		}
		var paths []Path
		for _, edit := range avroEdits {
			if rapid.IntRange(0, 3).Draw(t, edit.path) == 0 {
				paths = append(paths, mustPath(t, edit.path))
				edit.apply(user)
			}
		}
		var got any
		after, sameID := bytes.CutPrefix(mustRedact(t, d, value, paths...), framed())
		rest, err := library.Decode(after, &got)
		if err != nil || len(rest) > 0 || !sameID || fmt.Sprint(got) != fmt.Sprint(user) {
			t.Fatalf("redacting %v gave %v, want %v: %v", paths, got, user, err)
		}
	})
}

func TestAvroEditCorrectsTheSizeOfBlocks(t *testing.T) {
	d := decoderFor(mustCompile(t, Avro, `{"type": "array", "items": {"type": "array", "items": "string"}}`))
	// Counts and sizes are doubled, and a count of -1 is written as 1.
	got := mustRedact(t, d, framed(1, 10, 1, 4, 2, 'x', 0, 0), mustPath(t, "[*][*]"))
	if want := framed([]byte("\x01\x18\x01\x12\x10REDACTED\x00\x00")...); !bytes.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestAvroBlanks(t *testing.T) {
	const enum, uuid = `{"type": "enum", "name": "E", "symbols": ["A"]}`, `{"type": "string", "logicalType": "uuid"}`
	for _, c := range []struct{ of, before, after string }{
		{enum, "\x00", "an enum"},
		{uuid, "\x02x", "a UUID"},
		{`{"type": "record", "name": "S", "fields": [{"name": "e", "type": ` + enum + `}]}`, "\x00", "an enum"},
		{`[` + enum + `, "null"]`, "\x00\x00", "\x02"},
		{`["null", ` + uuid + `]`, "\x02\x02x", "\x00"},
		{`["string", "float"]`, "\x02abcd", "\x02\x00\x00\x00\x00"},
		{`{"type": "bytes", "logicalType": "decimal", "precision": 4}`, "\x04ab", "\x02\x00"},
	} {
		s := mustCompile(t, Avro, `{"type": "record", "name": "R", "fields": [{"name": "f", "type": `+c.of+`}]}`)
		got, err := redact(decoderFor(s), framed([]byte(c.before)...), nil, mustPath(t, "f"))
		if forbidden := s.CheckRedact(mustPath(t, "f")); fmt.Sprint(forbidden) != fmt.Sprint(err) {
			t.Errorf("%s: the check gives %v, but the edit %v", c.of, forbidden, err)
		}
		if !bytes.Equal(got, framed([]byte(c.after)...)) && (err == nil || !strings.Contains(err.Error(), c.after)) {
			t.Errorf("%s: got %q, %v; want %q", c.of, got, err, c.after)
		}
	}
}

func TestAvroRejectsMalformedValues(t *testing.T) {
	const list = `{"type": "record", "name": "L", "fields": [{"name": "next", "type": ["null", "L"]}]}`
	for _, c := range []struct {
		schema, payload string
		want            error
	}{
		{`"int"`, "\x02\x02", errAvro},
		{`"int"`, "\x80\x80\x80\x80\x10", errAvro},
		{`"boolean"`, "\x02", errAvro},
		{`["null", "int"]`, "\x04", errAvro},
		{`{"type": "enum", "name": "E", "symbols": ["A"]}`, "\x02", errAvro},
		{`"string"`, "\x04a", errTruncated},
		{`"string"`, "\x01", errTruncated},
		{`"string"`, "\x02\xff", errUTF8},
		{`{"type": "array", "items": "int"}`, "\x01\x04\x02\x00\x00", errTruncated},
		{`{"type": "array", "items": "null"}`, "\x80\x80\x01\x00", errFields},
		{list, strings.Repeat("\x02", MaxDepth) + "\x00", errDepth},
	} {
		_, err := decoderFor(mustCompile(t, Avro, c.schema)).Decode(framed([]byte(c.payload)...), nil)
		if !errors.Is(err, c.want) {
			t.Errorf("%s, %q: got %v, want %v", c.schema, c.payload, err, c.want)
		}
	}
}

func TestSchemaHasPaths(t *testing.T) {
	for _, s := range []*Schema{mustCompile(t, Avro, avroUser), mustCompile(t, Protobuf, protoUser)} {
		for path, want := range map[string]bool{
			"email": true, "friend.friend.home.street": true, "others[*].floor": true, "others[3]": true, "labels.any": true,
			"emial": false, "others.floor": false, "email.x": false, "labels[0]": false, "home[0]": false,
		} {
			if s.Has(mustPath(t, path)) != want {
				t.Errorf("%s: Has(%s) is not %t", s.format, path, want)
			}
		}
	}
}

func FuzzAvro(f *testing.F) {
	library := avro.MustParse(avroUser)
	var paths []string
	for i, edit := range avroEdits {
		payload, _ := library.Encode(rapid.Custom(func(t *rapid.T) object { return drawAvroUser(t, 1) }).Example(i))
		f.Add(payload, uint8(i))
		paths = append(paths, edit.path)
	}
	fuzzValues(f, mustCompile(f, Avro, avroUser), func(payload []byte) error {
		_, err := library.Decode(payload, new(any))
		return err
	}, paths...)
}
