package control

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/strandline-io/strandline/tiers"
)

// partedState has segments with extreme values, of two topics.
func partedState() State {
	st := sampleState()
	st.Segments = append(st.Segments, tiers.RemoteSegment{
		ID: tiers.SegmentID{15: 1}, Partition: tiers.PartitionID{Topic: tiers.TopicID{7}, Index: math.MaxInt32},
		Gen:  math.MaxInt32,
		Base: math.MaxInt64 - 1, End: math.MaxInt64,
		Epochs: tiers.Lineage{{Epoch: math.MaxInt32, Start: math.MaxInt64 - 1}},
		State:  tiers.DeleteStarted, MaxTimestamp: math.MinInt64,
		Size: math.MaxInt64, MetaSize: math.MaxInt64, CRC32C: math.MaxUint32,
		Generation: math.MaxInt64, CopierEpoch: math.MaxInt32, Copier: math.MaxInt32,
		CreatedAt: time.UnixMilli(-1).UTC(),
	}, tiers.RemoteSegment{
		ID: tiers.SegmentID{15: 2}, Partition: tiers.PartitionID{Topic: tiers.TopicID{8}}, Gen: 1, End: 1,
		Epochs: tiers.Lineage{{}}, State: tiers.DeleteStarted, MaxTimestamp: -1, CreatedAt: time.UnixMilli(0).UTC(),
	})
	return st
}

func partedFile(tb testing.TB) []byte {
	tb.Helper()
	raw, err := encodeFile(partedState(), snapshotSizes{part: 150})
	if err != nil {
		tb.Fatal(err)
	}
	return raw
}

func TestGoldenSnapshotInParts(t *testing.T) {
	raw := partedFile(t)
	stored := golden(t, "snapshot-parts-v1", raw)
	for _, raw := range [][]byte{raw, stored} {
		if got, err := decodeSnapshot(raw); err != nil || !reflect.DeepEqual(got, partedState()) {
			t.Errorf("got %+v, %v", got, err)
		}
	}
	segments := func(b []byte) []byte { return b[bytes.LastIndex(b, kindPart[:]):] }
	if !bytes.Equal(segments(raw), segments(stored)) { // the other parts are compressed
		t.Errorf("the last part is %x, want %x", segments(raw), segments(stored))
	}
	for n := range raw {
		if _, err := decodeSnapshot(raw[:n]); err == nil {
			t.Fatalf("a file that was cut to %d bytes was accepted", n)
		}
	}
	if _, err := decodeSnapshot(append(raw, 0)); err == nil {
		t.Error("a file with an extra byte was accepted")
	}
}

// A field that is added to RemoteSegment must be added to the binary form too.
func TestSegmentRowsHoldEveryField(t *testing.T) {
	if n := reflect.TypeFor[tiers.RemoteSegment]().NumField(); n != 16 {
		t.Errorf("RemoteSegment has %d fields, and rowCodec stores 16", n)
	}
}

func TestSingleSnapshotLimitAndEstimate(t *testing.T) {
	st, segments := partedState().detachSegments()
	c, err := newCapture(st, segments, 1)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := c.single(math.MaxInt)
	if err != nil {
		t.Fatal(err)
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	defer dec.Close()
	plain, err := dec.DecodeAll(raw[envelopeHeader:], nil) // as the older releases do
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.single(len(plain)); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	if _, err := c.single(len(plain) - 1); !errors.Is(err, ErrUnreadable) {
		t.Errorf("above the limit: %v", err)
	}
	if len(plain) > 2*c.jsonSize {
		t.Errorf("the document has %d bytes, over twice the estimate of %d", len(plain), c.jsonSize)
	}
}

func TestOutlineDoesNotDecodeSegments(t *testing.T) {
	front, _, err := encodeState(sampleState())
	if err != nil {
		t.Fatal(err)
	}
	want := sampleState()
	want.Segments, want.Offsets = nil, nil
	got, err := decodeState(bytes.NewReader(append(front, "garbage"...)), outlineOnly)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	released, err := os.ReadFile("testdata/snapshot-v1")
	if err != nil {
		t.Fatal(err)
	}
	if got, _, err := decodeFirst(released, outlineOnly); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("release 0.1.0's snapshot: got %+v, %v", got, err)
	}
}

func FuzzSnapshotParts(f *testing.F) {
	st, segments := partedState().detachSegments()
	c, err := newCapture(st, segments, maxPart)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(c.segments[0], partedFile(f))
	f.Fuzz(func(t *testing.T, part, file []byte) {
		if st, err := decodeSnapshot(file); err == nil && st.Valid() != nil {
			t.Fatal("invalid snapshot")
		}
		for s, err := range decodeRows([][]byte{part}) {
			if err != nil {
				return
			}
			for again, err := range decodeRows([][]byte{new(rowCodec).append(nil, s)}) {
				if err != nil || !reflect.DeepEqual(again, s) {
					t.Fatalf("%+v became %+v, %v", s, again, err)
				}
			}
		}
	})
}

// Releases up to 0.2.0 wrote snapshots that exceed their own reader's limit.
func TestOversizedSnapshotOfAnOlderReleaseIsRead(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("decodes over 1 GiB of JSON; set STRANDLINE_SOAK")
	}
	st := sampleState()
	body, back, err := encodeState(st)
	if err != nil {
		t.Fatal(err)
	}
	padding, rows := bytes.Repeat([]byte{' '}, 1<<20), 0
	for body = slices.Grow(body, maxObject+2<<20); len(body) <= maxObject; rows++ {
		s := st.Segments[0]
		s.ID[14], s.ID[15] = byte(rows>>8), byte(rows)
		row, err := json.Marshal(segmentDocOf(s))
		if err != nil {
			t.Fatal(err)
		}
		body = append(append(append(append(body, '{'), padding...), row[1:]...), ',')
	}
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	raw, err := kindSnapshot.wrap(enc.EncodeAll(append(body[:len(body)-1], back...), nil), flagZstd)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeSnapshot(raw); err != nil || len(got.Segments) != rows || len(got.Offsets) != 1 {
		t.Errorf("%d of %d segments and %d offsets: %v", len(got.Segments), rows, len(got.Offsets), err)
	}
}
