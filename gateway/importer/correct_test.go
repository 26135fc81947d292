package importer

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Positions in a batch's header.
const crcAt, attributesAt, maxTimestampAt = 17, 21, 35

func withChecksum(b []byte) []byte {
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// stamped returns a batch whose header claims the given max timestamp.
func stamped(claimed int64, base tiers.Offset, timestamps ...int64) []byte {
	var records []batch.Record
	for i, ms := range timestamps {
		records = append(records, batch.Record{Offset: base + tiers.Offset(i), Timestamp: ms, Key: []byte("k")})
	}
	b := build(batch.Builder{ProducerID: -1, Codec: batch.Snappy}, records...)
	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(claimed))
	return withChecksum(b)
}

// numbered returns a batch of the keys a, b, c... with the given offset deltas.
func numbered(base tiers.Offset, deltas ...int8) []byte {
	var records []batch.Record
	for i := range deltas {
		records = append(records, batch.Record{Offset: base + tiers.Offset(i), Key: []byte{'a' + byte(i)}})
	}
	b := build(batch.Builder{ProducerID: -1}, records...)
	for i, delta := range deltas {
		const recordBytes, deltaAt = 8, 3
		binary.PutVarint(b[batch.HeaderSize+i*recordBytes+deltaAt:], int64(delta))
	}
	return withChecksum(b)
}

func TestWrongMaxTimestampsDoNotExpireRecords(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	now := time.Now().UnixMilli()
	old := now - 30*24*time.Hour.Milliseconds()
	dir := files{segmentName("t-0", 0): slices.Concat(stamped(old, 0, old), stamped(-1, 1, now, now+1),
		stamped(old, 3, now+2, now+4, now+3))}.write(t)
	im, err := r.planWith(Options{
		Source: NewLogDirs(dir), Admin: target.Admin(), Configs: map[string]string{"retention.ms": "604800000"},
	})
	r.must(err)
	r.must(im.Finish(r.ctx))
	r.must(target.Admin().Retain(r.ctx, "t", 0, true))
	r.has(target.Admin(), "0:k 1:k 2:k 3:k 4:k 5:k")
	for ms, want := range map[int64]int64{now: 1, now + 1: 2, now + 4: 4} {
		listed, err := kadm.NewClient(r.client(target.KafkaAddr())).ListOffsetsAfterMilli(r.ctx, ms, "t")
		if got := listed["t"][0].Offset; err != nil || got != want {
			t.Errorf("%d ms from now is offset %d, want %d: %v", ms-now, got, want, err)
		}
	}
}

func TestWrongOffsetDeltasKeepWhatAJavaConsumerSees(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	var log []byte
	var want []string
	for i, c := range []struct {
		deltas []int8
		keys   string
	}{
		{[]int8{0, 0, 0}, "abc"},
		{[]int8{0, 2, 1}, "acb"},
		{[]int8{0, 0, 1}, "acb"},
		{[]int8{1, 2, 3}, "abc"},
		{[]int8{-1, 0, 1}, "abc"},
	} {
		log = append(log, numbered(tiers.Offset(3*i), c.deltas...)...)
		for j, key := range c.keys {
			want = append(want, fmt.Sprintf("%d:%c", 3*i+j, key))
		}
	}
	r.must(r.plan(NewLogDirs(files{segmentName("t-0", 0): log}.write(t)), target.Admin()).Finish(r.ctx))
	r.has(target.Admin(), strings.Join(want, " "))
}

// FuzzCorrect checks that a corrected batch has the same offset range and number of records.
func FuzzCorrect(f *testing.F) {
	f.Add(numbered(5, 0, 2, 1))
	f.Add(stamped(-1, 0, 7, 9))
	f.Fuzz(func(t *testing.T, in []byte) {
		if len(in) < batch.HeaderSize {
			return
		}
		h, err := batch.CheckStored(withChecksum(in))
		if err != nil {
			return
		}
		d := batch.NewDecoder(0)
		out := correct(d, batch.Batch{Header: h, Bytes: in})
		if got, err := batch.CheckStored(out.Bytes); err != nil || got != out.Header ||
			got.BaseOffset != h.BaseOffset || got.Next() != h.Next() || got.Count != h.Count {
			t.Fatalf("%+v became %+v, %v", h, got, err)
		}
		if err := d.Records(out.Bytes, func(batch.Record) bool { return true }); err != nil && out.Header != h {
			t.Fatal(err)
		}
	})
}
