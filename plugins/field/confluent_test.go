package field

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
)

// The serializers of confluent-kafka 2.16.2 for Python wrote these values, with the schema ID in the
// value or a GUID in a header. Its deserializers read the redacted ones.
func TestValuesOfConfluentSerializers(t *testing.T) {
	schemas := map[Format]*Schema{
		Avro: mustCompile(t, Avro, `{"type": "record", "name": "User", "namespace": "shop", "fields": [
			{"name": "id", "type": "long"}, {"name": "email", "type": "string"}, {"name": "deleted", "type": "boolean"},
			{"name": "home", "type": "shop.Address"}]}`,
			File{"shop.Address", `{"type": "record", "name": "Address", "namespace": "shop", "fields": [
			{"name": "street", "type": "string"}, {"name": "floor", "type": "int"}]}`}),
		Protobuf: mustCompile(t, Protobuf, `syntax = "proto3"; import "address.proto"; message Other { string x = 1; }
			message User { int64 id = 1; string email = 2; bool deleted = 3; shop.Address home = 4; }`,
			File{"address.proto", `syntax = "proto3"; package shop; message Address { string street = 1; int32 floor = 2; }`}),
	}
	const (
		email, street = "406578616d706c652e6f7267", "4d61696e205374"
		blank, phones = "5245444143544544", "2a053535352d312a053535352d32" // phones is not in the schema above
	)
	for _, c := range []struct {
		format                    Format
		id, header, before, after string
	}{
		{
			Avro, "2", "", "0000000002 001c7530" + email + "000e" + street + "06",
			"0000000002 0010" + blank + "0010" + blank + "00",
		},
		{
			Avro, "b914ff47-b39a-8891-82f3-953195701243", "01b914ff47b39a889182f3953195701243",
			"041c7532" + email + "000e" + street + "06", "0410" + blank + "0010" + blank + "00",
		},
		{
			Protobuf, "6", "", "0000000006 0202 0804120e7534" + email + "220b0a07" + street + "1003" + phones,
			"0000000006 0202 08041208" + blank + "220a0a08" + blank + phones,
		},
		{
			Protobuf, "710087d4-fcc3-8876-bd51-9c97c45f9810", "01710087d4fcc38876bd519c97c45f9810 0202",
			"0806120e7536" + email + "220b0a07" + street + "1003" + phones, "08061208" + blank + "220a0a08" + blank + phones,
		},
	} {
		unhex := func(text string) []byte {
			raw, _ := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
			return raw
		}
		d := NewDecoder(c.format, func(id ID) (*Schema, error) {
			if id.String() != c.id {
				t.Errorf("the ID is %s, want %s", id, c.id)
			}
			return schemas[c.format], nil
		})
		var headers []plugins.Header
		if c.header != "" {
			headers = []plugins.Header{{Key: idHeader, Value: unhex(c.header)}}
		}
		got, err := redact(d, unhex(c.before), headers, mustPath(t, "email"), mustPath(t, "home[*]"))
		if err != nil || !bytes.Equal(got, unhex(c.after)) {
			t.Errorf("%s %s: got %x, %v", c.format, c.id, got, err)
		}
	}
}

// A blank could violate the JSON Schema.
func TestJSONWithASchemaIDNeedsTheSchema(t *testing.T) {
	d := NewDecoder(JSON, nil)
	_, inValue := d.Decode(framed('{', '}'), nil)
	_, inHeader := d.Decode([]byte("{}"), []plugins.Header{{Key: idHeader, Value: framed()}})
	if inValue == nil || inHeader == nil {
		t.Error(inValue, inHeader)
	}
}
