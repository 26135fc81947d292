package abi

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"flag"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

var update = flag.Bool("update", false, "regenerate the vectors")

// vector is one example in vectors/: a pass or batch with its encoding, and an encoded output with
// its meaning.
type vector struct {
	Name   string
	Pass   *plugins.Pass  `json:",omitempty"`
	Batch  *plugins.Batch `json:",omitempty"`
	Show   Show           `json:",omitzero"`
	Input  string         // hexadecimal
	Output string         // hexadecimal

	Decisions []plugins.Decision `json:",omitempty"`
	Verdicts  []plugins.Verdict  `json:",omitempty"`
}

func (v *vector) encode() ([]byte, error) {
	if v.Pass != nil {
		return AppendPass(nil, v.Pass)
	}
	return AppendBatch(nil, v.Batch, v.Show)
}

// TestVectors checks that input and output match, byte for byte, what existing policies expect.
func TestVectors(t *testing.T) {
	for _, name := range []string{"retention", "compaction"} {
		file := filepath.Join("vectors", name+".json")
		raw, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var vs []vector
		if err := json.Unmarshal(raw, &vs); err != nil {
			t.Fatal(err)
		}
		if len(vs) < 3 {
			t.Fatalf("%s: %d vectors", file, len(vs))
		}
		for i := range vs {
			testVector(t, &vs[i])
		}
		if *update {
			out, _ := json.MarshalIndent(vs, "", " ")
			if err := os.WriteFile(file, append(out, '\n'), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func testVector(t *testing.T, v *vector) {
	t.Helper()
	in, err := v.encode()
	if err != nil {
		t.Fatalf("%s: %v", v.Name, err)
	}
	if got := hex.EncodeToString(in); *update {
		v.Input = got
	} else if got != v.Input {
		t.Errorf("%s: input\n%s, want\n%s", v.Name, got, v.Input)
	}
	out, err := hex.DecodeString(v.Output)
	if err != nil {
		t.Fatal(err)
	}
	if v.Pass != nil {
		ds, _, err := ReadDecisions(out, len(v.Pass.Segments))
		if err != nil || !reflect.DeepEqual(ds, append([]plugins.Decision{}, v.Decisions...)) {
			t.Errorf("%s: %+v, %v", v.Name, ds, err)
		}
		return
	}
	vs, err := ReadVerdicts(out, len(v.Batch.Records), v.Batch.Flags&plugins.BatchExplain != 0)
	if err != nil || !reflect.DeepEqual(vs, append([]plugins.Verdict{}, v.Verdicts...)) {
		t.Errorf("%s: %+v, %v", v.Name, vs, err)
	}
}

func offsets() *rapid.Generator[tiers.Offset] {
	return rapid.Custom(func(t *rapid.T) tiers.Offset { return tiers.Offset(rapid.Int64().Draw(t, "offset")) })
}

func drawPass(t *rapid.T) *plugins.Pass {
	i64, i32, u32 := rapid.Int64(), rapid.Int32(), rapid.Uint32()
	p := &plugins.Pass{
		Topic: rapid.StringN(0, 20, 40).Draw(t, "topic"), Partition: i32.Draw(t, "partition"), LeaderEpoch: tiers.LeaderEpoch(i32.Draw(t, "epoch")),
		Flags: plugins.PassFlags(u32.Draw(t, "flags")), Now: i64.Draw(t, "now"), LogStart: offsets().Draw(t, "start"),
		LocalLogStart: offsets().Draw(t, "local"), HighWatermark: offsets().Draw(t, "hw"), LastStable: offsets().Draw(t, "stable"),
		RemoteEnd: offsets().Draw(t, "remote"), Protected: offsets().Draw(t, "protected"), TotalBytes: i64.Draw(t, "total"),
		LocalBytes: i64.Draw(t, "bytes"), RetentionMs: i64.Draw(t, "ms"), RetentionBytes: i64.Draw(t, "limit"),
	}
	next := tiers.Offset(rapid.Int64Range(0, 1<<40).Draw(t, "base"))
	for range rapid.IntRange(0, 5).Draw(t, "segments") {
		s := plugins.Segment{
			Base: next, End: next + tiers.Offset(rapid.Int64Range(0, 1<<40).Draw(t, "records")), Size: i64.Draw(t, "size"),
			MaxTimestamp: i64.Draw(t, "max"), FirstTimestamp: i64.Draw(t, "first"), FirstEpoch: tiers.LeaderEpoch(i32.Draw(t, "e")),
			LastEpoch: tiers.LeaderEpoch(i32.Draw(t, "f")), Flags: plugins.SegmentFlags(u32.Draw(t, "sf")),
			Tier: plugins.Tier(rapid.Uint16().Draw(t, "tier")), Records: u32.Draw(t, "n"),
		}
		next = s.End
		p.Segments = append(p.Segments, s)
	}
	return p
}

// TestPolicyReadsThePass checks that a reader written from the format's page finds every field.
func TestPolicyReadsThePass(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPass(t)
		in, err := AppendPass([]byte("before"), p)
		if err != nil || len(in) != 6+PassSize(p) {
			t.Fatalf("%d bytes, %v", len(in), err)
		}
		if got, err := guestPass(in[6:]); err != nil || !reflect.DeepEqual(got, p) {
			t.Fatalf("%+v, %v, want %+v", got, err, p)
		}
	})
}

func drawRecord(t *rapid.T, base tiers.Offset) plugins.Record {
	blob := rapid.SliceOfN(rapid.Byte(), 0, 12)
	r := plugins.Record{
		Offset: base + tiers.Offset(rapid.Uint32().Draw(t, "delta")), Timestamp: rapid.Int64().Draw(t, "time"),
		Superseded: rapid.Bool().Draw(t, "superseded"), InTxn: rapid.Bool().Draw(t, "txn"),
	}
	if rapid.Bool().Draw(t, "has key") {
		r.Key = append([]byte{}, blob.Draw(t, "key")...)
	}
	if rapid.Bool().Draw(t, "has value") {
		r.Value = append([]byte{}, blob.Draw(t, "value")...)
	}
	for range rapid.IntRange(0, 2).Draw(t, "headers") {
		r.Headers = append(r.Headers, plugins.Header{Key: rapid.StringN(0, 5, 9).Draw(t, "hk"), Value: blob.Draw(t, "hv")})
	}
	return r
}

// TestPolicyReadsTheBatch does the same for records, and checks that only the selected parts of
// values and headers are visible.
func TestPolicyReadsTheBatch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := &plugins.Batch{
			Topic: rapid.StringN(0, 20, 40).Draw(t, "topic"), Partition: rapid.Int32().Draw(t, "partition"),
			Flags: plugins.BatchFlags(rapid.Uint32().Draw(t, "flags")), Now: rapid.Int64().Draw(t, "now"),
			BaseOffset: tiers.Offset(rapid.Int64Range(0, 1<<60).Draw(t, "base")), CleanBefore: offsets().Draw(t, "clean"),
			TombstoneHorizon: rapid.Int64().Draw(t, "horizon"), LogStart: offsets().Draw(t, "start"),
			Seed: rapid.Uint64().Draw(t, "seed"), Seq: rapid.Uint32().Draw(t, "seq"),
		}
		for range rapid.IntRange(0, 4).Draw(t, "records") {
			b.Records = append(b.Records, drawRecord(t, b.BaseOffset))
		}
		show := Show{ValuePrefix: rapid.Uint32Range(0, 14).Draw(t, "prefix"), Headers: rapid.Bool().Draw(t, "headers")}
		in, err := AppendBatch(nil, b, show)
		if err != nil || len(in) != BatchSize(b, show) {
			t.Fatalf("%d bytes, %v", len(in), err)
		}
		got, _, err := guestBatch(in)
		for i := range b.Records { // what it may know
			r := &b.Records[i]
			if r.Value != nil {
				r.Value = r.Value[:min(len(r.Value), int(show.ValuePrefix))]
			}
			if !show.Headers {
				r.Headers = nil
			}
		}
		if err != nil || !reflect.DeepEqual(got, b) {
			t.Fatalf("%+v, %v, want %+v", got, err, b)
		}
	})
}

// TestFactsOverOldOnes encodes into a buffer that holds earlier input.
func TestFactsOverOldOnes(t *testing.T) {
	p := &plugins.Pass{Topic: "orders", Segments: []plugins.Segment{{End: 5, Tier: plugins.Remote, Records: 5}, {Base: 5, End: 9}}}
	want, err := AppendPass(nil, p)
	if err != nil {
		t.Fatal(err)
	}
	got, err := AppendPass(bytes.Repeat([]byte{0xff}, len(want))[:0], p)
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("%x, %v, want %x", got, err, want)
	}
}

func TestUnencodableInput(t *testing.T) {
	hole := &plugins.Pass{Segments: []plugins.Segment{{Base: 0, End: 5}, {Base: 6, End: 9}}}
	if _, err := AppendPass(nil, hole); err == nil {
		t.Error("a pass with a hole was written")
	}
	for _, at := range []tiers.Offset{99, 100 + math.MaxUint32 + 1} {
		b := &plugins.Batch{BaseOffset: 100, Records: []plugins.Record{{Offset: at}}}
		if _, err := AppendBatch(nil, b, Show{}); err == nil {
			t.Errorf("offset %d of a batch at 100 was written", at)
		}
	}
}

// TestInvalidOutput checks that the size and every header byte are validated.
func TestInvalidOutput(t *testing.T) {
	ds := append([]byte("TLD1\x01\x00\x00\x00"), make([]byte, 16)...)
	vs := append([]byte("TLV1\x01\x00\x00\x00"), make([]byte, 9)...)
	if _, _, err := ReadDecisions(ds, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadVerdicts(vs, 1, false); err != nil {
		t.Fatal(err)
	}
	for i := range outHeader + 1 {
		bad := append([]byte{}, ds...)
		bad[i] ^= 2
		if _, _, err := ReadDecisions(bad, 1); i < outHeader && plugins.ClassOf(err) != plugins.Output {
			t.Errorf("decisions, byte %d: %v", i, err)
		}
		bad = append([]byte{}, vs...)
		bad[i] ^= 2
		if _, err := ReadVerdicts(bad, 1, false); plugins.ClassOf(err) != plugins.Output {
			t.Errorf("verdicts, byte %d: %v", i, err)
		}
	}
	if _, _, err := ReadDecisions(ds[:len(ds)-1], 1); err == nil {
		t.Error("an output that is too short was read")
	}
	if _, err := ReadVerdicts(vs, 1, true); err == nil {
		t.Error("an output without its reasons was read")
	}
}

func FuzzOutput(f *testing.F) {
	f.Add([]byte("TLD1\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x03\x00\x01\x00\x00\x00\x00\x00"), 1, true)
	f.Add([]byte("TLV1\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00"), 2, false)
	f.Fuzz(func(t *testing.T, out []byte, n int, explain bool) {
		if n < 0 || n > 1<<16 {
			return
		}
		if ds, used, err := ReadDecisions(out, n); err == nil && (len(ds) != n || used > n || slices.ContainsFunc(ds[used:], func(d plugins.Decision) bool { return d != plugins.Decision{} })) || err != nil && plugins.ClassOf(err) != plugins.Output {
			t.Errorf("%d decisions, %v", len(ds), err)
		}
		if vs, err := ReadVerdicts(out, n, explain); err == nil && len(vs) != n || err != nil && plugins.ClassOf(err) != plugins.Output {
			t.Errorf("%d verdicts, %v", len(vs), err)
		}
	})
}
