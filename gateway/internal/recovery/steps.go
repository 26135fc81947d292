package recovery

// The last lines of a plan: the operator's remaining steps.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/tiers"
)

func nodeList(ids []tiers.NodeID) string {
	if len(ids) == 0 {
		return "the nodes"
	}
	return human.Plural(len(ids), "node ", "nodes ") + strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}

// addSteps adds what the operator does afterwards. A cluster awaits the given nodes.
func (s *Survey) addSteps(p *Plan, c Choice, nodes []tiers.NodeID) {
	promoted := c.FromBackup || s.Source(c).State == Round
	if s.site.BackupURL == "" && !promoted && len(p.Lost)+len(p.Unconfirmed) > 0 {
		p.Notes = append(p.Notes, "if you have a backup, repeat this command with --backup before you continue")
	}
	var first []string
	if promoted {
		first = append(first, "set bucket to "+p.Bucket)
	}
	if s.previous && c.Action != Rebuild {
		first = append(first, "keep control set to the previous database")
	} else if s.Shared && c.Action == Rebuild {
		first = append(first, "make sure that control names the rebuilt database on every node")
	}
	start := "start the node"
	if s.Shared {
		slices.Sort(nodes)
		nodes = slices.DeleteFunc(slices.Compact(nodes), func(id tiers.NodeID) bool { return id < 0 })
		start = "start " + nodeList(nodes)
		if c.Action == Rebuild && !c.KeepDatabase { // only a disk can name them
			start += ", and every other node that has a data directory of this cluster"
		}
		start += "; a node whose data directory is lost needs an empty one, and starts last"
	}
	add := func(wanted bool, step string) {
		if wanted {
			p.Next = append(p.Next, step)
		}
	}
	add(true, strings.Join(append(first, start), ", and "))
	add((s.absent > 0 || s.absentWAL) && c.Action == Start && !s.marked,
		"run `strandline verify`, which uploads what a disk still has")
	add(true, "follow `strandline status` until `strandline status --check` passes"+
		map[bool]string{true: "; if no other copy has the lost offsets, it shows how to accept their loss"}[len(p.Lost) > 0])
	add(s.tailLost, "restart the idempotent producers of classic topics")
	add(s.suspends(p, c),
		"check the topics' settings, and run `"+suspension.Command+" --all`; until then nothing expires or is compacted")
	// A new claim continues the backup only with its marks, and with a later generation.
	unlinked := s.mayHaveDiverged || s.bucket.journal.Newest < s.backup.claim.Generation
	add(promoted || s.Bucket.Unclaimed && s.Backup.State == Round && unlinked,
		"start a new backup, because this one takes no more rounds")
}

// suspends reports whether deletion is suspended once the nodes have started.
func (s *Survey) suspends(p *Plan, c Choice) bool {
	if p.Rebuild != nil {
		return len(p.Rebuild.Suspended) > 0
	}
	record, err := suspension.Read(s.state) // of an earlier run
	return err != nil || len(record.Suspended) > 0 || c.Action == Start && s.Source(c).Age == compare.Unknown
}
