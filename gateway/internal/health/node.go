package health

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/needed"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Node holds what only one node knows.
type Node struct {
	ID *int32 // nil on a single node

	Broker   broker.Health
	Damage   []broker.Damage
	Lost     []needed.Loss // as its last verification or sweep found them
	Database Database
	Late     []broker.TopicLag // the topics whose uploads are late

	// Unchecked is why the bucket has not passed the checks of the node's start. A single node is then ReadOnly.
	Unchecked error
	ReadOnly  bool

	TakeOver *Progress // nil unless the node has taken the bucket over, and is still checking it

	// ConfigFlags give a command the configuration of this node. Each begins with a space.
	ConfigFlags string

	// Each of these texts is the cause of one condition.
	DelayedWrites, Certificates, Reloads, Issuer, Other []string
}

// Progress is how far the check of all partitions has come.
type Progress struct {
	Checked, Total int
	Err            error // the latest failure, which is retried
	// Ending means that every partition has been checked once. Those that lacked records are checked again once their
	// losses are repaired or accepted, because only then can their leaders upload everything.
	Ending bool
}

// Database is the result of a test of the control database of a cluster.
type Database struct {
	Err       error    // why a new connection cannot be used
	NoStandby bool     // commits wait for a synchronous standby
	Settings  []string // the settings that can lose commits or have no effect
}

// LateUpload is the age at which a closed segment is late. The alert StrandlineRecordsUnprotected has the same.
const LateUpload = time.Hour

// Conditions judges the node.
func (n Node) Conditions() []client.Condition {
	l := &list{node: n.ID}
	n.judgeDisk(l)
	n.judgePartitions(l)
	n.judgeBucket(l)
	n.judgeTakeOver(l)
	n.judgeCleanup(l)
	l.addErr(DatabaseFailed, n.Broker.Control,
		doctor("free space or repair the disk that holds control.db, and restart the node"))
	l.addErr(DatabaseUnavailable, n.Database.Err, doctor("start PostgreSQL, or correct the node's control URL"))
	l.addEach(ClockWrong, []string{n.Broker.Clock}, doctor("synchronize the clock"))
	l.addEach(CertificateExpiring, n.Certificates, recheck("renew the file, which the node reloads within 10 s"))
	l.addEach(ReloadFailed, n.Reloads, recheck("correct the file, which the node reloads within 10 s"))
	l.addEach(IssuerUnreachable, n.Issuer, recheck("make the issuer reachable from the node"))
	l.addEach(Other, n.Other, recheck("remove the cause"))

	// The rest is the same for every node that has noticed it.
	l.node = nil
	n.judgeLosses(l)
	if n.Database.NoStandby {
		l.add(DatabaseNoStandby, "PostgreSQL holds back commits because its synchronous standby does not confirm them",
			recheck("start the standby, or name another one in synchronous_standby_names"))
	}
	l.addEach(DatabaseSettings, n.Database.Settings, recheck("change that setting"))
	for i, c := range l.items {
		l.items[i].Cause = strings.ReplaceAll(c.Cause, bareRecover+"`", bareRecover+n.ConfigFlags+"`")
	}
	return l.items
}

// bareRecover begins the command as the tiers quote it, which know no configuration.
const bareRecover = "`strandline recover"

// serious adds a condition that stops the clients of a single node. A cluster has other replicas.
func (n Node) serious(l *list, code, cause string, next ...client.Step) {
	if n.ID == nil {
		l.fail(code, cause, next...)
	} else {
		l.add(code, cause, next...)
	}
}

func (n Node) judgeDisk(l *list) {
	h := n.Broker
	if h.DiskGone {
		l.addErr(DataDirectoryMissing, h.DiskDown,
			recheck("mount the directory again, or restart the node if only .lock is missing"))
	} else {
		l.addErr(DiskFailed, h.DiskDown, recheck("repair the disk with the help of dmesg and SMART"))
	}
	l.addErr(DiskFull, h.Full, diskFull()...)
	if !h.Silent.IsZero() {
		l.add(DiskUnresponsive, "the data directory's disk has been unresponsive since "+stamp(h.Silent)+
			", so no writes are acknowledged", recheck("repair the disk with the help of dmesg and SMART"))
	}
	if len(h.Aside) > 0 {
		l.add(LogsSetAside, asideCause(h.Aside, h.RevertedPurges), asideSteps(h.Aside)...)
	}
	l.addEach(WritesDelayed, n.DelayedWrites, recheck("raise copy.workers or the bucket's rate limits, or grow the disk"))
}

func diskFull() []client.Step {
	return []client.Step{
		recheck("grow the disk, or remove what keeps its segments from being uploaded"),
		run("or find a topic whose retention you can lower", "topic list"),
	}
}

func (n Node) judgePartitions(l *list) {
	for _, d := range n.Damage[:min(len(n.Damage), maxNamed)] {
		name := argument(d.Partition)
		l.add(RecordsUnreadable,
			fmt.Sprintf("offsets [%d,%d) of %s are unreadable (tier %s): %s", d.From, d.End, d.Partition, d.Tier, d.Reason),
			runOn("repair them from another tier or replica", "verify", name, "--deep"),
			run("or put their objects back and run `strandline recover` with the nodes stopped, or use a backup",
				"bucket copy BACKUP --repair --topic "+d.Partition.Topic),
			lossy(runOn("if no copy is left, accept their loss", "topic reopen", name, "--accept-loss")))
	}
	if more := len(n.Damage) - maxNamed; more > 0 {
		l.add(RecordsUnreadable,
			fmt.Sprintf("%d more offset %s unreadable", more, human.Plural(more, "range is", "ranges are")),
			run("list and repair them", "verify"))
	}
	h := n.Broker
	for i, tp := range h.OfflineAt[:min(len(h.OfflineAt), maxNamed)] {
		n.serious(l, PartitionOffline, h.Offline[i], n.offlineSteps(tp, h.Offline[i])...)
	}
	if more := len(h.OfflineAt) - maxNamed; more > 0 {
		n.serious(l, PartitionOffline,
			fmt.Sprintf("%d more %s offline", more, human.Plural(more, "partition is", "partitions are")),
			runOn("see the next of them", "topic describe", h.OfflineAt[maxNamed].Topic))
	}
	if h.WAL != nil {
		n.serious(l, WALBlocked, h.WAL.Error(), restoreBucket())
	}
	if h.Consolidation != nil {
		l.addErr(ConsolidationFailing, h.Consolidation, append(n.advisedRecovery(h.Consolidation.Error()),
			runOn("check the partition's records", "verify", argument(h.ConsolidationAt), "--deep"))...)
	}
}

// advisedRecovery returns a recovery if a cause advises one, since no other step then keeps every record.
func (n Node) advisedRecovery(cause string) []client.Step {
	if !strings.Contains(cause, bareRecover+"`") {
		return nil
	}
	return []client.Step{
		recheck("stop all nodes, run " + bareRecover + n.ConfigFlags + "` once for all partitions, and start them"),
	}
}

func (n Node) offlineSteps(tp tiers.TopicPartition, cause string) []client.Step {
	return append(n.advisedRecovery(cause),
		runOn("remove the cause, then open the partition", "topic reopen", argument(tp)),
		recheck("if records are missing and you have a backup, stop all nodes, run `strandline recover --backup "+
			"BACKUP` and start them"),
		lossy(runOn("if records are missing and no copy is left, accept their loss",
			"topic reopen", argument(tp), "--accept-loss")))
}

func restoreBucket() client.Step { return doctor("restore the node's access to the bucket") }

func (n Node) judgeBucket(l *list) {
	h := n.Broker
	promote := run("if the bucket is gone, stop all nodes, and make a backup the live bucket",
		"recover --backup BACKUP"+n.ConfigFlags)
	if errors.Is(h.Fenced, control.ErrClaimGone) {
		l.addErr(NodeFenced, h.Fenced, doctor("if the bucket or its disk can be brought back, restart the node"), promote)
	} else {
		l.addErr(NodeFenced, h.Fenced,
			doctor("stop this node, and start it again only if no other process should have its place"))
	}
	switch missing := cmp.Or(h.Unclaimed, h.Bucket); {
	case !n.ReadOnly && errors.Is(missing, remote.ErrNoBucket):
		l.add(BucketUnavailable, "the bucket is gone: "+missing.Error(), restoreBucket(), promote)
	case n.ReadOnly:
		l.fail(BucketUnavailable, "the node serves only reads, because it could not write at its start: "+n.Unchecked.Error(),
			recheck("raise the bucket's quota or add space, and the node starts again by itself"),
			lossy(run("or free the space of removed records, which then cannot be restored", "trash empty --all")))
	case n.Unchecked != nil:
		l.add(BucketUnavailable, "the node started without the bucket: "+n.Unchecked.Error(), restoreBucket())
	case h.Unclaimed != nil:
		l.add(BucketUnavailable, h.Unclaimed.Error(), restoreBucket())
	case h.Bucket != nil:
		l.add(BucketUnavailable, "the bucket is unavailable: "+h.Bucket.Error(), restoreBucket())
	}
	if s := h.StalledBy; s != nil {
		l.add(UploadsFailing, fmt.Sprintf("uploads are failing for %d of this node's partitions, including %s since "+
			"%s: %s; their segments exist only on local disk", h.Stalled, s.Partition, stamp(s.Since), s.Err),
			restoreBucket())
	}
	if len(n.Late) > 0 {
		first := n.Late[0]
		l.add(UploadsLate, fmt.Sprintf("%s records that have been only on disk for over an hour, including %s since %s",
			human.Count(len(n.Late), "topic")+human.Plural(len(n.Late), " has", " have"), first.Topic, stamp(first.Oldest)),
			runOn("see what holds the segments back", "segments", first.Topic, "--explain"))
	}
	const lifecycle = "check for a lifecycle rule or another process that deletes objects"
	if g := h.GoneBy; g != nil {
		l.add(ObjectsMissing, fmt.Sprintf("segments of %d of this node's partitions were missing from the bucket, "+
			"most recently %s [%d,%d) at %s: %s", h.Gone, g.Partition, g.Base, g.End, stamp(g.At), g.Err),
			run("restore those that a replica still has on disk", "verify"), doctor(lifecycle))
	}
	if h.Swept != nil && h.Swept.Missing.Count > 0 {
		l.add(ObjectsMissing, "the last sweep "+h.Swept.Missing.String(),
			run("repair what is left, and confirm that nothing else is missing", "sweep"))
	}
	if h.Sweeping != nil {
		l.add(SweepIncomplete, "the last sweep for orphaned objects in the bucket was incomplete: "+h.Sweeping.Error(),
			run("remove the cause, then repeat it", "sweep"))
	}
}

// endingCheck begins the cause while Progress.Ending is set. Combine omits that condition while records are unreadable.
const endingCheck = "the check after a recovery or take-over has yet to confirm that no records are missing"

func (n Node) judgeTakeOver(l *list) {
	p := n.TakeOver
	if p == nil {
		return
	}
	cause := fmt.Sprintf("the bucket may lack records after a recovery or take-over; checked so far: %d of %s",
		p.Checked, human.Count(p.Total, "partition"))
	if p.Ending {
		cause = endingCheck
	}
	if p.Err != nil {
		l.add(PartitionsUnchecked, cause+"; the node retries after this failure: "+p.Err.Error(),
			recheck("keep all disks, and remove the cause of that failure"))
		return
	}
	l.add(PartitionsUnchecked, cause, recheck("keep all disks, and wait for the node"))
}

func (n Node) judgeLosses(l *list) {
	for _, loss := range n.Lost[:min(len(n.Lost), maxNamed)] {
		topic := loss.Of.Topic
		if loss.By.Value != "" {
			l.add(PolicyLost, loss.String(),
				run("restore it from a backup", "bucket copy BACKUP --repair"),
				run("or push it again, or stop using it, and then confirm that", "verify"))
			continue
		}
		l.add(TrashLost, loss.Of.String()+": "+loss.String(),
			run("restore the objects from a backup", "bucket copy BACKUP --repair"),
			run("or put them back into the bucket yourself, and then confirm that", "verify"),
			lossy(runOn("if no copy is left, restore any other records that you need", "topic restore", topic,
				"--as "+topic+"-restored --accept-loss")),
			lossy(runOn("then give up all of the topic's trash", "trash empty", topic)))
	}
}

// judgeCleanup covers retention and compaction.
func (n Node) judgeCleanup(l *list) {
	h := n.Broker
	if h.Held > 0 {
		l.add(FutureTimestamps, held(h),
			runOn("see when the records expire; retention.bytes still applies", "segments", argumentOf(h.HeldBy[0].Partition),
				"--explain"),
			lossy(runOn("or preview a trim that removes the oldest of them", "topic trim", argumentOf(h.HeldBy[0].Partition),
				"--to", fmt.Sprint(h.HeldBy[0].Base+1))))
	}
	if h.OnHold > 0 {
		p := h.OnHoldBy[0]
		l.add(RetentionFailing, fmt.Sprintf("retention is suspended in %d of this node's partitions because their "+
			"retention policies are failing, including %s since %s: %s", h.OnHold, p.Partition, stamp(p.Since), p.Err),
			runOn("see the failure, and activate a corrected policy", "policy status", topicOf(p.Partition)),
			lossy(runOn("or return to the earlier policy, which may delete what this one would keep",
				"policy rollback", topicOf(p.Partition))))
	}
	if h.Uncompacted > 0 {
		l.add(CompactionFailing, fmt.Sprintf("compaction is failing in %d of this node's partitions, including %s",
			h.Uncompacted, h.UncompactedBy),
			runOn("see the failure", "policy status", h.UncompactedAt.Topic),
			runOn("remove its cause, then repeat the pass", "topic compact", argument(h.UncompactedAt)))
	}
	if h.Overdue > 0 {
		l.add(PolicyOverdue, fmt.Sprintf("rules or a compaction policy have missed their deadline in %d of this "+
			"node's partitions, including %s", h.Overdue, h.OverdueAt),
			runOn("see what delays them", "policy status", h.OverdueAt.Topic))
	}
}

// held describes partitions whose retention is blocked by future timestamps.
func held(h broker.Health) string {
	var b strings.Builder
	fmt.Fprintf(&b, "records dated in the future block retention.ms in %d of this node's partitions:", h.Held)
	for i, p := range h.HeldBy {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, " %s from offset %d on (dated %s)", p.Partition, p.Base, stamp(time.UnixMilli(p.MaxTimestamp)))
	}
	if more := h.Held - len(h.HeldBy); more > 0 {
		fmt.Fprintf(&b, " and %d more", more)
	}
	return b.String()
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// topicOf returns the topic of a partition's name in Kafka's form, TOPIC-INDEX.
func topicOf(partition string) string {
	return partition[:max(strings.LastIndexByte(partition, '-'), 0)]
}

// argumentOf converts TOPIC-INDEX to TOPIC/INDEX.
func argumentOf(partition string) string {
	topic := topicOf(partition)
	return topic + "/" + strings.TrimPrefix(partition[len(topic):], "-")
}
