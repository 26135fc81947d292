package field

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/avro"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"pgregory.net/rapid"
)

// removed, as the value of an edit, removes the field.
type removed struct{}

func editOnce(d *Decoder, value []byte, path Path, to any) ([]byte, error) {
	_, err := d.Decode(value, nil)
	if _, remove := to.(removed); err == nil && remove {
		err = d.Remove(path)
	} else if err == nil {
		err = d.Set(path, to)
	}
	if out, changed := d.Edited([]byte{}); changed && err == nil {
		return out, d.CheckEdit(value, out)
	}
	return value, err
}

// edit also checks that a second edit changes nothing.
func edit(t fataler, d *Decoder, value []byte, path string, to any) ([]byte, error) {
	t.Helper()
	once, err := editOnce(d, value, mustPath(t, path), to)
	if err != nil {
		return nil, err
	}
	if twice, err := editOnce(d, once, mustPath(t, path), to); err != nil || !bytes.Equal(once, twice) {
		t.Fatalf("a second edit of %s changed %q to %q: %v", path, once, twice, err)
	}
	return once, nil
}

func TestEditsOfJSON(t *testing.T) {
	for _, c := range []struct {
		before, path string
		to           any
		want         string // the value, or a part of the error
	}{
		{`{ "a": 1 , "b": 1e400 }`, "a", "x\"\n<", `{ "a": "x\"\n<" , "b": 1e400 }`},
		{`{"a":1,"\u0061":2}`, "a", nil, `{"a":null,"\u0061":null}`},
		{`{"a":[{},{"b":1},{"c":2}]}`, "a[*].b", true, `{"a":[{"b":true},{"b":true},{"c":2,"b":true}]}`},
		{`{}`, "a[*].b", 1.5, `{}`},
		{`[1,2]`, "[1]", uint64(math.MaxUint64), `[1,18446744073709551615]`},
		{`{}`, "a.b", true, "no place"},
		{`{"a":null}`, "a.b", true, "no place"},
		{`[1]`, "[1]", true, "no place"},
		{`{"a":1}`, "a", math.NaN(), "cannot hold"},
		{`{"a":1}`, "b", []byte("x"), "cannot hold"},
		{`{ "a": 1, "b": 2, "a": 3 }`, "a", removed{}, `{ "b": 2 }`},
		{`{"a":1, "a":2, "b":3}`, "a", removed{}, `{"b":3}`},
		{`{"a":[ 1 , [2] ],"b":1}`, "a[*]", removed{}, `{"a":[  ],"b":1}`},
		{`{"a":1}`, "b.c", removed{}, `{"a":1}`},
		{`[1,2]`, "[0]", removed{}, "next element"},
	} {
		got, err := edit(t, NewDecoder(JSON, nil), []byte(c.before), c.path, c.to)
		if string(got) != c.want && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s of %s: got %s, %v, want %s", c.path, c.before, got, err, c.want)
		}
	}
}

func FuzzEditsOfJSON(f *testing.F) {
	f.Add([]byte(`{"a": [1, {"b": 2, "b": 3}], "b": {}}`), "a[*].b", "text", true)
	f.Add([]byte(`{"a": {}, "b": 2}`), "a.b", "\x00é", false)
	f.Fuzz(func(t *testing.T, value []byte, path, text string, remove bool) {
		var to any = text
		if remove {
			to = removed{}
		}
		if _, err := ParsePath(path); err != nil {
			return
		}
		if got, err := edit(t, NewDecoder(JSON, nil), value, path, to); err == nil && !json.Valid(got) {
			t.Errorf("%s of %q gave %q", path, value, got)
		}
	})
}

func TestEditsOfAvroChangeOnlyTheirFields(t *testing.T) {
	d, library := decoderFor(mustCompile(t, Avro, avroUser)), avro.MustParse(avroUser)
	edits := []struct {
		path  string
		to    any
		apply func(object)
	}{
		{"id", int64(-5), func(u object) { u["id"] = -5 }},
		{"phone", "p", func(u object) { u["phone"] = "p" }},
		{"score", int64(3), func(u object) { u["score"] = 3.0 }},
		{"score", removed{}, func(u object) { u["score"] = nil }},
		{"friend", nil, func(u object) { u["friend"] = nil }},
		{"home.lift", true, func(u object) { u["home"].(object)["lift"] = true }},
		{"pin", []byte("ab"), func(u object) { u["pin"] = []byte("ab") }},
		{"plan", "PAID", func(u object) { u["plan"] = "PAID" }},
		{"labels.k1", removed{}, func(u object) { delete(u["labels"].(object), "k1") }},
		{"others[*]", removed{}, func(u object) { u["others"] = []any{} }},
	}
	rapid.Check(t, func(t *rapid.T) {
		user, e := drawAvroUser(t, 0), rapid.SampledFrom(edits).Draw(t, "edit")
		encode := func() []byte {
			payload, err := library.Encode(user)
			if err != nil {
				t.Fatal(err)
			}
			return framed(payload...)
		}
		after, err := edit(t, d, encode(), e.path, e.to)
		if err != nil {
			t.Fatal(err)
		}
		e.apply(user)
		if got, want := mustDecode(t, d, after), mustDecode(t, d, encode()); !reflect.DeepEqual(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
	value := framed(0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0)
	for path, to := range map[string]any{
		"id": "1", "email": nil, "home.floor": int64(1) << 31, "pin": []byte("a"), "plan": "GOLD", "home": true,
		"labels.new": "x", "other": true, "friend.id": int64(1), "home.street": removed{}, "home.lift": int64(1),
	} {
		if got, err := edit(t, d, value, path, to); err == nil || !strings.Contains(err.Error(), path+" cannot be") {
			t.Errorf("%s became %v: %x, %v", path, to, got, err)
		}
	}
}

func TestEditsOfProtobufChangeOnlyTheirFields(t *testing.T) {
	d, of := decoderFor(mustCompile(t, Protobuf, protoUser)), protoUserType(t)
	set := func(m protoreflect.Message, name protoreflect.Name, v any) {
		f := m.Descriptor().Fields().ByName(name)
		if v == nil {
			m.Clear(f)
		} else {
			m.Set(f, protoreflect.ValueOf(v))
		}
	}
	long := strings.Repeat("x", 130)
	type message = protoreflect.Message
	list := func(m message, name protoreflect.Name) protoreflect.List {
		return m.Mutable(of.Fields().ByName(name)).List()
	}
	edits := []struct {
		path  string
		to    any
		apply func(message)
	}{
		{"id", int64(-5), func(m message) { set(m, "id", int64(-5)) }},
		{"id", int64(0), func(m message) { set(m, "id", nil) }},
		{"score", 0.0, func(m message) { set(m, "score", 0.0) }},
		{"balance", int64(-2), func(m message) { set(m, "balance", int32(-2)) }},
		{"plan", "PAID", func(m message) { set(m, "plan", protoreflect.EnumNumber(1)) }},
		{"photo", []byte{0}, func(m message) { set(m, "photo", []byte{0}) }},
		{"others[*].street", long, func(m message) {
			for i := range list(m, "others").Len() {
				set(list(m, "others").Get(i).Message(), "street", long)
			}
		}},
		{"others[*].floor", int64(-1), func(m message) {
			for i := range list(m, "others").Len() {
				set(list(m, "others").Get(i).Message(), "floor", int32(-1))
			}
		}},
		{"codes[*]", int64(-1), func(m message) {
			for i := range list(m, "codes").Len() {
				list(m, "codes").Set(i, protoreflect.ValueOf(int32(-1)))
			}
		}},
		{"email", removed{}, func(m message) { set(m, "email", nil) }},
		{"home", removed{}, func(m message) { set(m, "home", nil) }},
		{"others", removed{}, func(m message) { set(m, "others", nil) }},
		{"codes[*]", removed{}, func(m message) { set(m, "codes", nil) }},
		{"sites[*]", removed{}, func(m message) { set(m, "sites", nil) }},
		{`labels[""]`, removed{}, func(m message) {
			m.Mutable(of.Fields().ByName("labels")).Map().Clear(protoreflect.ValueOf("").MapKey())
		}},
	}
	rapid.Check(t, func(t *rapid.T) {
		user, got := drawProto(t, of, 0), dynamicpb.NewMessage(of)
		payload, _ := proto.Marshal(user.Interface())
		value := framed(append([]byte{0}, payload...)...)
		for _, e := range edits {
			want := proto.Clone(user.Interface())
			e.apply(want.ProtoReflect())
			after, err := edit(t, d, value, e.path, e.to)
			if err == nil {
				err = proto.Unmarshal(after[len(framed(0)):], got)
			}
			if err != nil || !proto.Equal(got, want) {
				t.Fatalf("%s: got %s, want %s: %v", e.path, prototext.Format(got), prototext.Format(want), err)
			}
		}
	})
	withPhone := framed(0, 10<<3|2, 1, 'p')
	for path, to := range map[string]any{
		"id": "1", "email": nil, "balance": int64(1) << 31, "pager": int64(1), "home": true, "codes": int64(1),
		"home.street": "x", "other": true, "plan": "GOLD",
	} {
		if got, err := edit(t, d, withPhone, path, to); err == nil || !strings.Contains(err.Error(), path+" cannot be") {
			t.Errorf("%s became %v: %x, %v", path, to, got, err)
		}
	}
	required := decoderFor(mustCompile(t, Protobuf, `syntax = "proto2"; message M { required string a = 1; }`))
	if got, err := edit(t, required, framed(0, 1<<3|2, 0), "a", removed{}); err == nil {
		t.Errorf("a required field was removed: %x", got)
	}
}

func TestSetOfManyElementsStopsAtTheGrowthLimit(t *testing.T) {
	d := NewDecoder(JSON, nil)
	for path, element := range map[string]string{"a[*]": "0", "a[*].x": "{}"} {
		mustDecode(t, d, []byte(`{"a":[`+strings.Repeat(element+",", 2000)+element+`]}`))
		if err := d.Set(mustPath(t, path), strings.Repeat("x", 3000)); err == nil || len(d.splices) > 10 {
			t.Errorf("%s: %d splices: %v", path, len(d.splices), err)
		}
	}
}

func TestSetDoesNotRoundAnInteger(t *testing.T) {
	d := decoderFor(mustCompile(t, Avro,
		`{"type": "record", "name": "R", "fields": [{"name": "a", "type": ["null", "float", "long"]}]}`))
	mustDecode(t, d, framed(0))
	err := d.Set(mustPath(t, "a"), int64(1<<24+1))
	if got, _ := d.Edited(nil); err != nil || string(got) != string(framed(4, 0x82, 0x80, 0x80, 0x10)) {
		t.Errorf("got %x: %v", got, err)
	}
}
