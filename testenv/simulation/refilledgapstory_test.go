package simulation

// Random variations of refilledgaps_test.go. Twice, many segments lose their metadata and some their records. The
// markers must still decide what consumers and restores see, also after further transactions and a rewrite.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

const defaultRefilledGaps = 4

func TestRefilledGaps(t *testing.T) {
	first, count := selectSeeds(t, defaultRefilledGaps)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				(&refillStory{world: w, draw: newDice(seed, 0), leader: a, other: b}).play()
			})
		})
	}
}

type refillStory struct {
	markerStory
	withheld     map[string][]byte // the objects that are put back
	hasElections bool
}

func (s *refillStory) play() {
	var records []loggedRecord
	switch s.draw.below(4) {
	case 0:
		s.writeThroughElections()
		s.hasElections = true
		records = s.finish()
	case 1:
		s.writeLongTransactions(true)
		records = s.finish()
		s.await("the release", func() bool { return s.view().WAL.Start == s.view().LogEnd })
		s.sleep(2 * time.Second) // for the commit log
	case 2:
		s.writeLongTransactions(false)
		records = s.finish()
	default:
		s.writeLongTransactions(false)
		records = s.finishOnDisk()
	}
	s.withheld = map[string][]byte{}
	s.damage(true)
	s.recover(records)

	s.damage(false)
	for _, key := range slices.Sorted(maps.Keys(s.withheld)) {
		s.putObject(key, s.withheld[key])
	}
	s.recover(records)
	s.passStatus(func(string) bool { return len(s.lost) > 0 })
	s.verifyDeeply(s.log)
	s.passStatus(func(string) bool { return len(s.lost) > 0 })
	s.awaitOrphans()
	s.check(records)

	records = append(records, s.commitAgain()...)
	checked(s.admin().ResumeDeletion(s.ctx, admin.ResumeDeletion{All: true}))(s.world)
	s.must(s.leader.configure(s.log, settings{"segment.bytes": fmt.Sprint(1024 << s.draw.below(3))}))
	s.sleep(time.Second) // for the leader to apply it
	if s.draw.oneIn(2) {
		s.merge()
	} else {
		s.dropDeleted(s.leader, s.log)
		records = slices.DeleteFunc(records, func(r loggedRecord) bool { return r.producer < 0 })
	}
	s.segments()
	s.check(records)
}

// finishOnDisk is finish for a log whose last markers are never uploaded.
func (s *refillStory) finishOnDisk() []loggedRecord {
	s.produce(s.log, "last")
	s.leader.rollOwn()
	uploaded := s.view().LogEnd
	s.endAll()
	s.awaitEqual("the uploads", func() any { return s.view().RemoteEnd }, uploaded)
	s.lost = append(s.lost, tiers.RemoteSegment{Base: uploaded, End: s.view().LogEnd})
	return s.records()
}

// commitAgain restarts each producer, and returns the record of a transaction that it then commits.
func (s *refillStory) commitAgain() (records []loggedRecord) {
	for _, old := range s.producers {
		pr, at := s.patientProducerOf(old.name), s.view().LogEnd
		pr.begin(true, s.log)
		s.endAt(s.log, pr, true, at+1)
		records = append(records, loggedRecord{at, at + 1, pr.id, true})
	}
	s.uploadAll(s.log, s.view().LogEnd)
	return records
}

func (s *refillStory) writeLongTransactions(diskless bool) {
	configs := settings{"diskless.enable": fmt.Sprint(diskless), "strandline.merge": "never", "retention.ms": "-1"}
	s.log, s.open = s.createOn("t", configs, s.leader), map[*txnProducer]bool{}
	s.producers = []*txnProducer{s.patientProducerOf("first"), s.patientProducerOf("other")}
	for range 10 + s.draw.below(20) {
		switch pr := pick(s.draw, s.producers); {
		case s.draw.oneIn(2):
			s.produce(s.log, fmt.Sprintf(`{"deleted":true%*s`, s.draw.below(400), "}"))
		case s.open[pr] && !s.draw.oneIn(3):
			s.end(pr)
		default:
			s.write(pr)
		}
		s.sleep(time.Second) // for the markers and the consolidation
		if s.draw.oneIn(2) {
			s.leader.rollOwn()
		}
	}
}

// damage stops the nodes, and removes the metadata of most segments. Some lose records too.
func (s *refillStory) damage(mayWithhold bool) {
	rows := slices.DeleteFunc(s.segments(), func(row tiers.RemoteSegment) bool { return row.State != tiers.CopyFinished })
	end := slices.MaxFunc(rows, func(a, b tiers.RemoteSegment) int { return cmp.Compare(a.End, b.End) }).End
	s.crashRunning()
	for _, row := range rows {
		records, stored := s.bucket.Bytes(remote.SegmentKey(row))
		if !stored || s.draw.oneIn(4) || !mayWithhold && s.draw.oneIn(2) {
			continue
		}
		switch n := s.draw.below(16); {
		case row.End >= end && s.hasElections && mayWithhold: // it alone may have the epochs of the withheld records
			continue
		case row.End >= end: // a lost end would let the log reuse offsets
			s.note("the bucket loses the metadata of the last segment")
		case n == 0:
			s.note("the bucket loses [%d,%d)", row.Base, row.End)
			s.lost = append(s.lost, row)
			s.must(s.bucket.Delete(s.ctx, remote.SegmentKey(row)))
		case n == 1:
			at := s.draw.below(pick(s.draw, []int64{17, row.Size})) // no checksum covers the first bytes of a batch
			s.note("the bucket corrupts byte %d of [%d,%d)", at, row.Base, row.End)
			s.lost = append(s.lost, row)
			s.must(s.bucket.FlipBit(remote.SegmentKey(row), at))
		case n < 7 && mayWithhold:
			s.note("the records of [%d,%d) will be put back", row.Base, row.End)
			s.withheld[remote.SegmentKey(row)] = records
			s.must(s.bucket.Delete(s.ctx, remote.SegmentKey(row)))
		default:
			s.note("the bucket loses the metadata of [%d,%d)", row.Base, row.End)
		}
		s.must(s.bucket.Delete(s.ctx, remote.MetaKey(row)))
	}
}

// recover continues without the disks, and accepts no loss.
func (s *refillStory) recover(records []loggedRecord) {
	if s.draw.oneIn(2) {
		s.note("the rebuild notes %q", s.rebuildEverything(gateway.RebuildDeps{}).Notes)
	} else {
		s.wipeNodes(s.machines...)
		if s.draw.oneIn(2) {
			s.dropDatabase()
		}
		s.recoverAndStartAll(s.leader)
	}
	s.awaitLeader(s.log)
	shown := s.committedKeys("t")
	for _, r := range records {
		_, isShown := shown[r.offset]
		s.require(!isShown || r.committed, "before a loss is accepted, a consumer sees %+v", r)
	}
}
