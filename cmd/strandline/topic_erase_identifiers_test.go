package main

import (
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/gateway"
)

// firstSchema is the framing of the schema of avroShell.
const firstSchema = "\x00\x00\x00\x00\x01"

// avroShell returns a shell whose registry has a record with the decimal field id.
func avroShell(t *testing.T) *shell {
	t.Helper()
	registry := srfake.New()
	t.Cleanup(registry.Close)
	registry.SeedSchema("R", 1, 1, sr.Schema{Schema: `{"type": "record", "name": "R", "fields": [
		{"name": "id", "type": {"type": "bytes", "logicalType": "decimal", "precision": 10}}]}`})
	return newShellWith(t, func(c *gateway.Config, _ *gateway.Deps) { c.SchemaRegistry.URL = registry.URL() })
}

func TestEraseReadsADecimalAsItsNumber(t *testing.T) {
	s := avroShell(t)
	const is42, is13362, is7 = firstSchema + "\x02*", firstSchema + "\x0442", firstSchema + "\x02\x07"
	s.fill("c", "--set strandline.value.format=avro", keyed("a", is42), keyed("b", is13362), keyed("c", is7))
	const request = "topic erase c --field id --keys-file - --yes --wait"
	s.with("42").expect(0, request, "is complete: erased 1 record")
	s.with("07").expect(0, request+" --key-encoding hex", "is complete: erased 1 record")
	s.holds("1:" + is13362)
}
