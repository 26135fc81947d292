package recovery

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Plan describes a recovery. Arrays in its JSON form are never null.
type Plan struct {
	Found []Finding `json:"found"`
	// Action is "start" if nothing changes before the next start, "take-over", "rebuild" or "refuse".
	Action Action `json:"action"`
	// Summary describes the action. It is empty after a refusal, and if there is nothing to recover.
	Summary string `json:"summary"`
	// Bucket is the one that the nodes must use afterwards.
	Bucket string `json:"bucket"`

	Lost []Loss `json:"lost"`
	// Unconfirmed has the offsets that are lost unless a disk of a cluster has them. Unknown names them too.
	Unconfirmed []Loss `json:"unconfirmed"`
	// Missing describes what else is known to be lost, and Unknown what may be.
	Missing []string `json:"missing"`
	Unknown []string `json:"unknown"`
	Notes   []string `json:"notes"`
	// Next has the operator's remaining steps, in order.
	Next []string `json:"next"`

	Applied bool            `json:"applied"`
	Rebuild *rebuild.Report `json:"rebuild,omitempty"`
}

// Finding is the state of one store.
type Finding struct {
	Store  string `json:"store"` // disk, database, bucket or backup
	State  string `json:"state"`
	Detail string `json:"detail,omitempty"`
}

// Loss is a range of a partition's offsets that no store has.
type Loss struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	Start     tiers.Offset `json:"start"`
	End       tiers.Offset `json:"end"`
}

func (l Loss) String() string {
	return fmt.Sprintf("%s/%d, offsets [%d,%d)", l.Topic, l.Partition, l.Start, l.End)
}

// Whole reports whether nothing is known to be lost.
func (p *Plan) Whole() bool { return len(p.Lost)+len(p.Missing) == 0 }

// WriteTo writes the plan as human-readable text.
func (p *Plan) WriteTo(w io.Writer) (int64, error) {
	var b strings.Builder
	for _, f := range p.Found {
		human.Fprintf(&b, "%-9s %s\n", f.Store, strings.TrimSuffix(f.State+", "+f.Detail, ", "))
	}
	switch {
	case p.Action == Refuse:
	case p.Summary == "":
		b.WriteString("\nnothing to recover\n")
	default:
		human.Fprintf(&b, "\nplan: %s\n", p.Summary)
		if p.Whole() && len(p.Unknown) == 0 {
			b.WriteString("lost: nothing that is known\n")
		}
		p.WriteAdditions(&b, Plan{})
		writeSome(&b, "then", p.Next)
	}
	n, err := io.WriteString(w, b.String())
	return int64(n), err
}

// WriteAdditions writes the losses and notes that were added since shown was copied from p.
func (p *Plan) WriteAdditions(w io.Writer, shown Plan) {
	var lost []string
	for _, l := range p.Lost[len(shown.Lost):] {
		lost = append(lost, l.String())
	}
	writeSome(w, "lost", append(lost, p.Missing[len(shown.Missing):]...))
	writeSome(w, "may be lost", p.Unknown[len(shown.Unknown):])
	writeSome(w, "note", p.Notes[len(shown.Notes):])
}

// Extend appends what only the plan from a rebuild's final report has. It removes nothing, because the rebuild has
// replaced some of the evidence on the disk.
func (p *Plan) Extend(final *Plan) {
	type partition struct {
		topic string
		index int32
	}
	named := map[partition][]seal.Range{}
	for _, l := range p.Lost {
		id := partition{l.Topic, l.Partition}
		named[id] = append(named[id], seal.Range{From: l.Start, End: l.End})
	}
	for _, l := range final.Lost {
		for _, r := range without([]seal.Range{{From: l.Start, End: l.End}}, named[partition{l.Topic, l.Partition}]) {
			p.Lost, p.Next = append(p.Lost, Loss{l.Topic, l.Partition, r.From, r.End}), final.Next
		}
	}
	p.Missing, p.Unknown = union(p.Missing, final.Missing), union(p.Unknown, final.Unknown)
	p.Notes, p.Unconfirmed = union(p.Notes, final.Notes), union(p.Unconfirmed, final.Unconfirmed)
}

func union[T comparable](lines, more []T) []T {
	for _, line := range more {
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

func writeSome(w io.Writer, label string, lines []string) {
	const most = 50
	for _, line := range lines[:min(len(lines), most)] {
		human.Fprintf(w, "%s: %s\n", label, line)
	}
	if len(lines) > most {
		human.Fprintf(w, "%s: %d more, which --json lists\n", label, len(lines)-most)
	}
}

func (s *Survey) sourceOf(c Choice) surveyed {
	if c.FromBackup {
		return s.backup
	}
	return s.bucket
}

// UsesPrevious reports whether the surviving database of a cluster is its previous one.
func (s *Survey) UsesPrevious() bool { return s.previous }

// Outdated returns why a cluster's database is older than a disk, if the source of a choice is no newer.
func (s *Survey) Outdated(c Choice) string {
	if s.Shared && s.Database == DatabaseOutdated && s.Source(c).Age != compare.Newer {
		return s.fault
	}
	return ""
}

// Unmarked reports whether the next start has work that is not recorded yet. A recovery may have filled a cluster's
// database without storing its Pending, and PlanStart may have found groups that a single node must move back.
func (s *Survey) Unmarked() bool {
	if !s.Shared {
		return (!s.marked || !Rewinds(s.site.FS, s.site.Dir)) && len(s.rewinds) > 0
	}
	return s.Occupied && !s.marked && len(s.members.Nodes) == 0 && strings.HasPrefix(s.members.Claim.Replaces, "rebuild-")
}

// Findings returns a plan that has only the states of the stores.
func (s *Survey) Findings(c Choice) *Plan {
	p := &Plan{
		Action: c.Action, Bucket: s.sourceOf(c).url, Found: []Finding{},
		Lost: []Loss{}, Unconfirmed: []Loss{},
		Missing: []string{}, Unknown: []string{}, Notes: []string{}, Next: []string{},
	}
	if s.Running {
		return p
	}
	p.Found = []Finding{s.diskFinding(), s.databaseFinding(c), s.bucketFinding()}
	if s.Backup.State != NotGiven {
		p.Found = append(p.Found, copyFinding("backup", s.Backup, s.backup))
	}
	return p
}

func (s *Survey) diskFinding() Finding {
	switch {
	case s.Shared:
		return Finding{"disk", "unknown", "each node checks its own when it starts"}
	case !s.Logs:
		return Finding{"disk", "empty", "no partition is in " + s.site.Dir}
	}
	return Finding{"disk", "intact", human.Count(len(s.logs.Logs), "partition")}
}

func (s *Survey) databaseFinding(c Choice) Finding {
	f := Finding{Store: "database"}
	switch age := s.sourceOf(c).age; {
	case s.Database == DatabaseLost:
		f.State = "missing"
	case s.Database == DatabaseCorrupt:
		f.State, f.Detail = "corrupt", s.fault
	case s.Database == DatabaseOutdated:
		f.State, f.Detail = "older", s.fault
	case len(age.Second) > 0:
		f.State, f.Detail = "older", age.Second[0]
	default:
		f.State, f.Detail = "intact", human.Count(len(s.state.Topics), "topic")
	}
	return f
}

func (s *Survey) bucketFinding() Finding {
	f := copyFinding("bucket", s.Bucket, s.bucket)
	if reasons := slices.Concat(s.bucket.age.First, s.copies.First); f.State == "intact" && len(reasons) > 0 {
		f.State, f.Detail = "older", reasons[0]
	}
	return f
}

func copyFinding(store string, c Copy, b surveyed) Finding {
	switch {
	case c.State == Empty && b.Source == nil:
		return Finding{store, "missing", b.url}
	case c.State == Empty:
		return Finding{store, "empty", b.url}
	case c.Foreign:
		return Finding{store, "foreign", "it holds cluster " + cmp.Or(b.cluster(), "(unknown)")}
	case c.State == Bare:
		return Finding{store, "damaged", "it has records, but no metadata"}
	case c.State == Round && len(b.Backup.Lacking) > 0:
		return Finding{store, "damaged", fmt.Sprintf("its round of %s lacks %s",
			stamp(b.Backup.At), human.Count(len(b.Backup.Lacking), "object"))}
	case c.State == Round:
		return Finding{store, "complete", "a backup as of " + stamp(b.Backup.At)}
	case len(b.journal.Damaged) > 0:
		return Finding{store, "damaged", b.journal.Damaged[0]}
	case store == "backup":
		return Finding{store, "live", "it has been promoted"}
	case b.journal.Snapshot == "":
		return Finding{store, "damaged", "it has no metadata snapshot"}
	}
	return Finding{store, "intact", "last snapshot at " + stamp(b.journal.At)}
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Refusal returns the error for a choice that refuses.
func (s *Survey) Refusal(c Choice) error {
	src := s.sourceOf(c)
	inPlace, stay := "`strandline rebuild --in-place --take-over`", "`strandline serve --take-over`"
	if s.Shared {
		inPlace = "`strandline rebuild --in-place --control EMPTY_DATABASE`"
	}
	if s.Source(c).State == Round {
		inPlace = strings.TrimSuffix(inPlace, "`") + " --promote --bucket '" + src.url + "'`"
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
		text = fmt.Sprintf("the bucket (%s) and the backup (%s) may each have changes that the other lacks: run "+
			"`strandline recover` without --backup to keep the bucket's, or with `--bucket '%s'` in its place to keep "+
			"the backup's", reason(s.copies.First, s.copies), reason(s.copies.Second, s.copies), s.backup.url)
	case DatabaseDiverged:
		text = fmt.Sprintf("%s (%s) and the control database (%s) each lack changes of the other: run %s to keep the "+
			"bucket's, or %s to keep the database's", src.url, src.age.First[0], src.age.Second[0], inPlace, stay)
	case ClaimedElsewhere:
		text = s.claimedElsewhere(src, inPlace)
	case NeedsEmptyDatabase:
		text = "the control database must be replaced: name an empty database or a new schema with --control, " +
			"and this one with --previous-control"
	}
	return tiers.E(tiers.Conflict, opRecover, "", "%s", text)
}

func reason(lacks []string, r compare.Result) string {
	return slices.Concat(lacks, r.Unread, []string{"they cannot be compared"})[0]
}

func (s *Survey) claimedElsewhere(src surveyed, inPlace string) string {
	if s.Shared {
		return fmt.Sprintf("%s has belonged to another control database since %s: start the nodes with that one, or "+
			"stop its nodes and run %s to continue with these disks", src.url, stamp(src.claim.At), inPlace)
	}
	return fmt.Sprintf("%s was claimed by node %d at %s, and nothing shows that it ran on this data directory: use "+
		"that node's directory, or recover into an empty one; to continue with the records in this one, stop that "+
		"node and run %s", src.url, src.claim.Node, stamp(src.claim.At), inPlace)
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
		err = s.countLosses(p, extents)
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
	case s.marked || s.Unmarked() || c.FromBackup || s.previous:
		p.Summary = "finish an earlier recovery with the next start"
		s.addUnseenDisks(p)
		s.addUnseenRecords(p, extents)
	case s.behind > 0:
		p.Summary = "change nothing; at the next start, the logs continue from the bucket"
	case lacking:
		p.Summary = "change nothing, and continue from the database; records are missing from the bucket"
	case len(p.Unknown) > 0:
		p.Summary = "change nothing, and continue from the database, which cannot be compared with all of the bucket"
	default:
		return p, nil
	}
	if incomplete && c.Action == Start && !c.FromBackup {
		p.Found[2].State, p.Found[2].Detail = "damaged", "it lacks objects of the write-ahead log"
		if s.absent > 0 {
			p.Found[2].Detail = "it lacks " + human.Count(s.absent, "segment")
		}
	}
	var nodes []tiers.NodeID
	for _, n := range s.members.Nodes {
		nodes = append(nodes, n.ID)
	}
	s.addSteps(p, c, nodes)
	return p, nil
}

// PlanRebuild returns the plan for a rebuild from its report, before or after the rebuild itself.
func (s *Survey) PlanRebuild(c Choice, rep *rebuild.Report) (*Plan, error) {
	p := s.Findings(c)
	p.Rebuild = rep
	extents := s.rebuiltExtents(c, rep)
	if err := s.countLosses(p, extents); err != nil {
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
	if h := s.Source(c).Holder; src.Backup == nil && src.claim.Instance != "" && !src.claim.Released &&
		!s.Source(c).Interrupted && (h != Ours || s.Shared && !s.previous) {
		p.Notes = append(p.Notes, fmt.Sprintf("the bucket has been claimed since %s; any node that still uses it is "+
			"stopped", stamp(src.claim.At)))
	}
	s.addCaveats(p, c, rep)
	s.addUnusable(p, rep)
	p.addReport(rep)
	var nodes []tiers.NodeID
	for _, partition := range partitionsOf(src.outline) {
		nodes = append(append(nodes, partition.Replicas...), partition.Leader)
	}
	if rep.Kept != nil {
		nodes = rep.Kept.AwaitedNodes
	}
	s.addSteps(p, c, slices.Clone(nodes))
	return p, nil
}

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
	if topics := s.incompleteObjectFirst(p, rep); len(topics) > 0 {
		p.Unknown = append(p.Unknown, "parts of any committed transactions that wrote to "+strings.Join(topics, ", "))
	}
	if c.InPlace && (s.tailLost || s.Shared) {
		p.Notes = append(p.Notes, "a group that is beyond the end of a classic partition moves back to it once the "+
			"partition opens; start the consumers after that")
	}
}

// incompleteObjectFirst returns the object-first topics that are known to have lost records or commits.
func (s *Survey) incompleteObjectFirst(p *Plan, rep *rebuild.Report) (topics []string) {
	incomplete := map[string]bool{}
	for _, l := range slices.Concat(p.Lost, p.Unconfirmed) {
		incomplete[l.Topic] = true
	}
	for _, topic := range s.beyondWAL {
		incomplete[topic] = true
	}
	for _, r := range rep.Partitions {
		if r.Seal != nil && incomplete[r.Topic] {
			topics = append(topics, r.Topic)
		}
	}
	return slices.Compact(topics)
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
			if !q.Loss || len(without([]seal.Range{offsets}, gaps)) == 0 {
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

const rewindNote = "group %s moves back from offset %d of %s/%d to the log end, %d"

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

func nodeList(ids []tiers.NodeID) string {
	if len(ids) == 0 {
		return "the nodes"
	}
	return human.Plural(len(ids), "node ", "nodes ") + strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}

// addSteps adds what the operator does afterwards. A cluster awaits the given nodes.
func (s *Survey) addSteps(p *Plan, c Choice, nodes []tiers.NodeID) {
	var first []string
	if c.FromBackup {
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
		start = "start " + nodeList(nodes) + "; a node whose data directory is lost needs an empty one"
	}
	add := func(wanted bool, step string) {
		if wanted {
			p.Next = append(p.Next, step)
		}
	}
	add(true, strings.Join(append(first, start), ", and "))
	add((s.absent > 0 || s.absentWAL) && c.Action == Start && !s.marked,
		"run `strandline verify`, which uploads what a disk still has")
	add(s.repairable, fmt.Sprintf("run `strandline bucket copy '%s' --repair`, which restores the segments that only "+
		"the backup has", s.backup.url))
	add(true, "follow `strandline status` until `strandline status --check` passes"+
		map[bool]string{true: "; if no other copy has the lost offsets, it shows how to accept their loss"}[len(p.Lost) > 0])
	add(s.tailLost, "restart the idempotent producers of classic topics")
	add(s.suspends(p, c),
		"check the topics' settings, and run `"+suspension.Command+" --all`; until then nothing expires or is compacted")
	add(c.FromBackup || s.Source(c).State == Round,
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
