package simulation

// Random variations of undonetrim_test.go. Elections, uploads, evictions and trims follow a copy of the database and
// the bucket. Those are rolled back, some replicas forget their trims, and the operator follows the advice.

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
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

	discardedAt []int    // the offsets of the discarded records
	diverged    *machine // has kept one below its log start, as under 0.6.0; may be nil

	producer           *txnProducer // may be nil
	open               []int        // the offsets of its current transaction
	aborted, committed []int        // those of the earlier ones
}

func (s *trimStory) play() {
	s.replicas = s.shuffled(s.machines)[:2+s.draw.below(2)]
	s.log, s.values = s.createOld(settings{}, s.replicas...), []string{"old"}
	if s.draw.oneIn(2) {
		s.producer = s.patientProducer()
	}
	s.change(s.draw.below(3))
	s.startNodes(s.where(false)...)
	s.awaitInSync(s.log, s.replicas...)
	older := s.stores().clone()
	s.change(3 + s.draw.below(6))
	if s.draw.oneIn(3) {
		s.divergeAndTrim()
	} else {
		s.trim()
	}
	s.change(s.draw.below(3))
	s.restoreSharedStores(older)
	s.loseCheckpoints()
	survivors, history := s.survivors(), atOffsets(0, s.values...)
	for _, at := range s.discardedAt {
		// A record may return only if its replacement is gone, and so are the epochs that showed the election.
		if !s.isOnADisk(s.values[at]) && !s.showsElection(at) {
			history = append(history, atOffsets(int64(at), "discarded")...)
		}
	}

	s.recoverAndStartAll(pick(s.draw, s.machines))
	s.followAdvice()
	whole := true
	s.passStatus(func(string) bool { whole = false; return true })
	served := s.consume(s.log, 0)
	for _, record := range served {
		isMarker := strings.Contains(record, ": \x00")
		s.require(isMarker || slices.Contains(history, record), "%q was discarded: %q", record, served)
	}
	for _, record := range survivors {
		s.require(slices.Contains(served, record), "%q is lost: %q", record, served)
	}
	for _, leader := range slices.Concat(s.replicas, s.replicas) {
		s.wantFromEachLeader(s.log, []*machine{leader}, served)
		if containing(served, "discarded") != nil { // such a record may have taken the place of a marker
			s.checkOutcomes(whole)
		}
	}
}

// checkOutcomes reads as a consumer with read_committed. whole means that no loss was accepted, as of a marker.
func (s *trimStory) checkOutcomes(whole bool) {
	all, visible := s.keys("t"), s.committedKeys("t")
	for _, at := range slices.Concat(s.aborted, s.open) {
		_, exposed := visible[tiers.Offset(at)]
		s.require(!exposed, "offset %d was not committed", at)
	}
	stable := s.awaitLeader(s.log).View().LastStable
	for _, at := range s.committed {
		_, served := all[tiers.Offset(at)]
		_, shown := visible[tiers.Offset(at)]
		s.require(shown || !served || !whole || tiers.Offset(at) >= stable, "offset %d was committed", at)
	}
}

// loseCheckpoints removes some files with leader epochs.
func (s *trimStory) loseCheckpoints() {
	for _, m := range s.replicas {
		if !s.draw.oneIn(3) || m == s.diverged {
			s.note("%s forgets its trims", m.name)
			forgetTrims(m)
		}
		if s.draw.oneIn(6) {
			s.note("%s loses its leader epochs", m.name)
			m.removeFiles("leader-epoch-checkpoint")
		}
	}
}

// showsElection reports whether a replica without discarded records has a checkpoint with an epoch that begins at an
// offset. The integrity checkpoint has the same lines as the other, in a JSON string.
func (s *trimStory) showsElection(at int) bool {
	entry := regexp.MustCompile(fmt.Sprintf(`\d %d(\n|\\n)`, at))
	return slices.ContainsFunc(s.replicas, func(m *machine) bool {
		names := slices.Concat(m.glob("*-0/h1/leader-epoch-checkpoint"), m.glob("*-0/h1/integrity-checkpoint"))
		return !m.stores("discarded") && slices.ContainsFunc(names, func(name string) bool {
			return entry.Match(checked(fsys.ReadFile(m.currentDisk(), name))(s.world))
		})
	})
}

// survivors returns the records that were not trimmed, and are on a disk.
func (s *trimStory) survivors() []string {
	return slices.DeleteFunc(atOffsets(int64(s.start), s.values[s.start:]...), func(record string) bool {
		_, value, _ := strings.Cut(record, ": ")
		return !s.isOnADisk(value)
	})
}

func (s *trimStory) isOnADisk(value string) bool {
	return value != markerValue && slices.ContainsFunc(s.replicas, func(m *machine) bool { return m.stores(value) })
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
			s.upload(leader)
		case step == 4 && len(s.open) == 0:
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
	// A log that 0.6.0 has left diverged has outdated sequence numbers, and aborts the transactions that it sees as open.
	for len(s.values) < int(s.awaitLeader(s.log).View().LogEnd) {
		s.values = append(s.values, markerValue)
	}
	step := s.draw.below(3)
	begins := step == 1 || len(s.open) == 0
	switch {
	case s.producer == nil || step == 0 || begins && s.leaderOf(s.log) == s.diverged:
		s.values = append(s.values, fmt.Sprintf("value-%02d", len(s.values)))
		s.produce(s.log, s.values[len(s.values)-1])
	case begins:
		s.producer.begin(true, s.log)
		value := fmt.Sprintf("%0200d", len(s.producer.l.all)-1)
		s.open, s.values = append(s.open, len(s.values)), append(s.values, value)
	default:
		s.endTransaction(s.draw.oneIn(3))
	}
}

// markerValue stands for a control batch in trimStory.values.
const markerValue = "marker"

func (s *trimStory) endTransaction(commit bool) {
	s.note("ending the transaction at offsets %v: commit %t", s.open, commit)
	s.eventually("the end of the transaction", func() error { return s.producer.end(commit) })
	s.await("the marker", func() bool { return int(s.awaitLeader(s.log).View().LastStable) > len(s.values) })
	if commit {
		s.committed = append(s.committed, s.open...)
	} else {
		s.aborted = append(s.aborted, s.open...)
	}
	s.open, s.values = nil, append(s.values, markerValue)
}

// upload only closes the segment while a transaction is open.
func (s *trimStory) upload(leader *machine) {
	if len(s.open) > 0 {
		s.must(s.awaitLeader(s.log).Roll(s.ctx))
	} else {
		leader.upload(s.log)
	}
}

// discard leaves a record that only the leader has, and elects a follower in its place.
func (s *trimStory) discard(leader, next *machine) {
	s.await(next.name+" to be in sync", func() bool { return next.inSync(s.log.row()) })
	s.crashNodes(slices.DeleteFunc(s.where(true), func(m *machine) bool { return m == leader })...)
	checked(s.produceOn(leader, s.log, acksLeader, "discarded"))(s.world)
	s.discardedAt = append(s.discardedAt, len(s.values))
	s.failOver(s.log, next, leader)
}

func (s *trimStory) trim() {
	s.awaitLeader(s.log)
	if s.draw.oneIn(2) { // the leader then deletes the segment
		s.upload(s.leaderOf(s.log))
	}
	s.start = max(s.start, len(s.values)-int(s.draw.below(3)))
	s.note("trimming to %d", s.start)
	checked(s.awaitLeader(s.log).DeleteRecords(s.ctx, tiers.Offset(s.start)))(s.world)
	s.sleep(lease)
}

// divergeAndTrim replaces the leader, and trims the log to the end of its discarded record.
func (s *trimStory) divergeAndTrim() {
	s.startNodes(s.where(false)...)
	s.awaitInSync(s.log, s.replicas...)
	s.diverged, s.start = s.leaderOf(s.log), len(s.values)+1
	next := pick(s.draw, slices.DeleteFunc(slices.Clone(s.replicas), func(m *machine) bool { return m == s.diverged }))
	s.discard(s.diverged, next)
	s.add()
	if s.draw.oneIn(3) {
		s.upload(next)
	}
	s.add()
	s.note("trimming to %d, where the log of %s ends", s.start, s.diverged.name)
	checked(s.awaitLeader(s.log).DeleteRecords(s.ctx, tiers.Offset(s.start)))(s.world)
	s.diverged.followAsReleased(next, tiers.Offset(s.start))
	s.startNodes(s.diverged)
	s.await("the former leader to be in sync", func() bool { return s.diverged.inSync(s.log.row()) })
	s.sleep(lease) // for it to apply the trim
}
