package simulation

// Random variations of outdateddisk_test.go. Each disk stays, is lost or returns to a copy from any moment, and the
// bucket loses any segments but the last. Every record that survives anywhere must then be served.

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
)

const defaultOutdatedDisks = 6

func TestOutdatedDisks(t *testing.T) {
	first, count := selectSeeds(t, defaultOutdatedDisks)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			directed(t, func(w *world, _, _, _ *machine) {
				(&outdatedStory{world: w, draw: newDice(seed, 0)}).play()
			})
		})
	}
}

type outdatedStory struct {
	noticedStory
	log      *partition
	replicas []*machine
	producer *txnProducer // may be nil

	keys    map[tiers.Offset]string // of the records outside of transactions
	aborted []tiers.Offset
	copies  map[*machine][]*mem.FS
}

func (s *outdatedStory) play() {
	s.replicas = s.shuffled(s.machines)[:1+s.draw.below(3)]
	s.log = s.createOn("t", settings{"diskless.enable": fmt.Sprint(s.draw.oneIn(2))}, s.replicas...)
	s.keys, s.copies = map[tiers.Offset]string{}, map[*machine][]*mem.FS{}
	if s.draw.oneIn(3) {
		s.producer = s.patientProducer()
	}
	for range 8 + s.draw.below(10) {
		s.change()
	}
	s.write()
	s.upload()
	s.sleep(time.Minute) // for the WAL to release the records
	end := s.awaitLeader(s.log).View().LogEnd
	segments := checked(s.database.Load().Segments(s.ctx, s.log.id(), 1))(s.world)
	s.stopNodes(s.machines...)
	segments = slices.DeleteFunc(segments, func(row tiers.RemoteSegment) bool { return row.State != tiers.CopyFinished })
	s.lose(segments, end)

	survivors := s.survivors(segments)
	s.recover(len(survivors) < len(s.keys) || s.producer != nil)
	s.equal(s.awaitLeader(s.log).View().LogEnd, end)
	served, committed := s.world.keys("t"), s.committedKeys("t")
	for _, o := range survivors {
		s.require(served[o] == s.keys[o] && committed[o] == s.keys[o], "offset %d survives, but is not served", o)
	}
	for _, o := range s.aborted {
		_, shown := committed[o]
		s.require(!shown, "the aborted offset %d is served", o)
	}
}

// recover follows the plan and the status. A marker can be lost although every key survives, hence mayLose.
func (s *outdatedStory) recover(mayLose bool) {
	verifies := false
	for round := 0; ; round++ {
		plan := s.applyRecover(recoverOn(pick(s.draw, s.machines), nil))
		verifies = verifies || containing(plan.Next, "`strandline verify`") == nil
		s.own.setLost(false)
		s.startNodes(s.machines...)
		s.sleep(3 * lease)
		if containing(checked(s.machines[0].conditions())(s.world), "stop all nodes and recover") != nil {
			break
		}
		s.require(round == 0, "the status still asks for a recovery")
		s.stopNodes(s.machines...)
	}
	verify := func() { // the status shows why it fails
		_, _ = s.leaderOf(s.log).admin().Verify(s.ctx, "t", 0, admin.Verify{})
	}
	for range 2 { // an offline partition can be verified only after its loss was accepted
		if verifies {
			verify()
		}
		s.passStatus(func(string) bool { verify(); return mayLose })
	}
}

func (s *outdatedStory) write() {
	o := s.awaitLeader(s.log).View().LogEnd
	s.keys[o] = fmt.Sprintf("key %d.", o)
	s.connect(s.log).write(keyed(s.keys[o], "value"))
	s.awaitCopies(s.keys[o], s.replicas...)
}

func (s *outdatedStory) upload() { s.uploadAll(s.log, s.awaitLeader(s.log).View().LogEnd) }

// change writes a record and takes some other steps, after which a disk may be copied.
func (s *outdatedStory) change() {
	s.write()
	if s.producer != nil && s.draw.oneIn(3) {
		s.abort()
	}
	if s.draw.oneIn(2) {
		s.upload()
	}
	switch s.draw.below(8) {
	case 0, 1:
		if next := pick(s.draw, s.replicas); next != s.leaderOf(s.log) {
			s.elect(s.log, next)
		}
	case 2:
		s.upload()
		s.evictUploaded("t")
	case 3:
		_, _ = s.leaderOf(s.log).admin().Merge(s.ctx, "t", 0) // it may have nothing to merge
	}
	m := pick(s.draw, s.replicas)
	s.copies[m] = append(s.copies[m], m.currentDisk().KillCopy())
}

// abort leaves an aborted record, whose marker may be in the next segment.
func (s *outdatedStory) abort() {
	o := s.awaitLeader(s.log).View().LogEnd
	s.aborted = append(s.aborted, o)
	s.producer.begin(false, s.log)
	if s.draw.oneIn(2) {
		s.must(s.awaitLeader(s.log).Roll(s.ctx))
	}
	s.eventually("the abort", func() error { return s.producer.end(false) })
	s.awaitEqual("the marker", func() any { return s.awaitLeader(s.log).View().LastStable }, o+2)
}

func (s *outdatedStory) lose(segments []tiers.RemoteSegment, end tiers.Offset) {
	for _, row := range segments {
		if row.End < end && s.draw.oneIn(3) {
			s.note("the bucket loses [%d,%d)", row.Base, row.End)
			s.must(s.bucket.Delete(s.ctx, remote.SegmentKey(row), remote.MetaKey(row)))
		}
	}
	for _, m := range s.replicas {
		switch fate := s.draw.below(6); {
		case fate == 0:
			s.note("%s keeps its disk", m.name)
		case fate == 1 || len(s.copies[m]) == 0:
			s.note("%s loses its disk", m.name)
			s.wipeNodes(m)
		default:
			s.note("%s returns to a copy of its disk", m.name)
			disk := pick(s.draw, s.copies[m])
			m.crash(func(*mem.FS) *mem.FS { return disk })
		}
	}
	if s.draw.oneIn(2) {
		s.note("the database is lost")
		s.dropDatabase()
	}
}

// survivors returns the offsets of the keys that a disk or a segment has.
func (s *outdatedStory) survivors(segments []tiers.RemoteSegment) (offsets []tiers.Offset) {
	for o, key := range s.keys {
		inSegment := slices.ContainsFunc(segments, func(row tiers.RemoteSegment) bool {
			content, _ := s.bucket.Bytes(remote.SegmentKey(row))
			return bytes.Contains(content, []byte(key))
		})
		if inSegment || slices.ContainsFunc(s.replicas, func(m *machine) bool { return m.stores(key) }) {
			offsets = append(offsets, o)
		}
	}
	slices.Sort(offsets)
	return offsets
}
