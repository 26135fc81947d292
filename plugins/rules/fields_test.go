package rules

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

func codecFor(t *testing.T, fields ...string) *Fields {
	t.Helper()
	paths, err := PathsOf(plugins.Manifest{Fields: fields})
	if err != nil {
		t.Fatal(err)
	}
	return paths.Codec(field.NewDecoder(field.JSON, nil))
}

func TestFieldsAreTypedAndMissingOnesAreNotZero(t *testing.T) {
	f := codecFor(t, "n", "o.s", "o", "l[1]", "l[*].q", "no", "n.x", "o[0]", "no[*]", "big")
	records := []plugins.Record{
		record(`{"n": 1, "n": 0, "o": {"s": "\u00e9"}, "l": [{"q": null}, false, {"q": 2}], "big": 1` +
			strings.Repeat("0", 30) + "}"),
		{},
		record("{"),
	}
	want := []plugins.Field{
		{Kind: plugins.FieldInt},
		{Kind: plugins.FieldString, Bytes: []byte("é")},
		{Kind: plugins.FieldOther},
		{Kind: plugins.FieldBool},
		{Kind: plugins.FieldList, Elements: []plugins.Field{{Kind: plugins.FieldNull}, {Kind: plugins.FieldInt, Bits: 2}}},
		{},
		{},
		{},
		{},
		{Kind: plugins.FieldOther},
	}
	for _, repeat := range []bool{false, true} {
		if err := f.Read(records, repeat); err != nil || !reflect.DeepEqual(records[0].Fields, want) {
			t.Errorf("%+v, %v", records[0].Fields, err)
		}
		if !reflect.DeepEqual(records[1].Fields, make([]plugins.Field, len(want))) || records[2].Fields != nil {
			t.Errorf("a tombstone has %+v, and a malformed value %+v", records[1].Fields, records[2].Fields)
		}
	}
	f.Read([]plugins.Record{record(`{"l":[` + strings.Repeat(`{"q":1},`, maxElements) + `{"q":1}]}`)}, false)
	if r := f.RuleReport(); r.Undecoded != 2 || r.Rules == nil {
		t.Errorf("%+v", r)
	}
}

func TestAllEditsOfARecordApplyOrNone(t *testing.T) {
	redact := plugins.FieldEdit{Action: plugins.EditRedact}
	remove := plugins.FieldEdit{Field: 1, Action: plugins.EditRemove}
	set := func(index int, text string) plugins.FieldEdit {
		return plugins.FieldEdit{Field: index, Value: plugins.Field{Kind: plugins.FieldString, Bytes: []byte(text)}}
	}
	for _, c := range []struct {
		edits []plugins.FieldEdit
		want  string
	}{
		{[]plugins.FieldEdit{redact, remove, set(2, "x")}, `{"a":"REDACTED","l":[1,2],"c":"x"} true 0`},
		{[]plugins.FieldEdit{set(0, "a")}, " true 0"},
		{[]plugins.FieldEdit{redact, set(3, "x")}, " false 1"},
		{[]plugins.FieldEdit{set(4, strings.Repeat("x", 200))}, " false 1"},
	} {
		f := codecFor(t, "a", "b", "c", "no.d", "l[*]")
		records := []plugins.Record{record(`{"a":"a","b":1,"l":[1,2]}`), record("1")}
		for _, repeat := range []bool{false, true} { // the second time, the index is saved
			f.Read(records, repeat)
			value, ok := f.Edit(0, c.edits)
			if got := fmt.Sprintf("%s %t %d", value, ok, f.RuleReport().Undecoded); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		}
	}
}

func TestAnOutageFailsAReadAndCountsNothing(t *testing.T) {
	f := Paths{{}}.Codec(field.NewDecoder(field.Avro, func(field.ID) (*field.Schema, error) {
		return nil, field.ErrUnavailable
	}))
	err := f.Read([]plugins.Record{record("\x00\x00\x00\x00\x01\x00")}, false)
	if !errors.Is(err, field.ErrUnavailable) || f.RuleReport().Undecoded != 0 {
		t.Errorf("%v, %+v", err, f.RuleReport())
	}
}

type table map[string]string

func (m table) Contains(key []byte) bool { return m[string(key)] != "" }

func (m table) Lookup(key []byte) ([]byte, bool) { return []byte(m[string(key)]), m.Contains(key) }

func TestAMissingKeyIsNeverAZero(t *testing.T) {
	for _, condition := range []string{
		`age > duration(lookup(value.id))`, `lookup(value.id) != "2h"`, `!(lookup(value.id) in ["2h"])`,
	} {
		set, err := Parse(dropRule(condition))
		if err != nil || !set.NeedsValues() || !set.NeedsDataSet() {
			t.Fatal(condition, err)
		}
		st := set.Begin(t.Context(), Inputs{Decoder: field.NewDecoder(field.JSON, nil), DataSet: table{"1": "1m", "a": "2h"}})
		got := results(t, st, 0, record(`{"id":1}`), record(`{"id":"a"}`), record(`{"id":2}`), record(`{"id":1.0}`))
		if !slices.Equal(got, []string{"drop", "keep", "keep", "keep"}) || st.RuleReport().Rules[0].Skipped != 2 {
			t.Errorf("%s: %v, %+v", condition, got, st.RuleReport())
		}
	}
}
