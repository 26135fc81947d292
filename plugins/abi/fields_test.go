package abi

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
)

func TestLayoutOfFields(t *testing.T) {
	text := plugins.Field{Kind: plugins.FieldString, Bytes: []byte("ab")}
	list := plugins.Field{Kind: plugins.FieldList, Elements: []plugins.Field{text}}
	b := &plugins.Batch{Records: []plugins.Record{{Fields: []plugins.Field{{Kind: plugins.FieldInt, Bits: 7}, list}}}}
	in, err := AppendBatch(nil, b, Show{Fields: 2})
	const want = "00000000 0200 0100" + "03000000 00000000 0700000000000000" + "08000000 01000000 b800000000000000" +
		"06000000 02000000 c800000000000000" + "6162"
	got := hex.EncodeToString(in[batchHeader+recordStride:])
	if err != nil || in[6] != 88 || got != strings.ReplaceAll(want, " ", "") {
		t.Errorf("%x, %v", in, err)
	}
}

func FuzzEditField(f *testing.F) {
	for _, op := range []uint32{0, 1, 2, 6, 8, opRedact, 256 + 7} {
		f.Add(uint32(0), uint32(0), op, []byte("\xff\x00\x00\x00\x00\x00\x00\x00"))
		f.Add(uint32(0), op%2, op, []byte{})
	}
	f.Add(uint32(0), uint32(0), uint32(plugins.FieldString), make([]byte, 300))
	f.Fuzz(func(t *testing.T, record, field, op uint32, content []byte) {
		p := Replacements{Records: []plugins.Record{{Value: []byte("v"), Fields: make([]plugins.Field, 1)}}}
		for range 2 {
			if err := p.EditField(record, field, op, content); err != nil {
				return
			}
		}
		verdicts := make([]plugins.Verdict, 1)
		p.AddTo(verdicts)
		edits := verdicts[0].Replace.Edits
		e, v := edits[0], edits[0].Value
		badValue := v.Kind == plugins.FieldMissing || v.Kind > plugins.FieldBytes ||
			v.Kind == plugins.FieldBool && v.Bits > 1 ||
			v.Kind == plugins.FieldString && string(v.Bytes) != strings.ToValidUTF8(string(v.Bytes), "")
		if p.Records[0].CheckGrowth(len(content)) != nil { // the content is not copied, and the codec rejects the edit
			badValue = v.Kind != plugins.FieldOther || len(v.Bytes) > 0
		}
		if len(edits) != 1 || e.Field != 0 || e.Action == plugins.EditSet && badValue {
			t.Errorf("accepted %+v", edits)
		}
	})
}
