package simulation

// The classic counterpart of latedisks_test.go. One node is down while a restored database holds its lost elections
// again. The others then compact, upload or switch, which removes the batches that a comparison would need.

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

func TestLateClassicDisks(t *testing.T) {
	first, count := selectSeeds(t, defaultLateDisks)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				lateStory{world: w, draw: newDice(seed, 0), late: a, keeper: b, third: c}.playClassic()
			})
		})
	}
}

func (s lateStory) playClassic() {
	compacted, tiered := !s.draw.oneIn(3), s.draw.oneIn(2)
	configs := settings{"remote.storage.enable": fmt.Sprint(tiered)}
	if compacted {
		configs["cleanup.policy"], configs["min.cleanable.dirty.ratio"] = "compact", "0.01"
	}
	s.p = s.createOn("t", configs, s.keeper, s.third, s.late)
	s.writeKeys("common", s.draw.below(3))
	s.sleep(lease) // for the bucket
	older := s.stores().clone()
	epoch := s.p.row().Epoch + tiers.LeaderEpoch(pick(s.draw, []int64{0, 6, 10}))
	s.electUpTo(s.p, epoch, s.keeper, s.third)
	s.writeKeys(discardedKey, 1+s.draw.below(4))
	if tiered && s.draw.oneIn(3) {
		s.evictOnLate()
	} else if s.draw.oneIn(3) {
		s.sleep(lease) // for the stamps
	}
	s.rollBackAllBut(s.late, older)
	s.restoreDatabase(older.database)
	s.startNodes(s.keeper, s.third)
	s.awaitInSync(s.p, s.keeper, s.third)
	s.electPast(s.p, epoch, s.keeper, s.third)
	s.writeKeys(continuedKey, 1+s.draw.below(8))
	s.removeEvidence(compacted, tiered)
	want := s.newestKeys()

	if s.draw.oneIn(2) {
		s.restartDatabase(s.keeper, s.third)
		s.startNodes(s.late)
		s.sleep(3 * lease)
		s.startNodes(s.keeper, s.third)
	} else {
		s.startNodes(s.late)
	}
	for _, m := range []*machine{s.late, s.third, s.keeper} {
		s.awaitInSync(s.p, s.machines...)
		s.elect(s.p, m)
		s.awaitEqual("the records of "+m.name, func() any { return s.newestKeys() }, want)
	}
	s.equal(slices.Concat(s.keeper.glob("*-0.before-*"), s.third.glob("*-0.before-*")), []string(nil))
}

// writeKeys appends n records, whose keys repeat so that compaction removes most of them.
func (s lateStory) writeKeys(key string, n int64) {
	for range n {
		s.connect(s.p).write(keyed(fmt.Sprint(key, s.draw.below(2)), "v"))
	}
}

// evictOnLate empties the late node's log, or leaves one record in it.
func (s lateStory) evictOnLate() {
	end := s.awaitLeader(s.p).View().LogEnd
	s.must(s.replicaOn(s.late).Roll(s.ctx))
	s.leaderOf(s.p).upload(s.p)
	s.writeKeys(discardedKey, s.draw.below(2))
	s.leaderOf(s.p).evictAll(s.p)
	s.await("the eviction", func() bool { return s.late.localStart(s.p) >= end })
	s.sleep(lease) // for the stamps
}

func (s lateStory) removeEvidence(compacted, tiered bool) {
	leader := s.leaderOf(s.p)
	if tiered && s.draw.oneIn(2) {
		leader.upload(s.p)
	}
	if compacted {
		s.must(s.awaitLeader(s.p).Roll(s.ctx))
		s.retry("the compaction", func() error { return leader.compact(s.p) })
	}
	if tiered && s.draw.oneIn(2) {
		s.must(leader.broker().Switch(s.ctx, "t", broker.SwitchOptions{AllowOfflineReplicas: true}))
		s.awaitEqual("the phase", func() any { return s.awaitLeader(s.p).Identity().Seal.Phase }, seal.Phase2)
	}
}

// newestKeys returns the last offset of each key, which no compaction changes.
func (s lateStory) newestKeys() map[string]tiers.Offset {
	keys, newest := s.keys("t"), map[string]tiers.Offset{}
	for _, offset := range slices.Sorted(maps.Keys(keys)) {
		s.require(!strings.HasPrefix(keys[offset], discardedKey), "offset %d has a discarded record", offset)
		newest[keys[offset]] = offset
	}
	return newest
}
