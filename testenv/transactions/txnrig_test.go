package transactions

// A transactional producer, and checks of what consumers see.

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// txnProducer sends the requests of a transactional producer one by one, and returns their errors.
// It writes to the topic "log".
type txnProducer struct {
	t        *testing.T
	n        *testenv.Node
	cl       *kgo.Client
	name     string
	modern   bool // uses the protocol of KIP-890
	id       int64
	epoch    int16
	sequence map[int32]int32
	retried  int
}

func protocolOf(modern bool) kgo.Opt {
	if modern {
		return kgo.MaxVersions(kversion.V4_0_0())
	}
	return kgo.MaxVersions(kversion.V3_5_0())
}

func objectFirstSettings() map[string]string { return map[string]string{"diskless.enable": "true"} }

// inEveryMode runs a test with both protocols, and with the settings of both kinds of topic.
func inEveryMode(t *testing.T, test func(t *testing.T, modern bool, settings map[string]string)) {
	t.Helper()
	t.Parallel()
	for kind, settings := range map[string]map[string]string{"classic": nil, "object-first": objectFirstSettings()} {
		t.Run(kind+"/original", func(t *testing.T) { test(t, false, settings) })
		t.Run(kind+"/KIP-890", func(t *testing.T) { test(t, true, settings) })
	}
}

func newTxnProducer(t *testing.T, n *testenv.Node, name string, modern bool) *txnProducer {
	t.Helper()
	p := &txnProducer{t: t, name: name, modern: modern}
	p.moveTo(n)
	p.want(p.init(time.Minute), nil)
	return p
}

func (p *txnProducer) moveTo(n *testenv.Node) {
	p.n, p.cl = n, drive.Client(p.t, n, protocolOf(p.modern))
}

func (p *txnProducer) want(got, want error) {
	p.t.Helper()
	if !errors.Is(got, want) {
		p.t.Fatalf("%s: got %v, want %v", p.name, got, want)
	}
}

func (p *txnProducer) send(req kmsg.Request) kmsg.Response {
	p.t.Helper()
	ctx, cancel := p.n.Context()
	defer cancel()
	resp, err := p.cl.SeedBrokers()[0].Request(ctx, req)
	p.want(err, nil)
	return resp
}

// retries reports whether a request must be repeated because the markers took a busy machine too long.
func (p *txnProducer) retries(code int16) bool {
	if code != kerr.ConcurrentTransactions.Code {
		return false
	}
	p.retried++
	return p.retried < 10
}

func (p *txnProducer) init(timeout time.Duration) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &p.name, int32(timeout.Milliseconds())
	resp := p.send(req).(*kmsg.InitProducerIDResponse)
	for p.retries(resp.ErrorCode) {
		resp = p.send(req).(*kmsg.InitProducerIDResponse)
	}
	p.id, p.epoch, p.sequence = resp.ProducerID, resp.ProducerEpoch, map[int32]int32{}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (p *txnProducer) add(index int32) error {
	resp := p.send(&kmsg.AddPartitionsToTxnRequest{
		TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "log", Partitions: []int32{index}}},
	}).(*kmsg.AddPartitionsToTxnResponse)
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// produce sends a batch without adding its partition first. The value is also the key, up to a dot.
func (p *txnProducer) produce(index int32, value string) error {
	key, _, _ := strings.Cut(value, ".")
	b, err := batch.Builder{ProducerID: p.id, ProducerEpoch: p.epoch, BaseSequence: p.sequence[index], Transactional: true}.
		Build([]batch.Record{{Timestamp: time.Now().UnixMilli(), Key: []byte(key), Value: []byte(value)}})
	p.want(err, nil)
	resp := p.send(&kmsg.ProduceRequest{TransactionID: &p.name, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: "log", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: index, Records: b}},
	}}}).(*kmsg.ProduceResponse)
	if err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode); err == nil {
		p.sequence[index]++
	}
	return err
}

func (p *txnProducer) write(index int32, value string) {
	p.t.Helper()
	if !p.modern {
		p.want(p.add(index), nil)
	}
	p.want(p.produce(index, value), nil)
}

func (p *txnProducer) end(commit bool) error {
	req := &kmsg.EndTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
	resp := p.send(req).(*kmsg.EndTxnResponse)
	for p.retries(resp.ErrorCode) {
		resp = p.send(req).(*kmsg.EndTxnResponse)
	}
	if resp.ErrorCode == 0 && p.modern {
		p.id, p.epoch, p.sequence = resp.ProducerID, resp.ProducerEpoch, map[int32]int32{}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (p *txnProducer) commit() { p.t.Helper(); p.want(p.end(true), nil) }
func (p *txnProducer) abort()  { p.t.Helper(); p.want(p.end(false), nil) }

// stage adds an offset of the group "g" to the transaction.
func (p *txnProducer) stage(offset int64, generation int32, member string) error {
	if !p.modern {
		p.send(&kmsg.AddOffsetsToTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Group: "g"})
	}
	resp := p.send(&kmsg.TxnOffsetCommitRequest{
		TransactionalID: p.name, Group: "g", ProducerID: p.id, ProducerEpoch: p.epoch, Generation: generation, MemberID: member,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: "log", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
		}},
	}).(*kmsg.TxnOffsetCommitResponse)
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func (p *txnProducer) wantOffset(stable bool, offset int64, err error) {
	p.t.Helper()
	resp := p.send(&kmsg.OffsetFetchRequest{RequireStable: stable, Groups: []kmsg.OffsetFetchRequestGroup{{
		Group: "g", MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "log", Partitions: []int32{0}}},
	}}}).(*kmsg.OffsetFetchResponse)
	got := resp.Groups[0].Topics[0].Partitions[0]
	if p.want(kerr.ErrorForCode(got.ErrorCode), err); got.Offset != offset {
		p.t.Fatalf("the committed offset is %d, want %d", got.Offset, offset)
	}
}

func logPartition(t *testing.T, n *testenv.Node, index int32) client.Partition {
	t.Helper()
	topic, err := n.Admin().Topic(t.Context(), "log")
	if err != nil {
		t.Fatal(err)
	}
	return topic.Detail[index]
}

// wantVisible reads a partition up to its last stable offset, through HTTP and through Kafka. It polls
// first, because a Kafka consumer would wait for a missing record.
func wantVisible(t *testing.T, n *testenv.Node, index int32, want ...string) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	var fetched, polled []string
	if marks := logPartition(t, n, index); marks.LastStable > marks.LogStart {
		o, err := n.Broker().Owner("log", index)
		must(t, err)
		page, err := o.Poll(ctx, partition.PollRequest{From: partition.PollFirst, Count: 1000, MaxBytes: 1 << 20})
		must(t, err)
		for _, r := range page.Records {
			polled = append(polled, string(r.Value))
		}
	}
	if !slices.Equal(polled, want) {
		t.Fatalf("partition %d: polled %q, want %q", index, polled, want)
	}
	cl := drive.Client(t, n, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(10*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"log": {index: kgo.NewOffset().AtStart()}}))
	defer cl.Close()
	for len(fetched) < len(want) {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %q of %q: %v", fetched, want, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				fetched = append(fetched, string(r.Value))
			}
		})
	}
	if !slices.Equal(fetched, want) {
		t.Fatalf("partition %d: fetched %q, want %q", index, fetched, want)
	}
}

// awaitStable waits until no transaction holds back the readers of a partition.
func awaitStable(t *testing.T, n *testenv.Node, index int32) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	for p := logPartition(t, n, index); p.LastStable < p.LogEnd; p = logPartition(t, n, index) {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("the last stable offset stays at %d, and the log ends at %d", p.LastStable, p.LogEnd)
		}
	}
}

func txnConfig() gateway.Config {
	c := testenv.Config()
	c.Groups.InitialDelay, c.Transactions.SwitchDrain, c.Diskless.FlushInterval = 0, 50*time.Millisecond, time.Millisecond
	return c
}

func startLog(t *testing.T, partitions int32, settings map[string]string) *testenv.Node {
	t.Helper()
	t.Parallel()
	n, err := testenv.Open(t, txnConfig(), mem.New(), memory.New())
	if err != nil {
		t.Fatal(err)
	}
	n.CreateTopic("log", partitions, settings)
	return n
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// uploadLog rolls the partition and uploads its closed segments.
func uploadLog(t *testing.T, n *testenv.Node) {
	t.Helper()
	must(t, n.Admin().Roll(t.Context(), "log", 0), n.Admin().Copy(t.Context(), "log", 0, true))
}

// committedValues polls the first partition of a topic up to its last stable offset.
func committedValues(t *testing.T, n *testenv.Node, topic string) (values []string) {
	t.Helper()
	page, err := n.Admin().Poll(t.Context(), topic, 0, client.Poll{Strategy: "first", Count: 1000})
	must(t, err)
	for _, r := range page.Records {
		values = append(values, string(r.Value))
	}
	return values
}
