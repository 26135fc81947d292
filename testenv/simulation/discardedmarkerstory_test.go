package simulation

// Random variations of discardedmarkers_test.go. Two replicas take turns in unclean elections while transactions span
// their segments. The markers that the final log has then decide what a consumer or a restore may see, also from the
// trash and after the loss of segments.

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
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
	rolls         bool // after most steps, so that a gap has few offsets
	lost          []tiers.RemoteSegment
}

// loggedRecord is a record of the final log. Without a transaction, marker is its own offset.
type loggedRecord struct {
	offset, marker tiers.Offset
	producer       int64
	committed      bool
}

func (s *markerStory) play() {
	s.writeThroughElections()
	records := s.finish()
	s.check(records)
	s.leader.evictAll(s.log)
	s.check(records)
	if s.draw.oneIn(3) {
		s.merge()
		s.check(records)
	}
	if s.draw.oneIn(4) {
		s.restoreFromTrash(records)
	} else {
		s.loseAndAccept(records)
	}
}

func (s *markerStory) writeThroughElections() {
	log, first := s.beginAtOffset1(true, s.leader, s.other)
	s.log = log
	s.producers = []*txnProducer{first, s.patientProducerOf("other"), s.patientProducerOf("third")}[:2+s.draw.below(2)]
	s.open = map[*txnProducer]bool{first: true}
	rounds := 3 + s.draw.below(3)
	s.rolls = s.draw.oneIn(2)
	if s.draw.oneIn(2) {
		s.discardMarkers()
		rounds -= 3
	}
	for range rounds {
		for range 1 + s.draw.below(7) {
			s.step()
		}
		if s.draw.oneIn(4) {
			s.merge()
		}
		s.changeReplicas()
	}
}

// finish ends the open transactions, uploads the log and returns its records.
func (s *markerStory) finish() []loggedRecord {
	s.endAll()
	for range 2 { // the last segment is never lost
		s.produce(s.log, "last")
		s.uploadAll(s.log, s.view().LogEnd)
	}
	s.segments()
	return s.records()
}

func (s *markerStory) endAll() {
	for _, pr := range s.producers {
		if s.open[pr] {
			s.end(pr)
		}
	}
	s.awaitOrphans()
}

func (s *markerStory) view() *owner.View { return s.awaitLeader(s.log).View() }

// discardMarkers ends a transaction of each producer on the leader alone, and elects the other replica.
func (s *markerStory) discardMarkers() {
	for _, pr := range s.producers {
		s.write(pr)
		s.rollSometimes(s.leader, s.other)
	}
	s.stopNodes(s.other)
	s.awaitInSync(s.log, s.leader)
	for _, pr := range s.producers {
		if s.draw.oneIn(3) {
			s.produce(s.log, "discarded")
		}
		s.end(pr)
		s.rollSometimes(s.leader)
	}
	s.failOver(s.log, s.other, s.leader)
	s.leader, s.other = s.other, s.leader
	for range s.draw.below(4) {
		s.step()
	}
	s.waits++
	s.sleep(5 * time.Minute) // it aborts the transactions whose markers it lacks
	s.rollSometimes(s.leader)
}

func (s *markerStory) rollSometimes(replicas ...*machine) {
	s.sleep(time.Second) // for the markers
	for _, m := range replicas {
		if !s.draw.oneIn(4) && (s.rolls || s.draw.oneIn(2)) {
			s.note("%s rolls at offset %d", m.name, s.view().LogEnd)
			m.rollOwn()
		}
	}
	s.sleep(time.Second) // for the uploads
}

func (s *markerStory) write(pr *txnProducer) {
	s.note("%s writes at offset %d", pr.name, s.view().LogEnd)
	pr.sequence[s.log] = 0 // an election may have discarded its batches
	for _, known := range checked(s.awaitLeader(s.log).Producers(s.ctx, false))(s.world) {
		if known.ID == pr.id {
			pr.sequence[s.log] = known.LastSequence + 1
		}
	}
	pr.begin(true, s.log)
	s.open[pr] = true
}

func (s *markerStory) step() {
	switch pr := pick(s.draw, s.producers); s.draw.below(7) {
	case 0:
		s.produce(s.log, `{"deleted":true}`)
	case 1, 2:
		s.write(pr)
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
	if s.rolls {
		s.rollSometimes(s.leader)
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

// check allows a committed record to be missing only if it, its marker or the offsets between them are in s.lost.
func (s *markerStory) check(records []loggedRecord) {
	s.checkShown("a consumer", records, slices.Collect(maps.Keys(s.committedKeys("t"))))
	s.checkShown("a restore", records, s.restoredOffsets())
	s.read(owner.ReadRequest{Isolation: owner.ReadCommitted}, func(_ batch.Batch, res owner.ReadResult) {
		for _, t := range res.Aborted { // compaction removes what these cover, beyond this read too
			for _, r := range records {
				covered := t.ProducerID == r.producer && t.First <= r.offset && r.offset <= t.Last
				s.require(!covered || !r.committed || r.touches(s.lost), "%+v covers the committed %+v", t, r)
			}
		}
	})
}

func (r loggedRecord) touches(lost []tiers.RemoteSegment) bool {
	return slices.ContainsFunc(lost, func(l tiers.RemoteSegment) bool { return r.offset < l.End && l.Base <= r.marker })
}

func (s *markerStory) checkShown(to string, records []loggedRecord, shown []tiers.Offset) {
	for _, r := range records {
		isShown := slices.Contains(shown, r.offset)
		s.require(isShown == r.committed || r.committed && r.touches(s.lost), "%s sees %v, despite %+v", to, shown, r)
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

// restoreFromTrash restores a trimmed prefix, or the whole topic after a trim and its deletion.
func (s *markerStory) restoreFromTrash(records []loggedRecord) {
	end, api := 1+tiers.Offset(s.draw.below(int64(s.view().LogEnd)-1)), s.leader.admin()
	s.note("a trim removes the offsets below %d", end)
	checked(api.Trim(s.ctx, "t", 0, admin.Trim{To: new(admin.Position(end)), Confirm: true}))(s.world)
	if s.draw.oneIn(2) {
		s.must(s.leader.broker().DeleteTopic(s.ctx, s.log.id().Topic))
	}
	checked(api.RestoreTopic(s.ctx, admin.NewRestore{Topic: "t", As: "back"}))(s.world)
	var shown []tiers.Offset
	for offset := range s.restored() {
		shown = append(shown, tiers.Offset(offset))
	}
	s.checkShown("a restore from the trash", records, shown)
}

// damage deletes or corrupts the objects of up to three segments, other than the last one. It reports whether a listing
// shows all of that.
func (s *markerStory) damage() (listed bool) {
	rows, end, listed := s.segments(), s.view().LogEnd, true
	s.crashRunning()
	i := s.draw.below(int64(len(rows)))
	for range 1 + s.draw.below(3) {
		row := rows[i%int64(len(rows))]
		i += pick(s.draw, []int64{1, 1, 2})
		if row.End >= end || slices.ContainsFunc(s.lost, func(l tiers.RemoteSegment) bool { return l.ID == row.ID }) {
			continue
		}
		s.lost = append(s.lost, row)
		switch s.draw.below(6) {
		case 0:
			s.note("the bucket loses the records of [%d,%d)", row.Base, row.End)
			s.must(s.bucket.Delete(s.ctx, remote.SegmentKey(row)))
		case 1:
			s.note("the bucket corrupts the last batch of [%d,%d)", row.Base, row.End)
			s.must(s.bucket.FlipBit(remote.SegmentKey(row), row.Size-1))
			listed = false
		default:
			s.note("the bucket loses [%d,%d)", row.Base, row.End)
			s.loseSegment(row)
		}
	}
	return listed
}

func (s *markerStory) loseAndAccept(records []loggedRecord) {
	listed := s.damage()
	if listed {
		s.checkShown("a restore", records, s.restoredOffsets())
	}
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
	if !listed {
		s.verifyDeeply(s.log)
		s.passStatus(func(string) bool { return true })
	}
	s.awaitLeader(s.log)
	s.check(records)
}
