package field

import (
	"errors"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
)

const jsonUser = `{"$schema": "http://json-schema.org/draft-07/schema#",
	"type": "object", "required": ["id"], "properties": {
	"id": {"type": "integer"}, "name": {"type": "string"}, "age": {"type": "integer", "minimum": 18},
	"score": {"oneOf": [{"type": "null"}, {"type": "number"}]}, "uuid": {"type": "string", "format": "uuid"},
	"code": {"type": ["string", "null"], "pattern": "^[0-9]+$"}, "plan": {"enum": ["FREE", "PAID"]},
	"home": {"$ref": "address.json"}, "free": {"type": "object"},
	"tags": {"type": "array", "items": {"type": "string"}, "uniqueItems": true}}}`

const jsonAddress = `{"type": "object", "required": ["street"],
	"properties": {"street": {"type": "string"}, "lift": {"type": "boolean"}}}`

func compileJSONUser(t fataler) *Schema {
	return mustCompile(t, JSON, jsonUser, File{"address.json", jsonAddress})
}

func TestRedactionObeysTheJSONSchema(t *testing.T) {
	d := decoderFor(compileJSONUser(t))
	for _, c := range []struct{ path, before, want string }{
		{"name", `"name":"é"`, `"name":"REDACTED"`},
		{"score", `"score":1.5`, `"score":null`},
		{"code", `"code":"12"`, `"code":null`},
		{"home", `"home":{"street":"s","lift":true}`, `"home":{"street":"REDACTED","lift":false}`},
		{"tags", `"tags":["a"]`, `"tags":[]`},
		{"free", `"free":{"a":1}`, `"free":{}`},
		{"free.a", `"free":{"a":1}`, `"free":{"a":null}`},
		{"name", `"name":"n","age":1`, `"name":"REDACTED","age":1`}, // it was invalid before
		{"age", `"age":20`, errNoBlank.Error()},
		{"plan", `"plan":"FREE"`, errNoBlank.Error()},
		{"tags[*]", `"tags":["a","b"]`, errInvalidEdit.Error()},
	} {
		value := func(members string) []byte { return framed([]byte(`{"id":1,` + members + `}`)...) }
		got, err := redact(d, value(c.before), nil, mustPath(t, c.path))
		if err == nil {
			err = d.CheckEdit(value(c.before), got)
			mustRedact(t, d, value(c.before), mustPath(t, c.path))
		}
		if err == nil && string(got) != string(value(c.want)) || err != nil && !strings.HasSuffix(err.Error(), c.want) {
			t.Errorf("%s: got %q, %v, want %s", c.path, got, err, c.want)
		}
	}
	got, err := redact(d, []byte(`{"id":7}`), []plugins.Header{{Key: idHeader, Value: framed()}}, mustPath(t, "id"))
	if string(got) != `{"id":0}` {
		t.Errorf("with the ID in a header: %s, %v", got, err)
	}
	for _, to := range []any{"text", removed{}} {
		if _, err := edit(t, d, framed([]byte(`{"id":1}`)...), "id", to); !errors.Is(err, errInvalidEdit) {
			t.Errorf("a required integer became %v: %v", to, err)
		}
	}
}

func TestPathsOfAJSONSchema(t *testing.T) {
	s := compileJSONUser(t)
	for path, want := range map[string]string{
		"name": "", "id": "", "score": "", "code": "", "home": "", "home.street": "", "tags[*]": "", "free.any.thing": "",
		"age": "fixed", "uuid": "fixed", "plan": "fixed", "nick": "absent", "home.stret": "absent", "name.first": "absent",
	} {
		p := mustPath(t, path)
		if has, err := s.Has(p), s.CheckRedact(p); has == (want == "absent") || (err != nil) != (want == "fixed") {
			t.Errorf("%s: has %t, %v", path, has, err)
		}
	}
	if _, err := Compile(JSON, File{Text: `{"$ref": "file:///schema.json"}`}, nil); err == nil ||
		!strings.Contains(err.Error(), "not among the schema's references") {
		t.Errorf("a reference to a file: %v", err)
	}
}

func TestValidationHasALimit(t *testing.T) {
	d := decoderFor(mustCompile(t, JSON, `{"properties": {"n": {"minimum": 0}},
		"allOf": [{"properties": {"a": {"$ref": "#"}}}, {"properties": {"a": {"$ref": "#"}}}]}`))
	for _, member := range []string{`"a":` + strings.Repeat(`{"a":`, 60) + "1" + strings.Repeat("}", 60), `"n":1e999999`} {
		if _, err := edit(t, d, framed([]byte("{"+member+"}")...), "b", true); !errors.Is(err, errCostlySchema) {
			t.Error(err)
		}
	}
}

func FuzzJSONSchema(f *testing.F) {
	f.Add(jsonAddress, []byte(`{"street": "s", "lift": true}`))
	f.Add(`{"oneOf": [{"$ref": "#"}, {"items": {"$ref": "#"}}]}`, []byte(`[[1]]`))
	f.Fuzz(func(t *testing.T, text string, payload []byte) {
		s, err := Compile(JSON, File{Text: text}, nil)
		if err != nil {
			return
		}
		d, all := decoderFor(s), Path{{Index: Every}}
		_, _ = s.Has(all), s.CheckRedact(all)
		after, err := redact(d, framed(payload...), nil, all)
		if err == nil && d.CheckEdit(framed(payload...), after) == nil {
			mustRedact(t, d, framed(payload...), all)
		}
	})
}

func TestJSONSchemaWithShortStringsLookaheadsAndSimilarReferences(t *testing.T) {
	d := decoderFor(mustCompile(t, JSON, `{"properties": {"name": {"type": "string", "pattern": "^(?!test).+"},
		"to": {"$ref": "billing/address.json"}}}`,
		File{"address.json", `{"properties": {"zip": {"type": "string"}}}`},
		File{"billing/address.json", `{"properties": {"zip": {"type": "string", "maxLength": 5}}}`}))
	got := mustRedact(t, d, framed([]byte(`{"name":"a","to":{"zip":"12345"}}`)...), mustPath(t, "to.zip"))
	if want := framed([]byte(`{"name":"a","to":{"zip":""}}`)...); string(got) != string(want) {
		t.Errorf("got %q", got)
	}
}
