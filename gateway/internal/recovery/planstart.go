package recovery

// The plan of a recovery that keeps the database as it is.

import (
	"context"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Unmarked reports whether the next start has work that is not recorded yet. A recovery may have filled a cluster's
// database without storing its Pending, or its disks may be lost. PlanStart may have found groups that a single node
// must move back.
func (s *Survey) Unmarked() bool {
	if !s.Shared {
		return (!s.marked || !Rewinds(s.site.FS, s.site.Dir)) && len(s.rewinds) > 0
	}
	if s.lostDisks() != "" {
		return len(s.pending.Awaited) < len(s.members.Nodes)
	}
	return s.Occupied && !s.marked && len(s.members.Nodes) == 0 && strings.HasPrefix(s.members.Claim.Replaces, "rebuild-")
}

// PlanStart returns the plan for a choice that keeps the database as it is.
func (s *Survey) PlanStart(ctx context.Context, c Choice) (*Plan, error) {
	p, src := s.Findings(c), s.sourceOf(c)
	commits, err := wal.Recover(ctx, src)
	if err != nil {
		return p, unreachable(src.url, err)
	}
	extents, err := s.storedExtents(ctx, c, commits)
	if err == nil {
		err = s.countLosses(p, c, extents)
	}
	if err != nil {
		return p, err
	}
	incomplete := s.absent > 0 || s.absentWAL
	lacking := incomplete || len(p.Lost)+len(p.Unknown) > 0
	if err := commits.Err(); err != nil {
		p.Unknown = append(p.Unknown, "records of object-first topics, because "+err.Error())
	}
	for _, why := range src.age.Unread {
		p.Unknown = append(p.Unknown, "any changes that the database lacks, because "+why)
	}
	switch {
	case c.Action == TakeBucket:
		p.Summary = "continue from the database, and upload again what the bucket lacks and a disk still has"
		s.addUnseenDisks(p)
	case !s.Shared && s.Unmarked():
		p.Summary = "continue from the database and the bucket, and move groups back to the ends of the logs"
	case s.lostDisks() != "":
		p.Summary = "continue each partition from the replica with the newest records, or else from the bucket, and " +
			"move groups back to the ends of the logs"
		s.addUnseenDisks(p)
	case s.marked || s.Unmarked() || c.FromBackup || s.previous:
		p.Summary = "finish an earlier recovery with the next start"
		if !s.marked && !s.Unmarked() && !c.FromBackup {
			p.Summary = "continue from the previous database, and leave the new one unused"
		}
		s.addUnseenDisks(p)
		s.addUnseenRecords(p, extents)
	case s.behind > 0:
		p.Summary = "change nothing; at the next start, the logs continue from the bucket"
	case lacking:
		p.Summary = "change nothing, and continue from the database; records are missing from the bucket"
	case len(p.Unknown) > 0:
		p.Summary = "change nothing, and continue from the database, which cannot be compared with all of the bucket"
	}
	s.tailLost = s.tailLost || s.lostDisks() != ""
	if s.tailLost {
		s.addLostTails(p)
	} else if s.Shared && c.Action == Start && !s.marked {
		p.Notes = append(p.Notes, unseenDisksNote)
	}
	if p.Summary == "" {
		return p, nil
	}
	p.addUnplaced(src)
	if incomplete && c.Action == Start && !c.FromBackup {
		p.Found[2].State, p.Found[2].Detail = "damaged", "it lacks objects of the write-ahead log"
		if s.absent > 0 {
			p.Found[2].Detail = "it lacks " + human.Count(s.absent, "segment")
		}
	}
	nodes := append(s.memberIDs(), s.members.PossibleHolders()...)
	for _, partition := range partitionsOf(s.state) {
		if partition.Placement.Rebuilt { // a rebuilt database lists only the nodes that have started since
			nodes = append(nodes, partition.Replicas...)
		}
	}
	s.addSteps(p, c, nodes)
	return p, nil
}

func (s *Survey) memberIDs() (nodes []tiers.NodeID) {
	for _, n := range s.members.Nodes {
		nodes = append(nodes, n.ID)
	}
	return nodes
}
