package simulation

// Random variations of discardedmarkers_test.go. Two replicas take turns in unclean elections while transactions span
// their segments. The markers that the final log has then decide what a consumer or a restore may see, also after the
// loss of a segment.

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

const defaultDiscardedMarkers = 4

func TestDiscardedMarkers(t *testing.T) {
	first, count := selectSeeds(t, defaultDiscardedMarkers)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				(&markerStory{world: w, draw: newDice(seed, 0), leader: a, other: b}).play()
			})
		})
	}
}

type markerStory struct {
	noticedStory
	log           *partition
	leader, other *machine
	producers     []*txnProducer
	open          map[*txnProducer]bool
	waits         int
}

// loggedRecord is a record of the final log. Without a transaction, marker is its own offset.
type loggedRecord struct {
	offset, marker tiers.Offset
	producer       int64
	committed      bool
}

func (s *markerStory) play() {
	log, first := s.beginAtOffset1(true, s.leader, s.other)
	s.log, s.producers = log, []*txnProducer{first, s.patientProducerOf("other")}
	s.open = map[*txnProducer]bool{first: true}
	for range 3 + s.draw.below(3) {
		for range 1 + s.draw.below(7) {
			s.step()
		}
		if s.draw.oneIn(4) {
			s.merge()
		}
		s.changeReplicas()
	}
	for _, pr := range s.producers {
		if s.open[pr] {
			s.end(pr)
		}
	}
	s.awaitOrphans()
	for range 2 { // the last segment is never lost
		s.produce(s.log, "last")
		s.uploadAll(s.log, s.view().LogEnd)
	}
	records := s.records()
	s.segments()
	s.check(records, tiers.RemoteSegment{})
	s.leader.evictAll(s.log)
	s.check(records, tiers.RemoteSegment{})
	if s.draw.oneIn(3) {
		s.merge()
		s.check(records, tiers.RemoteSegment{})
	}
	s.loseAndAccept(records)
}

func (s *markerStory) view() *owner.View { return s.awaitLeader(s.log).View() }

func (s *markerStory) step() {
	switch pr := pick(s.draw, s.producers); s.draw.below(7) {
	case 0:
		s.produce(s.log, "plain")
	case 1, 2:
		s.note("%s writes at offset %d", pr.name, s.view().LogEnd)
		pr.sequence[s.log] = 0 // an election may have discarded its batches
		for _, known := range checked(s.awaitLeader(s.log).Producers(s.ctx, false))(s.world) {
			if known.ID == pr.id {
				pr.sequence[s.log] = known.LastSequence + 1
			}
		}
		pr.begin(true, s.log)
		s.open[pr] = true
	case 3, 4:
		if s.open[pr] {
			s.end(pr)
		}
	default:
		m := pick(s.draw, []*machine{s.leader, s.leader, s.other})
		if m.running() != nil {
			s.note("%s rolls at offset %d", m.name, s.view().LogEnd)
			m.rollOwn()
		}
	}
	s.sleep(time.Second) // for the markers and the uploads
}

func (s *markerStory) end(pr *txnProducer) {
	commit := s.draw.oneIn(2)
	s.note("%s ends its transaction at offset %d, commit=%t", pr.name, s.view().LogEnd, commit)
	s.eventually("the end", func() error { return pr.end(commit) })
	s.open[pr] = false
}

func (s *markerStory) merge() {
	s.must(s.leader.configure(s.log, settings{"strandline.merge": "always"}))
	merged, err := s.leader.admin().Merge(s.ctx, "t", 0) // it may have nothing to merge
	s.note("the merge returns %+v, %v", merged, err)
	s.must(s.leader.configure(s.log, settings{"strandline.merge": "never"}))
}

func (s *markerStory) changeReplicas() {
	switch runs := s.other.running() != nil; {
	case runs && s.draw.oneIn(4):
		s.elect(s.log, s.other)
		s.leader, s.other = s.other, s.leader
	case runs:
		s.stopNodes(s.other)
		s.awaitInSync(s.log, s.leader)
	case s.draw.oneIn(6):
		s.startNodes(s.other)
		s.awaitInSync(s.log, s.leader, s.other)
	default:
		s.failOver(s.log, s.other, s.leader)
		s.leader, s.other = s.other, s.leader
		if s.draw.oneIn(2) && s.waits < 2 { // a third wait would exceed the timeout of an open transaction
			s.waits++
			s.sleep(5 * time.Minute) // it aborts the transactions whose markers it lacks
		}
	}
}

func (s *markerStory) awaitOrphans() {
	if v := s.view(); v.LastStable < v.LogEnd {
		s.sleep(5 * time.Minute)
	}
	s.await("the end of all transactions", func() bool { return s.view().LastStable == s.view().LogEnd })
}

// read visits the batches that the leader serves, with the result that has them.
func (s *markerStory) read(request owner.ReadRequest, visit func(batch.Batch, owner.ReadResult)) {
	request.CurrentEpoch, request.FetchedEpoch, request.MaxBytes = tiers.NoEpoch, tiers.NoEpoch, 1<<20
	for request.From = s.view().LogStart; request.From < s.view().HighWatermark; {
		res := checked(s.awaitLeader(s.log).Read(s.ctx, request))(s.world)
		s.require(len(res.Records) > 0, "offset %d is not served", request.From)
		for b, err := range batch.Split(res.Records) {
			s.must(err)
			visit(b, res)
			request.From = b.Next()
		}
	}
}

// records decides about each record by its producer's next marker.
func (s *markerStory) records() (all []loggedRecord) {
	s.read(owner.ReadRequest{}, func(b batch.Batch, _ owner.ReadResult) {
		switch {
		case b.Control():
			s.must(batch.NewDecoder(0).Records(b.Bytes, func(marker batch.Record) bool {
				for i, r := range all {
					if r.producer == b.ProducerID && r.marker == tiers.NoOffset {
						all[i].marker, all[i].committed = b.BaseOffset, marker.Key[3] == 1
					}
				}
				return true
			}))
		case b.Transactional():
			all = append(all, loggedRecord{b.BaseOffset, tiers.NoOffset, b.ProducerID, false})
		case b.Count > 0:
			all = append(all, loggedRecord{b.BaseOffset, b.BaseOffset, b.ProducerID, true})
		}
	})
	s.note("the records are %v", all)
	return all
}

// check allows a committed record to be missing only if it, its marker or the offsets between them are in lost.
func (s *markerStory) check(records []loggedRecord, lost tiers.RemoteSegment) {
	s.checkShown("a consumer", records, lost, slices.Collect(maps.Keys(s.committedKeys("t"))))
	s.checkShown("a restore", records, lost, s.restoredOffsets())
	s.read(owner.ReadRequest{Isolation: owner.ReadCommitted}, func(_ batch.Batch, res owner.ReadResult) {
		for _, t := range res.Aborted { // compaction removes what these cover, beyond this read too
			for _, r := range records {
				covered := t.ProducerID == r.producer && t.First <= r.offset && r.offset <= t.Last
				s.require(!covered || !r.committed || r.touches(lost), "%+v covers the committed %+v", t, r)
			}
		}
	})
}

func (r loggedRecord) touches(lost tiers.RemoteSegment) bool {
	return r.offset < lost.End && lost.Base <= r.marker
}

func (s *markerStory) checkShown(to string, records []loggedRecord, lost tiers.RemoteSegment, shown []tiers.Offset) {
	for _, r := range records {
		isShown := slices.Contains(shown, r.offset)
		s.require(isShown == r.committed || r.committed && r.touches(lost), "%s sees %v, despite %+v", to, shown, r)
	}
}

// segments notes and returns the rows.
func (s *markerStory) segments() []tiers.RemoteSegment {
	rows := checked(s.database.Load().Segments(s.ctx, s.log.id(), 1))(s.world)
	for _, row := range rows {
		s.note("[%d,%d) has the epochs %s, from epoch %d, %s", row.Base, row.End, row.Epochs, row.CopierEpoch, row.State)
	}
	return rows
}

func (s *markerStory) loseAndAccept(records []loggedRecord) {
	lost := pick(s.draw, s.segments())
	if lost.End >= s.view().LogEnd {
		return
	}
	s.note("the bucket loses [%d,%d)", lost.Base, lost.End)
	s.loseSegment(lost)
	s.checkShown("a restore", records, lost, s.restoredOffsets())
	if s.draw.oneIn(3) {
		s.rebuildEverything(gateway.RebuildDeps{AcceptLoss: true})
	} else {
		s.wipeNodes(s.machines...)
		if s.draw.oneIn(2) {
			s.dropDatabase()
		}
		s.recoverAndStartAll(s.leader)
		s.awaitLeader(s.log)
		shown := s.committedKeys("t")
		for _, r := range records {
			_, isShown := shown[r.offset]
			s.require(!isShown || r.committed, "before the loss is accepted, a consumer sees %+v", r)
		}
		s.passStatus(func(string) bool { return true })
	}
	s.awaitLeader(s.log)
	s.check(records, lost)
}
