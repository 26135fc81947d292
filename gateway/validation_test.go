package gateway

import (
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
)

// sendEdited appends a gzip batch with a new and an expired record, after an edit under a correct CRC.
func (s *site) sendEdited(edit func([]byte)) error {
	b, err := batch.Builder{ProducerID: -1, Codec: batch.Gzip}.Build([]batch.Record{
		{Key: []byte("0"), Timestamp: time.Now().UnixMilli()},
		{Key: []byte("1"), Timestamp: time.Now().AddDate(0, 0, -8).UnixMilli(), Offset: 1},
	})
	s.must(err)
	edit(b)
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	_, err = mustOwner(s.t, s.Node).Append(s.t.Context(), partition.AppendRequest{Batch: b})
	return err
}

// sarama 1.45 sends -1 as the max timestamp, and kafka-go sends the time of the last record.
func TestWrongMaxTimestampDeletesNothing(t *testing.T) {
	for _, claimed := range []int64{-1, time.Now().AddDate(0, 0, -8).UnixMilli()} {
		s := newSite(t)
		s.must(s.sendEdited(func(b []byte) { binary.BigEndian.PutUint64(b[35:], uint64(claimed)) }))
		s.must(mustOwner(t, s.Node).Retain(t.Context()))
		_, err := s.api.Trim(t.Context(), "orders", 0, client.Trim{Before: new(client.Instant(time.Now().AddDate(0, 0, -30).UnixMilli())), Confirm: true})
		s.must(err)
		s.wantRecords(2, 0, 0)
	}
}

func TestBrokenCompressionDoesNotStopConsumers(t *testing.T) {
	s := newSite(t)
	s.write(0, 5)
	if s.sendEdited(func(b []byte) { b[batch.HeaderSize+12] ^= 0xff }) == nil {
		t.Error("a broken gzip stream was acknowledged")
	}
	s.write(5, 10)
	s.wantRecords(10, 0, 0)
}

// A rebuilt node must not scan validated segments for wrong headers.
func TestLookupAfterRebuildTrustsValidatedSegments(t *testing.T) {
	s := newSite(t)
	s.upload(2)
	s.rebuild(false)
	s.removeObject(0, ".log")
	at, err := mustOwner(t, s.Node).ListOffset(t.Context(), time.Now().UnixMilli()+1, partition.ReadUncommitted, tiers.NoEpoch)
	if err != nil || at.Offset != tiers.NoOffset {
		t.Errorf("%+v, %v", at, err)
	}
}
