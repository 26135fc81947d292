package author

import (
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/wasm"
)

// The rewriter would drop the first record, which has two newer ones.
const fieldsCase = `
partition: {uncompacted: true}
dataset: {-7: seven, é: "x\\y"}
records:
  - {key: fields, value: '{"id": 1'}
  - key: fields
    value: '{"gone": 1, "id": -7, "to": 0, "all": [null, true, -3, 18446744073709551615, 1.5, "é\n"], "c": {}}'
    after:
      value: '{"id": -7, "to": "seven", "all": [null, true, -3, 18446744073709551615, 1.5, "é\n"],
        "c": {"0":null,"1":true,"2":-3,"3":18446744073709551615,"4":1.5,"5":"é\n"}}'
  - {key: fields, value: '{"id": "e", "to": "x", "gone": []}', after: {value: '{"id": "e", "to": "REDACTED"}'}}
  - {key: other, value: null}
`

const avroBytes = `{"type": "record", "name": "R", "fields": [
	{"name": "all", "type": {"type": "array", "items": "bytes"}},
	{"name": "c", "type": {"type": "map", "values": "bytes"}}]}`

// editsFields checks that the rewriter reads and sets every kind of field, and that an undecoded record
// stays although the rewriter would drop it.
func editsFields(t *testing.T, h Host, module []byte, p Project) {
	t.Helper()
	m := p.Manifest
	m.Fields = []string{"all[*]", "id", "to", "gone", "c.0", "c.1", "c.2", "c.3", "c.4", "c.5"}
	m.Needs.DataSetValues, m.Needs.ValuePrefix = true, 0
	module, err := wasm.SetManifest(module, m)
	if err != nil {
		t.Fatal(err)
	}
	policy, err := h.load(t.Context(), module, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer policy.Close()
	c, warnings := parseCase(t, fieldsCase), ""
	h.DataSet, h.Warn = c.DataSet.DataSet, func(text string) { warnings += text }
	err = trial{policy, t.Context(), h}.compaction(c)
	if err != nil || !strings.Contains(warnings, "left 1 record unchanged that it could not decode; first, offset 0") {
		t.Errorf("%v; %s", err, warnings)
	}
	if p.Language.Name == "c" {
		checksHarmfulEdits(t, trial{policy, t.Context(), h})
	}

	schema, err := field.Compile(field.Avro, field.File{Text: avroBytes}, nil)
	if err != nil {
		t.Fatal(err)
	}
	h.Format, h.Schemas = field.Avro, func(field.ID) (*field.Schema, error) { return schema, nil }
	r, _ := h.begin(t.Context(), policy)
	defer r.Close()
	const head = "\x00\x00\x00\x00\x01" + "\x02\x04\xff\xfe\x00" + "\x02\x020"
	record := plugins.Record{Key: []byte("fields"), Value: []byte(head + "\x00\x00")}
	verdicts, err := r.Compact(&plugins.Batch{Now: now, Records: []plugins.Record{record}})
	if err != nil || string(record.With(verdicts[0].Replace).Value) != head+"\x04\xff\xfe\x00" {
		t.Errorf("bytes in Avro: %+v, %v", verdicts, err)
	}
}

// checksHarmfulEdits checks that a value from other records, and a drop of an edited record, are caught
// after a run has stopped checking harmless redactions.
func checksHarmfulEdits(t *testing.T, tr trial) {
	t.Helper()
	batch := func(key string, n int) *plugins.Batch {
		r := plugins.Record{Key: []byte(key), Value: []byte(`{"gone": 1}`)}
		return &plugins.Batch{Now: now, Records: slices.Repeat([]plugins.Record{r}, n)}
	}
	for key, want := range map[string]string{"count": "sees this record alone", "twice": "drop its own replacement"} {
		err := tr.with(func(r *wasm.Run) error {
			if _, err := r.Compact(batch("fields", 1000)); err != nil {
				t.Fatal(err)
			}
			_, err := r.Compact(batch(key, 2))
			return err
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", key, err)
		}
	}
}
