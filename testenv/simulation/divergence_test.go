package simulation

// Followers whose logs differ from the leader's, and fetches that race with elections.

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/plan"
)

// fetchRound is a replica's fetch and the leader's response. After a diverging response, the replica
// truncates its log to cut.
type fetchRound struct {
	next     tiers.Offset
	epoch    tiers.LeaderEpoch
	response string
	cut      tiers.Offset
}

type divergence struct {
	leader, follower replicaLog
	rounds           []fetchRound
	result           string // the log of both in the end
}

// The test checks the leader's response and the replica's truncation in each round. Then a real replica
// must end with the leader's log, record by record.
func TestDivergedReplicasConvergeOverTheWire(t *testing.T) {
	usual := replicaLog{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 3, Start: 10}}, 12}
	none := tiers.NoEpoch
	for name, v := range map[string]divergence{
		"one discarded epoch": {
			usual,
			replicaLog{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 8}}, 10},
			[]fetchRound{{10, 2, "diverging {1 10}", 8}, {8, 1, "records [8,12)", 0}},
			"{1:0, 3:10} [0,12)",
		},
		"claims an epoch that it does not have": {
			usual,
			replicaLog{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 8}}, 10},
			[]fetchRound{{10, 3, "records [10,12)", 0}},
			"{1:0, 3:10} [0,12)",
		},
		"shorter replica": {
			usual,
			replicaLog{tiers.Lineage{{Epoch: 1, Start: 0}}, 10},
			[]fetchRound{{10, 1, "records [10,12)", 0}},
			"{1:0, 3:10} [0,12)",
		},
		"two truncations": {
			replicaLog{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 3, Start: 4}, {Epoch: 6, Start: 10}}, 12},
			replicaLog{tiers.Lineage{
				{Epoch: 1, Start: 0}, {Epoch: 2, Start: 4}, {Epoch: 4, Start: 6}, {Epoch: 5, Start: 8},
			}, 9},
			[]fetchRound{{9, 5, "diverging {3 10}", 6}, {6, 2, "diverging {1 4}", 4}, {4, 1, "records [4,12)", 0}},
			"{1:0, 3:4, 6:10} [0,12)",
		},
		"two discarded epochs": {
			replicaLog{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 4, Start: 5}}, 9},
			replicaLog{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 3}, {Epoch: 3, Start: 6}}, 8},
			[]fetchRound{{8, 3, "diverging {1 5}", 3}, {3, 1, "records [3,9)", 0}},
			"{1:0, 4:5} [0,9)",
		},
		"below the log start": {
			replicaLog{tiers.Lineage{{Epoch: 5, Start: 20}}, 22},
			replicaLog{tiers.Lineage{{Epoch: 1, Start: 0}}, 8},
			[]fetchRound{{8, 1, "offset out of range, the log is [20,22)", 0}},
			"{5:20} [20,22)",
		},
		"unknown later epoch": {
			replicaLog{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 5}}, 6},
			replicaLog{},
			[]fetchRound{{6, 7, "offset out of range, the log is [0,6)", 0}},
			"{1:0, 2:5} [0,6)",
		},
		"no common epoch": {
			replicaLog{tiers.Lineage{{Epoch: 2, Start: 0}, {Epoch: 4, Start: 6}}, 8},
			replicaLog{tiers.Lineage{{Epoch: 3, Start: 0}}, 4},
			[]fetchRound{{4, 3, "diverging {2 6}", 0}, {0, none, "records [0,8)", 0}},
			"{2:0, 4:6} [0,8)",
		},
		"without an epoch": {
			usual,
			replicaLog{},
			[]fetchRound{{0, none, "records [0,12)", 0}, {13, none, "offset out of range, the log is [0,12)", 0}},
			"{1:0, 3:10} [0,12)",
		},
	} {
		t.Run(name, func(t *testing.T) { directedAfter(t, intercepting(tapFetches), v.play) })
	}
}

func (v divergence) play(w *world, a, b, _ *machine) {
	p := w.createOn("t", nil, a, b)
	w.stopNodes(b, a)
	w.layLog(a, p, v.leader)
	w.layLog(b, p, v.follower)
	for p.row().Epoch < v.leader.lineage.Last() {
		w.must(w.storeElection(p, a, false))
	}
	w.startNodes(a) // which begins the epoch after its last record's
	end, lineage := v.follower.end, v.follower.lineage
	for _, r := range v.rounds {
		answer := w.fetchAs(b, p, r.next, r.epoch, 0)
		w.equal(w.formatAnswer(answer), r.response)
		if answer.Diverging != nil {
			cut, err := plan.Cut(lineage.TruncateEnd(end), end, plan.Divergence(*answer.Diverging))
			w.must(err)
			w.equal(cut, r.cut)
			end, lineage = cut, lineage.TruncateEnd(cut)
		}
	}
	w.startNodes(b)
	w.awaitLog(b, p, v.result)
	w.awaitLog(a, p, v.result)
	w.elect(p, b)
	w.wantRecords(p, atOffsets(int64(v.leader.start()), v.leader.values()...))
}

func (w *world) formatAnswer(a replica.Answer) string {
	switch {
	case a.Beyond != nil:
		return fmt.Sprintf("%s, the log is [%d,%d)", tiers.KindOf(a.Err), a.Beyond.LogStart, a.Beyond.LogEnd)
	case a.Err != nil:
		return a.Err.Error()
	case a.Diverging != nil:
		return fmt.Sprintf("diverging %v", *a.Diverging)
	}
	first, err := batch.Parse(a.Records)
	w.must(err)
	_, next, err := decode(a.Records, int64(first.BaseOffset))
	w.must(err)
	return fmt.Sprintf("records [%d,%d)", first.BaseOffset, next)
}

// A replica that sends no last fetched epoch is not in sync, whatever log end it reports. One that sends
// an epoch is.
func TestReplicaWithoutRecordsProvesNothing(t *testing.T) {
	directedAfter(t, intercepting(tapFetches), func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.produce(p, "a", "b")
		w.stopNodes(b, c)
		b.muted.Store(true)
		c.muted.Store(true)
		w.startNodes(b, c) // the controller keeps only online nodes in sync
		w.awaitInSync(p, a)
		w.fetchAs(b, p, 2, tiers.NoEpoch, 0)
		w.fetchAs(c, p, 2, 0, 0)
		w.awaitInSync(p, a, c)
	})
}

// A leader instructs a replica to truncate. Before the response arrives, the replica is elected
// with its whole log, and must keep it.
func TestLateWordOfAnOldLeader(t *testing.T) {
	directedAfter(t, intercepting(tapFetches), func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.produce(p, "a", "b")
		c.muted.Store(true)
		_, err := w.produceOn(a, p, acksLeader, "x")
		w.must(err)
		w.awaitLog(b, p, "{0:0} [0,3)")
		var held atomic.Bool
		b.onFetched.Store(new(func(answers []replica.Answer) {
			for held.Store(answers[0].Diverging != nil); held.Load() && w.sleep(time.Millisecond); {
			}
		}))
		w.crashNodes(a)
		w.elect(p, c) // it has every committed record, but not x
		w.await("the instruction to truncate", held.Load)
		c.muted.Store(false)
		w.elect(p, b)
		held.Store(false)
		w.produce(p, "y")
		w.wantValues(p, "a", "b", "x", "y")
	})
}

// A replica's fetch is waiting for records when the leader is replaced. The fetch fails at once
// and does not count as progress.
func TestWaitingFetchSeesTheLeaderChange(t *testing.T) {
	directedAfter(t, intercepting(tapFetches), func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.produce(p, "a")
		b.muted.Store(true)
		answers := make(chan replica.Answer, 1)
		w.tasks.Go(func() { answers <- w.fetchAs(b, p, 1, 0, 20*time.Second) })
		w.sleep(time.Second)
		w.require(len(answers) == 0, "the fetch did not wait")
		w.elect(p, c)
		w.sleep(time.Second)
		w.require(len(answers) == 1, "the fetch still waits")
		w.equal(tiers.KindOf((<-answers).Err), tiers.FencedLeaderEpoch)
	})
}
