package partition

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// dates makes a batch with a record of each timestamp.
func dates(tb testing.TB, codec batch.Codec, ts ...int64) []byte {
	tb.Helper()
	recs := make([]batch.Record, len(ts))
	for i := range ts {
		recs[i] = batch.Record{Offset: tiers.Offset(i), Timestamp: ts[i], Value: []byte("x")}
	}
	b, err := batch.Builder{ProducerID: -1, Codec: codec}.Build(recs)
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

// TestCompactedTopicsNeedKeys: a record without a key could never be compacted. The error
// identifies those records.
func TestCompactedTopicsNeedKeys(t *testing.T) {
	w := newWorld(t)
	o := w.open()
	defer w.close(o)
	some := func(codec batch.Codec) AppendRequest {
		b, err := batch.Builder{ProducerID: -1, Codec: codec}.Build([]batch.Record{{Key: []byte("k")}, {Offset: 1}, {Offset: 2, Key: []byte{}}, {Offset: 3}})
		if err != nil {
			t.Fatal(err)
		}
		return AppendRequest{Batch: b, AllowZstd: true}
	}
	if _, err := o.Append(t.Context(), some(batch.None)); err != nil {
		t.Fatalf("of a topic that is not compacted: %v", err)
	}
	w.config.Keyed = true
	for _, w.config.LogAppendTime = range []bool{false, true} {
		if err := o.Configure(t.Context(), w.config); err != nil {
			t.Fatal(err)
		}
		for codec := batch.None; codec <= batch.Zstd; codec++ {
			_, err := o.Append(t.Context(), some(codec))
			bad, ok := errors.AsType[*batch.RecordErrors](err)
			if tiers.KindOf(err) != tiers.InvalidRecord || !ok || len(bad.First) != 2 || bad.First[0].Index != 1 || bad.First[1].Index != 3 {
				t.Errorf("%s: %v", codec, err)
			}
		}
	}
	if _, err := o.Draft([]Record{{Value: []byte("x")}}); tiers.KindOf(err) != tiers.InvalidRecord {
		t.Errorf("a draft: %v", err)
	}
}

// TestTimestampsOfEachRecord: the header has only the first and the largest timestamp, but the
// limits apply to every record. The error identifies the violating records (KIP-467).
func TestTimestampsOfEachRecord(t *testing.T) {
	const now = 10_000_000
	w := newWorld(t)
	w.now = func() time.Time { return time.UnixMilli(now) }
	w.config.TimestampBefore, w.config.TimestampAfter = time.Minute, time.Second
	o := w.open()
	defer w.close(o)
	for _, c := range []struct {
		name string
		ts   []int64
		bad  []int32
	}{
		{"within", []int64{now, now - 60_000, now + 1000, -1}, nil},
		{"one in the middle is old", []int64{now, now - 60_001, now}, []int32{1}},
		{"the first is old", []int64{now - 60_001, now}, []int32{0}},
		{"old and new", []int64{now, now + 1001, now, 5}, []int32{1, 3}},
	} {
		for codec := batch.None; codec <= batch.Zstd; codec++ {
			_, err := o.Append(t.Context(), AppendRequest{Batch: dates(t, codec, c.ts...), AllowZstd: true})
			var got []int32
			if bad, ok := errors.AsType[*batch.RecordErrors](err); ok {
				for _, r := range bad.First {
					got = append(got, r.Index)
				}
			}
			if !slices.Equal(got, c.bad) || (err == nil) != (c.bad == nil) || err != nil && tiers.KindOf(err) != tiers.InvalidTimestamp {
				t.Errorf("%s, %s: records %v, %v, want records %v", c.name, codec, got, err, c.bad)
			}
		}
	}
	_, err := o.Append(t.Context(), AppendRequest{Batch: build(batch.Builder{ProducerID: -1, LogAppendTime: true}, now, "a")})
	wantKind(t, err, tiers.InvalidTimestamp)
}

// TestTheHeaderDoesNotLie: lookups by time rely on the max timestamp in the header.
func TestTheHeaderDoesNotLie(t *testing.T) {
	const now = 10_000_000
	w := newWorld(t)
	w.now = func() time.Time { return time.UnixMilli(now) }
	w.config.TimestampAfter = time.Second
	o := w.open()
	defer w.close(o)
	for i, claimed := range []int64{now + 5000, -1, 5} {
		newest := now + int64(i)
		b := dates(t, batch.None, newest, 5)
		binary.BigEndian.PutUint64(b[35:], uint64(claimed))
		binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
		res, err := o.Append(t.Context(), AppendRequest{Batch: b})
		if err != nil {
			t.Fatal(err)
		}
		for _, query := range []int64{newest, MaxTimestamp} {
			if at, err := o.ListOffset(t.Context(), query, ReadUncommitted, tiers.NoEpoch); err != nil || at.Offset != res.Base || at.Timestamp != newest {
				t.Errorf("header %d, lookup of %d: %+v, %v", claimed, query, at, err)
			}
		}
	}
}

// TestFewProducersAreDecompressedAtOnce: an append that times out while waiting for a decoder
// reports that nothing was written. An uncompressed batch never waits.
func TestFewProducersAreDecompressedAtOnce(t *testing.T) {
	w := newWorld(t)
	w.now = func() time.Time { return time.UnixMilli(1000) }
	w.config.TimestampBefore = time.Minute
	o := w.open()
	defer w.close(o)
	gone, cancel := context.WithCancel(t.Context())
	for range max(2, runtime.GOMAXPROCS(0)) { // all decoders that there are
		_, done, err := w.disk.Inspector(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer done()
	}
	cancel()
	_, err := o.Append(gone, AppendRequest{Batch: dates(t, batch.Gzip, 1000)})
	wantKind(t, err, tiers.TimedOut)
	if !strings.Contains(err.Error(), "other batches") {
		t.Error(err)
	}
	if _, err := o.Append(t.Context(), AppendRequest{Batch: dates(t, batch.None, 1000)}); err != nil {
		t.Error(err)
	}
	if end := o.View().LogEnd; end != 1 {
		t.Errorf("the log ends at %d", end)
	}
}
