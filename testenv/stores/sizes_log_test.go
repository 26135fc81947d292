package stores

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

// expectValue checks that a topic begins with count records of one value.
func (n *node) expectValue(topic string, count int, value []byte) {
	n.t.Helper()
	var next int64
	n.consume(topic, count, func(r *kgo.Record) {
		if r.Offset != next || !bytes.Equal(r.Value, value) {
			n.t.Fatalf("%s: record %d has offset %d and %d bytes", topic, next, r.Offset, len(r.Value))
		}
		next++
	})
}

// largest returns the size of the node's largest object under a prefix, and the number of objects.
func (s store) largest(t *testing.T, prefix string) (size int64, count int) {
	t.Helper()
	for o, err := range s.open(t, "p").List(t.Context(), remote.ListOptions{Prefix: prefix}) {
		must(t, err)
		size, count = max(size, o.Size), count+1
	}
	return size, count
}

func testLargestSegment(t *testing.T, s store) {
	t.Helper()
	n, value := s.start(t), noise(990_000)
	count := math.MaxInt32/len(value) + 1
	n.run(fmt.Sprint("topic create t --set segment.bytes=", math.MaxInt32))
	cl := n.client()
	for range count {
		must(t, cl.ProduceSync(n.ctx(), &kgo.Record{Topic: "t", Value: value}).FirstErr())
	}
	n.run("topic roll t")
	n.run("topic copy t")
	if size, _ := s.largest(t, remote.TopicsPrefix); size < math.MaxInt32-1<<20 {
		t.Fatalf("the largest segment has only %d bytes", size)
	}
	n.loseDisk()
	n.expectValue("t", count, value)
}

// The batch nearly fills a request of kafka.max_request_bytes, and exceeds diskless.buffer_bytes.
func testLargestBatch(t *testing.T, s store) {
	t.Helper()
	const size = 100<<20 - 1024
	n, value, topics := s.start(t), noise(size-1024), map[string]bool{"classic": false, "object-first": true}
	for topic, diskless := range topics {
		n.run(fmt.Sprintf("topic create %s --set max.message.bytes=%d --set diskless.enable=%t", topic, size, diskless))
		cl := n.client(kgo.ProducerBatchMaxBytes(size))
		must(t, cl.ProduceSync(n.ctx(), &kgo.Record{Topic: topic, Value: value}).FirstErr())
	}
	n.loseDisk()
	for topic := range topics {
		n.expectValue(topic, 1, value)
	}
}

func testLargestImportCall(t *testing.T, s store) {
	t.Helper()
	n, value := s.start(t), noise(client.MaxImportBytes-1024)
	record := batch.Record{Timestamp: time.Now().UnixMilli(), Value: value}
	batches, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{record})
	must(t, err)
	begun, err := n.api().BeginImport(n.ctx(), client.NewImport{Topic: client.NewTopic{Name: "t"}, Source: "test"})
	must(t, err)
	_, err = n.api().ImportBatches(n.ctx(), begun.Topic, 0, 0, batches)
	must(t, err)
	must(t, n.api().ChangeImport(n.ctx(), "t", client.ImportChange{TopicID: begun.Topic.ID, OpenAt: []int64{1}}))
	n.loseDisk()
	n.expectValue("t", 1, value)
}

// The commit-log entry of this transaction is too large for a conditional write.
func testLargestTransaction(t *testing.T, s store) {
	t.Helper()
	const partitions = 10_000
	n, id := s.start(t), strings.Repeat("i", 1024)
	n.run(fmt.Sprint("topic create t --set diskless.enable=true --partitions ", partitions))
	cl := n.client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
	must(t, cl.BeginTransaction())
	var records []*kgo.Record
	topics, err := kadm.NewClient(cl).ListTopics(n.ctx(), "t")
	must(t, err)
	offsets := kmsg.TxnOffsetCommitRequestTopic{Topic: "t", TopicID: topics["t"].ID}
	for i := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: "t", Partition: i, Value: []byte("v")})
		offsets.Partitions = append(offsets.Partitions,
			kmsg.TxnOffsetCommitRequestTopicPartition{Partition: i, Offset: 1, LeaderEpoch: -1})
	}
	must(t, cl.ProduceSync(n.ctx(), records...).FirstErr())
	producer, epoch, err := cl.ProducerID(n.ctx())
	must(t, err)
	committed, err := (&kmsg.TxnOffsetCommitRequest{
		TransactionalID: id, Group: "g", ProducerID: producer, ProducerEpoch: epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{offsets},
	}).RequestWith(n.ctx(), cl)
	must(t, err)
	must(t, kerr.ErrorForCode(committed.Topics[0].Partitions[0].ErrorCode))
	must(t, cl.EndTransaction(n.ctx(), kgo.TryCommit))

	n.Kill() // a stop would upload the records as segments
	n.restartWithoutDisk()
	seen := map[int32]bool{}
	n.consume("t", partitions, func(r *kgo.Record) { seen[r.Partition] = true })
	fetched, err := kadm.NewClient(n.client()).FetchOffsets(n.ctx(), "g")
	if err != nil || len(seen) != partitions || len(fetched["t"]) != partitions {
		t.Errorf("%d partitions have their record, and %d their offset: %v", len(seen), len(fetched["t"]), err)
	}
}

// However many segments a snapshot lists, it consists of parts like these.
func testLargestSnapshotParts(t *testing.T, s store) {
	t.Helper()
	ctx, db := t.Context(), model.New(model.Options{})
	bucket := remote.WithRetry(s.open(t, "p"), remote.RetryOptions{})
	cluster, err := db.Cluster(ctx)
	must(t, err)
	claim, err := control.AcquireClaim(ctx, bucket, control.ClaimOptions{Cluster: cluster, Instance: "a", Now: time.Now})
	must(t, err)
	session, err := db.OpenSession(ctx, tiers.NodeID(1))
	must(t, err)
	const documents = 100
	for i := range documents {
		_, err := db.PutDocument(ctx, session, control.Document{Kind: "k", Key: fmt.Sprint(i), Body: noise(1 << 20)})
		must(t, err)
	}
	journal := control.NewJournal(bucket, db, claim, hclog.NewNullLogger())
	must(t, journal.Format.Require(ctx, 2))
	must(t, journal.Snapshot(ctx))
	if _, objects := s.largest(t, "cluster/snapshot/"); objects < 3 {
		t.Errorf("the snapshot has %d objects, want a head and several parts", objects)
	}
	if state, _, err := control.ReadJournal(ctx, bucket); err != nil || len(state.Documents) != documents {
		t.Errorf("read %d documents: %v", len(state.Documents), err)
	}
}
