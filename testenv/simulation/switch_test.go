package simulation

// A switch to object-first while transactions are open, with the default drain of 10 s.

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

const defaultDrain = 10 * time.Second

// drainedTopic is the topic of these scenarios, with the transactions that were committed to it.
type drainedTopic struct {
	*txnLedger
	p *partition
}

func drainScenario(t *testing.T, play func(w *world, d drainedTopic)) {
	t.Helper()
	drainScenarioFrom(t, 0, play)
}

func drainScenarioFrom(t *testing.T, seed uint64, play func(w *world, d drainedTopic)) {
	t.Helper()
	slower := func(c *gateway.Config) { c.SnapshotInterval, c.RetentionCheck = 5*time.Minute, 5*time.Minute }
	scenarioFrom(t, seed, slower, []*topic{{name: "t", switched: true}}, func(w *world) {
		d := drainedTopic{&txnLedger{w: w, partitions: w.partitions}, w.partitions[0]}
		w.partitions = nil
		play(w, d)
		copies := d.readAll(d.p)
		for _, t := range d.all {
			if copies[t.number] != 1 {
				w.fail("transaction %d has %d copies of its record", t.number, copies[t.number])
			}
		}
	})
}

// open begins a transaction with a new transactional ID, as Flink does, and writes a record. It fails
// if a drain delays that for longer than limit. Like sarama, it repeats AddPartitionsToTxn for only a
// second of pauses.
func (d drainedTopic) open(limit time.Duration) *txnProducer {
	w, t := d.w, &transaction{mayCommit: true}
	d.locked(func() { t.number, d.all = len(d.all), append(d.all, t) })
	name := fmt.Sprint("sink-", t.number)
	pr := &txnProducer{client: w.newClient(), l: d.txnLedger, name: name, sequence: map[*partition]int32{}}
	w.eventually("InitProducerId", func() error {
		resp, err := coordinate(pr, &kmsg.InitProducerIDRequest{
			Version: 4, TransactionalID: &name, TransactionTimeoutMillis: 900_000, ProducerID: -1, ProducerEpoch: -1,
		}, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
		if err == nil {
			pr.id, pr.epoch = resp.ProducerID, resp.ProducerEpoch
		}
		return err
	})
	began := time.Now()
	for err := pr.add(d.p); errors.Is(err, kerr.ConcurrentTransactions); err = pr.add(d.p) { // three requests each
		if limit <= defaultDrain {
			w.fail("%s ran out of retries: %v", name, err)
			break
		}
	}
	if waited := time.Since(began); waited > limit+1500*time.Millisecond {
		w.fail("%s was delayed for %s, and a drain lasts %s", name, waited, limit)
	}
	w.eventually("a transactional write", func() error { return pr.write(d.p, t) })
	return pr
}

func (d drainedTopic) commit(pr *txnProducer) {
	d.w.eventually("the commit of "+pr.name, func() error { return pr.end(true) })
	pr.close()
}

func (d drainedTopic) classic() bool {
	_, row := d.w.row(d.p)
	return row.Seal.Phase == seal.Classic
}

// request starts the switch, which must then be waiting for transactions.
func (d drainedTopic) request(drain time.Duration) *admin.SwitchWaiting {
	st, err := d.w.admin().Switch(d.w.ctx, "t", admin.Switch{Action: admin.SwitchStart, DrainMS: drain.Milliseconds()})
	if err != nil || st.Waiting == nil || st.Done {
		d.w.fail("the request returned %+v, %v", st, err)
		return new(admin.SwitchWaiting)
	}
	return st.Waiting
}

// awaitDrain returns just after a drain has begun.
func (d drainedTopic) awaitDrain() {
	const event = "delaying new transactions"
	before := d.w.log.tail(1, event)
	d.w.eventually("a drain", func() error {
		if d.w.log.tail(1, event) == before {
			return errors.New("none has begun")
		}
		return nil
	})
	d.w.sleep(20 * time.Millisecond)
}

func (d drainedTopic) awaitSwitch() {
	d.w.eventually("the switch", func() error {
		st, err := d.w.admin().SwitchStatus(d.w.ctx, "t")
		if err == nil && (!st.Done || st.Waiting != nil) {
			err = fmt.Errorf("the status is %+v, waiting for %+v", st, st.Waiting)
		}
		return err
	})
}

// At each checkpoint, both subtasks open their next transactions before the previous ones are committed.
// Another producer commits short transactions throughout.
func TestSwitchCompletesUnderCheckpointsAMinuteApart(t *testing.T) {
	drainScenario(t, func(w *world, d drainedTopic) {
		var clients sync.WaitGroup
		start := time.Now()
		running := func() bool { return w.ctx.Err() == nil && d.classic() }
		for range 2 {
			clients.Go(func() {
				current := d.open(defaultDrain)
				for checkpoint := start; running(); {
					checkpoint = checkpoint.Add(time.Minute)
					for running() && time.Now().Before(checkpoint) {
						w.sleep(min(time.Second, time.Until(checkpoint)))
					}
					previous := current
					clients.Go(func() { w.sleep(2 * time.Second); d.commit(previous) })
					current = d.open(defaultDrain)
				}
				d.commit(current)
			})
		}
		clients.Go(func() {
			for running() {
				d.commit(d.open(defaultDrain))
				w.sleep(2 * time.Second)
			}
		})
		w.sleep(w.dice.between(time.Second, 45*time.Second))
		waiting := d.request(0)
		if len(waiting.Transactions) < 2 || !strings.Contains(waiting.Remedy, "--drain") {
			w.fail("the status is %+v", waiting)
		}
		for running() && w.sleep(time.Second) {
			if time.Since(start) > time.Hour { // it normally takes two checkpoints, but the attempts are random
				w.fail("the switch has not begun")
			}
		}
		clients.Wait()
		d.awaitSwitch()
	})
}

// The second subtask gets its first record during a long drain. The checkpoint waits for that record,
// and the drain waits for the checkpoint to commit the first subtask's transaction.
func TestDrainDoesNotStallACheckpointForGood(t *testing.T) {
	drainScenario(t, func(_ *world, d drainedTopic) {
		const long = 30 * time.Second
		first := d.open(defaultDrain)
		d.request(time.Second)
		d.request(long)
		d.awaitDrain()
		second := d.open(long)
		d.commit(first)
		d.commit(second)
		d.awaitSwitch()
	})
}

func TestWaitingSwitchOutlivesTheController(t *testing.T) {
	drainScenario(t, func(w *world, d drainedTopic) {
		first := d.open(defaultDrain)
		d.request(0)
		d.awaitDrain()
		for _, m := range w.machines {
			m.crash((*mem.FS).KillCopy)
		}
		w.eventually("the restart", w.checkHealth)
		d.commit(first)
		d.awaitSwitch()
	})
}

func TestWaitingSwitchIsShownAndOutlivesARebuild(t *testing.T) {
	drainScenario(t, func(w *world, d drainedTopic) {
		requested := func() bool {
			topic, err := w.admin().Topic(w.ctx, "t")
			return err == nil && topic.SwitchRequestedAt != nil
		}
		defer d.open(defaultDrain).close()
		before := requested()
		d.request(0)
		if before || !requested() {
			w.fail("the topic shows a waiting switch: %t before the request, %t after it", before, requested())
		}
		var starts []func()
		for _, m := range w.machines {
			starts = append(starts, restart(w, m))
		}
		w.rebuild(true)
		if w.log.tail(1, "topic t has a stored request to switch") == "" {
			w.fail("the rebuild's report omits the switch")
		}
		all(starts...)()
		d.awaitSwitch()
		if n := d.readAll(d.p)[0]; n != 0 {
			w.fail("the transaction that the rebuild aborted has %d copies of its record", n)
		}
		d.all = nil
	})
}

func TestAbortCancelsAWaitingSwitchAndEndsItsDrain(t *testing.T) {
	drainScenario(t, func(w *world, d drainedTopic) {
		first := d.open(defaultDrain)
		d.request(0)
		d.awaitDrain()
		if st, err := w.admin().Switch(w.ctx, "t", admin.Switch{Action: admin.SwitchAbort}); err != nil || st.Waiting != nil {
			w.fail("the abort returned %+v, %v", st, err)
		}
		d.commit(d.open(0))
		d.commit(first)
		w.sleep(2 * defaultDrain)
		if !d.classic() {
			w.fail("the switch began after it was canceled")
		}
	})
}

// The abort arrives just as the drain ends. Whichever wins, its response must be true.
func TestAbortRacesWithTheEndOfADrain(t *testing.T) {
	drainScenario(t, func(w *world, d drainedTopic) {
		first := d.open(defaultDrain)
		d.request(2 * time.Second)
		d.awaitDrain()
		d.commit(first)
		w.sleep(w.dice.between(0, 60*time.Millisecond))
		_, err := w.admin().Switch(w.ctx, "t", admin.Switch{Action: admin.SwitchAbort})
		w.sleep(5 * time.Second)
		if d.classic() != (err == nil) {
			w.fail("the abort returned %v, and classic is %t", err, d.classic())
		}
	})
}

// Below format level 3 nothing is stored, and the level stays.
func TestSwitchFailsRetriablyWithoutAnIntent(t *testing.T) {
	drainScenarioFrom(t, upgradedSeed, func(w *world, d drainedTopic) {
		first := d.open(defaultDrain)
		_, err := w.admin().Switch(w.ctx, "t", admin.Switch{Action: admin.SwitchStart, DrainMS: 1000})
		if problem, ok := errors.AsType[*admin.Problem](err); !ok || !problem.Retryable {
			w.fail("the request returned %v", err)
		}
		d.commit(first)
		w.sleep(3 * time.Second)
		if !d.classic() {
			w.fail("the switch began after the request had failed")
		}
	})
}

func TestDrainEndsWithItsNode(t *testing.T) {
	drainScenarioFrom(t, upgradedSeed, func(w *world, d drainedTopic) {
		first, m := d.open(defaultDrain), w.machines[0]
		long := admin.Switch{Action: admin.SwitchStart, DrainMS: (30 * time.Minute).Milliseconds()}
		w.tasks.Go(func() { m.admin().Switch(w.ctx, "t", long) })
		d.awaitDrain()
		m.crash((*mem.FS).KillCopy)
		w.sleep(5 * time.Second)
		w.eventually("the restart", w.checkHealth)
		d.commit(d.open(defaultDrain))
		d.commit(first)
	})
}

// The request's own drain is the controller's too, so status shows it and an abort ends it.
func TestAbortCancelsARequestThatWouldAbortTransactions(t *testing.T) {
	for _, stored := range []bool{false, true} {
		drainScenario(t, func(w *world, d drainedTopic) {
			first, result := d.open(defaultDrain), make(chan error, 1)
			if stored {
				d.request(time.Second)
			}
			go func() {
				forced := admin.Switch{Action: admin.SwitchStart, AbortTransactions: true, DrainMS: 4000}
				_, err := w.admin().Switch(w.ctx, "t", forced)
				result <- err
			}()
			d.awaitDrain()
			if st, err := w.admin().SwitchStatus(w.ctx, "t"); err != nil || st.Waiting == nil {
				w.fail("the status is %+v, %v", st, err)
			}
			if _, err := w.admin().Switch(w.ctx, "t", admin.Switch{Action: admin.SwitchAbort}); err != nil {
				w.fail("the abort: %v", err)
			}
			if err := <-result; err == nil {
				w.fail("the canceled request succeeded")
			}
			w.sleep(5 * time.Second)
			d.commit(first)
			if !d.classic() {
				w.fail("the switch began after it was canceled")
			}
		})
	}
}
