package sdk_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

// echo replaces each value with what it sees of the record, and removes the first header.
type echo struct{}

func (echo) Valid() error { return nil }

func (echo) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		seen := fmt.Sprintln(b.Topic(), b.Now, b.BaseOffset+int64(r.OffsetDelta), r.KeyHash, b.Newer(r), r.Attributes,
			string(b.Value(r)), tlp.InDataSet(b.Key(r)))
		tlp.ReplaceValue(out, i, []byte(seen), 2)
		var headers []tlp.Header
		for key, value := range b.Headers(r) {
			headers = append(headers, tlp.Header{Key: key, Value: value})
		}
		tlp.ReplaceHeaders(out, i, headers[1:], 2)
	}
	return nil
}

func TestBatchOfAUnitTest(t *testing.T) {
	headers := []tlp.Header{{Key: []byte("a"), Value: []byte("1")}, {Key: []byte("b"), Value: []byte("2")}}
	batch := tlp.TestBatch{Header: tlp.Batch{Now: 5, BaseOffset: 100, ValuePrefix: 3}, Topic: "t"}
	batch.DataSet = []string{"k"}
	if verdicts, err := batch.Compact(echo{}); err != nil || len(verdicts) > 0 {
		t.Errorf("an empty batch: %v, %v", verdicts, err)
	}
	for n := range 80 {
		batch.Records = append(batch.Records,
			tlp.TestRecord{Key: strings.Repeat("key", 30)[:n], Value: "value", Headers: headers, Newer: 7})
	}
	verdicts, err := batch.Compact(echo{})
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range batch.Records {
		want := tlp.TestVerdict{
			Replaced: true, Reason: 2, Headers: headers[1:],
			Value: fmt.Sprintln("t", 5, 100+i, xxhash.Sum64String(r.Key), 7, tlp.ValueCut, "val", r.Key == "k"),
		}
		if !reflect.DeepEqual(verdicts[i], want) {
			t.Errorf("got %+v, want %+v", verdicts[i], want)
		}
	}
}

// copier sets fields to the elements of field 0, and the last one to the value of the key in field 1.
type copier struct{ echo }

func (copier) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	r := b.Record(0)
	elements := slices.Collect(b.Field(r, 0).Elements())
	number, _ := elements[0].Float()
	text, _ := elements[1].Text()
	key, _ := b.Field(r, 1).Key()
	value, _ := tlp.Lookup(key)
	_, isNumber := elements[1].Int()
	_, found := tlp.Lookup([]byte(text))
	for i, v := range []any{number, text, value, isNumber || found, int(b.Field(b.Record(1), 1).Kind)} {
		tlp.SetField(out, 0, i, v, 1)
	}
	tlp.RedactField(out, 1, 0, 1)
	return nil
}

func TestFieldsOfAUnitTest(t *testing.T) {
	batch := tlp.TestBatch{Values: map[string]string{"-4": "four"}}
	batch.Records = []tlp.TestRecord{{Key: "odd", Fields: []any{[]any{1.5, "b"}, -4}}, {}}
	verdicts, err := batch.Compact(copier{})
	want := map[int]any{0: 1.5, 1: "b", 2: "four", 3: false, 4: int64(tlp.FieldMissing)}
	if err != nil || !reflect.DeepEqual(verdicts[0].Edits, want) || verdicts[1].Edits[0] != tlp.Redacted {
		t.Errorf("%+v, %v", verdicts, err)
	}
}
