//go:build !wasm

package tlp

// This file builds a policy's input for unit tests, which run on the author's machine. They do not
// read policy.json or apply a node's rules and limits; `strandline policy test` does.

import (
	"math"
	"math/bits"
	"unsafe"
)

// TestPass is the input of a retention policy in a unit test.
type TestPass struct {
	Header   Pass // its exported fields, such as Now
	Topic    string
	Segments []Segment
	Values   map[string]string // the data set
}

// Retain calls a policy, and returns its decision for each segment. A Header.ProtectedEnd of 0 stands
// for no protection.
func (t TestPass) Retain(policy Retainer) ([]Decision, error) {
	if err := policy.Valid(); err != nil {
		return nil, err
	}
	p := t.Header
	if p.ProtectedEnd == 0 {
		p.ProtectedEnd = math.MaxInt64
	}
	p.header, p.stride, p.count = uint16(unsafe.Sizeof(p)), uint16(unsafe.Sizeof(Segment{})), uint32(len(t.Segments))
	p.segments = uint32(p.header)
	p.topic, p.length = p.segments+p.count*uint32(p.stride), uint32(len(t.Topic))
	p.total = p.topic + p.length
	out := make([]Decision, p.count)
	testHost.Lock()
	defer testHost.Unlock()
	testHost.dataSet, testHost.values = nil, t.Values
	return out, policy.Retain(layOut(p, t.Segments, []byte(t.Topic)), out)
}

// TestBatch is the input of a compaction policy in a unit test.
type TestBatch struct {
	Header  Batch // its exported fields, such as Now; a ValuePrefix of 0 shows whole values
	Topic   string
	Records []TestRecord // at consecutive offsets
	DataSet []string     // the keys that InDataSet finds

	Values map[string]string // a data set with values
}

// TestRecord is a record of a TestBatch.
type TestRecord struct {
	Key, Value string
	Headers    []Header
	Timestamp  int64
	Attributes uint32 // such as Tombstone, NoKey or Superseded
	Newer      uint32

	// Fields has the content of each path in policy.json: a value that SetField takes, a []any of such values
	// for a path with [*], or FieldMissing or FieldOther.
	Fields []any
}

// TestEdit is an edit that sets no value.
type TestEdit string

// The edits of RedactField and RemoveField.
const (
	Redacted TestEdit = "redacted"
	Removed  TestEdit = "removed"
)

// TestVerdict is the decision for a TestRecord, and its content afterwards.
type TestVerdict struct {
	Dropped, Replaced bool
	Reason            uint16
	Value             string
	Headers           []Header

	// Edits has a TestEdit or the new value, in which an int is an int64, by field index. They do not change Value.
	Edits map[int]any
}

// Compact calls a policy, and returns its verdict for each record.
func (t TestBatch) Compact(policy Compactor) ([]TestVerdict, error) {
	if err := policy.Valid(); err != nil {
		return nil, err
	}
	verdicts := make([]TestVerdict, len(t.Records))
	for i, r := range t.Records {
		verdicts[i] = TestVerdict{Value: r.Value, Headers: r.Headers}
	}
	testHost.Lock()
	defer testHost.Unlock()
	testHost.verdicts, testHost.dataSet, testHost.values = verdicts, t.DataSet, t.Values
	out := &Verdicts{drop: make([]byte, len(verdicts)), reasons: make([]uint16, len(verdicts))}
	err := policy.Compact(t.build(), out)
	for i := range verdicts {
		v := &verdicts[i]
		v.Dropped, v.Reason = out.drop[i] != 0, out.reasons[i]
		v.Replaced = v.Replaced && !v.Dropped
	}
	return verdicts, err
}

func (t TestBatch) build() *Batch {
	type entry struct {
		Record
		recordTail
	}
	b, width := t.Header, 0
	for _, r := range t.Records {
		width = max(width, len(r.Fields))
	}
	if b.ValuePrefix == 0 {
		b.ValuePrefix = math.MaxUint32
	}
	b.header, b.stride, b.count = uint16(unsafe.Sizeof(b)), uint16(unsafe.Sizeof(entry{})), uint32(len(t.Records))
	b.stride += uint16(width) * uint16(fieldSize)
	b.records = uint32(b.header)
	b.blob = b.records + b.count*uint32(b.stride)
	var blob []byte
	put := func(s string) (at, length uint32) {
		blob = append(blob, s...)
		return b.blob + uint32(len(blob)-len(s)), uint32(len(s))
	}
	b.topic, b.length = put(t.Topic)
	var entries []byte
	for i, r := range t.Records {
		e := &entry{recordTail: recordTail{fields: uint16(width)}}
		e.OffsetDelta, e.Attributes, e.Timestamp, e.newer = uint32(i), r.Attributes, r.Timestamp, r.Newer
		e.key, e.keyLen = put(r.Key)
		e.value, e.ValueLen = put(r.Value)
		e.headers, e.headersLen = put(string(encodeHeaders(r.Headers)))
		if e.ValueLen > b.ValuePrefix {
			e.Attributes |= ValueCut
		}
		if !e.Has(NoKey) {
			e.KeyHash = xxHash64([]byte(r.Key))
		}
		entries = appendFields(append(entries, unsafe.Slice((*byte)(unsafe.Pointer(e)), unsafe.Sizeof(*e))...), r.Fields, put)
		entries = append(entries, make([]byte, (width-len(r.Fields))*int(fieldSize))...)
	}
	b.total = b.blob + uint32(len(blob))
	return layOut(b, entries, blob)
}

// appendFields appends the entries of fields, and gives their content to put.
func appendFields(entries []byte, fields []any, put func(string) (at, length uint32)) []byte {
	for _, field := range fields {
		var e fieldEntry
		refer := func(kind FieldKind, content string, length int) {
			at, _ := put(content)
			e = fieldEntry{kind, uint32(length), uint64(at)}
		}
		switch v := field.(type) {
		case FieldKind:
			e.Kind = v
		case nil:
			e.Kind = FieldNull
		case bool:
			e = fieldEntry{Kind: FieldBool, bits: map[bool]uint64{true: 1}[v]}
		case int:
			e = fieldEntry{Kind: FieldInt, bits: uint64(v)}
		case int64:
			e = fieldEntry{Kind: FieldInt, bits: uint64(v)}
		case uint64:
			e = fieldEntry{Kind: FieldInt + FieldKind(v>>63), bits: v}
		case float64:
			e = fieldEntry{Kind: FieldFloat, bits: math.Float64bits(v)}
		case string:
			refer(FieldString, v, len(v))
		case []byte:
			refer(FieldBytes, string(v), len(v))
		case []any:
			refer(FieldList, string(appendFields(nil, v, put)), len(v))
		default:
			panic("TestRecord.Fields has a value of an unsupported type")
		}
		entries = le.AppendUint64(le.AppendUint32(le.AppendUint32(entries, uint32(e.Kind)), e.length), e.bits)
	}
	return entries
}

// layOut copies a header, its items and their data to one aligned buffer.
func layOut[H, T any](header H, items []T, blob []byte) *H {
	var item T
	size := int(unsafe.Sizeof(header)) + len(items)*int(unsafe.Sizeof(item))
	at := unsafe.Pointer(unsafe.SliceData(make([]uint64, (size+len(blob))/8+1)))
	*(*H)(at) = header
	if len(items) > 0 {
		copy(unsafe.Slice((*T)(unsafe.Add(at, unsafe.Sizeof(header))), len(items)), items)
	}
	copy(unsafe.Slice((*byte)(at), size+len(blob))[size:], blob)
	return (*H)(at)
}

// xxHash64 uses the seed 0. The SDK has no dependencies.
func xxHash64(b []byte) uint64 {
	var p1, p2, p3, p4, p5 uint64 = 0x9e3779b185ebca87, 0xc2b2ae3d27d4eb4f, 0x165667b19e3779f9,
		0x85ebca77c2b2ae63, 0x27d4eb2f165667c5
	round := func(acc, input uint64) uint64 { return bits.RotateLeft64(acc+input*p2, 31) * p1 }
	h, length := p5, uint64(len(b))
	if len(b) >= 32 {
		lanes := [4]uint64{p1 + p2, p2, 0, -p1}
		for ; len(b) >= 32; b = b[32:] {
			for i := range lanes {
				lanes[i] = round(lanes[i], le.Uint64(b[8*i:]))
			}
		}
		h = 0
		for i, by := range []int{1, 7, 12, 18} {
			h += bits.RotateLeft64(lanes[i], by)
		}
		for _, lane := range lanes {
			h = (h^round(0, lane))*p1 + p4
		}
	}
	for h += length; len(b) >= 8; b = b[8:] {
		h = bits.RotateLeft64(h^round(0, le.Uint64(b)), 27)*p1 + p4
	}
	if len(b) >= 4 {
		h, b = bits.RotateLeft64(h^uint64(le.Uint32(b))*p1, 23)*p2+p3, b[4:]
	}
	for _, c := range b {
		h = bits.RotateLeft64(h^uint64(c)*p5, 11) * p1
	}
	h = (h ^ h>>33) * p2
	h = (h ^ h>>29) * p3
	return h ^ h>>32
}
