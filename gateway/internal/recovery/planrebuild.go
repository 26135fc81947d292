package recovery

// The plan of a recovery that replaces the database.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
)

// PlanRebuild returns the plan for a rebuild from its report, before or after the rebuild itself.
func (s *Survey) PlanRebuild(c Choice, rep *rebuild.Report) (*Plan, error) {
	p := s.Findings(c)
	p.Rebuild = rep
	extents := s.rebuiltExtents(c, rep)
	if err := s.countLosses(p, c, extents); err != nil {
		return p, err
	}
	src := s.sourceOf(c)
	p.Summary = s.describeRebuild(c)
	if src.Backup != nil && !c.KeepDatabase {
		p.Unknown = append(p.Unknown, "changes of topics, settings and offsets since "+stamp(src.Backup.At)+
			", and the records since then that no disk has")
	}
	s.addUnseenDisks(p)
	if !c.KeepDatabase || s.Database == DatabaseOutdated {
		s.addUnseenRecords(p, extents)
	}
	elsewhere := s.Source(c).Holder != Ours || s.Shared && !s.previous || s.mayBeOlderCopy(c)
	if src.Backup == nil && src.claim.Instance != "" && !src.claim.Released && !s.Source(c).Interrupted && elsewhere {
		p.Notes = append(p.Notes, fmt.Sprintf("the bucket has been claimed since %s; any node that still uses it is "+
			"stopped", stamp(src.claim.At)))
	}
	if c.InPlace {
		p.addUnplaced(src)
	}
	s.addCaveats(p, c, rep)
	s.addLaterLogs(p, c, rep)
	s.addUnusable(p, rep)
	p.noteLackingBucket(rep, extents)
	p.addReport(rep)
	nodes := replicaNodes(src)
	if rep.Kept != nil {
		nodes = rep.Kept.AwaitedNodes
	}
	s.addSteps(p, c, slices.Concat(nodes, s.LostMoves(c).Nodes))
	return p, nil
}

func (s *Survey) describeRebuild(c Choice) string {
	disks := map[bool]string{false: "the disk", true: "the nodes' disks"}[s.Shared]
	switch {
	case c.KeepDatabase && !c.FromBackup && s.Bucket.State != Round:
		return "continue with the records in the bucket and on " + disks + ", and keep the database's topics and settings"
	case c.KeepDatabase:
		return "make the backup the live bucket, keep the database's topics and settings, and upload the newer " +
			"records from " + disks
	case c.Promote && s.Logs:
		return "make the backup the live bucket, restore the database from it, and keep the records on " + disks
	case c.Promote:
		return "make the backup the live bucket, and restore the node from it"
	case s.Logs:
		return "restore the database from the bucket, and keep the records on " + disks
	}
	return "restore the node from the bucket"
}

// addCaveats adds what follows from the mode of a rebuild.
func (s *Survey) addCaveats(p *Plan, c Choice, rep *rebuild.Report) {
	if c.KeepDatabase && s.Database == DatabaseOutdated {
		p.Unknown = append(p.Unknown, "the topics, settings, legal holds and erase requests that followed the "+
			"database's state, because it is outdated; repeat them, and keep any directories that are renamed")
		p.Unknown = append(p.Unknown, s.onlyOnDisk...)
	}
	if rep.Backup != nil {
		p.Notes = append(p.Notes, "nodes that still use the original bucket are not stopped")
	} else if rep.CopyOf != "" && rep.Kept == nil {
		p.Unknown = append(p.Unknown, "whatever followed the copy, if the bucket is one of "+rep.CopyOf)
	}
	if c.KeepDatabase { // its report has exact notes on transactions and groups
		return
	}
	var transactional []string
	for _, r := range rep.Partitions {
		if r.Transactional {
			transactional = append(transactional, r.Topic)
		}
	}
	if len(transactional) > 0 && (s.tailLost || s.Shared) {
		p.Unknown = append(p.Unknown, "parts of committed transactions, if they had not been uploaded, in "+
			strings.Join(slices.Compact(transactional), ", "))
	}
	if topics := s.incompleteTopics(p, rep); len(topics) > 0 {
		p.Unknown = append(p.Unknown, "parts of any committed transactions that wrote to "+strings.Join(topics, ", "))
	}
	if c.InPlace && (s.tailLost || s.Shared) {
		p.Notes = append(p.Notes, groupsBeyondNote)
	}
}

// incompleteTopics returns the topics that are known to have lost records or commits, and may have transactions.
func (s *Survey) incompleteTopics(p *Plan, rep *rebuild.Report) (topics []string) {
	incomplete := map[string]bool{}
	for _, l := range slices.Concat(p.Lost, p.Unconfirmed) {
		incomplete[l.Topic] = true
	}
	for _, topic := range s.beyondWAL {
		incomplete[topic] = true
	}
	for _, r := range rep.Partitions {
		if (r.Seal != nil || r.Transactional) && incomplete[r.Topic] {
			topics = append(topics, r.Topic)
		}
	}
	return slices.Compact(topics)
}

// noteLackingBucket corrects the finding about a bucket that only the rebuild has found incomplete.
func (p *Plan) noteLackingBucket(rep *rebuild.Report, extents []extent) {
	lacking, gens := 0, map[tiers.PartitionID]tiers.HistoryGen{}
	for _, e := range extents {
		gens[e.id] = e.gen
	}
	for _, r := range rep.Partitions {
		id := tiers.PartitionID{Topic: r.ID, Index: r.Index}
		lacksEnd := rep.LostTail(id, gens[id]) > r.LogEnd // in place, that is no gap of the report
		if lacksEnd || len(r.Gaps) > 0 || slices.ContainsFunc(r.Problems, func(q rebuild.Problem) bool { return q.Loss }) {
			lacking++
		}
	}
	i := slices.IndexFunc(p.Found, func(f Finding) bool { return f.Store == "bucket" && f.State == "intact" })
	if i >= 0 && lacking > 0 && rep.Backup == nil {
		p.Found[i].State, p.Found[i].Detail = "damaged", "it lacks offsets of "+human.Count(lacking, "partition")
	}
}

// addUnusable adds the segments whose records are not served, although they leave no gap.
func (s *Survey) addUnusable(p *Plan, rep *rebuild.Report) {
	for _, r := range rep.Partitions {
		gaps := []seal.Range{{End: r.LogStart}}
		for _, g := range r.Gaps {
			gaps = append(gaps, seal.Range{From: g.Start, End: g.End})
		}
		for _, q := range r.Problems {
			offsets := seal.Range{From: q.Base, End: max(q.End, q.Base+1)} // the end can be unknown
			left := without([]seal.Range{offsets}, gaps)
			// A gap names the loss, if other segments serve the rest.
			named := slices.ContainsFunc(gaps[1:], func(g seal.Range) bool { return g.From < q.End && q.Base < g.End })
			if !q.Loss || len(left) == 0 || named && left[len(left)-1].End <= r.LogEnd {
				continue
			}
			what := fmt.Sprintf("the records of segment %s of %s/%d, from offset %d (%s)",
				q.Segment, r.Topic, r.Index, q.Base, q.What)
			switch {
			case s.Shared:
				p.Missing = append(p.Missing, what+", unless a node's disk has them")
			case q.End > q.Base && s.onDisk(tiers.PartitionID{Topic: r.ID, Index: r.Index}, offsets):
				p.Notes = append(p.Notes, "only the disk has "+what)
			default:
				p.Missing = append(p.Missing, what+", except for those on the disk")
			}
		}
	}
}

// onDisk reports whether a single node's log has all of the offsets.
func (s *Survey) onDisk(id tiers.PartitionID, offsets seal.Range) bool {
	held := local.Held(s.disk, broker.PartitionDir(s.site.Dir, id), s.logs.Logs[id].History, offsets.From)
	return len(held) > 0 && held[0].From <= offsets.From && offsets.End <= held[0].To
}

const (
	rewindNote       = "group %s moves back from offset %d of %s/%d to the log end, %d"
	groupsBeyondNote = "a group that is beyond the end of a classic partition moves back to it once the partition " +
		"opens; start the consumers after that"
)

// addReport adds the findings of a rebuild other than its gaps.
func (p *Plan) addReport(rep *rebuild.Report) {
	if n := len(rep.Journal.Damaged) + len(rep.Journal.Missing); n > 0 {
		p.Missing = append(p.Missing, human.Count(n, "metadata object"))
	}
	if rep.CommitLogIncomplete {
		p.Missing = append(p.Missing, "part of the commit log of object-first topics")
	}
	if b := rep.Backup; b != nil && len(b.Lacking) > 0 {
		p.Missing = append(p.Missing, human.Count(len(b.Lacking), "object")+" of the backup, such as "+b.Lacking[0])
	}
	for _, key := range rep.MissingPolicies {
		p.Missing = append(p.Missing, key+", so the policy that needs it fails and deletes nothing")
	}
	for _, d := range rep.Doubts {
		p.Unknown = append(p.Unknown, d.What)
	}
	for _, o := range rep.Offsets {
		p.Notes = append(p.Notes, fmt.Sprintf(rewindNote, o.Group, o.Was, o.Topic, o.Index, o.Is))
	}
	p.AddNotes(rep)
}

// AddNotes adds those of a rebuild's notes that the plan does not have yet.
func (p *Plan) AddNotes(rep *rebuild.Report) {
	p.Notes = union(p.Notes, rep.Caveats())
}
