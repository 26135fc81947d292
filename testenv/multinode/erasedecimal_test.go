package multinode

import (
	"os"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/testenv/binary"
)

// Release 0.4.0 compares a decimal's bytes, so it would erase customer 13362 for the line 42.
func TestDecimalPathIsRefusedBesideANodeThatMisreadsIt(t *testing.T) {
	t.Parallel()
	const customer13362 = "\x00\x00\x00\x00\x01" + "\x0442" + "\x04cy"
	old, registry, list := binary.Release(t, "0.4.0"), srfake.New(), t.TempDir()+"/list"
	t.Cleanup(registry.Close)
	registry.SeedSchema("Customer", 1, 1, sr.Schema{Schema: `{"type": "record", "name": "Customer", "fields": [
		{"name": "id", "type": {"type": "bytes", "logicalType": "decimal", "precision": 10}},
		{"name": "name", "type": "string"}]}`})
	r := newRig(t, stableLease, "STRANDLINE_SCHEMA_REGISTRY_URL="+registry.URL())
	r.must(os.WriteFile(list, []byte("42\ncy\n"), 0o600))
	r.schema, r.nodes[2].program = "released", old
	r.start(2)
	r.start(1)
	for _, c := range []struct {
		topic  string
		leader int32
		want   string
	}{{"on-new", 1, "id is a decimal"}, {"on-old", 2, "id may be a decimal"}} {
		r.create(c.topic, [][]int32{{c.leader}}, "strandline.value.format=avro")
		r.must(r.client().ProduceSync(r.ctx(), &kgo.Record{Topic: c.topic, Value: []byte(customer13362)}).FirstErr())
		erase := func(flags ...string) (string, error) {
			return r.run(append([]string{"topic", "erase", c.topic, "--keys-file", list, r.at(1)}, flags...)...)
		}
		for _, flags := range [][]string{{"--dry-run"}, {"--yes"}, {"--yes", "--skip-count"}} {
			_, err := erase(append(flags, "--field=id")...)
			r.rejected(err, c.want)
		}
		r.contains(result(erase("--field=name", "--dry-run"))(r), "remove 1 record")
		r.expect(c.topic, []string{customer13362})
	}
}
