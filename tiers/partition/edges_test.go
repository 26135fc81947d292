package partition

import (
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/remote"
)

// TestR15AbsenceIsNotOutOfRange: a segment that is missing from the rows is data loss. "Out of
// range" would make a consumer reset and skip later records, so it gets a retriable error.
func TestR15AbsenceIsNotOutOfRange(t *testing.T) {
	_, d := tiered(t)
	v, drop := d.pinned()
	var rows []tiers.RemoteSegment
	for row := range v.log.Index.All() {
		if row.Base != 2 {
			rows = append(rows, row)
		}
	}
	x, err := remoteindex.New(d.s.id.ID, d.s.id.Gen, rows)
	if err != nil {
		t.Fatal(err)
	}
	lost := *v
	lost.log.Index = x
	for from := range tiers.Offset(8) {
		_, err := d.reader.ReadUnder(t.Context(), &lost.log, read.Request(readAt(from)))
		want := tiers.Other
		if from == 2 || from == 3 {
			want = tiers.NotLeader
		}
		if tiers.KindOf(err) != want || (err == nil) != (want == tiers.Other) {
			t.Errorf("offset %d: %v", from, err)
		}
	}
	drop()
	d.end()
}

// TestR16AbortBehindASegmentWithOthers: aborts of a segment that do not overlap
// what is read do not end the search for the one that does.
func TestR16AbortBehindASegmentWithOthers(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.must(build(batch.Builder{ProducerID: 11, Transactional: true}, 1000, "0"))
	d.mark(11, false) // 0 1
	d.must(txn(0, "2"), one("3"))
	d.roll()
	d.mark(9, false) // 4
	d.roll()
	d.must(one("5"))
	d.runAll()
	w.forgetOutcomes(w.rowAt(t, 0))
	for _, drop := range []tiers.Offset{0, 4, 5} {
		d.dropLocal(drop)
		r := readAt(2)
		r.Isolation = ReadCommitted
		if got := fmt.Sprint(aborted(mustRead(t, d.Owner, r).Aborted)); got != "[9:2-4]" {
			t.Errorf("local from %d: aborted %s", drop, got)
		}
	}
	d.end()
}

// forgetOutcomes invalidates the producer snapshot of a remote segment, so that only the transaction
// indexes show how its open transactions ended.
func (w *world) forgetOutcomes(row tiers.RemoteSegment) {
	raw, _ := w.bucket.Bytes(remote.MetaKey(row))
	meta, err := remote.DecodeMeta(raw)
	if err == nil {
		meta.Producers = make([]byte, len(meta.Producers)) // the row has the object's size
		raw, err = remote.EncodeMeta(meta)
	}
	if err == nil {
		_, err = w.bucket.Put(w.t.Context(), remote.MetaKey(row), remote.BytesBody(raw), remote.PutOptions{})
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// TestR2WrongMetadataObject: an upload fails if the store returns a valid metadata object other than
// the one that was sent.
func TestR2WrongMetadataObject(t *testing.T) {
	w := newWorld(t)
	w.cache.Close()
	w.cache = remote.NewCache(lyingBucket{w.bucket, ".meta", func(b []byte) []byte {
		m, err := remote.DecodeMeta(b)
		if err != nil {
			t.Fatal(err)
		}
		m.TopicName = "others" // As long as the right one.
		if b, err = remote.EncodeMeta(m); err != nil {
			t.Fatal(err)
		}
		return b
	}, map[string]uint32{}}, remote.CacheOptions{})
	d := w.drive()
	d.fill(3)
	d.roll()
	d.runAll()
	if v := d.View(); v.RemoteEnd != 0 || len(w.bucket.Keys("")) != 0 {
		t.Fatalf("remote end %d, keys %v", v.RemoteEnd, w.bucket.Keys(""))
	}
	d.end()
}

// TestFencedAndClosedReportsReason: a call in flight when a fenced owner closes gets the fencing
// reason, not only Closed.
func TestFencedAndClosedReportsReason(t *testing.T) {
	w := newWorld(t)
	o := w.open()
	o.Fence(tiers.E(tiers.HistoryChanged, "purge", "", "history 1 ends"))
	w.close(o)
	wantKind(t, o.closed("poll"), tiers.HistoryChanged)
}
