package transactions

// The protocol of transactions, and the requests of operators.

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers"
)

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

func TestX6SwitchAbortsAWholeTransaction(t *testing.T) {
	n := startLog(t, 2, nil)
	p := newTxnProducer(t, n, "a", false)
	p.write(0, "committed")
	p.commit()
	p.write(0, "open")
	p.want(p.stage(1, -1, ""), nil)
	_, err := n.Admin().Switch(t.Context(), "log", client.Switch{Action: client.SwitchStart, AbortTransactions: true})
	must(t, err)
	open, err := kadm.NewClient(drive.Client(t, n)).ListTransactions(t.Context(), nil, []string{"Ongoing"})
	if must(t, err); len(open) > 0 {
		t.Fatalf("the switch began with the open transactions %v", open.TransactionalIDs())
	}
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
	await.True(t, "the last owner", func() bool { // each phase has its own
		o, err := n.Broker().Owner("log", 0)
		return err == nil && o.Identity().Seal.Phase == seal.Phase2 && o.View().LastStable == 6
	})
	wantVisible(t, n, 0, "committed", "after the seal")
}

func TestOperatorAbortsATransaction(t *testing.T) {
	n := startLog(t, 2, nil)
	ctx, admin := t.Context(), kadm.NewClient(drive.Client(t, n))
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
