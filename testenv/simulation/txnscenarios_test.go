package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
)

// patientProducer takes over the partitions of a scenario. It uses the original protocol, and its
// transactions outlast the faults.
func (w *world) patientProducer() *txnProducer { return w.patientProducerOf("patient") }

func (w *world) patientProducerOf(id string) *txnProducer {
	l := &txnLedger{w: w, partitions: w.partitions}
	w.partitions = nil
	pr := &txnProducer{client: w.newClient(), l: l, name: id, sequence: map[*partition]int32{}}
	w.eventually("InitProducerId", func() error {
		resp, err := coordinate(pr, &kmsg.InitProducerIDRequest{
			Version: 4, TransactionalID: &pr.name, TransactionTimeoutMillis: 900_000, ProducerID: -1, ProducerEpoch: -1,
		}, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
		if err == nil {
			pr.id, pr.epoch = resp.ProducerID, resp.ProducerEpoch
		}
		return err
	})
	return pr
}

// begin writes the next transaction to the given partitions.
func (pr *txnProducer) begin(mayCommit bool, partitions ...*partition) {
	t := &transaction{number: len(pr.l.all), mayCommit: mayCommit}
	pr.l.all = append(pr.l.all, t)
	for _, p := range partitions {
		pr.w.eventually("a transactional write", func() error { return pr.write(p, t) })
	}
}

func (pr *txnProducer) end(commit bool) error {
	req := &kmsg.EndTxnRequest{Version: 3, TransactionalID: pr.name, ProducerID: pr.id, ProducerEpoch: pr.epoch, Commit: commit}
	_, err := coordinate(pr, req, func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	return err
}

// wantOnly requires that each partition has exactly one committed record, of the given transaction.
func (l *txnLedger) wantOnly(number int) {
	for _, p := range l.partitions {
		if copies := l.readAll(p); len(copies) != 1 || copies[number] != 1 {
			p.fail("the committed records are %v, by transaction; want one of transaction %d", copies, number)
		}
	}
}

// The new leader has the records of an aborted transaction but not its marker, and the producer's next
// transaction added the partition before the election.
func TestX7UncleanElectionLosesAnAbortMarker(t *testing.T) {
	kind := &topic{name: "t", settings: settings{
		"min.insync.replicas": "1", "unclean.leader.election.enable": "true", "remote.storage.enable": "false",
		"local.retention.ms": "-2",
	}}
	scenario(t, []*topic{kind}, func(w *world) {
		pr := w.patientProducer()
		p := pr.l.partitions[0]
		pr.begin(false, p)
		leader := w.leaderOf(p)
		behind, third := w.machines[leader.id%nodes], w.machines[(leader.id+1)%nodes]
		reconnect := cut(nextNode)(w, leader) // behind leaves the ISR, but the leader epoch stays
		w.eventually("the abort", func() error { return pr.end(false) })
		w.eventually("AddPartitionsToTxn", func() error { return pr.add(p) })
		startOthers := all(restart(w, third), restart(w, leader))
		reconnect()
		w.awaitRow("an unclean election", p, func(row control.Partition) bool { return int32(row.Leader) == behind.id })
		startOthers()
		pr.begin(true, p)
		w.eventually("the commit", func() error { return pr.end(true) })
		pr.l.wantOnly(1)
	})
}

// coordinator returns the machine that coordinates a transactional ID.
func (w *world) coordinator(id string) (m *machine) {
	c := w.newClient()
	defer c.close()
	m = w.machines[0]
	w.eventually("FindCoordinator", func() error {
		find := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: id, CoordinatorType: 1}
		found, err := send[*kmsg.FindCoordinatorResponse](c, c.anyNode(), time.Second, find)
		if err != nil || found.ErrorCode != 0 {
			return fmt.Errorf("%+v, %w", found, err)
		}
		m = w.machines[found.NodeID-1]
		return nil
	})
	return m
}

// idOn returns a transactional ID that m coordinates while all nodes are online.
func idOn(m *machine) string {
	for i := 0; ; i++ {
		if id := fmt.Sprint("patient-", i); control.SlotOf(id)%nodes == int(m.id-1) {
			return id
		}
	}
}

// awaitWarning waits until the readiness check of m has a warning with the given text.
func (w *world) awaitWarning(m *machine, text string) {
	w.eventually("a warning", func() error {
		ready, err := m.admin().Ready(w.ctx)
		if !strings.Contains(strings.Join(ready.Warnings, "\n"), text) {
			return fmt.Errorf("%s warns of %q, not of %q: %w", m.name, ready.Warnings, text, err)
		}
		return nil
	})
}

// The database is lost when one partition has its commit marker. Both leaders start long before the
// node that has the decision, and that node has no replica.
func TestX8CommitOutlivesTheDatabase(t *testing.T) {
	topics := []*topic{{name: "t", partitions: 2, replicas: 1}}
	t.Run("new cluster", func(t *testing.T) { scenario(t, topics, loseDatabaseAmidCommit) })
	t.Run("level 2", func(t *testing.T) { scenarioFrom(t, upgradedSeed, nil, topics, loseDatabaseAmidCommit) })
}

func loseDatabaseAmidCommit(w *world) {
	reached, missed := w.partitions[0], w.partitions[1]
	first, second := w.leaderOf(reached), w.leaderOf(missed)
	spare := slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m == first || m == second })[0]
	pr := w.patientProducerOf(idOn(spare))
	w.eventually("the coordinator", func() error {
		if m := w.coordinator(pr.name); m != spare || first == second {
			return fmt.Errorf("the coordinator is %s, and the leaders are %s and %s", m.name, first.name, second.name)
		}
		return nil
	})
	pr.begin(true, reached, missed)
	startSecond := restart(w, second)
	w.eventually("the first marker", func() error {
		if pr.end(true) == nil {
			w.fail("the commit succeeded without one of its partitions")
		}
		f, err := pr.l.fetch(pr.client, reached, 0)
		if len(f.numbers) == 0 {
			return errors.Join(err, errors.New("nothing is committed"))
		}
		return nil
	})
	startFirst := restart(w, first) // before the coordinator, whose successor would save the decision too
	startSpare := restart(w, spare)
	w.rebuild(true)
	all(startFirst, startSecond)()
	w.sleep(20 * time.Second)
	awaited := fmt.Sprintf("nodes [%d]", spare.id)
	if w.upgraded {
		awaited = "any node that has not started"
	}
	if f, _ := pr.l.fetch(pr.client, missed, 0); f.stable > 0 {
		missed.fail("the transaction ended before the node with its decision started")
	}
	w.awaitWarning(second, awaited)
	startSpare()
	w.eventually("the repeated commit", func() error { return pr.end(true) })
	pr.l.wantOnly(0)
}

// After the loss of every disk and the database, the leader that has a producer's last transaction starts
// late. The other partitions show only the commit before it.
func TestX9CommitAwaitsEveryPartition(t *testing.T) {
	kind := &topic{name: "direct", partitions: 3, settings: settings{"diskless.enable": "true"}}
	scenario(t, []*topic{kind, {name: "t", replicas: 1}}, func(w *world) {
		pr := w.patientProducer()
		classic := pr.l.partitions[3]
		pr.begin(true, pr.l.partitions[:3]...)
		w.eventually("the commit", func() error { return pr.end(true) })
		pr.begin(false, classic)
		w.eventually("the abort", func() error { return pr.end(false) })
		late := w.leaderOf(classic)
		var starts []func()
		for _, m := range w.machines {
			starts = append(starts, restart(w, m))
			m.crash(emptyDisk)
		}
		w.rebuild(false)
		all(slices.Delete(slices.Clone(starts), int(late.id-1), int(late.id))...)()
		for until := time.Now().Add(30 * time.Second); time.Now().Before(until) && w.sleep(time.Second); {
			if err := pr.end(true); err == nil || errors.Is(err, kerr.InvalidProducerIDMapping) {
				w.fail("a commit got the answer %v while a partition was offline", err)
			}
		}
		starts[late.id-1]()
		w.eventually("the outcome", func() error {
			if err := pr.end(true); !errors.Is(err, kerr.InvalidProducerIDMapping) {
				return fmt.Errorf("the commit of an aborted transaction got the answer %w", err)
			}
			return nil
		})
	})
}

func bothKinds() []*topic {
	return []*topic{{name: "t"}, {name: "direct", settings: settings{"diskless.enable": "true"}}}
}

// The leader of a partition fails after the write and before the commit, as in Jepsen's analysis of Redpanda.
func TestLeaderChangesDuringACommit(t *testing.T) {
	scenario(t, bothKinds(), func(w *world) {
		pr := w.patientProducer()
		pr.begin(true, pr.l.partitions...)
		start := restart(w, w.leaderOf(pr.l.partitions[0]))
		w.eventually("the commit", func() error { return pr.end(true) })
		pr.l.wantOnly(0)
		start()
	})
}

// The new coordinator must know the partitions that joined under the old one.
func TestCoordinatorChangesBetweenJoins(t *testing.T) {
	scenario(t, bothKinds(), func(w *world) {
		pr := w.patientProducer()
		pr.begin(true, pr.l.partitions[0])
		start := restart(w, w.coordinator(pr.name))
		w.eventually("the second write", func() error { return pr.write(pr.l.partitions[1], pr.l.all[0]) })
		w.eventually("the commit", func() error { return pr.end(true) })
		pr.l.wantOnly(0)
		start()
	})
}

// One ID aborts, abandons and commits transactions in successive epochs, as in Jepsen's analysis of Bufstream.
func TestEachEpochHasItsOwnOutcome(t *testing.T) {
	scenario(t, bothKinds(), func(w *world) {
		pr := w.patientProducer()
		const abandoned, committed = 1, 2
		for number := range 4 {
			pr.begin(number == committed, pr.l.partitions...)
			if number != abandoned {
				w.eventually("EndTxn", func() error { return pr.end(number == committed) })
			}
			w.eventually("the next epoch", pr.initialize)
		}
		pr.l.wantOnly(committed)
	})
}

// kafkajs sends a commit once, and waits for 30 s.
func TestCommitIsHeldThroughAShortFault(t *testing.T) {
	scenario(t, bothKinds(), func(w *world) {
		pr := w.patientProducer()
		commit := func(want error) {
			req := &kmsg.EndTxnRequest{
				Version: 1, TransactionalID: pr.name, ProducerID: pr.id, ProducerEpoch: pr.epoch, Commit: true,
			}
			resp, err := send[*kmsg.EndTxnResponse](pr.client, w.coordinator(pr.name).id, 30*time.Second, req)
			if err == nil {
				err = kerr.ErrorForCode(resp.ErrorCode)
			}
			if !errors.Is(err, want) {
				w.fail("the commit got the answer %v, want %v", err, want)
			}
		}
		pr.begin(true, pr.l.partitions...)
		w.bucketRefuses.Add(1)
		time.AfterFunc(7*time.Second, func() { w.bucketRefuses.Add(-1) })
		commit(nil)
		pr.l.wantOnly(0)

		pr.begin(true, pr.l.partitions...)
		w.bucketRefuses.Add(1)
		commit(kerr.ConcurrentTransactions)
		w.bucketRefuses.Add(-1)
		w.eventually("the repeated commit", func() error { return pr.end(true) })
	})
}

// An abort reaches a classic partition while the bucket is down, but a commit must not.
func TestX8OnlyAnAbortPrecedesTheWAL(t *testing.T) {
	scenario(t, bothKinds(), func(w *world) {
		pr := w.patientProducer()
		classic := pr.l.partitions[0]
		stable := func() error {
			f, err := pr.l.fetch(pr.client, classic, 0)
			if err == nil && f.stable < f.highWatermark {
				err = fmt.Errorf("the last stable offset is %d of %d", f.stable, f.highWatermark)
			}
			return err
		}
		pr.begin(true, pr.l.partitions...)
		w.bucketRefuses.Add(1)
		if pr.end(true) == nil || stable() == nil {
			w.fail("a commit took effect without the bucket")
		}
		w.bucketRefuses.Add(-1)
		w.eventually("the commit", func() error { return pr.end(true) })

		w.eventually("a short timeout", pr.initialize)
		pr.begin(false, pr.l.partitions...)
		w.bucketRefuses.Add(1)
		w.eventually("the abort in the classic partition", stable)
		if row, _ := w.database.Load().Transaction(w.ctx, pr.name); !row.State.Prepared() {
			w.fail("the transaction is in state %s before the bucket has its marker", row.State)
		}
		w.bucketRefuses.Add(-1)
		pr.l.wantOnly(0)
	})
}

// The database has a commit's WAL entry and its offsets, but the bucket does not.
func TestX10OffsetsAreHiddenUntilTheyAreDurable(t *testing.T) {
	kinds := []*topic{{name: "direct", settings: settings{"diskless.enable": "true"}}, transactionalTopic}
	scenario(t, kinds, func(w *world) {
		pr := w.patientProducer()
		direct := pr.l.partitions[0]
		offsetShown := func() bool {
			resp, err := coordinate(pr, &kmsg.OffsetFetchRequest{Version: 6, Group: pr.name},
				func(r *kmsg.OffsetFetchResponse) int16 { return r.ErrorCode })
			return err == nil && len(resp.Topics) > 0
		}
		groupShown := func() bool {
			g, err := w.admin().Group(w.ctx, pr.name)
			return err == nil && len(g.Offsets) > 0
		}
		lagShown := func() bool {
			groups, err := w.admin().GroupsWithLag(w.ctx)
			if err != nil {
				w.fail("the list of groups fails: %v", err)
			}
			return slices.ContainsFunc(groups, func(g admin.Group) bool { return g.ID == pr.name && *g.Lag >= 0 })
		}
		metricShown := func() bool {
			return slices.ContainsFunc(w.machines, func(m *machine) bool {
				text, _ := m.admin().Metrics(w.ctx)
				return strings.Contains(text, `strandline_group_lag{group="`+pr.name)
			})
		}
		progressShown := func() bool {
			p, err := w.admin().Progress(w.ctx, transactionalTopic.name, 0, admin.Reader{Group: pr.name})
			return err == nil && p.Stored != nil
		}
		pollShown := func() bool {
			_, err := w.admin().Poll(w.ctx, transactionalTopic.name, 0, admin.Poll{Group: pr.name})
			return err == nil
		}
		resetShown := func() bool {
			_, err := w.admin().Reset(w.ctx, pr.name, admin.Reset{ShiftBy: new(int64(0)), DryRun: true})
			return err == nil
		}
		endShown := func() bool {
			resp, err := send[*kmsg.DescribeProducersResponse](pr.client, w.leaderOf(direct).id, time.Minute,
				&kmsg.DescribeProducersRequest{
					Topics: []kmsg.DescribeProducersRequestTopic{{Topic: direct.topic.name, Partitions: []int32{0}}},
				})
			if err != nil {
				return false
			}
			producers := resp.Topics[0].Partitions[0].ActiveProducers
			return len(producers) > 0 && producers[0].CurrentTxnStartOffset < 0
		}
		pr.begin(true, direct)
		w.eventually("the offset", func() error { return pr.stage(pr.l.all[0]) })
		w.bucketRefuses.Add(1)
		_ = pr.end(true)
		if row, _ := w.database.Load().Transaction(w.ctx, pr.name); !row.OffsetsStored {
			w.fail("the database lacks the offsets: %+v", row)
		}
		for _, durable := range []bool{false, true} {
			for name, shown := range map[string]func() bool{
				"OffsetFetch": offsetShown, "the group": groupShown, "the producer": endShown, "the lag": lagShown,
				"the metric": metricShown, "the progress": progressShown, "a poll": pollShown, "a reset": resetShown,
			} {
				if shown() != durable {
					w.fail("%s shows the commit: %t, want %t", name, !durable, durable)
				}
			}
			if !durable {
				w.bucketRefuses.Add(-1)
				w.eventually("the commit", func() error { return pr.end(true) })
			}
		}
	})
}
