package controltest

import (
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// txnBench drives the transactional ID "a\xff", which is not valid UTF-8.
type txnBench struct {
	*bench
	store    txnstate.Store
	producer txnstate.Producer
}

func (b txnBench) update(edit txnstate.Edit) error {
	_, err := b.store.UpdateTransaction(b.ctx, b.ses, "a\xff", edit)
	return err
}

func (b txnBench) join(ids ...tiers.PartitionID) error {
	return b.update(func(r *txnstate.Row, t txnstate.Tables) error {
		participants, err := r.Admit(t, ids, Start())
		if err != nil {
			return err
		}
		return r.Join(b.producer, participants, Start())
	})
}

func (b txnBench) expectRows(least txnstate.Activity, want int) {
	b.t.Helper()
	rows, err := b.store.Transactions(b.ctx, least)
	b.must(err)
	equal(b.t, "rows", len(rows), want)
	active := 0
	b.must(b.store.ScanTransactions(b.ctx, func(string) bool { return true }, func(r txnstate.Row) error {
		if r.Activity() >= least {
			active++
		}
		return nil
	}))
	equal(b.t, "scanned rows", active, want)
}

func testTransactions(base *bench) {
	store, ok := base.Store.(txnstate.Store)
	if !ok {
		base.t.Skip("the store does not support transactions")
	}
	b, topic := txnBench{base, store, txnstate.Producer{ID: 7}}, base.topic("t", 2)
	first, second := tiers.PartitionID{Topic: topic.ID}, tiers.PartitionID{Topic: topic.ID, Index: 1}
	b.must(b.update(func(r *txnstate.Row, _ txnstate.Tables) error {
		return r.Init(nil, time.Minute, func() (int64, error) { return 7, nil })
	}))
	b.rejected(b.join(first, tiers.PartitionID{Topic: topic.ID, Index: 2}), tiers.UnknownTopicOrPartition)
	b.must(store.DrainTopic(b.ctx, b.ses, topic.ID, Start().Add(time.Second)))
	b.rejected(b.join(first), tiers.ConcurrentTransactions)
	_, err := store.UpdateTransaction(b.ctx, b.ses, "", func(_ *txnstate.Row, t txnstate.Tables) error {
		until, err := t.DrainsUntil(topic.ID) // as a coordinator reads it
		equal(b.t, "the end of the drain", until.UnixMilli(), Start().Add(time.Second).UnixMilli())
		return err
	})
	b.must(err)
	b.expectRows(txnstate.InProgress, 0)
	b.must(store.DrainTopic(b.ctx, b.ses, topic.ID, time.Time{}))
	b.must(b.join(first))
	b.expectRows(txnstate.WithOffsets, 0)
	if seals, ok := b.Store.(control.SealStore); ok {
		_, err := seals.SwitchTopic(b.ctx, b.ses, topic.ID, func(t *control.Topic) error {
			return t.Partitions[0].Switch((*seal.Partition).Begin)
		})
		b.rejected(err, tiers.ConcurrentTransactions)
	}

	// The first offset is staged by a clock that is behind, and the second is superseded.
	commit := func(p tiers.PartitionID, offset tiers.Offset, at time.Duration) []control.OffsetCommit {
		return []control.OffsetCommit{{Group: "g", Partition: p, Gen: 1, Offset: offset, Epoch: -1, At: Start().Add(at)}}
	}
	b.must(b.CommitOffsets(b.ctx, b.ses, commit(first, 1, time.Hour)))
	b.must(b.update(func(r *txnstate.Row, t txnstate.Tables) error {
		return r.Stage(t, append(commit(first, 5, 0), commit(second, 6, 0)...))
	}))
	b.must(b.CommitOffsets(b.ctx, b.ses, commit(second, 9, time.Second)))
	b.expectRows(txnstate.WithOffsets, 1)
	b.must(b.update(func(r *txnstate.Row, _ txnstate.Tables) error { return r.End(b.producer, true, false, nil) }))
	offsets, err := b.Offsets(b.ctx, "g")
	b.must(err)
	equal(b.t, "offsets", []tiers.Offset{offsets[0].Offset, offsets[1].Offset}, []tiers.Offset{5, 9})

	for _, want := range []int64{1, 0} { // only an idle row expires
		left, err := store.ExpireTransactions(b.ctx, b.ses, Start().AddDate(100, 0, 0))
		b.must(err)
		equal(b.t, "rows after the expiry", left, want)
		b.must(b.update(func(r *txnstate.Row, _ txnstate.Tables) error { r.Complete(r.Serial); return nil }))
	}
	b.expectRows(txnstate.Idle, 0)
}
