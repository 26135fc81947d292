package simulation

// What the operator of restoredmachines_test.go does with the stores of two histories, and what must hold afterwards.

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// bucketHolds reports whether an object with records contains text.
func bucketHolds(b *memory.Bucket, text string) bool {
	return slices.ContainsFunc(append(b.Keys(remote.TopicsPrefix), b.Keys("wal/data/")...), func(key string) bool {
		content, _ := b.Bytes(key)
		return bytes.Contains(content, []byte(text))
	})
}

// checkRounds requires that the bucket continues its own backups, and replaces none with records of the other history.
func (s *restoreStory) checkRounds(own, other *machineHistory) {
	for _, target := range own.backups {
		s.must(s.roundTo(target.Clone()))
	}
	for i, target := range other.backups {
		if bucketHolds(target, other.name) {
			s.require(s.roundTo(target.Clone()) != nil, "a round has replaced backup %d of the %s history", i, other.name)
		}
	}
}

// joinOtherCluster gives one node the disk that it has in its own history, and lets it lead.
func (s *restoreStory) joinOtherCluster(own, other *machineHistory) {
	i := s.draw.below(int64(len(s.machines)))
	s.note("the %s cluster gets the %s disk of %s", other.name, own.name, s.machines[i].name)
	s.returnTo(other.left)
	s.sleep(lease)
	s.startNodes(s.machines...)
	s.sleep(pick(s.draw, []time.Duration{lease, 10 * time.Minute})) // its stamps can pass those of the disk
	s.stopNodes(s.machines[i])
	s.machines[i].crash(func(*mem.FS) *mem.FS { return own.left.disks[i] })
	s.startOrReplace(s.machines[i])
	for _, p := range []*partition{s.classic, s.wal} {
		s.write(other, p) // a log that is ahead of the WAL stays out of the ISR until then
		s.retry("the election", func() error { return s.storeElection(p, s.machines[i], false) })
		s.sleep(lease)
		s.write(other, p)
		topic := p.topic.name
		records := s.keysAfterRepair(p)
		s.require(len(records) == len(other.keys[topic]) && other.has(topic, records), "%s has %v", topic, records)
	}
}

// keysAfterRepair follows the status if a read finds a gap, as when the leader has evicted an upload that was undone.
func (w *world) keysAfterRepair(p *partition) map[tiers.Offset]string {
	records := w.keys(p.topic.name)
	if conditions, _ := w.leaderOf(p).conditions(); containing(conditions, "strandline verify "+p.String()) != nil {
		return records
	}
	w.note("verifying %s", p)
	w.verifyDeeply(p)
	return w.keys(p.topic.name)
}

func (s *restoreStory) recoverFromAny(own, other *machineHistory) {
	bucketOf := pick(s.draw, []*machineHistory{own, other, nil})
	backupOf := pick(s.draw, []*machineHistory{own, other, other})
	var backup *memory.Bucket
	if bucketOf == nil || !s.draw.oneIn(3) {
		i := s.draw.below(int64(len(backupOf.backups)))
		s.note("the backup is number %d of the %s history", i, backupOf.name)
		backup = backupOf.backups[i]
	} else {
		backupOf = nil
	}
	s.bucket = memory.New()
	if bucketOf != nil {
		s.note("the bucket is of the %s history", bucketOf.name)
		s.bucket = bucketOf.left.bucket
	}
	if s.draw.oneIn(2) {
		s.note("the database of the %s history is lost", own.name)
		s.dropDatabase()
	}
	var emptied *machine
	for _, m := range s.machines {
		if s.draw.oneIn(5) {
			s.note("the disk of %s is lost", m.name)
			s.wipeNodes(m)
			emptied = m
		}
	}
	s.onDisk = s.keysOnDisk(slices.Concat(own.keys["classic"], own.keys["wal"]))

	run, meetsOther := recoverOn(s.machines[0], backup), bucketOf == other || backupOf == other
	plan, refusal := s.recoverOnce(run)
	if refusal != nil {
		s.note("%v", refusal)
		s.require(meetsOther, "the stores of one history are refused: %v", refusal)
		plan = s.followAdvice(refusal.Error(), run)
	}
	s.useBucketOf(plan, run)
	if emptied != nil && containing(plan.Notes, "run it on one of those nodes") == nil {
		s.applyRecover(recoverOn(emptied, nil))
	}
	s.own.setLost(false)
	unmounted := !s.single() && s.draw.oneIn(2)
	if unmounted {
		s.note("the nodes start once without their volumes")
		s.emptyLogLeads = emptied != nil
		s.withEmptyDisks(slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return m == emptied })...)
	}
	s.startOrReplace(s.machines...)
	s.sleep(time.Minute) // for the elections and the repairs
	if refusal != nil || unmounted {
		s.openOfflinePartitions()
	}
	s.checkServed(own, other, own.mayPassForOlder && meetsOther)
}

func (s *restoreStory) keysOnDisk(keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		return !slices.ContainsFunc(s.machines, func(m *machine) bool { return m.stores(key) })
	})
}

// followAdvice takes one of the ways that a refusal names, which must not be refused in turn.
func (s *restoreStory) followAdvice(advice string, run *recoverRun) *gateway.RecoveryPlan {
	moveAway := func() {
		s.note("moving the data directories away")
		s.discardNodes()
		run.previous, s.onDisk = nil, nil
	}
	switch {
	case strings.Contains(advice, twoHistories):
		kept := "bucket"
		if s.draw.oneIn(2) {
			kept, s.bucket = "backup", run.backup
		}
		s.note("keeping the %s", kept)
		run.backup = nil
		if strings.Contains(advice, "for the "+kept+"'s, first move") {
			moveAway()
		}
	case strings.Contains(advice, "To keep the other history, move"),
		strings.Contains(advice, "recover into an empty one"):
		moveAway()
	case strings.Contains(advice, "`strandline rebuild --in-place"):
		m, promote := s.machines[0], strings.Contains(advice, "--promote")
		if promote {
			s.bucket = run.backup
		}
		deps := gateway.RebuildDeps{
			InPlace: true, TakeOver: s.single(), Promote: promote, FS: m.currentDisk(), Bucket: s.bucket,
		}
		if !s.single() {
			s.dropDatabase()
			deps.Store = s.database.Load()
		}
		checked(gateway.Rebuild(s.ctx, m.config(), deps))(s.world)
		return &gateway.RecoveryPlan{}
	default:
		s.fail("the refusal has no known advice: %s", advice)
	}
	return checked(s.recoverOnce(run))(s.world)
}

// startOrReplace starts the nodes, and gives an empty data directory to any that asks for one.
func (s *restoreStory) startOrReplace(machines ...*machine) {
	for _, m := range machines {
		m.refusal.Store(nil)
		m.release()
		m.release = nil
		m.supervise()
	}
	for _, m := range machines {
		s.await("the start of "+m.name, func() bool { return m.running() != nil || m.refusal.Load() != nil })
		if m.running() == nil {
			s.rejected(*m.refusal.Load(), "move the directory away")
			s.require(!s.single(), "the recovery has left a directory that cannot start")
			s.crashNodes(m)
			s.wipeNodes(m)
			s.onDisk = s.keysOnDisk(s.onDisk)
			s.startNodes(m)
		}
	}
}

// openOfflinePartitions follows the status after a rebuild, which keeps less than a recovery does.
func (s *restoreStory) openOfflinePartitions() {
	for _, m := range s.machines {
		if conditions, _ := m.conditions(); containing(conditions, "run `strandline recover`") == nil {
			s.stopNodes(s.machines...)
			s.applyRecover(recoverOn(m, nil))
			s.startNodes(s.machines...)
			s.sleep(time.Minute)
		}
	}
	s.forceAdvisedSwitch()
	for _, m := range s.machines {
		if conditions, _ := m.conditions(); containing(conditions, "--accept-loss") == nil {
			s.must(m.admin().Reopen(s.ctx, "classic", 0, true))
			s.must(m.admin().Reopen(s.ctx, "wal", 0, true))
		}
	}
}

// forceAdvisedSwitch opens a partition whose leader lacks the classic records of a switch in phase 1.
func (f *fork) forceAdvisedSwitch() {
	for _, m := range f.machines {
		if conditions, _ := m.conditions(); containing(conditions, "--force-phase2") == nil {
			checked(m.broker().ForcePhase2(f.ctx, "classic", 0, true))(f.world)
			f.sleep(time.Minute)
		}
	}
}

// checkServed requires one history, and that no record on a disk is deleted. If nothing shows that the disks have a
// history of their own, each partition can continue either one.
func (s *restoreStory) checkServed(own, other *machineHistory, byPartition bool) {
	var served []string
	isOwn, isOther := true, true
	for _, topic := range []string{"classic", "wal"} {
		records := s.keys(topic)
		s.require(own.has(topic, records) || other.has(topic, records), "%s has both histories: %v", topic, records)
		isOwn, isOther = isOwn && own.has(topic, records), isOther && other.has(topic, records)
		served = slices.AppendSeq(served, maps.Values(records))
	}
	s.require(isOwn || isOther || byPartition, "the topics have different histories: %v", served)
	kept := s.keysOnDisk(s.onDisk)
	for _, key := range s.onDisk {
		if !slices.Contains(served, key) {
			s.require(slices.Contains(kept, key), "the last copy of %s is deleted", key)
			discarded := s.emptyLogLeads && strings.Contains(key, "classic")
			s.require(!isOwn || byPartition || discarded, "%s is on a disk, but the nodes serve only %v", key, served)
		}
	}
}
