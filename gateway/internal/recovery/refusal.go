package recovery

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
)

// Refusal returns the error for a choice that refuses.
func (s *Survey) Refusal(c Choice) error {
	src := s.sourceOf(c)
	inPlace, stay := "`strandline rebuild --in-place --take-over`", "`strandline serve --take-over`"
	if s.Shared {
		inPlace = "`strandline rebuild --in-place --control EMPTY_DATABASE`"
	}
	if s.Source(c).State == Round {
		inPlace = strings.TrimSuffix(inPlace, "`") + " --promote --bucket '" + src.url + "'`"
		stay += " on the nodes' own bucket"
	}
	var text string
	switch c.Refusal {
	case StillRunning:
		text = "a node is running on " + s.site.Dir + ": stop it first"
		if s.Shared {
			text = "stop all nodes first; running now, or moments ago: " + nodeList(s.members.Leased())
		}
	case BucketEmpty:
		text = fmt.Sprintf("the bucket %s is empty or missing: check its URL, and that its disk is mounted; if it is "+
			"lost, name a backup with `strandline recover --backup URL`", s.bucket.url)
		if s.Database >= DatabaseOutdated && !s.Shared {
			text += "; without a backup, " + stay + " on an empty bucket continues with only the records on the disk"
		}
	case BackupEmpty:
		text = fmt.Sprintf("%s holds no backup: check the URL of --backup", s.backup.url)
	case ForeignBucket:
		text = fmt.Sprintf("the bucket %s does not belong to cluster %s of the control database: check the "+
			"configuration", s.bucket.url, s.state.Cluster)
	case ForeignBackup:
		text = fmt.Sprintf("%s is a backup of another cluster, %s: check the URL of --backup",
			s.backup.url, s.backup.cluster())
	case CopiesDiverged:
		text = s.copiesDiverged()
	case DatabaseDiverged:
		text = fmt.Sprintf("%s (%s) and the control database (%s) each lack changes of the other: run %s to keep the "+
			"bucket's, or %s to keep the database's", src.url, src.age.First[0], src.age.Second[0], inPlace, stay)
	case ClaimedElsewhere:
		text = s.claimedElsewhere(src, inPlace)
	case OtherHistory:
		return s.diverged(src.left, src)
	case NodesMissRollback:
		text = fmt.Sprintf("a node has started on the rolled-back database and bucket, and %s must also come online, "+
			"or a recovery would reject the newer records that any such node has. If no client has written since, you "+
			"can restore both stores again, and run `strandline recover` before any node starts. Otherwise stop the "+
			"producers, start all nodes, and follow `strandline status`. Start a node whose disk is lost last, with an "+
			"empty data directory",
			nodeList(s.members.AwaySinceRollback(s.site.Node, s.site.Disk)))
	case NeedsEmptyDatabase:
		text = "the control database must be replaced: name an empty database or a new schema with --control, " +
			"and this one with --previous-control"
	}
	return tiers.E(tiers.Conflict, opRecover, "", "%s", text)
}

func (s *Survey) copiesDiverged() string {
	text := fmt.Sprintf("the bucket (%s) and the backup (%s) may each have changes that the other lacks: run "+
		"`strandline recover` without --backup to keep the bucket's, or with `--bucket '%s'` in its place to keep "+
		"the backup's", reason(s.copies.First, s.copies), reason(s.copies.Second, s.copies), s.backup.url)
	if s.bucket.progress.Commits < s.backup.progress.Commits {
		text += "; with the bucket's, the object-first records that only the backup's write-ahead log has are lost, and " +
			"their offsets can be assigned again"
	}
	moveAway := "first move the data directory away"
	if s.Shared {
		moveAway = "first move every node's data directory away, and name an empty database"
	}
	if s.conflictsWith(s.Bucket) {
		text += "; for the bucket's, " + moveAway
	}
	if s.conflictsWith(s.Backup) {
		text += "; for the backup's, " + moveAway
	}
	if s.copies.Order == compare.Forgotten && s.backup.left.order != compare.Diverged {
		text += "; if they have one history, `strandline bucket copy BACKUP --repair --trust-backup` then restores " +
			"what the running nodes' bucket lacks"
	}
	return text
}

func reason(lacks []string, r compare.Result) string {
	return slices.Concat(lacks, r.Unread, []string{"they cannot be compared"})[0]
}

func (s *Survey) claimedElsewhere(src surveyed, inPlace string) string {
	if s.Shared {
		return fmt.Sprintf("%s has belonged to another control database since %s: set control to that one, as after a "+
			"recovery, or stop its nodes and run %s to continue with these disks",
			src.url, stamp(src.claim.At), inPlace)
	}
	return fmt.Sprintf("%s was claimed by node %d at %s, and nothing shows that it ran on this data directory: use "+
		"that node's directory, or recover into an empty one; to continue with the records in this one, stop that "+
		"node and run %s, which sets aside those that its records may have replaced",
		src.url, src.claim.Node, stamp(src.claim.At), inPlace)
}
