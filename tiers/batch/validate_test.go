package batch

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func compressed(tb testing.TB, c Codec, n int32, plain []byte) []byte {
	tb.Helper()
	payload, err := compress(nil, c, plain)
	if err != nil {
		tb.Fatal(err)
	}
	return packed(c, n, payload)
}

// validated returns the result of Validate, which must be a well-formed batch.
func validated(tb testing.TB, d *Decoder, b []byte, v Validation) []byte {
	tb.Helper()
	out, err := d.Validate(bytes.Clone(b), v)
	if err == nil {
		_, err = Check(out, Limits{})
	}
	if err != nil {
		tb.Fatalf("%s with %+v: %v", header(b).Codec(), v, err)
	}
	return out
}

func TestValidateCorrectsMaxTimestamp(t *testing.T) {
	d := NewDecoder(0)
	for _, c := range codecs() {
		want := build(t, Builder{Codec: c}, []Record{{Timestamp: 20}, {Offset: 1, Timestamp: 30}, {Offset: 2, Timestamp: 10}})
		for _, claimed := range []int64{-1, 10, 30, 1 << 60} {
			b := bytes.Clone(want)
			put64(atMaxTimestamp, claimed)(b)
			sign(b)
			if got := validated(t, d, b, Validation{Rules: Rules{Newest: 30}}); !bytes.Equal(got, want) {
				t.Errorf("%s, header %d: got %+v", c, claimed, header(got))
			}
			if _, err := d.Validate(b, Validation{Rules: Rules{Newest: 29}}); tiers.KindOf(err) != tiers.InvalidTimestamp {
				t.Errorf("%s: header %d hides a future record: %v", c, claimed, err)
			}
			var got []int64
			err := d.Timestamps(b, func(o tiers.Offset, ts int64) bool { got = append(got, int64(o), ts); return true })
			if err != nil || !slices.Equal(got, []int64{0, 20, 1, 30, 2, 10}) {
				t.Errorf("%s: offsets and timestamps %v, %v", c, got, err)
			}
		}
	}
}

func TestValidateRecompresses(t *testing.T) {
	d, want := NewDecoder(0), sample(200)
	want[7].Value = bytes.Repeat([]byte("spans windows"), streamWindow/8)
	for _, from := range codecs() {
		b := build(t, Builder{Codec: from, ProducerID: 7, ProducerEpoch: 2, BaseSequence: 9}, want)
		levels := []int{0}
		if from == None {
			levels = []int{1, 4, 0}
		}
		for _, to := range codecs() {
			for _, level := range levels {
				v := Validation{Compression: Compression{true, to, level, 2 * level, level}}
				out := validated(t, d, b, v)
				h := header(b)
				h.Length, h.CRC, h.Attributes = header(out).Length, header(out).CRC, int16(to)
				if err := same(records(t, d, out), want); err != nil || header(out) != h {
					t.Fatalf("%s to %s: %+v, %v", from, to, header(out), err)
				}
				if !bytes.Equal(validated(t, d, out, v), out) {
					t.Errorf("a batch that is already %s was changed", to)
				}
				v.MaxBytes = int64(len(out)) - 1
				if _, err := d.Validate(b, v); from != to && tiers.KindOf(err) != tiers.MessageTooLarge {
					t.Errorf("%s to %s above max.message.bytes: %v", from, to, err)
				}
			}
		}
	}
}

func TestValidateRenumbersOffsetDeltas(t *testing.T) {
	d, one := NewDecoder(0), rec([]byte{0}, zig(0), zig(0), zig(-1), zig(1), []byte("v"), zig(0))
	for _, c := range codecs() {
		got := records(t, d, validated(t, d, compressed(t, c, 200, bytes.Repeat(one, 200)), Validation{}))
		if len(got) != 200 || got[199].Offset != 199 || string(got[199].Value) != "v" {
			t.Errorf("%s: %+v", c, got)
		}
	}
}

func TestValidateRejectsBrokenCompression(t *testing.T) {
	d := NewDecoder(0)
	for _, c := range codecs() {
		good := validated(t, d, build(t, Builder{}, sample(20)), Validation{Compression: Compression{Forced: true, Codec: c}})
		payload := append(bytes.Clone(good[HeaderSize:]), "trailing bytes"...)
		for n := range payload {
			_, err := d.Validate(packed(c, 20, payload[:n]), Validation{})
			if whole := n == len(good)-HeaderSize; whole != (err == nil) || !whole && tiers.KindOf(err) != tiers.InvalidRecord {
				t.Errorf("%s, %d bytes instead of %d: %v", c, n, len(good)-HeaderSize, err)
			}
		}
	}
}

func TestValidateStreamsUpToTheLimit(t *testing.T) {
	plain := build(t, Builder{}, []Record{{Value: make([]byte, 32<<20)}})
	size := int64(len(plain) - HeaderSize)
	for _, c := range codecs()[1:] {
		b := validated(t, NewDecoder(0), plain, Validation{Compression: Compression{Forced: true, Codec: c}})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		validated(t, NewDecoder(0), b, Validation{MaxDecompressed: size})
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > 8<<20 {
			t.Errorf("%s: %d bytes allocated", c, n)
		}
		if _, err := NewDecoder(0).Validate(b, Validation{MaxDecompressed: size - 1}); tiers.KindOf(err) != tiers.MessageTooLarge {
			t.Errorf("%s above the limit: %v", c, err)
		}
	}
}

// FuzzValidate compares the streaming parser with the buffering one.
func FuzzValidate(f *testing.F) {
	for _, c := range codecs() {
		f.Add(build(f, Builder{Codec: c}, sample(5))[HeaderSize:], uint8(4), uint8(c), uint8(c+1))
	}
	d := NewDecoder(2 << 20)
	f.Fuzz(func(t *testing.T, payload []byte, last, from, to uint8) {
		b := packed(Codec(from%5), int32(last)+1, payload)
		out, err := d.Validate(b, Validation{MaxDecompressed: 1 << 20, Compression: Compression{Forced: true, Codec: Codec(to % 5)}})
		readable := d.CheckRecords(b, Rules{}) == nil
		if err != nil {
			if readable && header(b).Codec() == None {
				t.Fatalf("a valid batch was rejected: %v", err)
			}
			return
		}
		got, newest := records(t, d, out), int64(-1)
		for _, r := range got {
			newest = max(newest, r.Timestamp)
		}
		if h, err := Check(out, Limits{}); err != nil || h.MaxTimestamp != newest {
			t.Fatalf("%+v, %v; the newest record has %d", h, err, newest)
		}
		if readable {
			if err := same(got, records(t, NewDecoder(0), b)); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// BenchmarkValidate reports uncompressed bytes per second for 256 KiB batches of JSON-like records.
func BenchmarkValidate(b *testing.B) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, size := range []int{100, 1024} {
		recs := make([]Record, 256<<10/size)
		for i := range recs {
			var value []byte
			for len(value) < size {
				value = fmt.Appendf(value, `{"user":%d,"event":"click"},`, random.IntN(1e6))
			}
			recs[i] = Record{Offset: tiers.Offset(i), Value: value[:size]}
		}
		run := func(from, to Codec) {
			b.Run(fmt.Sprintf("record=%d/produced=%s/stored=%s", size, from, to), func(b *testing.B) {
				d, data := NewDecoder(0), build(b, Builder{Codec: from}, recs)
				b.SetBytes(int64(size * len(recs)))
				for b.Loop() {
					if _, err := d.Validate(data, Validation{Compression: Compression{Forced: true, Codec: to}}); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
		for _, c := range codecs() {
			if run(c, c); c != None {
				run(None, c)
			}
		}
	}
}
