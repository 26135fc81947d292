package simulation

// Random variations of missedrollbackwal_test.go. One node is down while the others reuse its offsets, the bucket then
// loses some objects, and the nodes return in any order. One of the others always keeps every record.

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	defaultLateDisks = 12
	// The keys of the two histories have the same size.
	discardedKey, continuedKey = "discarded", "continued"
)

func TestLateDisks(t *testing.T) {
	first, count := selectSeeds(t, defaultLateDisks)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				lateStory{world: w, draw: newDice(seed, 0), late: a, keeper: b, third: c}.play()
			})
		})
	}
}

type lateStory struct {
	*world
	draw                *dice
	p                   *partition
	late, keeper, third *machine
}

func (s lateStory) play() {
	configs := settings{"diskless.enable": "true"}
	if s.draw.oneIn(3) {
		configs["cleanup.policy"], configs["min.compaction.lag.ms"] = "compact", "3600000"
	}
	s.p = s.createOn("wal", configs, s.keeper, s.third, s.late)
	s.write("common", s.draw.below(3), s.machines...)
	s.sleep(lease) // for the bucket
	older := s.stores().clone()
	s.write(discardedKey, pick(s.draw, []int64{1, 1, 2, 3, 70}), s.machines...)
	sudden := !s.draw.oneIn(3)
	if !sudden {
		s.sleep(lease) // for the stamps
	}
	s.rollBackAllBut(s.late, older)
	if sudden {
		s.restoreDatabase(older.database)
	}
	s.startNodes(s.keeper, s.third)
	s.write(continuedKey, pick(s.draw, []int64{1, 1, 2, 3, 4, 71}), s.keeper, s.third)
	s.sleep(lease) // for the markers
	want := s.committedKeys("wal")

	allowRepair := nodePair{world: s.world}.holdPuts(remote.TopicsPrefix)
	s.loseSomeObjects()
	defer s.forbidDiscarded()()
	s.restart()
	allowRepair()
	s.await("the late log to be set aside", func() bool {
		_ = s.late.admin().Reopen(s.ctx, "wal", 0, false) // it only hurries a retry
		return s.late.shows("logs-set-aside")
	})
	s.require(s.late.stores(discardedKey), "the late node has deleted its records")
	s.equal(slices.Concat(s.keeper.glob("*-0.before-*"), s.third.glob("*-0.before-*")), []string(nil))
	for _, m := range []*machine{s.keeper, s.late, s.third} {
		s.retry("the election", func() error { return s.storeElection(s.p, m, true) })
		s.retry("the repair", func() error {
			_, err := s.awaitLeader(s.p).Verify(s.ctx, 0, false)
			return err
		})
		s.awaitEqual("the records of "+m.name, func() any { return s.committedKeys("wal") }, want)
	}
}

// write appends n batches or transactions, with rolls and uploads in between, and waits until the replicas have them.
func (s lateStory) write(key string, n int64, replicas ...*machine) {
	plain, transactional := s.franz(), s.franz(kgo.TransactionalID("writer"))
	defer plain.Close()
	defer transactional.Close()
	for i := range n {
		records := make([]*kgo.Record, 1+s.draw.below(4)/3)
		for j := range records {
			records[j] = &kgo.Record{Topic: "wal", Key: fmt.Appendf(nil, "%s-%02d-%d", key, i, j), Value: []byte("v")}
		}
		if s.draw.oneIn(2 + n) {
			s.must(transactional.BeginTransaction())
			s.must(transactional.ProduceSync(s.ctx, records...).FirstErr())
			s.must(transactional.EndTransaction(s.ctx, kgo.TransactionEndTry(s.draw.oneIn(2))))
			s.awaitEqual("the marker", func() any { return s.awaitLeader(s.p).View().LastStable },
				records[len(records)-1].Offset+2)
		} else {
			s.must(plain.ProduceSync(s.ctx, records...).FirstErr())
		}
		for _, m := range replicas {
			s.await("the copy of "+m.name, func() bool {
				o := s.replicaOn(m)
				return o != nil && int64(o.View().LocalLogEnd) > records[0].Offset && o.View().LocalLogEnd == o.View().LogEnd
			})
		}
		if s.draw.oneIn(2 + n) {
			s.must(s.replicaOn(pick(s.draw, replicas)).Roll(s.ctx))
		}
		if s.draw.oneIn(1+n) || i == n-1 && s.draw.oneIn(2) {
			s.uploadWAL(s.p)
		}
	}
}

// replicaOn returns nil unless m is running and has opened its log.
func (s lateStory) replicaOn(m *machine) (o *owner.Owner) {
	if node := m.running(); node != nil {
		o, _ = node.Broker().ReplicaByID(s.p.id().Topic, 0)
	}
	return o
}

// loseSomeObjects deletes WAL objects and the records of segments.
func (s lateStory) loseSomeObjects() {
	spare := pick(s.draw, []int64{2, 4, 1000})
	for _, key := range append(s.bucket.Keys("wal/data/"), s.bucket.Keys(remote.TopicsPrefix)...) {
		if !strings.HasSuffix(key, ".meta") && !s.draw.oneIn(spare) {
			s.note("losing %s", key)
			s.must(s.bucket.Delete(s.ctx, key))
		}
	}
}

// restart starts the late node, either beside the others or after a failure of all of them.
func (s lateStory) restart() {
	if s.draw.oneIn(4) {
		s.startNodes(s.late)
		return
	}
	s.crashNodes(s.keeper, s.third)
	if s.draw.oneIn(2) { // the others cannot exclude a rollback either
		s.restoreDatabase(s.database.Load())
	}
	if s.draw.oneIn(4) {
		s.wipeNodes(s.third)
	}
	s.sleep(pick(s.draw, []time.Duration{0, 2 * lease}))
	for down := slices.Clone(s.machines); len(down) > 0; {
		m := pick(s.draw, append(down, down[0])) // the late node is often first
		down = slices.DeleteFunc(down, func(other *machine) bool { return other == m })
		s.startNodes(m)
		if m == s.late && s.draw.oneIn(2) {
			_ = s.storeElection(s.p, m, true) // the controller may have elected it meanwhile
		}
		s.sleep(pick(s.draw, []time.Duration{0, 3 * lease}))
	}
}

// forbidDiscarded keeps reading from whichever node leads, and fails if that has a discarded record.
func (s lateStory) forbidDiscarded() (stop func()) {
	var stopped atomic.Bool
	s.tasks.Go(func() {
		for s.sleep(200*time.Millisecond) && !stopped.Load() {
			for _, m := range s.machines {
				if o := s.replicaOn(m); o != nil && o.Identity().Leads() && s.servesDiscarded(o) {
					s.fail("%s serves a discarded record", m.name)
				}
			}
		}
	})
	return func() { stopped.Store(true) }
}

func (s lateStory) servesDiscarded(o *owner.Owner) bool {
	request := owner.ReadRequest{CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1 << 20}
	for request.From < o.View().HighWatermark {
		res, _ := o.Read(s.ctx, request) // lost records are unreadable for now
		if strings.Contains(string(res.Records), discardedKey) {
			return true
		}
		request.From++
		for b, err := range batch.Split(res.Records) {
			if err == nil {
				request.From = max(request.From, b.Next())
			}
		}
	}
	return false
}
