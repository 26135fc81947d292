package simulation

// The operations of loss stories.

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// lossOperation is one word of a loss story. It first ends the faults that stand in its way, and no others.
type lossOperation struct {
	name   string
	family lossFamily
	weight int    // in a draw from its family
	only   string // the size of the stories that have it, or "" for both
	run    func(*lossStory) (applied bool)
}

type lossFamily int

const (
	ordinary lossFamily = iota // clients and administration
	lasting                    // faults that outlast their step
	disaster                   // the loss of a store, and the recovery
	switches                   // the switch of the first topic, of which a story has at most one
	purges                     // drawn apart from the others too
)

// lossOperations has all operations.
//
// The fixed modes of `rebuild` lose more than `recover` in these situations, so no random story leads to them. The
// ledger has no exception for them.
//
//   - A rebuild or a promotion in place returns to the topics and replicas of an older bucket, and does not serve the
//     records of a partition that was added or moved since. These steps take a new copy after such a change.
//   - A promotion in place cannot continue the disks of a later rebuild, so it takes a new round after one too.
//   - After a promotion in place, an object-first partition keeps its newer records only with --accept-loss. That step
//     therefore applies only to classic topics.
var lossOperations = []lossOperation{
	{"produce", ordinary, 1, "", serving((*lossStory).produce)},
	{"commit", ordinary, 2, "", tiering(func(s *lossStory) { s.transact(true) })},
	{"abort", ordinary, 1, "", tiering(func(s *lossStory) { s.transact(false) })},
	{"upload", ordinary, 1, "", tiering((*lossStory).upload)},
	{"evict", ordinary, 4, "", tiering((*lossStory).evict)},
	{"add-topic", ordinary, 2, "", (*lossStory).addSecondTopic},
	{"add-partition", ordinary, 2, "", (*lossStory).addPartition},
	{"reassign", ordinary, 1, "cluster", anyTime((*lossStory).reassign)},
	{"save", ordinary, 2, "", tiering((*lossStory).save)},
	{"backup", ordinary, 2, "", tiering((*lossStory).takeRound)},
	{"accept-loss", ordinary, 1, "", tiering((*lossStory).acceptNoLoss)},
	{"recover", ordinary, 1, "", anyTime((*lossStory).recover)},

	{"stop-follower", lasting, 1, "cluster", (*lossStory).stopFollower},
	{"stop-followers", lasting, 3, "cluster", (*lossStory).stopFollowers},
	{"crash-leader", lasting, 1, "", serving(func(s *lossStory) { s.crashNodes(s.leader()) })},
	{"stop-all", lasting, 1, "", anyTime(func(s *lossStory) { s.stopNodes(s.up()...) })},
	{"power-failure", lasting, 1, "", anyTime((*lossStory).cutPower)},
	{"uploads-fail", lasting, 1, "", serving((*lossStory).failUploads)},
	{"bucket-down", lasting, 1, "", serving((*lossStory).failBucket)},
	{"fail-over", lasting, 3, "cluster", func(s *lossStory) bool { return s.failOver(false) }},
	{"fail-over-uploaded", lasting, 6, "cluster", func(s *lossStory) bool { return s.failOver(true) }},
	{"abandon-leader", lasting, 2, "cluster", (*lossStory).abandonLeader},

	{"lose-disk", disaster, 2, "", serving(func(s *lossStory) { s.replaceDisk(mem.New()) })},
	{"roll-back-disk", disaster, 1, "", serving((*lossStory).rollBackDisk)},
	{"lose-disks", disaster, 2, "cluster", losing((*lossStory).wipeDisks)},
	{"lose-database", disaster, 1, "", losing((*lossStory).dropDatabase)},
	{"lose-all-but-bucket", disaster, 2, "cluster", losing((*lossStory).wipeDisks, (*lossStory).dropDatabase)},
	{"lose-upload", disaster, 1, "", (*lossStory).loseUpload},
	{"roll-back-database", disaster, 1, "", anyTime((*lossStory).rollBackDatabase)},
	// The manual sends a cluster without a bucket to its backup.
	{"empty-bucket", disaster, 2, "single", losing(func(s *lossStory) { s.replaceBucket(memory.New()) })},
	{"roll-back-bucket", disaster, 2, "", anyTime((*lossStory).rollBackBucket)},
	{"rebuild-on-old-bucket", disaster, 1, "", (*lossStory).rebuildOnOldBucket},
	{"lose-bucket", disaster, 3, "", anyTime((*lossStory).loseBucket)},
	{"promote", disaster, 1, "", anyTime((*lossStory).promote)},
	{"promote-in-place", disaster, 1, "", (*lossStory).promoteInPlace},

	{"switch", switches, 1, "", switching((*lossStory).finishSwitch)},
	{"switch-copied", switches, 2, "", switching((*lossStory).save, (*lossStory).takeRound, (*lossStory).finishSwitch)},
	{"switch-stuck", switches, 1, "", switching()},

	{"purge", purges, 1, "", anyTime((*lossStory).purge)},
	{"purge-after-backup", purges, 1, "", anyTime((*lossStory).purgeAfterRound)},
	{"lose-all-but-disks", purges, 1, "", anyTime((*lossStory).loseAllButDisks)},
}

func anyTime(run func(*lossStory)) func(*lossStory) bool {
	return func(s *lossStory) bool { run(s); return true }
}

// serving returns an operation that needs a leader of the first partition.
func serving(run func(*lossStory)) func(*lossStory) bool {
	return anyTime(func(s *lossStory) { s.provideLeader(); run(s) })
}

// tiering returns an operation that also needs the bucket.
func tiering(run func(*lossStory)) func(*lossStory) bool {
	return anyTime(func(s *lossStory) { s.provideBucket(); run(s) })
}

func (s *lossStory) provideLeader() {
	if !slices.Contains(s.served(), s.logs[0]) {
		s.recover()
	}
}

func (s *lossStory) provideBucket() {
	s.endBucketFault()
	s.settle()
	s.provideLeader()
}

func (s *lossStory) leader() *machine {
	inSync := s.inSync(s.logs[0])
	return inSync[len(inSync)-1]
}

func (s *lossStory) hasObjectFirst() bool {
	return slices.ContainsFunc(s.logs, func(p *lossPartition) bool { return p.objectFirst })
}

// Administration.

func (s *lossStory) upload() {
	for _, p := range s.served() {
		s.must(s.order(func(a *admin.Client) error { return a.Roll(s.ctx, p.topic.name, p.index) }))
		s.must(s.order(func(a *admin.Client) error { return a.Copy(s.ctx, p.topic.name, p.index, true) }))
	}
}

// evict leaves the records only in the bucket and on the nodes that are down, and writes another one.
func (s *lossStory) evict() {
	s.upload()
	s.configureAll(settings{"segment.ms": "1000"}) // with the next record, the followers close their segments too
	s.sleep(1500 * time.Millisecond)
	s.produce()
	s.configureAll(settings{"segment.ms": "604800000", "local.retention.bytes": "1"})
	s.sleep(s.machines[0].config().RetentionCheck + time.Second)
	s.configureAll(settings{"local.retention.bytes": "-1"})
}

// addSecondTopic adds a classic topic, which leaves one node of a cluster without a replica.
func (s *lossStory) addSecondTopic() bool {
	exists := slices.ContainsFunc(s.logs, func(p *lossPartition) bool { return p.topic.name == secondTopic })
	if exists || len(s.logs) == mostPartitions {
		return false
	}
	s.recover()
	s.addTopic(secondTopic, min(2, len(s.machines)), false)
	s.produce()
	return true
}

func (s *lossStory) addPartition() bool {
	if len(s.logs) == mostPartitions {
		return false
	}
	s.recover()
	first, index := s.logs[0], int32(0)
	for _, p := range s.logs {
		if p.topic == first.topic {
			index++
		}
	}
	granted(s.story, func(a *admin.Client) (admin.Topic, error) {
		return a.AddPartitions(s.ctx, storyTopic, admin.PartitionCount{Partitions: index + 1})
	})
	s.addLog(first.topic, index, first.objectFirst)
	s.produce()
	return true
}

// reassign moves each partition to the two nodes that do not lead it.
func (s *lossStory) reassign() {
	s.recover()
	s.await("the end of the switch", func() bool { return !s.isSwitching() })
	for _, p := range s.logs {
		leader := s.leaderOf(p.partition)
		part := kmsg.AlterPartitionAssignmentsRequestTopicPartition{
			Partition: p.index, Replicas: []int32{leader.id%nodes + 1, (leader.id+1)%nodes + 1},
		}
		req := &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 2000}
		req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: p.topic.name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{part},
		}}
		resp := ask[*kmsg.AlterPartitionAssignmentsResponse](leader, req)
		s.must(kerr.ErrorForCode(resp.ErrorCode))
		s.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
		s.await("the move of "+p.String(), func() bool { return !slices.Contains(p.row().Replicas, leader.nodeID()) })
	}
	s.layout++
	s.sleep(2 * time.Second) // the bucket records it, and the old replicas are deleted
}

// acceptNoLoss runs `topic reopen --accept-loss` for partitions that have lost nothing.
func (s *lossStory) acceptNoLoss() {
	for _, p := range s.served() {
		s.must(s.order(func(a *admin.Client) error { return a.Reopen(s.ctx, p.topic.name, p.index, true) }))
	}
}

// copies is a snapshot of the bucket and the disks.
type copies struct {
	bucket    *memory.Bucket
	disks     []*mem.FS
	database  *model.Store // of a cluster
	layout    int
	purges    int
	retention time.Duration // of every topic in it
}

// save takes a snapshot at a time when the topics have a retention limit. No record reaches it, unless the nodes are
// down for that long and then return to the snapshot's settings.
func (s *lossStory) save() {
	saved := &copies{layout: s.layout, purges: s.logs[0].purges, retention: time.Since(s.began) + 20*time.Minute}
	s.configureAll(settings{"retention.ms": fmt.Sprint(saved.retention.Milliseconds())})
	s.sleep(time.Second)
	saved.bucket = s.bucket.CloneAnd(func() {
		for _, m := range s.machines {
			saved.disks = append(saved.disks, m.currentDisk().SyncedCopy())
		}
	})
	if !s.single() {
		saved.database = s.database.Load().Clone()
	}
	s.saved = saved
	s.configureAll(settings{"retention.ms": "-1"})
	s.sleep(lease) // a node can fail to recognize a more recent snapshot (docs/reference/conditions.md)
}

// provideCopies takes a snapshot unless there is one, and then writes a record that it lacks.
func (s *lossStory) provideCopies() {
	if s.saved == nil {
		s.provideBucket()
		s.save()
		s.produce()
	}
}

// round is the state of the story at a backup.
type round struct{ layout, partitions, purges int }

func (s *lossStory) takeRound() {
	s.backUpDespite(func(fault string) bool { return strings.Contains(fault, "its switch has yet to upload") })
	s.backup = &round{s.layout, len(s.logs), s.logs[0].purges}
}

// provideRound is like provideCopies.
func (s *lossStory) provideRound() {
	if s.backup == nil {
		s.provideBucket()
		s.takeRound()
		s.produce()
	}
}

// Faults that last.

// stopFollower writes a record that a follower of the first partition lacks.
func (s *lossStory) stopFollower() bool {
	s.provideLeader()
	inSync := s.inSync(s.logs[0])
	if len(inSync) == 1 {
		return false
	}
	s.stopNodes(inSync[0])
	s.settle()
	s.produce()
	return true
}

// stopFollowers leaves each replica with a log of another length.
func (s *lossStory) stopFollowers() (applied bool) {
	for s.stopFollower() {
		applied = true
	}
	return applied
}

// cutPower also restarts a cluster's database, after which the nodes cannot exclude a rollback.
func (s *lossStory) cutPower() {
	s.killNodes((*mem.FS).SyncedCopy, s.up()...)
	if !s.single() {
		s.restoreDatabase(s.database.Load())
	}
}

func (s *lossStory) failUploads() {
	s.endBucketFault()
	s.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true, Err: remote.ErrUnavailable})
	s.healBucket = s.bucket.Clear
}

func (s *lossStory) failBucket() {
	s.endBucketFault()
	s.healBucket, s.unreadable = cluster.fault("bucket down").inject(s.world, nil), true
}

func (s *lossStory) endBucketFault() {
	if s.healBucket != nil {
		s.healBucket()
	}
	s.healBucket, s.unreadable = nil, false
}

// Unclean elections.

// failOver kills the in-sync replicas of the first partition once they have records that another replica lacks. It
// starts the others, and runs `topic elect --unclean`. With uploaded, every leader uploads what it has.
func (s *lossStory) failOver(uploaded bool) bool {
	first := s.logs[0]
	if first.objectFirst {
		return false
	}
	s.provideBucket()
	if len(s.replicas(first, s.down())) > 0 {
		s.produce()
	} else if !s.stopFollower() {
		return false
	}
	if uploaded {
		s.upload()
	}
	successors := s.down()
	s.crashNodes(s.inSync(first)...)
	s.startAsAdvised(successors...)
	s.settle()
	for _, p := range s.logs {
		if len(s.inSync(p)) == 0 && len(s.replicas(p, s.up())) > 0 {
			s.retry("the unclean election of "+p.String(), func() error { return s.electUncleanly(p) })
		}
	}
	s.settle()
	if uploaded {
		s.upload()
	}
	return true
}

func (s *lossStory) electUncleanly(p *lossPartition) error {
	return s.consent(p, func() error {
		out, err := s.api().Elect(s.ctx, p.topic.name, admin.Elect{Partitions: []int32{p.index}, Unclean: true})
		if err == nil && out.Partitions[0].Error != "" {
			err = fmt.Errorf("the election failed: %s", out.Partitions[0].Error)
		}
		return err
	})
}

// abandonLeader takes the first partition's leader away for good. Until the next recovery, no node replaces it.
func (s *lossStory) abandonLeader() bool {
	s.provideLeader()
	if s.abandoned != nil {
		return false
	}
	s.abandoned, s.harmed = s.leader(), true
	s.crashNodes(s.abandoned)
	s.wipeNodes(s.abandoned)
	return true
}

// Losses.

// losing returns an operation that kills all nodes, destroys stores and recovers.
func losing(destroy ...func(*lossStory)) func(*lossStory) bool {
	return anyTime(func(s *lossStory) {
		s.destroy(destroy...)
		s.recover()
	})
}

// destroy kills all nodes, changes the stores, and shows the ledger what is left.
func (s *lossStory) destroy(changes ...func(*lossStory)) {
	s.cutPower()
	s.endBucketFault()
	for _, change := range changes {
		change(s)
	}
	s.noteLoss()
}

func (s *lossStory) noteLoss() {
	for _, p := range s.logs {
		p.lose(s.survey(p, s.machines))
	}
}

func (s *lossStory) wipeDisks() {
	s.wipeNodes(s.machines...)
	s.harmed = true
}

// loseUpload loses the disks, the database and every segment with one record from the middle of the first partition.
func (s *lossStory) loseUpload() bool {
	if s.hasObjectFirst() { // the WAL would keep the record's bytes, although it has released them
		return false
	}
	s.recover()
	for range 3 {
		s.produce()
		s.upload()
	}
	first := s.logs[0]
	lost := []byte(lastOf(first.served).previous.value())
	s.destroy((*lossStory).wipeDisks, (*lossStory).dropDatabase, func(s *lossStory) {
		for _, key := range s.bucket.Keys(remote.TopicsPrefix) {
			if content, _ := s.bucket.Bytes(key); bytes.Contains(content, lost) {
				s.must(s.bucket.Delete(s.ctx, key))
			}
		}
	})
	s.recover()
	return true
}

// replaceDisk kills the leader of the first partition, and leaves the other nodes as they are.
func (s *lossStory) replaceDisk(with *mem.FS) {
	m := s.leader()
	s.crashNodes(m)
	m.restoreDisk(with)
	s.harmed = true
	s.noteLoss()
	s.recover()
}

func (s *lossStory) rollBackDisk() {
	s.provideCopies()
	s.replaceDisk(s.saved.disks[s.leader().id-1].KillCopy())
}

// controlFiles returns the files of a single node's database.
func (s *lossStory) controlFiles() []string {
	name := s.machines[0].config().DataDir + "/" + gateway.ControlFile
	return []string{name, name + "-wal"}
}

func (s *lossStory) dropDatabase() {
	s.database.Store(model.New(model.Options{}))
	for _, name := range s.controlFiles() {
		_ = s.machines[0].currentDisk().Remove(name) // it may not exist
	}
}

func (s *lossStory) rollBackDatabase() {
	s.provideCopies()
	s.destroy((*lossStory).dropDatabase, func(s *lossStory) {
		if !s.single() {
			s.restoreDatabase(s.saved.database)
			return
		}
		for _, name := range s.controlFiles() {
			if content, err := fsys.ReadFile(s.saved.disks[0], name); err == nil {
				s.must(fsys.WriteFileAtomic(s.machines[0].currentDisk(), name, content, 0o600))
			}
		}
	})
	s.recover()
}

func (s *lossStory) replaceBucket(with *memory.Bucket) {
	s.bucket, s.saved = with, nil
	s.harmed, s.staleBackup = true, true
}

func (s *lossStory) restoreBucket() { s.replaceBucket(s.saved.bucket) }

func (s *lossStory) rollBackBucket() {
	s.provideCopies()
	losing((*lossStory).restoreBucket)(s)
}

// rebuildOnOldBucket is the mistake of an operator who suspects the database. The old bucket's retention limit has
// passed by the time that the nodes start.
func (s *lossStory) rebuildOnOldBucket() bool {
	if s.hasObjectFirst() {
		return false
	}
	if s.saved != nil && s.saved.layout != s.layout {
		s.saved = nil
	}
	s.forgetCopiesBeforePurge()
	s.provideCopies()
	outage := s.saved.retention
	s.destroy((*lossStory).restoreBucket)
	s.sleep(outage)
	s.rebuild(gateway.RebuildDeps{InPlace: true})
	s.recover()
	s.obey(s.judgeRollback())
	return true
}

func (s *lossStory) useBackup() {
	s.bucket, s.target, s.backup = s.target, memory.New(), nil
	s.harmed = true
}

// loseBucket loses only the bucket, whatever has changed since the backup, and runs `recover --backup`.
func (s *lossStory) loseBucket() {
	s.provideRound()
	s.destroy((*lossStory).useBackup)
	backup := s.bucket
	s.bucket = memory.New()
	s.runRecover(backup)
	s.require(s.bucket == backup, "the recovery does not use the backup")
	s.recover()
}

// promote loses everything but the backup, and so the partitions that were added after its round.
func (s *lossStory) promote() {
	s.forgetCopiesBeforePurge()
	s.provideRound()
	s.logs = s.logs[:s.backup.partitions]
	s.layout++
	s.destroy((*lossStory).wipeDisks, (*lossStory).dropDatabase, (*lossStory).useBackup)
	s.rebuild(gateway.RebuildDeps{Promote: true})
	s.recover()
}

// promoteInPlace loses only the bucket. A cluster's old database is not passed, because it must be real PostgreSQL.
func (s *lossStory) promoteInPlace() bool {
	if s.hasObjectFirst() {
		return false
	}
	if s.backup != nil && s.backup.layout != s.layout {
		s.backup = nil
	}
	s.forgetCopiesBeforePurge()
	s.provideRound()
	s.destroy((*lossStory).useBackup)
	s.rebuild(gateway.RebuildDeps{Promote: true, InPlace: true})
	s.recover()
	return true
}
