package rules

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

type textTable struct{ table }

func (textTable) IsText() (text, recorded bool) { return true, true }

func TestListedReadsADecimalAsItsNumber(t *testing.T) {
	schema, err := field.Compile(field.Avro, field.File{Text: `{"type": "record", "name": "R", "fields": [
		{"name": "id", "type": {"type": "bytes", "logicalType": "decimal", "precision": 10}}]}`}, nil)
	if err != nil {
		t.Fatal(err)
	}
	const envelope = `{"schema": {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal",
		"parameters": {"scale": "0"}}, "payload": `
	values := map[field.Format][]plugins.Record{ // 42 and 13362
		field.Avro: {record("\x00\x00\x00\x00\x01\x02*"), record("\x00\x00\x00\x00\x01\x0442")},
		field.JSON: {record(envelope + `"Kg=="}`), record(envelope + `"NDI="}`)},
	}
	old := table{"42": "x"}
	for _, c := range []struct {
		format          field.Format
		set             plugins.DataSet
		condition, want string
		undecoded       int64
	}{
		{field.Avro, textTable{old}, `listed(value.id)`, "drop keep", 0},
		{field.Avro, textTable{old}, `[value.id].exists(i, lookup(i) == "x")`, "drop keep", 0},
		{field.Avro, textTable{old}, `value.id == b"42"`, "keep drop", 0},
		{field.JSON, textTable{old}, `listed(value.payload)`, "drop keep", 0},
		{field.Avro, old, `listed(value.id)`, "keep keep", 2},
		{field.Avro, old, `!listed(value.id)`, "keep keep", 2},
	} {
		set, err := Parse(dropRule(c.condition))
		if err != nil {
			t.Fatal(err)
		}
		decoder := field.NewDecoder(c.format, func(field.ID) (*field.Schema, error) { return schema, nil })
		st := set.Begin(t.Context(), Inputs{Decoder: decoder, DataSet: c.set})
		got := strings.Join(results(t, st, 0, values[c.format]...), " ")
		if got != c.want || st.RuleReport().Undecoded != c.undecoded {
			t.Errorf("%+v: %s, %+v", c, got, st.RuleReport())
		}
	}
}

func TestRedactionCountsFieldsThatItsPathCannotReach(t *testing.T) {
	st := begin(t, "- redact: [a.email, name]", nil)
	got := results(t, st, 0,
		record(`{"a": "{\"email\": 1}"}`), record(`{"a": [{"email": 1}], "name": 1}`), record(`{"a": "text"}`))
	if got[1] != `{"a": [{"email": 1}], "name": null}` || st.RuleReport().Undecoded != 2 {
		t.Errorf("%q, %+v", got, st.RuleReport())
	}
}

func TestOnlyNewModulesGetDecimalsAsText(t *testing.T) {
	for minor, want := range map[int]string{plugins.FieldsMinor: "EGg=", plugins.IdentifiersMinor: "42"} {
		paths := Paths{{{Name: "payload", Index: field.ByName}}}
		f := paths.Codec(field.NewDecoder(field.JSON, nil)).For(plugins.Manifest{ABIMinor: minor})
		records := []plugins.Record{record(`{"schema": {"type": "bytes", "parameters": {"scale": "2"},
			"name": "org.apache.kafka.connect.data.Decimal"}, "payload": "EGg="}`)}
		if err := f.Read(records, false); err != nil || string(records[0].Fields[0].Bytes) != want {
			t.Errorf("minor version %d: %+v, %v", minor, records[0].Fields, err)
		}
		text := plugins.Field{Kind: plugins.FieldString, Bytes: []byte("1234")}
		if _, ok := f.Edit(0, []plugins.FieldEdit{{Action: plugins.EditSet, Value: text}}); ok == f.asText {
			t.Errorf("minor version %d: setting text succeeded: %t", minor, ok)
		}
	}
}
