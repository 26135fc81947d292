package protocol

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Bad inputs that get as far as a partition, over a node's own listener, by the numbers
// that they have in the list of bad inputs. Those that end at the wire (1 to 8, 18, 19)
// are in gateway/kafka, the names that clash (15) in gateway/control/controltest.

// spoil changes a batch and gives it the checksum that it then needs.
func spoil(b []byte, f func(b []byte)) []byte {
	b = bytes.Clone(b)
	f(b)
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

func logEnd(t *testing.T, n *testenv.Node, topic string) int64 {
	t.Helper()
	d, err := n.Admin().Topic(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	return d.Detail[0].LogEnd
}

// TestDecompressionBombs: a batch that would decompress to hundreds of megabytes is stored unchanged, and no
// reader allocates that memory. A batch larger than max.message.bytes is rejected.
func TestDecompressionBombs(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("t", 1, nil)
	cl := drive.Client(t, n)
	var packed bytes.Buffer
	w, err := zstd.NewWriter(&packed, zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	const zeros = 256 << 20                                                // a buffer that doubles until it holds them takes twice as much
	body := append([]byte{0, 0, 0, 1}, binary.AppendVarint(nil, zeros)...) // attributes, deltas, no key, value
	if _, err := w.Write(append(binary.AppendVarint(nil, int64(len(body)+zeros+1)), body...)); err != nil {
		t.Fatal(err)
	}
	for range zeros / (1 << 20) {
		if _, err := w.Write(make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	_, _ = w.Write([]byte{0}) // no headers
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	header := drive.GoodBatch(t, batch.Builder{ProducerID: -1}, 1)[:batch.HeaderSize:batch.HeaderSize]
	bomb := append(header, packed.Bytes()...)
	binary.BigEndian.PutUint32(bomb[8:], uint32(len(bomb)-12))
	bomb = spoil(bomb, func(b []byte) { b[22] = byte(batch.Zstd) })

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if code, _ := drive.ProduceRaw(t, cl, "t", bomb); code != 0 {
		t.Errorf("%d bytes that would become %d: code %d", len(bomb), zeros, code)
	}
	lookup := kmsg.NewPtrListOffsetsRequest()
	rt := kmsg.NewListOffsetsRequestTopic()
	rp := kmsg.NewListOffsetsRequestTopicPartition()
	rt.Topic, rp.Timestamp = "t", 1
	rt.Partitions = append(rt.Partitions, rp)
	lookup.ReplicaID, lookup.Topics = -1, append(lookup.Topics, rt)
	if _, err := cl.Broker(1).Request(t.Context(), lookup); err != nil {
		t.Error(err)
	}
	if p, err := n.Admin().Poll(t.Context(), "t", 0, client.Poll{}); err == nil && len(p.Records) > 0 {
		t.Errorf("a poll gives %d records", len(p.Records))
	}
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; took > 300<<20 {
		t.Errorf("looking at it took %d MiB", took>>20)
	}
	n.CreateTopic("limited", 1, map[string]string{"strandline.max.decompressed.batch.bytes": "134217728"})
	if code, _ := drive.ProduceRaw(t, cl, "limited", bomb); code != 10 {
		t.Errorf("above the decompressed size limit: code %d, want MESSAGE_TOO_LARGE", code)
	}
	n.CreateTopic("small", 1, map[string]string{"max.message.bytes": "10000"})
	if code, _ := drive.ProduceRaw(t, cl, "small", bomb); code != 10 {
		t.Errorf("larger than max.message.bytes: code %d, want MESSAGE_TOO_LARGE", code)
	}
}

// TestInvalidBatches: the error names the batch's defect, and nothing is stored.
func TestInvalidBatches(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("t", 1, nil)
	cl := drive.Client(t, n)
	good := drive.GoodBatch(t, batch.Builder{ProducerID: -1}, 3)
	old := func(magic byte) []byte { b := bytes.Clone(good); b[16] = magic; return b }
	for name, c := range map[string]struct {
		b    []byte
		code int16
	}{
		"a flipped bit":          {func() []byte { b := bytes.Clone(good); b[len(b)-1] ^= 1; return b }(), 2},
		"cut off":                {good[:len(good)-1], 2},
		"a length that lies":     {spoil(good, func(b []byte) { binary.BigEndian.PutUint32(b[8:], 7) }), 2},
		"records that cannot be": {spoil(good, func(b []byte) { binary.BigEndian.PutUint32(b[23:], 999); binary.BigEndian.PutUint32(b[57:], 1000) }), 87},
		"invalid gzip data":      {spoil(good, func(b []byte) { b[22] = byte(batch.Gzip) }), 87},
		"magic 0":                {old(0), 43},
		"magic 1":                {old(1), 43},
		"an unknown codec":       {spoil(good, func(b []byte) { b[22] = 7 }), 76},
		"unknown attributes":     {spoil(good, func(b []byte) { b[21] = 0x40 }), 87},
		"a control batch":        {spoil(good, func(b []byte) { b[22] = 0x20 }), 87},
		"a negative last offset": {spoil(good, func(b []byte) { binary.BigEndian.PutUint32(b[23:], math.MaxUint32) }), 87},
		"one offset too many":    {spoil(good, func(b []byte) { binary.BigEndian.PutUint32(b[23:], 3) }), 87},
		"no record":              {spoil(good, func(b []byte) { binary.BigEndian.PutUint32(b[57:], 0) }), 87},
		"the year 292,278,994":   {spoil(good, func(b []byte) { binary.BigEndian.PutUint64(b[27:], math.MaxInt64-1e6) }), 32},
		"two hours from now":     {spoil(good, func(b []byte) { binary.BigEndian.PutUint64(b[27:], uint64(time.Now().Add(2*time.Hour).UnixMilli())) }), 32},
	} {
		if code, _ := drive.ProduceRaw(t, cl, "t", c.b); code != c.code {
			t.Errorf("%s: code %d, want %d", name, code, c.code)
		}
	}
	if end := logEnd(t, n, "t"); end != 0 {
		t.Errorf("%d records are there", end)
	}
	if code, base := drive.ProduceRaw(t, cl, "t", good); code != 0 || base != 0 {
		t.Errorf("a good one: code %d at %d", code, base)
	}
}

// TestUnsafeTopicNames: names that escape their directory or resemble other names create no topic,
// file or object.
func TestUnsafeTopicNames(t *testing.T) {
	n := testenv.Start(t)
	cl := drive.Client(t, n)
	files := func() string {
		t.Helper()
		var all []string
		for _, dir := range []string{"/", testenv.DataDir, "/etc"} {
			es, _ := n.FS.ReadDir(dir)
			for _, e := range es {
				if e.Name() != "last-sweep" { // the node's own, which comes at its own time
					all = append(all, dir+" "+e.Name())
				}
			}
		}
		return fmt.Sprint(all, n.Bucket.Keys("topics/"), n.Bucket.Keys("cluster/change/"))
	}
	before := files()
	for _, name := range []string{"../../etc/passwd", "..", ".", "", strings.Repeat("x", 250), "a\x00b", "a/b", "tοpic", "a b", "a\nb"} {
		create := kmsg.NewPtrCreateTopicsRequest()
		rt := kmsg.NewCreateTopicsRequestTopic()
		rt.Topic, rt.NumPartitions, rt.ReplicationFactor = name, 1, 1
		create.Topics, create.TimeoutMillis = append(create.Topics, rt), 10_000
		resp, err := cl.Broker(1).Request(t.Context(), create)
		if err != nil {
			t.Fatal(err)
		}
		if code := resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; code != 17 {
			t.Errorf("%.20q: code %d, want INVALID_TOPIC_EXCEPTION", name, code)
		}
		if _, err := n.Admin().CreateTopic(t.Context(), client.NewTopic{Name: name}); err == nil {
			t.Errorf("%.20q was made over HTTP", name)
		}
	}
	if after := files(); after != before {
		t.Errorf("there is something new:\n%s\n%s", before, after)
	}
}

// TestZombies: a node whose bucket was taken over acknowledges nothing, and a client with an
// old leader epoch gets an error.
func TestZombies(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("t", 1, nil)
	n = n.Restart() // leader epoch 1
	cl := drive.Client(t, n)
	fetch := kmsg.NewPtrFetchRequest()
	fetch.MaxBytes, fetch.ReplicaID, fetch.SessionEpoch = 1<<20, -1, -1
	rt, rp := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	d, err := n.Admin().Topic(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	rt.Topic, rt.TopicID, rp.CurrentLeaderEpoch, rp.PartitionMaxBytes = "t", drive.TopicID(t, d.ID), 0, 1<<20
	rt.Partitions = append(rt.Partitions, rp)
	fetch.Topics = append(fetch.Topics, rt)
	resp, err := cl.Broker(1).Request(t.Context(), fetch)
	if err != nil {
		t.Fatal(err)
	}
	if code := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode; code != 74 {
		t.Errorf("a fetch with an old epoch: code %d, want FENCED_LEADER_EPOCH", code)
	}
	if _, err := control.AcquireClaim(t.Context(), n.Bucket, control.ClaimOptions{Cluster: n.Cluster(), Node: 1, Instance: uuid.NewString(), Now: time.Now}); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Admin().CreateTopic(t.Context(), client.NewTopic{Name: "u"}); err == nil { // the node checks its claim
		t.Error("a topic was made without a claim")
	}
	if code, _ := drive.ProduceRaw(t, cl, "t", drive.GoodBatch(t, batch.Builder{ProducerID: -1}, 1)); code != 6 {
		t.Errorf("produce to a node that was replaced: code %d, want NOT_LEADER_OR_FOLLOWER", code)
	}
}

// TestReplays: a retry of one of the last five batches succeeds with its original offset.
// Older batches and sequence gaps are rejected, and no record is duplicated.
func TestReplays(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("t", 1, nil)
	cl := drive.Client(t, n)
	at := func(seq int32) []byte { return drive.GoodBatch(t, batch.Builder{ProducerID: 7, BaseSequence: seq}, 1) }
	for seq := range int32(10) {
		if code, base := drive.ProduceRaw(t, cl, "t", at(seq)); code != 0 || base != int64(seq) {
			t.Fatalf("batch %d: code %d at %d", seq, code, base)
		}
	}
	for _, c := range []struct {
		what string
		seq  int32
		code int16
		base int64
	}{{"three back", 6, 0, 6}, {"six back", 3, 46, -1}, {"a gap", 12, 45, -1}, {"the next one", 10, 0, 10}} {
		if code, base := drive.ProduceRaw(t, cl, "t", at(c.seq)); code != c.code || code == 0 && base != c.base {
			t.Errorf("%s: code %d at %d, want %d at %d", c.what, code, base, c.code, c.base)
		}
	}
	if end := logEnd(t, n, "t"); end != 11 {
		t.Errorf("%d records, want 11", end)
	}
}
