package compat

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers/batch"
)

// txn sends the requests of a transactional ID, which is also the name of its topic and its group.
// Its fields select the protocol, and how far the requests deviate from the current producer.
type txn struct {
	id         string
	modern     bool // the protocol of KIP-890
	wrongID    int64
	wrongEpoch int16
}

func (t txn) producer(p *peer) (id int64, epoch int16) {
	_, _ = fmt.Sscan(p.notes["txn "+t.id], &id, &epoch) // zero before the first InitProducerId
	return id + t.wrongID, epoch + t.wrongEpoch
}

func (t txn) version(original, modern int16) int16 {
	if t.modern {
		return modern
	}
	return original
}

// settled reports whether a response is final. Kafka completes a transaction after it has responded.
func settled(code int16) bool { return !loading(code) && code != kerr.ConcurrentTransactions.Code }

func (t txn) init(timeout time.Duration, asSelf bool) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &t.id, int32(timeout.Milliseconds())
		if asSelf {
			req.ProducerID, req.ProducerEpoch = t.producer(p)
		}
		_, before := txn{id: t.id}.producer(p)
		r := retryUntil(p, req, func(r *kmsg.InitProducerIDResponse) bool { return settled(r.ErrorCode) })
		if r.ErrorCode == 0 {
			p.notes["txn "+t.id] = fmt.Sprint(r.ProducerID, r.ProducerEpoch)
		}
		return orDetail(r.ErrorCode, "epoch +%d", r.ProducerEpoch-before)
	}
}

func (t txn) add(partitions ...int32) func(*peer) string {
	return func(p *peer) string {
		req := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: t.id}
		req.ProducerID, req.ProducerEpoch = t.producer(p)
		req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: t.id, Partitions: partitions}}
		r := retryUntil(p, req, func(r *kmsg.AddPartitionsToTxnResponse) bool { return settled(r.Topics[0].Partitions[0].ErrorCode) })
		codes := map[int32]string{}
		for _, rp := range r.Topics[0].Partitions {
			codes[rp.Partition] = name(rp.ErrorCode)
		}
		return fmt.Sprint(codes)
	}
}

func (t txn) produce(version int16, partition, sequence int32) func(*peer) string {
	return func(p *peer) string {
		b := batch.Builder{BaseSequence: sequence, Transactional: true}
		b.ProducerID, b.ProducerEpoch = t.producer(p)
		req := &kmsg.ProduceRequest{Version: version, TransactionID: &t.id, Acks: -1, TimeoutMillis: 10_000}
		req.Topics = []kmsg.ProduceRequestTopic{{
			Topic: t.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records(b, 1, epoch())}},
		}}
		r := retryUntil(p, req, func(r *kmsg.ProduceResponse) bool {
			code := r.Topics[0].Partitions[0].ErrorCode
			return settled(code) && code != kerr.NotEnoughReplicas.Code
		}).Topics[0].Partitions[0]
		return orDetail(r.ErrorCode, "base offset %d", r.BaseOffset)
	}
}

func (t txn) addOffsets(p *peer) string {
	req := &kmsg.AddOffsetsToTxnRequest{TransactionalID: t.id, Group: t.id}
	req.ProducerID, req.ProducerEpoch = t.producer(p)
	return name(retryUntil(p, req, func(r *kmsg.AddOffsetsToTxnResponse) bool { return settled(r.ErrorCode) }).ErrorCode)
}

func (t txn) stage(partition, generation int32, member string) func(*peer) string {
	return func(p *peer) string {
		req := &kmsg.TxnOffsetCommitRequest{Version: t.version(3, 5), TransactionalID: t.id, Group: t.id, Generation: generation, MemberID: member}
		req.ProducerID, req.ProducerEpoch = t.producer(p)
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: t.id, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: partition, Offset: 1, LeaderEpoch: -1}},
		}}
		code := func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }
		return name(code(retryUntil(p, req, func(r *kmsg.TxnOffsetCommitResponse) bool { return settled(code(r)) })))
	}
}

func (t txn) offset(stable bool) func(*peer) string {
	return func(p *peer) string {
		req := &kmsg.OffsetFetchRequest{Version: 7, Group: t.id, RequireStable: stable}
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: t.id, Partitions: []int32{0}}}
		r := roundTrip[*kmsg.OffsetFetchResponse](p, req).Topics[0].Partitions[0]
		return orDetail(r.ErrorCode, "offset %d", r.Offset)
	}
}

// end also waits until the transaction is complete.
func (t txn) end(commit bool) func(*peer) string {
	return func(p *peer) string {
		req := &kmsg.EndTxnRequest{Version: t.version(3, 5), TransactionalID: t.id, Commit: commit}
		req.ProducerID, req.ProducerEpoch = t.producer(p)
		r := retryUntil(p, req, func(r *kmsg.EndTxnResponse) bool { return settled(r.ErrorCode) })
		if t.describe(p); r.ErrorCode != 0 || !t.modern {
			return name(r.ErrorCode)
		}
		p.notes["txn "+t.id] = fmt.Sprint(r.ProducerID, r.ProducerEpoch)
		return fmt.Sprintf("ok, epoch +%d", r.ProducerEpoch-req.ProducerEpoch)
	}
}

func (t txn) describe(p *peer) string {
	r := retryUntil(p, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{t.id}}, func(r *kmsg.DescribeTransactionsResponse) bool {
		state := r.TransactionStates[0].State
		return state != "PrepareCommit" && state != "PrepareAbort"
	}).TransactionStates[0]
	return orDetail(r.ErrorCode, "%s, timeout %d ms", r.State, r.TimeoutMillis)
}

func (t txn) fetch(p *peer) string {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.IsolationLevel, req.SessionEpoch = 12, 1, -1
	tp := kmsg.NewFetchRequestTopicPartition()
	tp.PartitionMaxBytes = 1 << 20
	req.Topics = []kmsg.FetchRequestTopic{{Topic: t.id, Partitions: []kmsg.FetchRequestTopicPartition{tp}}}
	r := roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions[0]
	var aborted []int64
	for _, a := range r.AbortedTransactions {
		aborted = append(aborted, a.FirstOffset)
	}
	return orDetail(r.ErrorCode, "%d bytes, high watermark %d, last stable %d, aborted from %v",
		len(r.RecordBatches), r.HighWatermark, r.LastStableOffset, aborted)
}

func originalTransactionQuestions() []question {
	t, stale, stranger := txn{id: "original"}, txn{id: "original", wrongEpoch: -1}, txn{id: "original", wrongID: 1000}
	return []question{
		{"a topic for transactions", create(t.id, 2, 1)},
		{"describe an unknown transactional id", t.describe},
		{"commit with an unknown transactional id", t.end(true)},
		{"a transaction timeout of an hour", t.init(time.Hour, false)},
		{"a transaction timeout of zero", t.init(0, false)},
		{"an empty transactional id", txn{}.init(time.Minute, false)},
		{"initialize a producer", t.init(time.Minute, false)},
		{"raise its own epoch", t.init(time.Minute, true)},
		{"commit without a transaction", t.end(true)},
		{"produce without a transaction", t.produce(9, 0, 0)},
		{"add a missing partition", t.add(0, 9)},
		{"add a partition with another producer id", stranger.add(0)},
		{"add a partition with an old epoch", stale.add(0)},
		{"add a partition", t.add(0)},
		{"produce to it", t.produce(9, 0, 0)},
		{"produce to a partition that was not added", t.produce(9, 1, 0)},
		{"the same in version 11", t.produce(11, 1, 0)},
		{"produce with an old epoch", stale.produce(9, 0, 1)},
		{"produce with another producer id", stranger.produce(9, 0, 0)},
		{"fetch during the transaction", t.fetch},
		{"describe the transaction", t.describe},
		{"stage an offset without adding its group", t.stage(0, -1, "")},
		{"add a group with an old epoch", stale.addOffsets},
		{"add a group", t.addOffsets},
		{"stage an offset", t.stage(0, -1, "")},
		{"stage an offset of a missing partition", t.stage(9, -1, "")},
		{"stage an offset with an old epoch", stale.stage(0, -1, "")},
		{"stage an offset as an unknown member", t.stage(0, 3, "gone")},
		{"fetch a staged offset", t.offset(false)},
		{"require a stable offset", t.offset(true)},
		{"commit with an old epoch", stale.end(true)},
		{"commit with another producer id", stranger.end(true)},
		{"commit the transaction", t.end(true)},
		{"repeat the commit", t.end(true)},
		{"abort after the commit", t.end(false)},
		{"the offset after the commit", t.offset(true)},
		{"a batch after the commit", t.produce(9, 0, 1)},
		{"begin another transaction", t.add(0)},
		{"produce in it", t.produce(9, 0, 1)},
		{"a new producer takes over", t.init(time.Minute, false)},
		{"the old producer commits", stale.end(true)},
		{"the old producer raises its epoch", txn{id: t.id, wrongEpoch: -2}.init(time.Minute, true)},
		{"fetch after the abort", t.fetch},
	}
}

func modernTransactionQuestions() []question {
	t, previous := txn{id: "modern", modern: true}, txn{id: "modern", modern: true, wrongEpoch: -1}
	return []question{
		{"a topic for KIP-890", create(t.id, 1, 1)},
		{"initialize its producer", t.init(time.Minute, false)},
		{"commit an empty transaction", t.end(true)},
		{"abort an empty transaction", t.end(false)},
		{"a batch begins a transaction", t.produce(12, 0, 0)},
		{"an offset joins it", t.stage(0, -1, "")},
		{"a commit raises the epoch", t.end(true)},
		{"repeat that commit", previous.end(true)},
		{"abort with the previous epoch", previous.end(false)},
		{"a delayed batch", previous.produce(12, 0, 1)},
		{"a delayed offset", previous.stage(0, -1, "")},
		{"the next transaction begins", t.produce(12, 0, 0)},
		{"a delayed commit", previous.end(true)},
		{"an abort raises the epoch", t.end(false)},
		{"describe the aborted transaction", t.describe},
		{"fetch both transactions", t.fetch},
	}
}
