package partition

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// The log of dated: segments of about 2 MiB, batches of 16 KiB, a record per
// second.
const (
	datedSegments = 6
	datedBatches  = 128 // of a segment
	datedRecords  = 16  // of a batch
)

// dated is a partition whose records are in the bucket but for the last segment.
// Record o has the timestamp 1000*o.
func dated(tb testing.TB) (*world, *driven) {
	tb.Helper()
	return datedBy(tb, func(o int64) int64 { return 1000 * o })
}

// datedBy is dated with other timestamps.
func datedBy(tb testing.TB, timestamp func(o int64) int64) (*world, *driven) {
	tb.Helper()
	w := newWorld(tb)
	w.config.Local.SegmentBytes, w.config.Local.IndexInterval = 64<<20, 4096
	d := w.drive()
	at := int64(0)
	for range datedSegments {
		for range datedBatches {
			recs := make([]batch.Record, datedRecords)
			for i := range recs {
				recs[i] = batch.Record{Offset: tiers.Offset(i), Timestamp: timestamp(at), Value: []byte(strings.Repeat(fmt.Sprint(at%10), 1000))}
				at++
			}
			b, err := batch.Builder{ProducerID: -1}.Build(recs)
			if err != nil {
				tb.Fatal(err)
			}
			d.must(b)
		}
		d.roll()
		d.runAll()
	}
	d.dropLocal((datedSegments - 1) * datedBatches * datedRecords)
	return w, d
}

// fresh gives the owner an empty cache.
func (w *world) fresh(d *driven) {
	w.cache.Close()
	w.cache = remote.NewCache(w.bucket, remote.CacheOptions{})
	d.deps.Cache, d.reader.Cache = w.cache, w.cache
}

// TestLookUpsByTimeAreSmall: with an empty cache, a lookup by time reads one metadata object and
// one or two chunks, regardless of its result and the number of earlier segments.
func TestLookUpsByTimeAreSmall(t *testing.T) {
	w, d := dated(t)
	remoteRecords := int64((datedSegments - 1) * datedBatches * datedRecords)
	rng := rand.New(rand.NewPCG(1, 1))
	for range 40 {
		w.fresh(d)
		before := len(w.bucket.Calls(memory.OpRead, ""))
		want := rng.Int64N(remoteRecords)
		at, err := d.ListOffset(t.Context(), 1000*want-rng.Int64N(1000), ReadUncommitted, tiers.NoEpoch)
		if err != nil || at.Offset != tiers.Offset(want) || at.Timestamp != 1000*want {
			t.Fatalf("%+v, %v, want %d", at, err, want)
		}
		w.cache.Close() // waits for any downloads in flight
		metas, bytes := 0, int64(0)
		for _, c := range w.bucket.Calls(memory.OpRead, "")[before:] {
			if strings.HasSuffix(c.Key, ".meta") {
				metas++
				continue
			}
			bytes += c.Len
		}
		if metas != 1 || bytes > 2*remote.ChunkSize {
			t.Fatalf("record %d: %d metadata objects and %d bytes of records were read", want, metas, bytes)
		}
	}
	w.fresh(d)
	before := len(w.bucket.Calls(memory.OpRead, ""))
	if at, err := d.ListOffset(t.Context(), 1000*(remoteRecords+5), ReadUncommitted, tiers.NoEpoch); err != nil || at.Offset != tiers.Offset(remoteRecords+5) {
		t.Fatal(at, err)
	}
	if n := len(w.bucket.Calls(memory.OpRead, "")) - before; n != 0 {
		t.Errorf("a time that is on disk cost %d requests", n)
	}
	d.end()
}

// recordsRead is how many bytes of records were read from the bucket since the given
// number of requests.
func (w *world) recordsRead(since int) (bytes int64) {
	w.cache.Close() // waits for downloads in flight
	for _, c := range w.bucket.Calls(memory.OpRead, ".log")[since:] {
		bytes += c.Len
	}
	return bytes
}

// TestLookUpsBehindATrimmedFuture: the newest record of a segment was dated in the
// future, and was trimmed for that. What is left of the segment is passed over, and
// not read for each time that is not in it.
func TestLookUpsBehindATrimmedFuture(t *testing.T) {
	const records = datedBatches * datedRecords // of a segment
	w, d := datedBy(t, func(o int64) int64 {
		if o == 40 {
			return 1 << 40
		}
		return 1000 * o
	})
	d.trim(100)
	for name, c := range map[string]struct{ query, offset, timestamp, chunks int64 }{
		"in the segment that was trimmed": {1000 * 1500, 1500, 1000 * 1500, 3},
		"in a later one":                  {1000*3*records + 1, 3*records + 1, 1000 * (3*records + 1), 4},
		"the newest of all":               {MaxTimestamp, datedSegments*records - 1, 1000 * (datedSegments*records - 1), 1},
		"later than all":                  {1 << 39, -1, -1, 2},
	} {
		w.fresh(d)
		before := len(w.bucket.Calls(memory.OpRead, ".log"))
		at, err := d.ListOffset(t.Context(), c.query, ReadUncommitted, tiers.NoEpoch)
		if err != nil || at.Offset != tiers.Offset(c.offset) || at.Timestamp != c.timestamp {
			t.Errorf("%s: %+v, %v", name, at, err)
		}
		if bytes := w.recordsRead(before); bytes > c.chunks*remote.ChunkSize {
			t.Errorf("%s: %d bytes of records were read", name, bytes)
		}
	}
	d.end()
}

// TestNewestOfATrimmedSegment is found without a walk through the segment, whether the
// newest record is left or gone.
func TestNewestOfATrimmedSegment(t *testing.T) {
	const records = datedBatches * datedRecords // of a segment
	for name, future := range map[string]int64{"it is left": 1900, "it is gone": 40} {
		w, d := datedBy(t, func(o int64) int64 {
			switch {
			case o == future:
				return 1 << 40
			case o < records:
				return 1<<39 + o
			}
			return 1000 * o
		})
		d.trim(100)
		w.fresh(d)
		before := len(w.bucket.Calls(memory.OpRead, ".log"))
		want := OffsetAt{Offset: 1900, Timestamp: 1 << 40, Epoch: 1}
		if future == 40 {
			want = OffsetAt{Offset: records - 1, Timestamp: 1<<39 + records - 1, Epoch: 1}
		}
		at, err := d.ListOffset(t.Context(), MaxTimestamp, ReadUncommitted, tiers.NoEpoch)
		if err != nil || at != want {
			t.Errorf("%s: %+v, %v", name, at, err)
		}
		if bytes := w.recordsRead(before); bytes > 3*remote.ChunkSize {
			t.Errorf("%s: %d bytes of records were read", name, bytes)
		}
		d.end()
	}
}

// TestLookUpsEndWithTheirCaller: a canceled lookup makes no more requests.
func TestLookUpsEndWithTheirCaller(t *testing.T) {
	w, d := dated(t)
	w.fresh(d)
	hold, reached := make(chan struct{}), make(chan memory.Call, 1)
	w.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: ".meta", Hold: hold, Reached: reached})
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error)
	go func() {
		_, err := d.ListOffset(ctx, 500_000, ReadUncommitted, tiers.NoEpoch)
		failed <- err
	}()
	<-reached
	cancel()
	wantKind(t, <-failed, tiers.TimedOut)
	close(hold)
	w.cache.Close() // waits for downloads in flight
	if n := len(w.bucket.Calls(memory.OpRead, ".log")); n != 0 {
		t.Errorf("%d requests without a reader", n)
	}
	d.end()
}

// TestLookUpsOnDiskDoNotWaitForTheBucket: however many others wait for it.
func TestLookUpsOnDiskDoNotWaitForTheBucket(t *testing.T) {
	w, d := dated(t)
	w.fresh(d)
	hold, reached := make(chan struct{}), make(chan memory.Call, 100)
	w.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: ".log", Hold: hold, Reached: reached, Sticky: true})
	done := make(chan error, 8)
	for i := range int64(4) {
		go func() {
			_, err := d.ListOffset(t.Context(), 1000*(i*datedBatches*datedRecords+5), ReadUncommitted, tiers.NoEpoch)
			done <- err
		}()
	}
	for range 4 {
		<-reached
	}
	at, err := d.ListOffset(t.Context(), 1000*((datedSegments-1)*datedBatches*datedRecords+7), ReadUncommitted, tiers.NoEpoch)
	if err != nil || at.Offset != (datedSegments-1)*datedBatches*datedRecords+7 {
		t.Error(at, err)
	}
	close(hold)
	for range 4 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	d.end()
}

// TestReadsFromTheBucketCostTheirBytes: a consumer that reads all of the remote
// tier, one MiB at a time, fetches each byte once, in large requests, and finds the
// beginning of each segment fetched.
func TestReadsFromTheBucketCostTheirBytes(t *testing.T) {
	w, d := dated(t)
	w.fresh(d)
	r := readAt(0)
	for r.From < d.View().LocalLogStart {
		res := mustRead(t, d.Owner, r)
		if r.From == 0 {
			if calls := w.bucket.Calls(memory.OpGet, ".log"); len(calls) != 1 || calls[0].Len < int64(r.MaxBytes) {
				t.Errorf("the first read took %+v", calls)
			}
		}
		next := read.NextAfter(res.Records, -1)
		if next <= r.From {
			t.Fatalf("no progress at %d", r.From)
		}
		r.From = next
	}
	w.cache.Close()
	size, bytes := int64(0), int64(0)
	calls := w.bucket.Calls(memory.OpGet, ".log")
	for _, c := range calls {
		bytes += c.Len
	}
	rows, err := w.rows.Segments(t.Context(), w.id.ID, w.id.Gen)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range rows[:datedSegments-1] {
		size += row.Size
	}
	if bytes != size || int64(len(calls)) > 2*size/(1<<20)+datedSegments {
		t.Errorf("%d requests for %d bytes of %d", len(calls), bytes, size)
	}
	d.end()
}

// BenchmarkRemoteTime looks times up in a bucket in memory, with nothing in memory
// and with all of it.
//
// Measured on two idle cores: 0.15 ms and 2.2 requests per lookup, or 13 µs if cached.
func BenchmarkRemoteTime(b *testing.B) {
	w, d := dated(b)
	lookup := func(b *testing.B) {
		b.Helper()
		want := rand.Int64N((datedSegments - 1) * datedBatches * datedRecords)
		if at, err := d.ListOffset(b.Context(), 1000*want, ReadUncommitted, tiers.NoEpoch); err != nil || at.Offset != tiers.Offset(want) {
			b.Fatal(at, err)
		}
	}
	b.Run("cold", func(b *testing.B) {
		before := len(w.bucket.Calls(memory.OpRead, ""))
		for b.Loop() {
			b.StopTimer()
			w.fresh(d)
			b.StartTimer()
			lookup(b)
		}
		b.ReportMetric(float64(len(w.bucket.Calls(memory.OpRead, ""))-before)/float64(b.N), "requests/op")
	})
	b.Run("warm", func(b *testing.B) {
		for b.Loop() {
			lookup(b)
		}
	})
	d.end()
}
