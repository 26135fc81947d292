package testenv_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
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

func (p *txnProducer) moveTo(n *testenv.Node) { p.n, p.cl = n, kafka(p.t, n, protocolOf(p.modern)) }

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
	cl := kafka(t, n, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(10*time.Millisecond),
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

func startLog(t *testing.T, partitions int32, settings map[string]string) *testenv.Node {
	t.Helper()
	t.Parallel()
	c := testenv.Config()
	c.Groups.InitialDelay, c.Transactions.SwitchDrain, c.Diskless.FlushInterval = 0, 50*time.Millisecond, time.Millisecond
	n, err := testenv.Open(t, c, mem.New(), memory.New())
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

func TestTransactionsInterleave(t *testing.T) {
	inEveryMode(t, func(t *testing.T, modern bool, settings map[string]string) {
		t.Helper()
		n := startLog(t, 2, settings)
		a, b := newTxnProducer(t, n, "a", modern), newTxnProducer(t, n, "b", modern)
		a.write(0, "a1")
		b.write(0, "b1")
		b.write(1, "b2")
		b.commit()
		wantVisible(t, n, 0) // a's transaction holds b1 back
		wantVisible(t, n, 1, "b2")
		a.abort()
		a.write(0, "a2")
		a.commit()
		a.want(a.init(time.Minute), nil) // each outcome applies to its own records, across epochs
		a.write(0, "a3")
		a.abort()
		a.write(0, "a4")
		n = n.Reopen(1) // an open transaction survives a power failure
		a.moveTo(n)
		a.write(1, "a5")
		a.commit()
		wantVisible(t, n, 0, "b1", "a2", "a4")
		wantVisible(t, n, 1, "b2", "a5")
	})
}

func TestNewProducerFencesTheOldOne(t *testing.T) {
	inEveryMode(t, func(t *testing.T, modern bool, settings map[string]string) {
		t.Helper()
		n := startLog(t, 2, settings)
		old := newTxnProducer(t, n, "a", modern)
		old.write(0, "old")
		next := newTxnProducer(t, n, "a", modern)
		old.want(old.produce(0, "zombie"), kerr.InvalidProducerEpoch)
		old.want(old.produce(1, "zombie"), kerr.InvalidProducerEpoch)
		old.want(old.stage(1, -1, ""), kerr.InvalidProducerEpoch)
		old.want(old.add(1), kerr.ProducerFenced)
		old.want(old.end(true), kerr.ProducerFenced)
		old.want(old.end(false), kerr.ProducerFenced)
		next.write(0, "new")
		next.commit()
		wantVisible(t, n, 0, "new")
		next.want(next.init(16*time.Minute), kerr.InvalidTransactionTimeout)
	})
}

// KIP-890: a batch that arrives after the abort leaves no hanging transaction.
func TestX1LateBatchIsRejected(t *testing.T) {
	inEveryMode(t, func(t *testing.T, modern bool, settings map[string]string) {
		t.Helper()
		n := startLog(t, 1, settings)
		p := newTxnProducer(t, n, "a", modern)
		p.write(0, "aborted")
		late, want := *p, kerr.InvalidTxnState
		if p.abort(); modern {
			want = kerr.InvalidProducerEpoch
		}
		late.want(late.produce(0, "late"), want)
		if m := logPartition(t, n, 0); m.LastStable != 2 || m.LogEnd != 2 {
			t.Errorf("the partition has %+v, want one batch and its marker", m)
		}
	})
}

// KAFKA-17754: a delayed EndTxn v5 does not end the next transaction.
func TestDelayedEndTxnHasNoEffect(t *testing.T) {
	n := startLog(t, 1, nil)
	p := newTxnProducer(t, n, "a", true)
	p.write(0, "first")
	retry, delayed := *p, *p
	p.commit()
	if retry.commit(); retry.epoch != p.epoch { // KAFKA-19999
		t.Fatalf("the retry got epoch %d, and the original %d", retry.epoch, p.epoch)
	}
	p.write(0, "second")
	delayed.want(delayed.end(true), kerr.ProducerFenced)
	p.abort()
	wantVisible(t, n, 0, "first")
}

func TestTransactionTimesOut(t *testing.T) {
	n := startLog(t, 1, nil)
	p := newTxnProducer(t, n, "a", true)
	p.want(p.init(time.Millisecond), nil)
	if err := p.produce(0, "slow"); err != nil { // it may lose the race with the timeout
		p.want(err, kerr.InvalidProducerEpoch)
	}
	awaitStable(t, n, 0)
	p.want(p.end(true), kerr.ProducerFenced)
	p.abort() // which gives it the next epoch
	wantVisible(t, n, 0)
}

func TestX5OffsetsCommitWithTheirTransaction(t *testing.T) {
	inEveryMode(t, func(t *testing.T, modern bool, settings map[string]string) {
		t.Helper()
		n := startLog(t, 1, settings)
		p := newTxnProducer(t, n, "a", modern)
		p.want(p.stage(5, -1, ""), nil)
		p.wantOffset(false, -1, nil)
		p.wantOffset(true, -1, kerr.UnstableOffsetCommit)
		p.commit()
		p.wantOffset(true, 5, nil)
		p.write(0, "aborted")
		p.want(p.stage(9, -1, ""), nil)
		p.want(p.stage(11, 3, "gone"), kerr.IllegalGeneration) // KIP-447
		p.abort()
		p.wantOffset(true, 5, nil)
	})
}

// uploadLog rolls the partition and uploads its closed segments.
func uploadLog(t *testing.T, n *testenv.Node) {
	t.Helper()
	must(t, n.Admin().Roll(t.Context(), "log", 0), n.Admin().Copy(t.Context(), "log", 0, true))
}

// The segment with the records is in the bucket, and the one with their markers is lost.
func TestX7RebuildRestoresOutcomes(t *testing.T) {
	n := startLog(t, 1, nil)
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
	a.write(0, "aborted")
	b.write(0, "committed")
	must(t, n.Admin().Roll(t.Context(), "log", 0))
	a.abort()
	b.commit()
	must(t, n.Admin().Copy(t.Context(), "log", 0, true))
	n = n.Rebuild()
	wantVisible(t, n, 0, "committed")
	a.moveTo(n)
	a.want(a.add(0), kerr.InvalidProducerIDMapping)
	a.want(a.init(time.Minute), nil)
	a.write(0, "later")
	a.commit()
	wantVisible(t, n, 0, "committed", "later")
}

func TestX7RebuildInPlaceAbortsOpenTransactions(t *testing.T) {
	n := startLog(t, 1, nil)
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
	a.write(0, "open")
	b.write(0, "committed")
	b.commit()
	n.Shutdown()
	must(t, n.FS.Remove(testenv.DataDir+"/"+gateway.ControlFile))
	_, err := gateway.Rebuild(t.Context(), n.Config, gateway.RebuildDeps{FS: n.FS, Bucket: n.Bucket, InPlace: true, Log: hclog.NewNullLogger()})
	must(t, err)
	n, err = testenv.Open(t, n.Config, n.FS, n.Bucket)
	must(t, err)
	awaitStable(t, n, 0)
	wantVisible(t, n, 0, "committed")
}

// abortAcrossSegments writes three segments, of which the last holds an abort marker for the first.
func abortAcrossSegments(t *testing.T, n *testenv.Node) (rows []tiers.RemoteSegment) {
	t.Helper()
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", false)
	a.write(0, "aborted")
	for _, value := range []string{"b1", "b2"} {
		b.write(0, value)
		b.commit()
		must(t, n.Admin().Roll(t.Context(), "log", 0))
	}
	a.abort()
	a.write(0, "a2")
	a.commit()
	uploadLog(t, n)
	must(t, n.Broker().Snapshot(t.Context()))
	st, _, err := control.ReadJournal(t.Context(), n.Bucket)
	must(t, err)
	return st.Segments
}

func TestAbortedRecordsStayHiddenInTheBucket(t *testing.T) {
	t.Run("KAFKA-17801", func(t *testing.T) {
		n := startLog(t, 1, nil)
		abortAcrossSegments(t, n)
		wantVisible(t, n.Rebuild(), 0, "b1", "b2", "a2")
	})
	t.Run("metadata is regenerated", func(t *testing.T) {
		n := startLog(t, 1, nil)
		for _, row := range abortAcrossSegments(t, n) {
			must(t, n.Bucket.Delete(t.Context(), remote.MetaKey(row)))
		}
		wantVisible(t, n.Rebuild(), 0, "b1", "b2", "a2")
	})
	t.Run("the marker is corrupt", func(t *testing.T) {
		n := startLog(t, 1, nil)
		last := abortAcrossSegments(t, n)[2]
		n = n.Rebuild()
		records := make([]byte, last.Size)
		n.Bucket.ReadAt(t.Context(), remote.SegmentKey(last), records, 0)
		records[batch.HeaderSize+3] ^= 0xff
		_, err := n.Bucket.Put(t.Context(), remote.SegmentKey(last), remote.BytesBody(records), remote.PutOptions{})
		must(t, err)
		_, err = n.Admin().Verify(t.Context(), "log", 0, client.Verify{Deep: true})
		must(t, err, n.Admin().Reopen(t.Context(), "log", 0, true))
		wantVisible(t, n, 0, "b1", "b2", "a2")
	})
	t.Run("the segment of the marker is lost", func(t *testing.T) {
		n := startLog(t, 1, nil)
		last := abortAcrossSegments(t, n)[2]
		p := newTxnProducer(t, n, "a", false)
		p.write(0, "a3")
		p.commit()
		uploadLog(t, n)
		n = n.Rebuild()
		must(t, n.Bucket.Delete(t.Context(), remote.SegmentKey(last)), n.Bucket.Delete(t.Context(), remote.MetaKey(last)))
		n = n.Restart()
		_, err := n.Admin().Verify(t.Context(), "log", 0, client.Verify{Deep: true})
		must(t, err, n.Admin().Reopen(t.Context(), "log", 0, true))
		wantVisible(t, n, 0, "b1", "b2", "a3")
	})
}

// KAFKA-13727: an aborted record neither appears nor supersedes a committed one.
func TestCompactionOfTransactions(t *testing.T) {
	for _, tiered := range []string{"true", "false"} {
		t.Run("tiered="+tiered, func(t *testing.T) {
			n := startLog(t, 1, map[string]string{"cleanup.policy": "compact", "remote.storage.enable": tiered})
			a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
			a.write(0, "k.1")
			a.write(0, "k.2")
			a.commit()
			a.write(0, "k.aborted")
			b.write(0, "l.1")
			must(t, n.Admin().Roll(t.Context(), "log", 0))
			a.write(0, "l.aborted")
			a.abort()
			b.commit()
			if tiered == "true" {
				must(t, n.Admin().Copy(t.Context(), "log", 0, true))
			}
			_, err := n.Admin().Compact(t.Context(), "log", 0)
			must(t, err)
			wantVisible(t, n, 0, "k.2", "l.1")
			if tiered == "true" { // the rewrite has kept the outcomes
				wantVisible(t, n.Rebuild(), 0, "k.2", "l.1")
			}
		})
	}
}

// Compaction and an erase request rewrite the segments of transactions that the WAL has ended.
func TestObjectFirstTransactionsAreCompactedAndErased(t *testing.T) {
	n := startLog(t, 1, map[string]string{
		"diskless.enable": "true", "cleanup.policy": "compact", "file.delete.delay.ms": "0",
	})
	ctx := t.Context()
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
	a.write(0, "k.1")
	a.write(0, "k.2")
	a.write(0, "customer.committed")
	a.commit()
	a.write(0, "k.aborted")
	b.write(0, "l.1")
	must(t, n.Admin().Roll(ctx, "log", 0))
	a.abort() // both markers stay in the WAL and the active segment
	b.commit()
	_, err := n.Admin().Compact(ctx, "log", 0)
	must(t, err)
	wantVisible(t, n, 0, "k.2", "customer.committed", "l.1")

	a.write(0, "customer.aborted")
	a.write(0, "l.aborted")
	b.write(0, "customer.open")
	b.write(0, "m.1")
	a.abort()
	_, err = n.Admin().StartErase(ctx, "log", strings.NewReader("customer\n"), client.EraseOptions{})
	must(t, err)
	b.commit()
	var requests []client.Erase
	for began := time.Now(); len(requests) == 0 || !requests[0].Ended(); time.Sleep(5 * time.Millisecond) {
		requests, err = n.Admin().Erases(ctx, "log")
		if must(t, err); time.Since(began) > 2*time.Minute {
			t.Fatalf("the erase request has not ended: %+v", requests)
		}
	}
	erased := []byte("customer.")
	found := append(secrets.InFiles(n.FS.SyncedCopy(), "/", erased), secrets.InBucket(n.Bucket, erased)...)
	if requests[0].State != client.EraseComplete || len(found) > 0 {
		t.Fatalf("after %+v, these remain: %v", requests[0], found)
	}
	a.write(0, "n.1")
	a.commit()
	wantVisible(t, n, 0, "k.2", "l.1", "m.1", "n.1")
	wantVisible(t, n.Rebuild(), 0, "k.2", "l.1", "m.1", "n.1")
}

// The records of a transaction are readable as soon as its commit has succeeded.
func TestX3CommitIsVisibleAtOnce(t *testing.T) {
	for kind, settings := range map[string]map[string]string{"classic": nil, "object-first": objectFirstSettings()} {
		t.Run(kind, func(t *testing.T) {
			n := startLog(t, 1, settings)
			o, err := n.Broker().Owner("log", 0)
			must(t, err)
			p := newTxnProducer(t, n, "a", true)
			for i := range tiers.Offset(10) {
				p.write(0, "value")
				if p.commit(); o.View().LastStable != 2*i+2 {
					t.Fatalf("after commit %d, the partition has %+v", i, o.View().Watermarks)
				}
			}
		})
	}
}

func TestRetentionStopsAtAnOpenTransaction(t *testing.T) {
	n := startLog(t, 1, map[string]string{"remote.storage.enable": "false", "retention.bytes": "1"})
	p := newTxnProducer(t, n, "a", true)
	for _, value := range []string{"first", "second"} {
		p.write(0, value)
		must(t, n.Admin().Roll(t.Context(), "log", 0))
	}
	must(t, n.Admin().Retain(t.Context(), "log", 0, true))
	if start := logPartition(t, n, 0).LogStart; start != 0 {
		t.Errorf("retention has deleted the offsets below %d", start)
	}
}

func TestTransactionOutlivesItsRecords(t *testing.T) {
	for name, remove := range map[string]func(context.Context, *client.Client) error{
		"trim": func(ctx context.Context, a *client.Client) error {
			_, err := a.Trim(ctx, "log", 0, client.Trim{To: new(client.Position(1)), Confirm: true})
			return err
		},
		"purge": func(ctx context.Context, a *client.Client) error {
			_, err := a.Purge(ctx, "log", client.Purge{Confirm: true, Partitions: []client.History{{HistoryGen: 1}}})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startLog(t, 1, nil)
			p := newTxnProducer(t, n, "a", false)
			p.write(0, "removed")
			must(t, remove(t.Context(), n.Admin()))
			p.write(0, "aborted")
			p.abort()
			p.write(0, "committed")
			p.commit()
			wantVisible(t, n, 0, "committed")
			p.write(0, "deleted")
			must(t, n.Admin().DeleteTopic(t.Context(), "log"))
			p.commit()
		})
	}
}

func TestX6SwitchAbortsAWholeTransaction(t *testing.T) {
	n := startLog(t, 2, nil)
	p := newTxnProducer(t, n, "a", false)
	p.write(0, "committed")
	p.commit()
	p.write(0, "open")
	p.want(p.stage(1, -1, ""), nil)
	_, err := n.Admin().Switch(t.Context(), "log", client.Switch{Action: client.SwitchStart})
	must(t, err)
	p.want(p.end(true), kerr.ProducerFenced)
	p.wantOffset(true, -1, nil)
	p.want(p.init(time.Minute), nil)
	for err = kerr.ConcurrentTransactions; errors.Is(err, kerr.ConcurrentTransactions); {
		err = p.add(0)
	}
	p.want(err, nil)
	for err = kerr.NotLeaderForPartition; errors.Is(err, kerr.NotLeaderForPartition); {
		err = p.produce(0, "after the seal")
	}
	p.want(err, nil)
	p.commit()
	until(t, "the last owner", func() bool { // each phase has its own
		o, err := n.Broker().Owner("log", 0)
		return err == nil && o.Identity().Seal.Phase == seal.Phase2 && o.View().LastStable == 6
	})
	wantVisible(t, n, 0, "committed", "after the seal")
}

func TestOperatorAbortsATransaction(t *testing.T) {
	n := startLog(t, 2, nil)
	ctx, admin := t.Context(), kadm.NewClient(kafka(t, n))
	p := newTxnProducer(t, n, "a/1", true)
	p.write(0, "open")
	p.write(1, "open")
	listed, err := admin.ListTransactions(ctx, nil, []string{"Ongoing"})
	if must(t, err); listed["a/1"].ProducerID != p.id {
		t.Errorf("ListTransactions returned %+v", listed)
	}
	described, err := admin.DescribeTransactions(ctx, "a/1", "b")
	if must(t, err); len(described["a/1"].Topics["log"]) != 2 || !errors.Is(described["b"].Err, kerr.TransactionalIDNotFound) {
		t.Errorf("DescribeTransactions returned %+v", described)
	}
	first := kadm.TopicsSet{"log": {0: {}}}
	producers, err := admin.DescribeProducers(ctx, first)
	if got := producers.SortedProducers(); err != nil || len(got) != 1 || got[0].CurrentTxnStartOffset != 0 {
		t.Errorf("DescribeProducers returned %+v, %v", got, err)
	}
	_, err = admin.WriteTxnMarkers(ctx, kadm.TxnMarkers{ProducerID: p.id, ProducerEpoch: p.epoch, Topics: first})
	if other := logPartition(t, n, 1); err != nil || other.LastStable != 2 {
		t.Errorf("WriteTxnMarkers returned %v, and left the other partition at %+v", err, other)
	}
	p.abort()
	p.write(0, "open")
	list, err := n.Admin().Transactions(ctx, false)
	if must(t, err); len(list) != 1 || fmt.Sprint(list[0].State, list[0].Partitions) != "Ongoing[log-0]" {
		t.Errorf("the admin API lists %+v", list)
	}
	must(t, n.Admin().AbortTransaction(ctx, "a/1"))
	p.want(p.end(true), kerr.ProducerFenced)
	if err := n.Admin().AbortTransaction(ctx, "a/1"); err == nil || !strings.Contains(err.Error(), "already ended") {
		t.Errorf("a second abort returned %v", err)
	}
	wantVisible(t, n, 0)
}

// A franz-go application copies a topic, aborts every third transaction, and pipelines its batches
// (KAFKA-14904).
func TestExactlyOnceCopy(t *testing.T) {
	inEveryMode(t, func(t *testing.T, modern bool, settings map[string]string) {
		t.Helper()
		n := startLog(t, 1, settings)
		n.CreateTopic("input", 1, nil)
		ctx, cancel := n.Context()
		defer cancel()
		var want []string
		source := kafka(t, n, kgo.DefaultProduceTopic("input"))
		for i := range 60 {
			want = append(want, fmt.Sprintf("%0300d", i))
			must(t, source.ProduceSync(ctx, kgo.StringRecord(want[i])).FirstErr())
		}
		s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(n.KafkaAddr()), protocolOf(modern), kgo.TransactionalID("copy"),
			kgo.ConsumerGroup("g"), kgo.ConsumeTopics("input"), kgo.DefaultProduceTopic("log"), kgo.ProducerBatchMaxBytes(512),
			kgo.FetchMaxWait(10*time.Millisecond))
		must(t, err)
		defer s.Close()
		for round, copied := 0, 0; copied < len(want); round++ {
			fetches := s.PollRecords(ctx, 15)
			must(t, fetches.Err(), s.Begin())
			var out []*kgo.Record
			fetches.EachRecord(func(r *kgo.Record) { out = append(out, kgo.SliceRecord(r.Value)) })
			must(t, s.ProduceSync(ctx, out...).FirstErr())
			committed, err := s.End(ctx, round%3 != 1)
			if must(t, err); committed {
				copied += len(out)
			}
		}
		wantVisible(t, n, 0, want...)
	})
}

// A rebuild finds the output and the offsets of a commit together, and aborts the open transaction.
func TestSEALW6CommitSurvivesTheLossOfEverything(t *testing.T) {
	n := startLog(t, 2, objectFirstSettings())
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", true)
	b.write(1, "open")
	a.write(0, "aborted")
	must(t, n.Admin().Roll(t.Context(), "log", 0))
	a.abort()
	must(t, n.Admin().Copy(t.Context(), "log", 0, true))
	for offset := range int64(3) {
		a.write(0, fmt.Sprint("a", offset))
		a.write(1, fmt.Sprint("b", offset))
		a.want(a.stage(offset, -1, ""), nil)
		a.commit()
	}
	for range 2 { // from the commit log, and then from a checkpoint
		n = n.Rebuild()
		a.moveTo(n)
		a.wantOffset(true, 2, nil)
		awaitStable(t, n, 1)
		wantVisible(t, n, 0, "a0", "a1", "a2")
		wantVisible(t, n, 1, "b0", "b1", "b2")
	}
}
