package batch

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestCheckRecords(t *testing.T) {
	zero := []byte{0}
	d := NewDecoder(1 << 20)
	keyed := []Record{{Offset: 7, Key: []byte{}}, {Offset: 8, Key: []byte("k")}}
	hole := []Record{{Offset: 7, Key: []byte("a")}, {Offset: 9, Key: []byte("b")}}
	for _, c := range []struct {
		name    string
		b       []byte
		compact bool
		want    tiers.Kind
	}{
		{"keys, one of them empty", build(t, Builder{}, keyed), true, tiers.Other},
		{"no key", build(t, Builder{}, sample(2)), false, tiers.Other},
		{"no key, compacted", build(t, Builder{}, sample(2)), true, tiers.InvalidRecord},
		{"hole", build(t, Builder{}, hole), true, tiers.InvalidRecord},
		{"starts late", packed(None, 2, rec(zero, zig(0), zig(1), zig(-1), zig(-1), zig(0))), false, tiers.InvalidRecord},
		{"torn", build(t, Builder{}, keyed)[:70], true, tiers.CorruptMessage},
		{"no header", nil, true, tiers.CorruptMessage},
		{"unknown codec", packed(6, 1, nil), true, tiers.UnsupportedCompression},
		{"too large", build(t, Builder{Codec: Gzip}, []Record{{Value: make([]byte, 2<<20)}}), false, tiers.MessageTooLarge},
		{"empty batch", emptied(t), false, tiers.Other},
	} {
		err := d.CheckRecords(c.b, Rules{Keys: c.compact})
		if tiers.KindOf(err) != c.want || c.want == tiers.Other && err != nil {
			t.Errorf("%s: %v, want %s", c.name, err, c.want)
		}
	}
}

// TestCheckRecordsNamesEachOne (KIP-467), by its place in the batch, wherever the batch
// begins.
func TestCheckRecordsNamesEachOne(t *testing.T) {
	at := func(ts int64, key string) Record { return Record{Timestamp: ts, Key: []byte(key)} }
	recs := []Record{at(50, "a"), at(9, "b"), {Timestamp: 60}, at(-1, "no time"), at(10, ""), at(99, "z"), at(100, "y"), {Timestamp: 5}}
	for i := range recs {
		recs[i].Offset = tiers.Offset(7 + i)
	}
	const before, after, key = "before.max.ms", "after.max.ms", "requires a key"
	for _, c := range []struct {
		rules Rules
		kind  tiers.Kind
		want  string
	}{
		{Rules{}, tiers.Other, ""},
		{Rules{Oldest: 10}, tiers.InvalidTimestamp, "1 " + before + ", 7 " + before},
		{Rules{Newest: 99}, tiers.InvalidTimestamp, "6 " + after},
		{Rules{Oldest: 10, Newest: 99}, tiers.InvalidTimestamp, "1 " + before + ", 6 " + after + ", 7 " + before},
		{Rules{Keys: true}, tiers.InvalidRecord, "2 " + key + ", 7 " + key},
		{Rules{Keys: true, Newest: 99}, tiers.InvalidTimestamp, "2 " + key + ", 6 " + after + ", 7 " + key},
	} {
		for _, codec := range codecs() {
			err := NewDecoder(0).CheckRecords(build(t, Builder{Codec: codec}, recs), c.rules)
			var got []string
			if bad, ok := errors.AsType[*RecordErrors](err); ok {
				for _, r := range bad.First {
					for _, why := range []string{before, after, key} {
						if strings.Contains(r.Reason, why) {
							got = append(got, fmt.Sprint(r.Index, " ", why))
						}
					}
				}
			}
			if text := strings.Join(got, ", "); tiers.KindOf(err) != c.kind || text != c.want || (err == nil) != (c.want == "") {
				t.Errorf("%+v, %s: %v: %q, want %q of kind %v", c.rules, codec, err, text, c.want, c.kind)
			}
		}
	}
}

// TestCheckRecordsNamesNotTooMany: otherwise a batch of tiny records would get a response many
// times its size.
func TestCheckRecordsNamesNotTooMany(t *testing.T) {
	recs := make([]Record, 5000)
	for i := range recs {
		recs[i].Offset = tiers.Offset(i)
	}
	err := NewDecoder(0).CheckRecords(build(t, Builder{Codec: Zstd}, recs), Rules{Keys: true})
	bad, ok := errors.AsType[*RecordErrors](err)
	if !ok || len(bad.First) != maxRecordErrors || bad.All != len(recs) || !strings.Contains(err.Error(), "in total: 5000") {
		t.Errorf("%v", err)
	}
}
