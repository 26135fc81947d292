package abi

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
)

func TestNewerFollowsTheRecord(t *testing.T) {
	b := &plugins.Batch{Topic: "t", Records: []plugins.Record{{Key: []byte("a"), Newer: 7}, {Key: []byte("b"), Newer: 1 << 31}}}
	in, err := AppendBatch(nil, b, Show{Newer: true})
	if err != nil || u16(in, 6) != 56 || u32(in, 20) != len(in) {
		t.Fatalf("% x, %v", in, err)
	}
	for i, want := range b.Records {
		r := in[u32(in, 12)+56*i:]
		if u32(r, 48) != int(want.Newer) || u32(r, 52) != 0 || in[u32(r, 16)] != want.Key[0] {
			t.Errorf("record %d is % x", i, r[:56])
		}
	}
}

func replacer() plugins.Manifest {
	return plugins.Manifest{
		Capabilities: []plugins.Capability{plugins.MayReplace, plugins.MayDropLatest},
		Needs:        plugins.Needs{ValuePrefix: 10, Headers: true},
	}
}

// replaced returns the verdict for one record after the calls for the arguments that are not nil.
func replaced(m plugins.Manifest, r plugins.Record, index uint32, value, headers []byte) (plugins.Verdict, error) {
	b := &plugins.Batch{Records: []plugins.Record{r}}
	p, verdicts := &Replacements{Records: b.Records}, make([]plugins.Verdict, 1)
	var err error
	if value != nil {
		err = p.SetValue(index, value)
	}
	if headers != nil && err == nil {
		err = p.SetHeaders(index, headers)
	}
	if err == nil {
		p.AddTo(verdicts)
		err = m.CheckVerdicts(b, verdicts)
	}
	return verdicts[0], err
}

func TestReplacementRules(t *testing.T) {
	const null, other = "\x01\x00n\x00\x00\x00\x00", "\x01\x00k\x01\x00\x00\x00v"
	type record = plugins.Record
	plain, headed := record{Value: []byte("0123456789")}, record{Headers: []plugins.Header{{Key: "n"}}}
	largest := bytes.Repeat([]byte("x"), 2*10+256)
	blind, powerless := replacer(), replacer()
	blind.Needs.Headers, powerless.Capabilities = false, nil
	for name, c := range map[string]struct {
		record         record
		value, headers []byte
		manifest       *plugins.Manifest
		index          uint32
		want           *plugins.Replacement
		err            string
	}{
		"the same content":  {record: plain, value: plain.Value, headers: []byte{}},
		"the same headers":  {record: headed, headers: []byte(null)},
		"an empty value":    {record: plain, value: []byte{}, want: &plugins.Replacement{Value: []byte{}}},
		"the largest value": {record: plain, value: largest, want: &plugins.Replacement{Value: largest}},
		"no headers":        {record: headed, headers: []byte{}, want: &plugins.Replacement{SetHeaders: true}},
		"a null header stays null": {record: headed, headers: []byte(null + other), want: &plugins.Replacement{
			SetHeaders: true, Headers: []plugins.Header{{Key: "n"}, {Key: "k", Value: []byte("v")}},
		}},
		"too large":          {record: plain, value: append(largest, 0), err: "twice their size"},
		"too large together": {record: plain, value: largest, headers: []byte(other), err: "twice their size"},
		"a tombstone":        {value: []byte{}, err: "null value"},
		"a truncated value":  {record: record{Value: []byte("0123456789a")}, value: plain.Value, err: "it saw 10"},
		"a truncated key": {
			record: record{Headers: []plugins.Header{{Key: strings.Repeat("k", 1<<16)}}}, headers: []byte{}, err: "in part",
		},
		"unseen headers":    {record: headed, headers: []byte{}, manifest: &blind, err: "read_headers"},
		"no capability":     {record: plain, value: []byte{}, manifest: &powerless, err: `capability "replace"`},
		"malformed headers": {record: plain, headers: []byte(other[:7]), err: "truncated"},
		"another record":    {record: plain, value: []byte{}, index: 1, err: "record 1 of a batch of 1"},
	} {
		m := replacer()
		if c.manifest != nil {
			m = *c.manifest
		}
		got, err := replaced(m, c.record, c.index, c.value, c.headers)
		if c.err != "" && (plugins.ClassOf(err) != plugins.Output || !strings.Contains(fmt.Sprint(err), c.err)) ||
			c.err == "" && (err != nil || !reflect.DeepEqual(got.Replace, c.want)) {
			t.Errorf("%s: %+v, %v", name, got.Replace, err)
		}
	}
}

func TestDropOverridesAReplacement(t *testing.T) {
	p, verdicts := &Replacements{Records: []plugins.Record{{Value: []byte("a")}}}, []plugins.Verdict{{Drop: true}}
	p.SetValue(0, []byte("b"))
	if p.AddTo(verdicts); verdicts[0].Replace != nil {
		t.Error("a record is both dropped and replaced")
	}
}

// FuzzReplacements checks that an accepted replacement is within the rules, and is what the policy
// would see in the next pass.
func FuzzReplacements(f *testing.F) {
	f.Add([]byte("old"), false, uint32(0), []byte("new"), []byte("\x01\x00k\x01\x00\x00\x00v"))
	f.Add([]byte("more than ten bytes"), true, uint32(1), []byte{}, []byte("\xff\xff"))
	f.Fuzz(func(t *testing.T, old []byte, tombstone bool, index uint32, value, headers []byte) {
		r := plugins.Record{Value: append([]byte{}, old...)}
		if value, headers = append([]byte{}, value...), append([]byte{}, headers...); tombstone {
			r.Value = nil
		}
		v, err := replaced(replacer(), r, index, value, headers)
		if err != nil {
			if plugins.ClassOf(err) != plugins.Output {
				t.Fatal(err)
			}
			return
		}
		after := r.With(v.Replace)
		if tombstone || after.Value == nil || !bytes.Equal(after.Value, value) ||
			len(old) > 10 && !bytes.Equal(old, value) || len(value)+len(headers) > 2*len(old)+256 {
			t.Fatalf("%+v became %+v", r, after)
		}
		in, err := AppendBatch(nil, &plugins.Batch{Records: []plugins.Record{after}}, Show{Headers: true})
		if err != nil || !bytes.Equal(in[u32(in, 96+32):][:u32(in, 96+36)], headers) {
			t.Fatalf("the headers % x became %+v, %v", headers, after.Headers, err)
		}
	})
}
