package simulation

// The operations of stories that inject a fault or a loss, and recover from it.

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/importer"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// suffering returns an operation that injects a fault at the topic's leader, and waits for the recovery.
func suffering(inject injector, lasts time.Duration) func(*story) {
	return func(s *story) {
		end := inject(s.world, s.leader())
		s.sleep(lasts)
		end()
		s.eventually("the recovery", s.checkHealth)
	}
}

// everyNode is everywhere for any number of nodes.
func everyNode(inject injector) injector {
	return func(w *world, m *machine) func() {
		if w.single() {
			return inject(w, m)
		}
		return everywhere(inject)(w, m)
	}
}

func fillBucket(w *world, _ *machine) (end func()) {
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Sticky: true, Err: remote.ErrFull})
	return w.bucket.Clear
}

// restarting adds a restart of the node to a fault, so the node starts while the fault lasts.
func restarting(inject injector) injector {
	return func(w *world, m *machine) func() {
		end := inject(w, m)
		restart(w, m)()
		return end
	}
}

// uploadEverything leaves nothing that the manual allows a rebuild to lose.
func (s *story) uploadEverything() {
	s.commitLate()
	s.awaitDeletions()
	s.uploadStable(resultsTopic)
	if s.live != nil {
		s.uploadStable(storyTopic)
	}
}

// rebuildWith loses the control database, the disks unless it is in place, and the bucket before a promotion.
func (s *story) rebuildWith(deps gateway.RebuildDeps) {
	if !deps.InPlace {
		s.uploadEverything()
	}
	s.stopNodes(s.machines...)
	if deps.Promote {
		s.backUp()
	}
	if !deps.InPlace {
		s.wipeNodes(s.machines...)
	}
	s.rebuildAndStart(deps)
}

// rebuildAndStart returns the rebuild's report.
func (s *story) rebuildAndStart(deps gateway.RebuildDeps) string {
	if deps.Promote {
		s.bucket, s.target = s.target, memory.New()
	}
	report, text := s.runRebuild(deps)
	if s.live != nil {
		s.live.rebuilt(text)
	}
	s.require(report.Whole(), "the rebuild reports %q", report.Faults())
	s.noteEnd(false) // docs/guide/transactions.md
	s.startNodes(s.machines...)
	if strings.Contains(text, "can stay offline until you stop all nodes and run `strandline recover`") {
		s.stopNodes(s.machines...)
		s.applyRecover(s.newRecoverRun(nil))
		s.startNodes(s.machines...)
	}
	s.eventually("the recovery", func() error {
		if strings.Contains(text, "`strandline topic reopen TOPIC --accept-loss`") {
			s.api().Reopen(s.ctx, resultsTopic, 0, true) // the health shows the result
		}
		_, err := s.api().ResumeDeletion(s.ctx, admin.ResumeDeletion{All: true})
		return errors.Join(err, s.checkHealth())
	})
	if !s.single() {
		s.sleep(5 * time.Second) // the other nodes resume within that time (docs/operate/failures.md)
	}
	return text
}

// runRebuild is `strandline rebuild`, which gives a cluster a new database. It also returns the report as text.
func (s *story) runRebuild(deps gateway.RebuildDeps) (rebuild.Report, string) {
	m, empty := s.machines[0], model.New(model.Options{})
	if !s.single() {
		m = newMachine(s.world, 0)
	}
	command, disk := m.newCommand()
	defer command.kill()
	deps.FS, deps.Log, deps.Bucket = disk, m.logger(command), bucketClient{s.bucket, command}
	if !s.single() {
		deps.Store = empty.Through(command.transact)
	}
	report := checked(gateway.Rebuild(s.ctx, m.config(), deps))(s.world)
	var text strings.Builder
	report.WriteTo(&text)
	s.note("%s", text.String())
	s.database.Store(empty)
	return report, text.String()
}

// promoteInPlace loses only the bucket, after a transaction has followed the last round. The disk has all records,
// unless a topic is object-first. Then the group may move back, if the report names it (docs/reference/backup.md).
func (s *story) promoteInPlace() {
	s.awaitErasures()
	s.writeBatch()
	s.uploadEverything()
	s.backUpOffsets()
	offsets, results := maps.Clone(s.live.offsets), len(s.results.facts)
	s.beginProcessing()
	s.endTransaction(true)
	s.checkTopics()
	s.stopNodes(s.machines...)
	inWAL := s.hasObjectFirstTopic()
	report := s.rebuildAndStart(gateway.RebuildDeps{InPlace: true, Promote: true})
	if !inWAL || !strings.Contains(report, "can process records again: "+appGroup) {
		return
	}
	s.live.offsets[appGroup] = s.live.start
	maps.Copy(s.live.offsets, offsets)
	_, kept := s.sight(resultsTopic, 0).records[s.results.facts[results].offset]
	if !kept && strings.Contains(s.kind, "object-first") { // a classic topic's disk has the results
		s.results.facts = s.results.facts[:results]
	}
}

// hasObjectFirstTopic reads the control database of a single node.
func (s *story) hasObjectFirstTopic() bool {
	topics := s.own.read(s.machines[0], false).Topics
	return slices.ContainsFunc(topics, func(t control.Topic) bool { return !classic(t.Partitions[0]) })
}

// backUpOffsets takes a round that has the groups' offsets, which reach the bucket within five seconds.
func (s *story) backUpOffsets() {
	s.sleep(6 * time.Second)
	s.backUp()
}

// move continues on another bucket, with the same disks and database.
func (s *story) move() {
	s.stopNodes(s.machines...)
	s.must(s.moveBucket())
	s.bucket, s.target = s.target, memory.New()
	s.startNodes(s.machines...)
	s.eventually("the start on the new bucket", s.checkHealth)
}

func (s *story) moveBucket() error {
	stopped := func(context.Context, string) error { return nil }
	c := backup.NewCopier(distant{s.bucket, s.dice}, s.target, backup.Options{Stopped: stopped})
	defer c.Close()
	_, err := c.Move(s.ctx)
	return err
}

// loseAndRepair deletes one object that the backup has, or all of the topic's once they have left the disk. It repairs
// that with the code of `bucket copy --repair`.
func (s *story) loseAndRepair(all bool) {
	s.awaitErasures()
	s.uploadEverything()
	// A repair leaves out the trash that an erase request has covered (docs/operate/backup.md).
	spared := s.bucket.Keys("")
	if !slices.ContainsFunc(s.facts, func(f *fact) bool { return f.erasing }) {
		spared = nil
	}
	s.writeBatch()
	s.compact() // a pass in the background would replace segments with one that no backup has whole
	if all {
		s.sleep(2 * time.Second)
		s.retain(storyTopic)
	}
	s.backUp()
	others := append(slices.Clone(s.copies), s.topicID(resultsTopic))
	keys := slices.DeleteFunc(slices.Concat(s.target.Keys(remote.TopicsPrefix), s.target.Keys("trash/")),
		func(key string) bool { return slices.Contains(spared, key) || mentions(key, others) })
	s.require(len(keys) > 0, "the backup lacks the last batch")
	if !all {
		keys = []string{pick(s.dice, keys)}
	}
	s.note("losing %s", keys)
	s.must(s.bucket.Delete(s.ctx, keys...))
	s.repairSegments()
	s.repairTrash()
	s.verify()
	s.backUp()
	s.eventually("the end of the reported loss", s.checkHealth)
}

func (s *story) repairSegments() {
	partition := tiers.TopicPartition{Topic: storyTopic}
	// A compaction can overtake a repair, which the operator then repeats.
	s.retry("the repair", func() error {
		_, failures := s.newRepair().Segments(s.ctx, partition, s.verifySegments().Unreadable, func(string) {})
		return errors.Join(failures...)
	})
}

func (s *story) repairTrash() {
	granted(s, func(*admin.Client) ([]admin.RepairedTrash, error) { return s.newRepair().Trash(s.ctx, nil) })
}

func (s *story) newRepair() *importer.Repair {
	return checked(importer.NewRepair(s.ctx, s.api(), s.target))(s.world)
}
