package simulation

// Transactions have topics and a ledger of their own, because markers and aborted records take
// offsets that no consumer sees.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers/batch"
)

var (
	transactionalTopic = &topic{name: "transactional", partitions: 2}
	transactionalWAL   = &topic{name: "transactional-object-first", partitions: 2, settings: settings{"diskless.enable": "true"}}
)

// transaction writes its number to some partitions, and commits it as its producer's group offset.
type transaction struct {
	number   int
	eras     map[*partition]int // of the partitions that it writes to, when it began
	database *model.Store

	mayCommit bool // EndTxn was sent, and has not definitely failed
	committed bool // EndTxn succeeded
}

func (t *transaction) writesTo(p *partition) bool {
	_, ok := t.eras[p]
	return ok
}

// txnLedger is everything that clients have learned about transactions.
type txnLedger struct {
	w          *world
	partitions []*partition // they only track permitted losses

	mu          sync.Mutex
	all         []*transaction
	committedAt map[string]time.Time // by producer: when its last committed transaction began
}

func (l *txnLedger) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// startTransactions starts a producer of each protocol, and a consumer of each partition.
func (w *world) startTransactions() {
	others := len(w.partitions)
	w.create(transactionalTopic)
	w.create(transactionalWAL)
	l := &txnLedger{w: w, partitions: slices.Clone(w.partitions[others:]), committedAt: map[string]time.Time{}}
	w.partitions, w.transactions = w.partitions[:others], l
	for _, modern := range []bool{false, true} {
		pr := &txnProducer{client: w.newClient(), l: l, name: fmt.Sprint("modern-", modern), modern: modern, id: -1}
		w.repeat(3*time.Second, pr.step)
	}
	for _, p := range l.partitions {
		w.repeat(3*time.Second, l.tail(p))
	}
}

// allPartitions includes those of transactions.
func (w *world) allPartitions() []*partition {
	if w.transactions == nil {
		return w.partitions
	}
	return slices.Concat(w.partitions, w.transactions.partitions)
}

// txnProducer starts afresh after any error, as an application does. Kafka's original protocol
// needs that, because it would apply a delayed request to the next transaction.
type txnProducer struct {
	*client
	l      *txnLedger
	name   string
	modern bool // uses the protocol of KIP-890

	id       int64 // -1: not initialized
	epoch    int16
	sequence map[*partition]int32
	last     *transaction // the last one that committed
	database *model.Store // at the last initialization
}

func (pr *txnProducer) step() {
	if pr.id < 0 && pr.initialize() != nil {
		return
	}
	if err := errors.Join(pr.checkOffset(), pr.transact()); err != nil {
		pr.id = -1
	}
}

// coordinate sends a request to the coordinator of the producer and its group, and repeats it for a while
// after a retriable error. code extracts the error code.
func coordinate[R kmsg.Response](pr *txnProducer, req kmsg.Request, code func(R) int16) (resp R, err error) {
	for range 3 {
		var found *kmsg.FindCoordinatorResponse
		find := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: pr.name, CoordinatorType: 1}
		if found, err = send[*kmsg.FindCoordinatorResponse](pr.client, pr.anyNode(), time.Second, find); err == nil {
			err = pr.judge("FindCoordinator", found.ErrorCode)
		}
		if err == nil {
			if resp, err = send[R](pr.client, found.NodeID, requestTimeout, req); err != nil && !pr.modern {
				return resp, err
			}
		}
		if err == nil {
			err = pr.judgeTxn(kmsg.NameForKey(req.Key()), code(resp))
		}
		if e, ok := errors.AsType[*kerr.Error](err); err == nil || ok && !e.Retriable && e != kerr.ConcurrentTransactions {
			break
		}
		pr.w.sleep(300 * time.Millisecond)
	}
	return resp, err
}

// judgeTxn also accepts the errors of a transaction that has timed out or was lost in a rebuild.
func (pr *txnProducer) judgeTxn(what string, code int16) error {
	if what == "EndTxn" && code == kerr.TransactionalIDAuthorizationFailed.Code && pr.database != pr.w.database.Load() {
		return kerr.TransactionalIDAuthorizationFailed // the outcome is unknown
	}
	return pr.judge(what+" of "+pr.name, code, kerr.ConcurrentTransactions, kerr.ProducerFenced,
		kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping)
}

func (pr *txnProducer) initialize() error {
	pr.database = pr.w.database.Load()
	resp, err := coordinate(pr, &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &pr.name, TransactionTimeoutMillis: 8000, ProducerID: -1, ProducerEpoch: -1,
	}, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	if err == nil {
		pr.id, pr.epoch, pr.sequence = resp.ProducerID, resp.ProducerEpoch, map[*partition]int32{}
	}
	return err
}

func (pr *txnProducer) transact() error {
	d, began := pr.dice, time.Now()
	t := &transaction{eras: map[*partition]int{}, database: pr.w.database.Load()}
	for _, p := range pr.l.partitions {
		if d.oneIn(2) {
			t.eras[p] = p.intactEra()
		}
	}
	pr.l.locked(func() { t.number, pr.l.all = len(pr.l.all), append(pr.l.all, t) })
	for p := range t.eras {
		if err := pr.write(p, t); err != nil {
			return err
		}
		pr.w.sleep(d.between(0, 300*time.Millisecond))
	}
	if err := pr.stage(t); err != nil {
		return err
	}
	if d.oneIn(25) {
		pr.w.sleep(10 * time.Second)
	}
	commit := !d.oneIn(3)
	pr.l.locked(func() { t.mayCommit = commit })
	req := &kmsg.EndTxnRequest{Version: pr.version(3, 5), TransactionalID: pr.name, ProducerID: pr.id, ProducerEpoch: pr.epoch, Commit: commit}
	resp, err := coordinate(pr, req, func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	switch {
	case errors.Is(err, kerr.ProducerFenced):
		pr.w.saw("transaction fenced")
	case err == nil && commit:
		pr.l.locked(func() { t.committed, pr.last, pr.l.committedAt[pr.name] = true, t, began })
		pr.w.saw("transaction committed")
	}
	if err == nil && pr.modern {
		pr.id, pr.epoch, pr.sequence = resp.ProducerID, resp.ProducerEpoch, map[*partition]int32{}
	}
	return err
}

func (pr *txnProducer) version(original, modern int16) int16 {
	if pr.modern {
		return modern
	}
	return original
}

// intactEra returns the current era, or -1 while a loss is permitted.
func (p *partition) intactEra() (era int) {
	p.locked(func() {
		if era = p.era; p.suspended {
			era = -1
		}
	})
	return era
}

func (pr *txnProducer) add(p *partition) error {
	_, err := coordinate(pr, &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: pr.name, ProducerID: pr.id, ProducerEpoch: pr.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: p.topic.name, Partitions: []int32{p.index}}},
	}, func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	return err
}

func (pr *txnProducer) write(p *partition, t *transaction) error {
	if !pr.modern {
		if err := pr.add(p); err != nil {
			return err
		}
	}
	encoded, err := batch.Builder{ProducerID: pr.id, ProducerEpoch: pr.epoch, BaseSequence: pr.sequence[p], Transactional: true}.
		Build([]batch.Record{{Timestamp: time.Now().UnixMilli(), Value: fmt.Appendf(nil, "%0200d", t.number)}})
	if err != nil {
		panic(err)
	}
	req := &kmsg.ProduceRequest{Version: pr.version(9, 12), TransactionID: &pr.name, Acks: -1, TimeoutMillis: 2000}
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: p.topic.name, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.index, Records: encoded}},
	}}
	for range 3 {
		err = pr.atLeader(p, func(node int32) error {
			if p.topic.objectFirst() && pr.dice.oneIn(2) {
				node = pr.anyNode()
			}
			p.locked(func() { p.writers[node] = true })
			resp, err := send[*kmsg.ProduceResponse](pr.client, node, requestTimeout, req)
			if err != nil {
				return err
			}
			code := resp.Topics[0].Partitions[0].ErrorCode
			if code == kerr.OutOfOrderSequenceNumber.Code && p.view().era > 0 { // after a permitted loss
				return kerr.OutOfOrderSequenceNumber
			}
			return pr.judgeTxn("Produce", code)
		})
		if err == nil {
			pr.sequence[p]++
			break
		}
		pr.w.sleep(500 * time.Millisecond)
	}
	return err
}

func (pr *txnProducer) stage(t *transaction) (err error) {
	if !pr.modern {
		add := &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: pr.name, ProducerID: pr.id, ProducerEpoch: pr.epoch, Group: pr.name}
		if _, err = coordinate(pr, add, func(r *kmsg.AddOffsetsToTxnResponse) int16 { return r.ErrorCode }); err != nil {
			return err
		}
	}
	_, err = coordinate(pr, &kmsg.TxnOffsetCommitRequest{
		Version: pr.version(3, 5), TransactionalID: pr.name, Group: pr.name, ProducerID: pr.id, ProducerEpoch: pr.epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic:      transactionalTopic.name,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: int64(t.number), LeaderEpoch: -1}},
		}},
	}, func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	return err
}

// checkOffset requires that the group's offset comes from a transaction that may have committed,
// and is not older than the last one that did. A rebuild may lower it.
func (pr *txnProducer) checkOffset() error {
	resp, err := coordinate(pr, &kmsg.OffsetFetchRequest{
		Version: 7, Group: pr.name, RequireStable: true,
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: transactionalTopic.name, Partitions: []int32{0}}},
	}, func(r *kmsg.OffsetFetchResponse) int16 {
		if r.ErrorCode != 0 {
			return r.ErrorCode
		}
		return r.Topics[0].Partitions[0].ErrorCode
	})
	if err != nil || pr.last == nil || pr.last.database != pr.w.database.Load() {
		return err
	}
	got := int(resp.Topics[0].Partitions[0].Offset)
	pr.l.locked(func() {
		if got < pr.last.number || !pr.l.all[got].mayCommit {
			pr.w.fail("%s has the offset %d after transaction %d committed", pr.name, got, pr.last.number)
		}
	})
	return nil
}

// committedFetch is a read_committed response as franz-go filters it.
type committedFetch struct {
	numbers                     []int
	next, stable, highWatermark int64
}

// fetch reads committed records, and reports any of a transaction that cannot have committed.
func (l *txnLedger) fetch(c *client, p *partition, from int64) (f committedFetch, err error) {
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.index, from, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.IsolationLevel, req.SessionEpoch = 12, 1, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic.name, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	err = c.atLeader(p, func(node int32) error {
		resp, err := send[*kmsg.FetchResponse](c, node, requestTimeout, req)
		if err = cmp.Or(err, errorOf(c, resp)); err != nil {
			return err
		}
		result := &resp.Topics[0].Partitions[0]
		read, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: from, IsolationLevel: kgo.ReadCommitted()},
			result, kgo.DefaultDecompressor(), nil)
		f = committedFetch{next: next, stable: result.LastStableOffset, highWatermark: result.HighWatermark}
		if read.Err != nil || next > from && next > f.stable { // KAFKA-9807
			p.fail("a fetch at %d returned batches up to %d, last stable offset %d, error %v", from, next, f.stable, read.Err)
		}
		l.locked(func() {
			for _, r := range read.Records {
				number, _ := strconv.Atoi(string(r.Value))
				if f.numbers = append(f.numbers, number); !l.all[number].mayCommit {
					p.fail("aborted read: offset %d has a record of transaction %d", r.Offset, number)
				}
			}
		})
		return nil
	})
	return f, err
}

func errorOf(c *client, resp *kmsg.FetchResponse) error {
	if resp == nil {
		return nil
	}
	if err := c.judge("fetch", resp.ErrorCode); err != nil {
		return err
	}
	return c.judge("fetch", resp.Topics[0].Partitions[0].ErrorCode, kerr.OffsetOutOfRange)
}

// tail returns the step of a consumer that follows a partition, whose last stable offset must not fall.
func (l *txnLedger) tail(p *partition) func() {
	c := l.w.newClient()
	var position int64
	var era int
	return func() {
		before := p.view()
		if before.era != era {
			position, era = 0, before.era
		}
		if f, err := l.fetch(c, p, position); err == nil {
			position = max(position, f.next)
		}
		part := kmsg.ListOffsetsRequestTopicPartition{Partition: p.index, CurrentLeaderEpoch: -1, Timestamp: latest}
		req := &kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, IsolationLevel: 1}
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: p.topic.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{part}}}
		_ = c.atLeader(p, func(node int32) error { // the next step tries again
			resp, err := send[*kmsg.ListOffsetsResponse](c, node, requestTimeout, req)
			if err != nil {
				return err
			}
			got := resp.Topics[0].Partitions[0]
			p.check(before, func() {
				if got.ErrorCode == 0 && got.Offset < position {
					p.fail("the last stable offset fell to %d after offset %d was read", got.Offset, position-1)
				}
			})
			return kerr.ErrorForCode(got.ErrorCode)
		})
	}
}

// check waits until both producers commit again, and then reads all partitions. Every transaction
// that began earlier must be there once and whole, or not at all unless it committed.
func (l *txnLedger) check() {
	if l == nil {
		return
	}
	since := time.Now()
	var earlier []*transaction
	l.locked(func() { earlier = slices.Clone(l.all) })
	l.w.eventually("transactions after recovery", func() (err error) {
		l.locked(func() {
			if times := slices.Collect(maps.Values(l.committedAt)); len(times) < 2 || slices.ContainsFunc(times, since.After) {
				err = fmt.Errorf("the last commits began at %v", l.committedAt)
			}
		})
		return err
	})
	copies := map[*partition]map[int]int{}
	for _, p := range l.partitions {
		copies[p] = l.readAll(p)
	}
	l.locked(func() {
		for _, t := range earlier {
			found, missing := 0, 0
			for p, era := range t.eras {
				if n := copies[p][t.number]; n > 1 {
					p.fail("transaction %d has %d copies of its record", t.number, n)
				} else if found += n; n == 0 && era == p.intactEra() {
					missing++
				}
			}
			// A commit that the loss of the database interrupts can be partial in classic partitions,
			// if another fault takes its saved decision.
			whole := t.database == l.w.database.Load() || !slices.ContainsFunc(l.partitions[:2], t.writesTo)
			if missing > 0 && (t.committed || found > 0 && whole) {
				l.w.fail("transaction %d (acknowledged: %t) lacks %d of %d records", t.number, t.committed, missing, len(t.eras))
			}
		}
	})
}

// readAll counts the records of each transaction below the current high watermark, which the last
// stable offset must reach.
func (l *txnLedger) readAll(p *partition) map[int]int {
	c, copies := l.w.newClient(), map[int]int{}
	defer c.close()
	position, end := int64(0), int64(-1)
	l.w.eventually("reading the committed records of "+p.String(), func() error {
		for end < 0 || position < end {
			f, err := l.fetch(c, p, position)
			if err != nil {
				return err
			}
			if end < 0 {
				end = f.highWatermark
			}
			if f.next <= position && position < end {
				return fmt.Errorf("at offset %d, the last stable offset is %d, and the log ended at %d", position, f.stable, end)
			}
			for _, number := range f.numbers {
				copies[number]++
			}
			position = f.next
		}
		return nil
	})
	return copies
}
