package simulation

// The Kafka clients of a story. They find topics by name, and retry as a library does.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const (
	storyKeys  = 5
	storyBatch = 3 // records
)

// atLeaderOf is atLeader for partition 0 of the topic that has a name now.
func (c *client) atLeaderOf(name string, f func(node int32) error) error {
	defer clear(c.leaders)
	return c.atLeader(&partition{topic: &topic{name: name}}, f)
}

// writeBatch writes to the story's topic with a new idempotent producer.
func (s *story) writeBatch() {
	pr := &producer{client: s.kafka}
	s.retry("InitProducerId", pr.initialize)
	s.appendTo(storyTopic, s.live, batch.Builder{ProducerID: pr.id})
}

func (s *story) appendTo(name string, h *history, builder batch.Builder) {
	req := &kmsg.ProduceRequest{Version: 9, Acks: acksAll, TimeoutMillis: 2000}
	var txn *storyTxn
	if builder.Transactional {
		txn = s.open
		req.Version, req.TransactionID = s.app.version(9, 12), &s.app.name
	}
	facts, records := make([]*fact, storyBatch), make([]batch.Record, storyBatch)
	for i := range facts {
		s.serial++
		f := &fact{key: fmt.Sprint("key-", s.serial%storyKeys), id: fmt.Sprintf("record-%04d", s.serial), txn: txn}
		f.timestamp = time.Now().UnixMilli()
		f.redactable = s.redacting && name == storyTopic
		f.droppable = h.dropping && f.key == droppedKey
		facts[i], records[i] = f, keyed(f.key, f.value())
		records[i].Offset, records[i].Timestamp = tiers.Offset(i), f.timestamp
	}
	part := kmsg.ProduceRequestTopicPartition{Records: checked(builder.Build(records))(s.world)}
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: name, Partitions: []kmsg.ProduceRequestTopicPartition{part}}}
	s.retry("a write to "+name, func() error {
		return s.kafka.atLeaderOf(name, func(node int32) error {
			resp, err := send[*kmsg.ProduceResponse](s.kafka, node, requestTimeout, req)
			if err != nil {
				return err
			}
			result := resp.Topics[0].Partitions[0]
			for i, f := range facts {
				f.offset = result.BaseOffset + int64(i)
			}
			return s.kafka.judge("produce", result.ErrorCode, kerr.ConcurrentTransactions)
		})
	})
	h.facts = append(h.facts, facts...)
	if name == storyTopic {
		s.facts = append(s.facts, facts...)
	}
}

// coordinated repeats a request to the coordinator of a group or transactional ID until it succeeds.
func coordinated[R kmsg.Response](s *story, name string, req kmsg.Request, code func(R) int16) (resp R) {
	s.retry(kmsg.NameForKey(req.Key()), func() (err error) {
		resp, err = coordinate(&txnProducer{client: s.kafka, name: name}, req, code)
		return err
	})
	return resp
}

func (s *story) commitOffset(offset int64) {
	part := kmsg.OffsetCommitRequestTopicPartition{Offset: offset, LeaderEpoch: -1}
	req := &kmsg.OffsetCommitRequest{Version: 7, Group: readerGroup, Generation: -1}
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: storyTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{part},
	}}
	coordinated(s, readerGroup, req, func(r *kmsg.OffsetCommitResponse) int16 {
		return r.Topics[0].Partitions[0].ErrorCode
	})
	s.live.offsets[readerGroup] = offset
}

// beginTransaction commits the previous transaction, and writes a result in a new one. They alternate between
// Kafka's two protocols.
func (s *story) beginTransaction() {
	s.endTransaction(true)
	s.app = &txnProducer{client: s.kafka, name: appGroup, modern: s.app != nil && !s.app.modern}
	resp := coordinated(s, appGroup, &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &s.app.name, TransactionTimeoutMillis: 900_000, ProducerID: -1, ProducerEpoch: -1,
	}, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	s.app.id, s.app.epoch = resp.ProducerID, resp.ProducerEpoch
	s.open = &storyTxn{}
	s.appendInTransaction(resultsTopic, s.results)
}

func (s *story) appendInTransaction(name string, h *history) {
	if !s.app.modern {
		s.retry("AddPartitionsToTxn", func() error { return s.app.add(&partition{topic: &topic{name: name}}) })
	}
	s.appendTo(name, h, batch.Builder{ProducerID: s.app.id, ProducerEpoch: s.app.epoch, Transactional: true})
}

// beginWriting leaves a transaction open that has records in the story's topic.
func (s *story) beginWriting() {
	s.beginTransaction()
	s.appendInTransaction(storyTopic, s.live)
}

// beginProcessing leaves a transaction open that has consumed the story's topic.
func (s *story) beginProcessing() {
	s.beginTransaction()
	s.open.input, s.open.offset = s.live, s.live.stable()
	if !s.app.modern {
		coordinated(s, appGroup, &kmsg.AddOffsetsToTxnRequest{
			Version: 3, TransactionalID: appGroup, ProducerID: s.app.id, ProducerEpoch: s.app.epoch, Group: appGroup,
		}, func(r *kmsg.AddOffsetsToTxnResponse) int16 { return r.ErrorCode })
	}
	parts := []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: s.open.offset, LeaderEpoch: -1}}
	coordinated(s, appGroup, &kmsg.TxnOffsetCommitRequest{
		Version: s.app.version(3, 5), TransactionalID: appGroup, ProducerID: s.app.id, ProducerEpoch: s.app.epoch,
		Group: appGroup, Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: storyTopic, Partitions: parts}},
	}, func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

// endTransaction ends the open transaction, if there is one.
func (s *story) endTransaction(commit bool) {
	if s.open != nil {
		coordinated(s, appGroup, &kmsg.EndTxnRequest{
			Version: s.app.version(3, 5), TransactionalID: appGroup, ProducerID: s.app.id, ProducerEpoch: s.app.epoch,
			Commit: commit,
		}, func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
		s.noteEnd(commit)
	}
}

func (s *story) noteEnd(commit bool) {
	if s.open != nil {
		s.open.end(commit)
		s.open = nil
	}
}

// commitLate commits the open transaction, after any background work that does not wait for it has finished.
func (s *story) commitLate() {
	if s.open != nil {
		s.sleep(5 * time.Second)
		s.awaitObstacles()
		s.endTransaction(true)
	}
}

// readCommitted is readPartition for partition 0 of the topic that has a name now.
func (c *client) readCommitted(name string) (got sighting, next int64, _ error) {
	return c.readPartition(&partition{topic: &topic{name: name}})
}

// readPartition reads from the log start to the last stable offset, which it returns.
func (c *client) readPartition(p *partition) (got sighting, next int64, _ error) {
	defer clear(c.leaders)
	name := p.topic.name
	got.records = map[int64]string{}
	err := c.atLeader(p, func(node int32) error {
		list := listOffsetsRequest(p, earliest)
		listed, err := send[*kmsg.ListOffsetsResponse](c, node, requestTimeout, list)
		if err != nil {
			return err
		}
		if err := c.judge("ListOffsets", listed.Topics[0].Partitions[0].ErrorCode); err != nil {
			return err
		}
		got.start = listed.Topics[0].Partitions[0].Offset
		for next = got.start; ; {
			part := kmsg.NewFetchRequestTopicPartition()
			part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.index, next, 1<<20
			req := kmsg.NewPtrFetchRequest()
			req.Version, req.IsolationLevel, req.SessionEpoch = 12, 1, -1
			req.MinBytes, req.MaxWaitMillis = 1, 100
			req.Topics = []kmsg.FetchRequestTopic{{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
			resp, err := send[*kmsg.FetchResponse](c, node, requestTimeout, req)
			if err == nil {
				err = errorOf(c, resp)
			}
			if err != nil {
				return err
			}
			result := &resp.Topics[0].Partitions[0]
			options := kgo.ProcessFetchPartitionOpts{Offset: next, IsolationLevel: kgo.ReadCommitted()}
			read, after := kgo.ProcessFetchPartition(options, result, kgo.DefaultDecompressor(), nil)
			for _, r := range read.Records {
				got.records[r.Offset] = fmt.Sprintf("%s=%s@%d", r.Key, r.Value, r.Timestamp.UnixMilli())
			}
			if after == next && next < result.LastStableOffset {
				return fmt.Errorf("no batch at offset %d, below the last stable offset %d", next, result.LastStableOffset)
			}
			next, got.unstable = after, result.LastStableOffset < result.HighWatermark
			if read.Err != nil || next >= result.LastStableOffset {
				return read.Err
			}
		}
	})
	return got, next, err
}

// sight reads a topic and its groups' offsets, once it is stable up to an offset.
func (s *story) sight(name string, stable int64) (got sighting) {
	s.retry("reading "+name, func() (err error) {
		var next int64
		if got, next, err = s.kafka.readCommitted(name); err == nil && next < stable {
			err = fmt.Errorf("it ends at offset %d instead of %d", next, stable)
		}
		return err
	})
	got.offsets = map[string]int64{}
	for _, group := range []string{readerGroup, appGroup} {
		wanted := []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: []int32{0}}}
		req := &kmsg.OffsetFetchRequest{Version: 7, Group: group, Topics: wanted}
		resp := coordinated(s, group, req, offsetFetchError)
		if at := resp.Topics[0].Partitions[0].Offset; at >= 0 {
			got.offsets[group] = at
		}
	}
	return got
}

func offsetFetchError(r *kmsg.OffsetFetchResponse) int16 {
	if len(r.Topics) == 0 {
		return r.ErrorCode
	}
	return cmp.Or(r.ErrorCode, r.Topics[0].Partitions[0].ErrorCode)
}

// watchTopic runs a consumer during all steps, which must get only errors that it can retry. stop judges its records.
func (s *story) watchTopic() (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	c, result := s.newClient(), make(chan []map[int64]string, 1)
	s.tasks.Go(func() {
		var seen []map[int64]string
		for sleep(ctx, c.dice.between(ms, 2*time.Second)) {
			got, _, _ := c.readCommitted(storyTopic) // the client has judged the error
			if len(seen) == 0 || !maps.Equal(got.records, seen[len(seen)-1]) {
				seen = append(seen, got.records)
			}
		}
		result <- seen
	})
	return func() {
		cancel()
		for _, records := range <-result {
			for offset, text := range records {
				s.obey(s.judgeGlimpse(offset, text))
			}
		}
	}
}

// watchOffset asks for the offset of readerGroup during a restore, as a consumer that starts then would. Until the
// topic opens, it must get errors. stop judges the answers.
func (s *story) watchOffset(name string, want *history) (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	c, result := s.newClient(), make(chan []int64, 1)
	wanted := []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: []int32{0}}}
	list := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	deleted := s.deleted // a node may still list it
	s.tasks.Go(func() {
		defer c.close()
		var answers []int64
		for retry := 5 * ms; len(answers) == 0 && sleep(ctx, retry); retry += retry / 4 {
			// A single node must hold back the offset as soon as it has the topic. In a cluster, the coordinator may
			// learn of the topic later than the node that lists it, but before the topic has partitions.
			listed, err := send[*kmsg.MetadataResponse](c, c.anyNode(), time.Second, list)
			if err != nil {
				continue
			}
			t := listed.Topics[0]
			exists := len(t.Partitions) > 0 || s.single() && t.ErrorCode == kerr.LeaderNotAvailable.Code
			if !exists || tiers.TopicID(t.TopicID).Hex() == deleted {
				continue
			}
			req := &kmsg.OffsetFetchRequest{Version: 7, Group: readerGroup, Topics: wanted}
			if resp, err := coordinate(&txnProducer{client: c, name: readerGroup}, req, offsetFetchError); err == nil {
				answers = append(answers, resp.Topics[0].Partitions[0].Offset)
			}
		}
		result <- answers
	})
	return func() {
		cancel()
		for _, got := range <-result {
			if at, ok := want.offsets[readerGroup]; ok && got != at {
				s.obey(breachf("wrong offset during a restore", "group %s has %d, want %d", readerGroup, got, at))
			}
		}
	}
}
