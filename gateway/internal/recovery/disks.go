package recovery

// What a plan says about the disks. Of a cluster's, the command sees only the one of its own machine.

import (
	"fmt"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
)

// addUnseenDisks adds what depends on the disks of a cluster.
func (s *Survey) addUnseenDisks(p *Plan) {
	if s.Shared {
		p.Unknown = append(p.Unknown, "the newest records of classic partitions whose disks are all lost")
	}
}

// addUnseenRecords adds what a cluster can lose beyond the newest state that the command has seen.
func (s *Survey) addUnseenRecords(p *Plan, extents []extent) {
	if !s.Shared {
		return
	}
	line := "any records that followed the bucket's state and are on no disk"
	if slices.ContainsFunc(extents, func(e extent) bool { return !e.classic }) {
		line += "; an object-first partition can assign their offsets again, and its transactions can be partial"
	}
	p.Unknown = append(p.Unknown, line)
}

// lostDisks returns the evidence that disks of a cluster are lost or outdated, or "".
func (s *Survey) lostDisks() string {
	if len(s.members.Nodes) == 0 { // no node has used a rebuilt database yet
		return ""
	}
	var waiting int
	for _, t := range s.state.Topics {
		for _, p := range t.Partitions {
			if cluster.Recoverable(t, p) {
				waiting++
			}
		}
	}
	switch {
	case waiting > 0:
		return "the last in-sync replica of " + human.Count(waiting, "partition") + " has lost records"
	case s.site.Disk != nil && s.members.HasLost(s.site.Node, *s.site.Disk):
		return fmt.Sprintf("%s lacks the latest records of node %d", s.site.Dir, s.site.Node)
	}
	return ""
}

func (s *Survey) clusterDisksFinding() Finding {
	if why := s.lostDisks(); why != "" {
		return Finding{"disk", "older", why}
	}
	if s.seesNodeDisk() && !s.Running {
		return Finding{"disk", "unknown", "only " + s.site.Dir + " was examined; each other node checks its own"}
	}
	return Finding{"disk", "unknown", "each node checks its own when it starts"}
}

// Pending returns what the nodes of a cluster must do after a recovery that keeps their database. takeOver is the
// location of the bucket if that is outdated.
func (s *Survey) Pending(takeOver string) Pending {
	p := Pending{TakeOver: takeOver, Rebuilt: takeOver == "" && (s.pending.Rebuilt || len(s.members.Nodes) == 0)}
	for _, n := range s.members.Nodes {
		p.Awaited = append(p.Awaited, n.ID)
	}
	return p
}

// The notes of a cluster's plan about what the command cannot see.
const (
	unseenDisksNote = "this command cannot see the disks of other machines; if several are lost or outdated, run it " +
		"on one of those nodes with its configuration and its data directory, even an empty one, " +
		"or start them and follow `strandline status`; if you have restored both the database and the bucket, run it " +
		"on a node before you start any"
	laterTrimsNote = "records that were trimmed or have expired since the recovered metadata return, unless " +
		"neither the bucket nor the leader's disk has any of them; if only some return, the status reports the " +
		"others as unreadable; repeat any `strandline topic trim` before you start the consumers"
	laterErasuresNote = "records that were erased since the recovered metadata can return, and no store lists those " +
		"requests; repeat any `strandline topic erase` since then"
	laterLogsNote = "a node sets aside the log of any topic or partition that is newer than the recovered database; " +
		"`strandline status` then shows how to import its records"
	laterPurgesNote = "if a replica's disk shows a later purge, its node repeats it, which deletes the bucket's " +
		"earlier records of that partition with no undo; if the cluster may have run on without the purge, those " +
		"records return instead, and the node sets its log aside"
	laterLeadersNote = "if a disk has a later leader's records at offsets of a classic partition that the bucket has " +
		"too, as after an unclean election, they replace the bucket's; a node sets aside the records that a recovery " +
		"without its disk has replaced, and refuses to start if it has run on an older backup or copy"
)

// addLostTails adds what follows if classic partitions lose their newest records, and the database stays.
func (s *Survey) addLostTails(p *Plan) {
	if s.Shared {
		p.Unknown = append(p.Unknown, "parts of committed transactions on classic topics, if they had not been uploaded")
		p.Notes = append(p.Notes, groupsBeyondNote)
	}
	if len(s.state.Offsets) > 0 {
		p.Notes = append(p.Notes, "no store shows which input the lost records were made from; to produce them again, "+
			"move the groups that wrote them back with `strandline group reset-offsets`")
	}
}

// addLaterLogs names the logs that a rebuild sets aside.
func (s *Survey) addLaterLogs(p *Plan, c Choice, rep *rebuild.Report) {
	if s.Shared {
		p.Notes = append(p.Notes, laterLogsNote, laterPurgesNote, laterLeadersNote)
		if !c.KeepDatabase || s.Database == DatabaseOutdated {
			p.Notes = append(p.Notes, laterTrimsNote, laterErasuresNote)
		}
		return
	}
	restored, deleted := map[tiers.PartitionID]bool{}, map[tiers.TopicID]bool{}
	for _, r := range rep.Partitions {
		restored[tiers.PartitionID{Topic: r.ID, Index: r.Index}] = true
	}
	for _, t := range slices.Concat(s.state.Topics, s.bucket.outline.Topics, s.backup.outline.Topics) {
		deleted[t.ID] = deleted[t.ID] || t.Deleted()
	}
	for _, id := range slices.SortedFunc(maps.Keys(s.logs.Logs), control.ComparePartitions) {
		if !restored[id] && !deleted[id.Topic] {
			p.Notes = append(p.Notes, "the node sets aside the log in "+broker.PartitionDir(s.site.Dir, id)+", because "+
				"the recovered database lacks its topic or partition; `strandline status` then shows how to import its records")
		}
	}
}
