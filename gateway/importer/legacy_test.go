package importer

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// message returns a message of an old format. In format 1, its timestamp is 100 plus its offset.
func message(magic int8, offset int64, attributes int8, key string, value []byte) []byte {
	b := (&kmsg.MessageV0{Offset: offset, Attributes: attributes, Key: []byte(key), Value: value}).AppendTo(nil)
	if magic == 1 {
		b = (&kmsg.MessageV1{
			Offset: offset, Magic: 1, Attributes: attributes, Timestamp: 100 + offset, Key: []byte(key), Value: value,
		}).AppendTo(nil)
	}
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-framing))
	binary.BigEndian.PutUint32(b[framing:], crc32.ChecksumIEEE(b[magicAt:]))
	return b
}

func wrapper(magic int8, last int64, attributes int8, inner ...[]byte) []byte {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	_, _ = z.Write(slices.Concat(inner...))
	_ = z.Close()
	return message(magic, last, attributes|int8(batch.Gzip), "", out.Bytes())
}

func TestOldMessageFormatsKeepWhatAConsumerSees(t *testing.T) {
	t.Parallel()
	const logAppendTime = 8
	r, target := newRig(t), testenv.Start(t)
	log := slices.Concat(
		message(0, 0, 0, "a", []byte("1")),
		wrapper(0, 3, 0, message(0, 1, 0, "b", nil), message(0, 3, 0, "c", []byte{})),
		message(1, 4, 0, "d", nil),
		wrapper(1, 8, 0, message(1, 0, 0, "e", []byte("2")), message(1, 2, 0, "f", nil)),
		wrapper(1, 10, logAppendTime, message(1, 0, 0, "g", nil), message(1, 1, 0, "h", nil)),
		data(-1, false, "i", 11))
	r.must(r.plan(NewLogDirs(files{segmentName("t-0", 0): log}.write(t)), target.Admin()).Finish(r.ctx))
	r.has(target.Admin(), "0:a 1:b 3:c 4:d 6:e 8:f 9:g 10:h 11:i")

	// franz-go is an independent reader of the old formats.
	consume := func(batches []byte) (lines []string) {
		fetched, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{},
			&kmsg.FetchResponseTopicPartition{RecordBatches: batches}, kgo.DefaultDecompressor(), nil)
		r.must(fetched.Err)
		for _, record := range fetched.Records {
			lines = append(lines,
				fmt.Sprintf("%d %q %q %v", record.Offset, record.Key, record.Value, record.Value == nil))
		}
		return lines
	}
	var converted []byte
	var timestamps []int64
	next, err := visitFetched(kmsg.FetchResponseTopicPartition{RecordBatches: append(slices.Clone(log), log[:20]...)},
		0, 99, func(b batch.Batch, _ bool) error {
			converted = append(converted, b.Bytes...)
			return batch.NewDecoder(0).Timestamps(b.Bytes, func(_ tiers.Offset, ms int64) bool {
				timestamps = append(timestamps, ms)
				return true
			})
		})
	if got, want := consume(converted), consume(log); err != nil || next != 12 || !slices.Equal(got, want) ||
		!slices.Equal(timestamps, []int64{-1, -1, -1, 104, 100, 102, 110, 110, 0}) {
		t.Errorf("the fetch ends at %d with %q at %v, want %q: %v", next, got, timestamps, want, err)
	}
}

func FuzzUpgrade(f *testing.F) {
	f.Add(message(0, 0, 0, "a", nil))
	f.Add([]byte{lengthAt + 3: 1, magicAt: 0}) // the length ends before the magic byte
	f.Add(wrapper(1, 8, 0, message(1, 0, 0, "e", nil), message(1, 2, 0, "f", nil)))
	f.Fuzz(func(t *testing.T, in []byte) {
		if size := legacySize(in); size > magicAt && size <= int64(len(in)) {
			binary.BigEndian.PutUint32(in[framing:], crc32.ChecksumIEEE(in[magicAt:size]))
		}
		if b, _, err := firstBatch(in); err == nil && !batch.VerifyCRC(b.Bytes) {
			t.Fatalf("%+v", b.Header)
		}
	})
}
