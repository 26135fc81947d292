package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// compactAndRebuild compacts the changelogs, uploads all topics and starts a node on an empty disk.
func (e ecosystem) compactAndRebuild() ecosystem {
	admin, removed := client.New(e.node.Admin, nil), int64(0)
	topics, err := admin.Topics(e.ctx)
	e.must(err)
	for _, topic := range topics {
		e.must(admin.Roll(e.ctx, topic.Name, 0))
		e.must(admin.Copy(e.ctx, topic.Name, 0, true))
		if strings.HasSuffix(topic.Name, "-changelog") {
			pass, err := admin.Compact(e.ctx, topic.Name, 0)
			e.must(err)
			removed += pass.End - pass.Kept
		}
	}
	if removed == 0 {
		e.Fatal("compaction removed nothing from the changelog")
	}
	e.must(e.node.Stop(e.ctx))
	dataDir := filepath.Join(e.TempDir(), "data")
	_, _, err = binary.Run(e.ctx, binary.Build(e.T), nil, "rebuild", "--data-dir", dataDir, "--bucket", e.bucket)
	e.must(err)
	return ecosystemOn(e.T, dataDir, e.bucket)
}

// keyedBatch has a record for each key, a second apart. A key that ends in "-" is deleted.
func keyedBatch(at int64, keys ...string) func(*peer) []byte { return keyedBatchOf(-1, at, keys...) }

func keyedBatchOf(producer, at int64, keys ...string) func(*peer) []byte {
	return func(p *peer) []byte {
		recs := make([]batch.Record, len(keys))
		for i, key := range keys {
			key, deleted := strings.CutSuffix(key, "-")
			if recs[i] = (batch.Record{Offset: tiers.Offset(i), Timestamp: at + 1000*int64(i), Key: []byte(key)}); !deleted {
				recs[i].Value = []byte("v")
			}
		}
		b, err := batch.Builder{ProducerID: producer, Codec: batch.Gzip}.Build(recs)
		if err != nil {
			p.Fatal(err)
		}
		return b
	}
}

func (p *peer) fetchRequest(topic string, offset int64) *kmsg.FetchRequest {
	req, t, tp := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	tp.FetchOffset, tp.PartitionMaxBytes = offset, 1 // one batch
	t.Topic, t.TopicID, t.Partitions = topic, p.topicID(topic), append(t.Partitions, tp)
	req.Topics = append(req.Topics, t)
	return req
}

// awaitRemoval waits until the records of the batch at offset are gone, and returns the
// batch that a fetch there then starts with.
func (p *peer) awaitRemoval(topic string, offset int64) batch.Header {
	req := p.fetchRequest(topic, offset)
	for deadline := time.Now().Add(3 * time.Minute); time.Now().Before(deadline); <-time.After(50 * time.Millisecond) {
		h, err := batch.Parse(roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions[0].RecordBatches)
		if err == nil && (int64(h.BaseOffset) > offset || h.Count == 0) {
			return h
		}
	}
	p.Fatalf("%s did not remove offset %d of %s", p.addr, offset, topic)
	return batch.Header{}
}

// compactedBatch describes the batch at offset once it has at most the given number of records
// and its tombstones have a delete horizon.
func compactedBatch(offset int64, records int32) func(*peer) string {
	return func(p *peer) string {
		var h batch.Header
		r := retryUntil(p, p.fetchRequest("table", offset), func(r *kmsg.FetchResponse) bool {
			var err error
			h, err = batch.Parse(r.Topics[0].Partitions[0].RecordBatches)
			stamped := true
			_ = batch.NewDecoder(0).Records(r.Topics[0].Partitions[0].RecordBatches, func(rec batch.Record) bool { // checked below
				stamped = rec.Value != nil || h.DeleteHorizon()
				return stamped
			})
			return err == nil && h.Count <= records && stamped
		}).Topics[0].Partitions[0]
		out := fmt.Sprintf("log [%d,%d), batch [%d,%d), %s, delete horizon %t, max timestamp %d:",
			r.LogStartOffset, r.HighWatermark, h.BaseOffset, h.Next(), h.Codec(), h.DeleteHorizon(), h.MaxTimestamp)
		if err := batch.NewDecoder(0).Records(r.RecordBatches, func(rec batch.Record) bool {
			out += fmt.Sprintf(" %d@%d %s=%s", rec.Offset, rec.Timestamp, rec.Key, rec.Value)
			return true
		}); err != nil || h.Count > records {
			p.Fatalf("the batch was not compacted: %s, %v", out, err)
		}
		return out
	}
}

func compactedOffset(timestamp int64) func(*peer) string {
	return func(p *peer) string {
		req, t, tp := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
		tp.Timestamp = timestamp
		t.Topic, t.Partitions = "table", append(t.Partitions, tp)
		req.Topics = append(req.Topics, t)
		r := roundTrip[*kmsg.ListOffsetsResponse](p, req).Topics[0].Partitions[0]
		return orDetail(r.ErrorCode, "offset %d at %d", r.Offset, r.Timestamp)
	}
}

func deleteCompacted(p *peer) string {
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "table", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}}}
	return name(roundTrip[*kmsg.DeleteRecordsResponse](p, req).Topics[0].Partitions[0].ErrorCode)
}

func compactionQuestions() []question {
	at := epoch()
	send := func(at int64, keys ...string) func(*peer) string {
		return produce("table", 0, -1, 0, keyedBatch(at, keys...))
	}
	return []question{
		{"a topic with `max.compaction.lag.ms`", create("table", 1, 1, "cleanup.policy=compact", "max.compaction.lag.ms=1000")},
		{"three keys", send(at, "a", "b", "c")},
		{"three updates", send(at+3000, "a", "c", "a")},
		{"an update and a tombstone", send(at+6000, "a", "c-")},
		{"a record that closes the segment", send(at+60_000, "d")},
		{"a batch that lost its first and last record", compactedBatch(0, 1)},
		{"a fetch at a removed record", compactedBatch(2, 2)},
		{"a batch with a delete horizon", compactedBatch(6, 2)},
		{"the earliest offset after compaction", compactedOffset(-2)},
		{"the timestamp of a removed record", compactedOffset(at + 2000)},
		{"the max timestamp after compaction", compactedOffset(-3)},
		{"DeleteRecords on a compacted topic", deleteCompacted},
		{"a topic for an idempotent producer", create("idempotent", 1, 1, "cleanup.policy=compact", "max.compaction.lag.ms=1000")},
		{"its last batch", produce("idempotent", 0, -1, 0, keyedBatchOf(1<<40, at, "a"))},
		{"an update by another producer", produce("idempotent", 0, -1, 0, keyedBatch(at, "a"))},
		{"a record in the next segment", produce("idempotent", 0, -1, 0, keyedBatch(at+60_000, "b"))},
		{"a small fetch at an empty batch", func(p *peer) string {
			h := p.awaitRemoval("idempotent", 0)
			return fmt.Sprintf("batch [%d,%d), record count %d", h.BaseOffset, h.Next(), h.Count)
		}},
	}
}
