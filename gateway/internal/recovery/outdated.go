package recovery

// If the bucket was rolled back together with the control database, only a disk shows that the database is outdated.
// Each error with which a partition then refuses to open has its evidence here, so that a recovery ends it.

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/acceptedloss"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
)

// seesNodeDisk reports whether the data directory on this machine is one of a cluster's own. A rebuilt database has
// none until its nodes have started, and have set aside what does not fit.
func (s *Survey) seesNodeDisk() bool {
	own := func(n cluster.Node) bool { return n.Disk == s.site.Disk.ID }
	return s.site.Disk != nil && s.site.Disk.ID != "" && len(s.members.Nodes) > 0 &&
		(slices.ContainsFunc(s.members.Nodes, own) || s.members.HasForgotten(s.site.Node, *s.site.Disk))
}

// inspectLocalReplicas compares a cluster's database with that directory.
func (s *Survey) inspectLocalReplicas() (err error) {
	if !s.seesNodeDisk() {
		return nil
	}
	node := *s // the plan must not take one disk for all
	node.disk = &watchedFS{FS: s.site.FS}
	if node.logs, err = Logs(node.disk, s.site.Dir); err != nil {
		return err
	}
	s.onlyOnDisk = node.newerOnDisk()
	s.noteOutdated(slices.Concat(s.onlyOnDisk, node.laterRecords()))
	if s.members.HasForgotten(s.site.Node, *s.site.Disk) {
		s.noteOutdated([]string{fmt.Sprintf("it does not know node %d, which has run on it", s.site.Node)})
	}
	if s.members.IsOlderThan(s.site.Node, *s.site.Disk) { // the newer logs may all be on other nodes
		s.noteOutdated([]string{fmt.Sprintf("node %d has run on a later state of it", s.site.Node)})
	}
	return node.disk.err()
}

// newerOnDisk returns what the logs have and the database lacks.
func (s *Survey) newerOnDisk() []string {
	database := compare.Store{Topics: map[tiers.TopicID]compare.Topic{}}
	epochOf := s.comparableEpochs()
	for _, t := range s.state.Topics {
		known := compare.Topic{Name: t.Name, Deleted: t.Deleted()}
		for _, p := range t.Partitions {
			known.Histories = append(known.Histories, p.Gen)
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			epoch := s.logs.Logs[id].Epoch
			if !p.Seal.Sealed() { // a sealed log can open without a record of its comparison
				epoch = epochOf(id)
			}
			if epoch > p.Epoch && !t.Deleted() {
				database.Lacks = []string{fmt.Sprintf("%s-%d has a later leader epoch on the disk", t.Name, p.Index)}
			}
		}
		database.Topics[t.ID] = known
	}
	for id := range s.logs.Logs {
		// A deletion raises NextEpoch above the topic's epochs, and a later topic starts there.
		if _, known := database.Topics[id.Topic]; !known && epochOf(id) < s.state.NextEpoch {
			database.Topics[id.Topic] = compare.Topic{Deleted: true}
		}
	}
	return compare.Stores(database, s.logs).First
}

// comparableEpochs returns a function that gives the last leader epoch of a log. If the log has not continued since a
// rollback, it adds the epochs that the database has skipped meanwhile, as a leader does when it opens.
func (s *Survey) comparableEpochs() func(tiers.PartitionID) tiers.LeaderEpoch {
	var rollback int64
	var skipped tiers.LeaderEpoch
	if s.site.Disk != nil {
		rollback, skipped = s.members.LastRollback(s.site.Node, *s.site.Disk)
	}
	return func(id tiers.PartitionID) tiers.LeaderEpoch {
		log, found := s.logs.Logs[id]
		if !found || log.Epoch == tiers.NoEpoch || rollback == 0 ||
			partition.HasContinued(s.disk, broker.PartitionDir(s.site.Dir, id), log.History, rollback) {
			return log.Epoch
		}
		return log.Epoch + skipped
	}
}

// laterRecords describes the object-first logs that go beyond the database's WAL.
func (s *Survey) laterRecords() []string {
	return s.describePartitions(func(id tiers.PartitionID, p control.Partition) string {
		// A follower can also have a tail of classic records that the switch has discarded.
		if log, ok := s.inWAL[id]; ok && log.Gen == p.Gen && s.logs.Logs[id].Epoch >= log.Seal.Epoch {
			if end, _ := s.localEnd(id, p.Gen); end > max(log.End, p.LogStart) {
				return "has later object-first records on the disk"
			}
		}
		return ""
	})
}

// inspectElections finds the object-first partitions whose last election has found a log beyond the WAL. That log may
// be on any machine, and its leader continues after it only during a recovery.
func (s *Survey) inspectElections() {
	recorded, err := acceptedloss.Decode(lossDocument(s.state))
	if err != nil {
		s.undecoded = err
		return
	}
	s.elected = map[acceptedloss.History]tiers.Offset{}
	for _, c := range recorded.Continuations {
		s.elected[c.History()] = c.At
	}
	s.noteOutdated(s.describePartitions(func(id tiers.PartitionID, p control.Partition) string {
		end := s.elected[acceptedloss.History{ID: id, Gen: p.Gen}]
		if end > max(s.inWAL[id].End, p.LogStart, p.Seal.Offset) && !s.pending.Rebuilt {
			return "has had later object-first records on a node's disk"
		}
		return ""
	}))
}

// unrecordedEvictions describes the logs of a single node that have evicted a segment whose row is unfinished.
func (s *Survey) unrecordedEvictions() []string {
	return s.describePartitions(func(id tiers.PartitionID, p control.Partition) string {
		if from := max(s.unfinished[id].Base, s.uploaded[id], p.LogStart); from < s.unfinished[id].End {
			held := local.Held(s.disk, broker.PartitionDir(s.site.Dir, id), p.Gen, from)
			if len(held) > 0 && held[0].From > from {
				return "has evicted a segment whose upload is not recorded"
			}
		}
		return ""
	})
}

// unrecordedSeals describes the partitions whose WAL has another seal than their row.
func (s *Survey) unrecordedSeals() []string {
	return s.describePartitions(func(id tiers.PartitionID, p control.Partition) string {
		log, ok := s.inWAL[id]
		same := p.Seal.Sealed() && log.Seal.Offset == p.Seal.Offset && log.Seal.Epoch == p.Seal.Epoch
		if ok && log.Gen == p.Gen && !same {
			return "has a switch to object-first that only the write-ahead log records"
		}
		return ""
	})
}

// describePartitions returns the findings about the database's partitions, each after the partition's name.
func (s *Survey) describePartitions(finding func(tiers.PartitionID, control.Partition) string) (found []string) {
	for _, t := range s.state.Topics {
		for _, p := range t.Partitions {
			if what := finding(tiers.PartitionID{Topic: t.ID, Index: p.Index}, p); what != "" && !t.Deleted() {
				found = append(found, fmt.Sprintf("%s-%d %s", t.Name, p.Index, what))
			}
		}
	}
	return found
}

// LaterLogs returns the logs in a data directory that the node would delete, although they may be newer than the
// database. They are unreadable, or the database has neither created nor deleted their topic, or they are in a later
// leader epoch than a partition that is assigned to other nodes. The epochs that the database has skipped since they
// were written do not count.
func LaterLogs(
	ctx context.Context, s control.Store, node tiers.NodeID, skipped tiers.LeaderEpoch, files fsys.FS, dir string,
) (later []tiers.PartitionID, _ error) {
	entries, err := files.ReadDir(dir)
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, opScan, dir, "%w", err)
	}
	topics, err := s.Topics(ctx)
	if err != nil {
		return nil, err
	}
	rows := map[tiers.TopicID][]control.Partition{}
	for _, t := range topics {
		rows[t.ID] = t.Partitions
	}
	nextEpoch := sync.OnceValues(func() (next tiers.LeaderEpoch, err error) {
		err = control.ScanState(ctx, s, func(st control.State, _ iter.Seq2[tiers.RemoteSegment, error]) error {
			next = st.NextEpoch
			return nil
		})
		return next, err
	})
	for _, e := range entries {
		id, ok := broker.ParsePartitionDir(e.Name())
		partitions, known := rows[id.Topic]
		if !ok || known && (int(id.Index) >= len(partitions) || isOn(partitions[id.Index], node)) {
			continue
		}
		var next tiers.LeaderEpoch // the first that the database does not know
		if known {
			next = partitions[id.Index].Epoch + 1
		} else if next, err = nextEpoch(); err != nil { // a deletion raises it above the topic's epochs
			return nil, err
		}
		if _, epoch, err := local.Newest(files, broker.PartitionDir(dir, id)); err != nil || epoch >= max(next-skipped, 0) {
			later = append(later, id)
		}
	}
	return later, nil
}

func isOn(p control.Partition, node tiers.NodeID) bool {
	return p.Leader == node || slices.Contains(p.Replicas, node)
}
