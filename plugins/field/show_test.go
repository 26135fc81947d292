package field

import "testing"

func TestJSONOfBinaryValues(t *testing.T) {
	d := decoderFor(mustCompile(t, Avro, `{"type": "record", "name": "R", "fields": [
		{"name": "id", "type": "long"}, {"name": "text", "type": "string"}, {"name": "raw", "type": "bytes"},
		{"name": "none", "type": ["null", "int"]}, {"name": "f", "type": {"type": "array", "items": "float"}},
		{"name": "m", "type": {"type": "map", "values": "boolean"}}]}`))
	value, err := d.Decode(framed([]byte("\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01"+"\x0e\"\\\n\x01<é"+"\x02\xff"+"\x00"+
		"\x04\xcd\xcc\xcc\x3d\x00\x00\xc0\x7f\x00"+"\x02\x02\"\x01\x00")...), nil)
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"id":9223372036854775807,"text":"\"\\\n\u0001<é","raw":"/w==","none":null,"f":[0.1,"NaN"],` +
		`"m":{"\"":true}}`
	if got, err := value.JSON(len(want)); string(got) != want {
		t.Errorf("got %s, want %s: %v", got, want, err)
	}
	if got, err := value.JSON(len(want) - 1); err == nil {
		t.Errorf("%s exceeds the limit", got)
	}
}

func TestJSONOfAValueWithAJSONSchema(t *testing.T) {
	d := decoderFor(mustCompile(t, JSON, `{"type": "object"}`))
	value, err := d.Decode(framed([]byte("{\n  \"id\": 12345678901234567890\n}\n")...), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := value.JSON(100); string(got) != `{"id":12345678901234567890}` {
		t.Errorf("got %s: %v", got, err)
	}
}
