package simulation

// Random variations of undonetrim_test.go. Elections, uploads, evictions and trims follow a copy of the database and
// the bucket. Those are rolled back, some replicas forget their trims, and the operator follows the advice.

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

const defaultUndoneTrims = 6

func TestUndoneTrims(t *testing.T) {
	first, count := selectSeeds(t, defaultUndoneTrims)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			directed(t, func(w *world, _, _, _ *machine) {
				(&trimStory{world: w, draw: newDice(seed, 0)}).play()
			})
		})
	}
}

type trimStory struct {
	noticedStory
	log      *partition
	replicas []*machine
	values   []string // of the last history, by offset
	start    int      // its log start
}

func (s *trimStory) play() {
	s.replicas = s.shuffled(s.machines)[:2+s.draw.below(2)]
	s.log, s.values = s.createOld(settings{}, s.replicas...), []string{"old"}
	s.change(s.draw.below(3))
	s.startNodes(s.where(false)...)
	s.awaitInSync(s.log, s.replicas...)
	older := s.stores().clone()
	s.change(3 + s.draw.below(6))
	s.trim()
	s.change(s.draw.below(3))
	s.restoreSharedStores(older)
	for _, m := range s.replicas {
		if !s.draw.oneIn(3) {
			s.note("%s forgets its trims", m.name)
			forgetTrims(m)
		}
	}
	survivors := s.survivors()

	s.recoverAndStartAll(pick(s.draw, s.machines))
	s.followAdvice()
	s.passStatus(func(string) bool { return true })
	served := s.consume(s.log, 0)
	for _, record := range served {
		s.require(slices.Contains(atOffsets(0, s.values...), record), "%q was discarded: %q", record, served)
	}
	for _, record := range survivors {
		s.require(slices.Contains(served, record), "%q is lost: %q", record, served)
	}
	s.spreadLogStart()
	s.wantFromEachLeader(s.log, slices.Concat(s.replicas, s.replicas), served)
}

// spreadLogStart follows docs/reference/recovery.md for the replicas that have kept a trim.
func (s *trimStory) spreadLogStart() {
	start := s.awaitLeader(s.log).View().LogStart
	for _, m := range s.replicas {
		s.await(m.name+" to be in sync", func() bool { return m.inSync(s.log.row()) })
		if checked(m.broker().ReplicaByID(s.log.id().Topic, 0))(s.world).View().LogStart > start {
			s.leaderOf(s.log).upload(s.log)
			s.stopNodes(m)
			s.startNodes(m)
		}
	}
}

// survivors returns the records that were not trimmed, and are on a disk.
func (s *trimStory) survivors() []string {
	return slices.DeleteFunc(atOffsets(int64(s.start), s.values[s.start:]...), func(record string) bool {
		_, value, _ := strings.Cut(record, ": ")
		return !slices.ContainsFunc(s.replicas, func(m *machine) bool { return m.stores(value) })
	})
}

func (s *trimStory) change(steps int64) {
	for range steps {
		s.awaitLeader(s.log)
		leader := s.leaderOf(s.log)
		follower := pick(s.draw, slices.DeleteFunc(slices.Clone(s.replicas), func(m *machine) bool { return m == leader }))
		switch step := s.draw.below(7); {
		case follower.release != nil && step < 2:
			s.startNodes(follower)
		case step == 0:
			s.stopNodes(follower)
		case step == 1:
			s.elect(s.log, follower)
		case step == 2 && follower.release == nil:
			s.discard(leader, follower)
		case step == 3:
			leader.upload(s.log)
		case step == 4:
			leader.upload(s.log)
			leader.evictAll(s.log)
			s.sleep(lease)
			s.must(leader.configure(s.log, settings{"local.retention.bytes": "-2"}))
		case step == 5:
			s.trim()
		}
		s.add()
	}
}

func (s *trimStory) add() {
	s.sleep(3 * lease) // for the in-sync replicas to settle
	s.values = append(s.values, fmt.Sprintf("value-%02d", len(s.values)))
	s.produce(s.log, s.values[len(s.values)-1])
}

// discard leaves a record that only the leader has, and elects a follower in its place.
func (s *trimStory) discard(leader, next *machine) {
	s.await(next.name+" to be in sync", func() bool { return next.inSync(s.log.row()) })
	s.crashNodes(slices.DeleteFunc(s.where(true), func(m *machine) bool { return m == leader })...)
	checked(s.produceOn(leader, s.log, acksLeader, "discarded"))(s.world)
	s.failOver(s.log, next, leader)
}

func (s *trimStory) trim() {
	s.awaitLeader(s.log)
	if s.draw.oneIn(2) { // the leader then deletes the segment
		s.leaderOf(s.log).upload(s.log)
	}
	s.start = max(s.start, len(s.values)-int(s.draw.below(3)))
	s.note("trimming to %d", s.start)
	checked(s.awaitLeader(s.log).DeleteRecords(s.ctx, tiers.Offset(s.start)))(s.world)
	s.sleep(lease)
}
