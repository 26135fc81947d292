package rebuild

import (
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"text/tabwriter"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Report describes a rebuild's findings and actions. Arrays in its JSON form are never null.
type Report struct {
	Bucket  string                `json:"bucket"`
	Cluster string                `json:"cluster"`
	DryRun  bool                  `json:"dry_run"`
	InPlace bool                  `json:"in_place,omitempty"` // the records on disk stay
	Holder  *control.ClaimRecord  `json:"holder"`             // previous claim holder, or null
	Journal control.JournalReport `json:"journal"`

	CommitLogIncomplete bool `json:"commit_log_incomplete,omitempty"`

	Doubts          []Doubt  `json:"doubts"`
	MissingPolicies []string `json:"missing_policies"` // keys of modules and data sets that topics name
	// UncommittedObjects counts the recent WAL objects that no commit names.
	UncommittedObjects int `json:"uncommitted_wal_objects,omitempty"`
	// CopyOf names the original, if this bucket was copied while a node was using that.
	CopyOf string `json:"copy_of,omitempty"`
	// Uncompared is why a rebuild in place could not tell whether the bucket is older than the previous control
	// database. The report can still be whole, but deletion is suspended.
	Uncompared string `json:"uncompared,omitempty"`
	// Backup is set if the bucket is a backup.
	Backup *Backup `json:"backup,omitempty"`
	// Kept is set if a promotion has kept the facts of the surviving control database.
	Kept *Kept `json:"kept,omitempty"`
	// Suspended assumes that the node starts with Options.Defaults.
	Suspended []Suspension `json:"suspended"`

	Partitions []PartitionReport `json:"partitions"`
	Orphans    []Object          `json:"orphans"` // unreferenced objects; not deleted
	Offsets    []OffsetReport    `json:"clamped_offsets"`
	Restored   int               `json:"restored_offsets"`
	Notes      []string          `json:"notes"`

	Groups []GroupReport `json:"groups"`
	// OffsetsFrom is "commit-log", or "snapshot" if offsets may be as old as the snapshot. It is "database"
	// if a promotion in place took them from the surviving control database.
	OffsetsFrom string `json:"offsets_from"`

	Lists   int64   `json:"list_requests"`
	Gets    int64   `json:"get_requests"`
	Stats   int64   `json:"stat_requests"`
	Seconds float64 `json:"seconds"`

	routine  map[string]bool                        // the notes that Caveats omits
	replaced bool                                   // see noteReplaced
	longer   int                                    // see noteLongerLogs
	purges   map[tiers.PartitionID]tiers.HistoryGen // see RepeatedPurge
	tails    map[tiers.PartitionID]promotion.Tail   // see LostTail

	purgedLogs []tiers.PartitionID // see PurgedLogs
}

// PartitionReport describes one recovered partition.
type PartitionReport struct {
	Topic    string            `json:"topic"`
	ID       tiers.TopicID     `json:"topic_id"`
	Index    int32             `json:"partition"`
	LogStart tiers.Offset      `json:"log_start"`
	LogEnd   tiers.Offset      `json:"log_end"`
	Epoch    tiers.LeaderEpoch `json:"leader_epoch"`
	Segments int               `json:"segments"`
	Adopted  int               `json:"adopted"` // segments uploaded after the snapshot
	Bytes    int64             `json:"bytes"`
	Doomed   int               `json:"deleting"` // segments to delete after startup
	Gaps     []Gap             `json:"gaps"`
	Problems []Problem         `json:"problems"` // segments that are missing, corrupt or overlapping

	// Unconfirmed has the offsets that only the nodes' disks can have. It needs Report.Kept or Options.Recovering.
	Unconfirmed []Gap `json:"unconfirmed,omitempty"`

	Seal *SealReport `json:"seal,omitempty"` // nil for a classic partition

	// Transactional is set if the uploaded segments of a classic partition have transactional producers.
	Transactional bool `json:"transactional,omitempty"`
	// OpenTransactions counts those of an object-first partition. The node aborts them.
	OpenTransactions int `json:"open_transactions,omitempty"`
}

// Gap is a range of offsets that no object covers.
type Gap struct {
	Start tiers.Offset `json:"start"`
	End   tiers.Offset `json:"end"`
}

// Problem is a segment that is not served.
type Problem struct {
	Segment tiers.SegmentID `json:"segment"`
	Base    tiers.Offset    `json:"base"`
	End     tiers.Offset    `json:"end"`
	What    string          `json:"what"`
	Loss    bool            `json:"loss"` // uploaded records are no longer served
}

// Object is an object in the bucket.
type Object struct {
	Key   string `json:"key"`
	Bytes int64  `json:"bytes"`
	Why   string `json:"why"`
}

// OffsetReport is a committed offset that was clamped to the recovered log end, so that the group
// neither fails nor skips new records.
type OffsetReport struct {
	Group string       `json:"group"`
	Topic string       `json:"topic"`
	Index int32        `json:"partition"`
	Was   tiers.Offset `json:"was"`
	Is    tiers.Offset `json:"is"`
}

// Note adds a line of text to the report.
func (r *Report) Note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// noteRoutine adds a note that needs no attention, or only repeats the gaps or the awaited nodes.
func (r *Report) noteRoutine(format string, args ...any) {
	if r.routine == nil {
		r.routine = map[string]bool{}
	}
	r.Note(format, args...)
	r.routine[r.Notes[len(r.Notes)-1]] = true
}

// Caveats returns the notes that need attention, and that no other field of the report repeats.
func (r *Report) Caveats() []string {
	return slices.DeleteFunc(slices.Clone(r.Notes), func(note string) bool { return r.routine[note] })
}

func (r *Report) orphan(key string, size int64, why string) {
	r.Orphans = append(r.Orphans, Object{key, size, why})
}

// Records counts the recovered offsets, including those of compacted or aborted records.
func (p PartitionReport) Records() int64 {
	n := int64(p.LogEnd - p.LogStart)
	for _, g := range p.Gaps {
		n -= int64(g.End - g.Start)
	}
	return n
}

// WriteTo writes the report as human-readable text.
func (r *Report) WriteTo(w io.Writer) (int64, error) {
	var b strings.Builder
	r.head(&b)
	tw := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	end := "log end"
	if r.InPlace && r.Kept == nil {
		end = "end in bucket"
	}
	fmt.Fprintln(tw, "topic\tpartition\tlog start\t"+end+"\tepoch\tsegments\tadopted\tbytes\tdeleting\tgaps\tproblems")
	var segments, adopted int
	var bytes, records int64
	for _, p := range r.Partitions {
		human.Fprintf(tw, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\n",
			p.Topic, p.Index, p.LogStart, p.LogEnd, p.Epoch, p.Segments, p.Adopted, p.Bytes, p.Doomed, len(p.Gaps), len(p.Problems))
		segments, adopted, bytes, records = segments+p.Segments, adopted+p.Adopted, bytes+p.Bytes, records+p.Records()
	}
	if err := tw.Flush(); err != nil {
		return 0, err
	}
	fmt.Fprintln(&b, "adopted: segments uploaded after the last metadata snapshot; deleting: obsolete segments that the node will delete")
	human.Fprintf(&b, "%s, %s (%d adopted), %s, %s, %s\n", human.Count(len(r.Partitions), "partition"), human.Count(segments, "segment"), adopted,
		human.Count(records, "offset"), human.Count(bytes, "byte"), human.Count(r.Restored, "committed offset"))
	if r.InPlace && r.Kept == nil {
		fmt.Fprintln(&b, "these totals cover the bucket only; "+r.localRecords()+", including those not yet uploaded")
	}
	if empty := r.empty(); len(empty) > 0 {
		human.Fprintf(&b, "no records found in the bucket for %s: these partitions are now empty, and any records that were never uploaded are lost\n", strings.Join(empty, ", "))
	}
	r.details(&b)
	human.Fprintf(&b, "%d LIST, %d GET, %d HEAD requests in %.2f s\n", r.Lists, r.Gets, r.Stats, r.Seconds)
	fmt.Fprintln(&b, "result:", r.result())
	n, err := io.WriteString(w, b.String())
	return int64(n), err
}

// empty returns the first few partitions recovered without records. An in-place rebuild has none,
// since it keeps the local logs.
func (r *Report) empty() (out []string) {
	const most = 10
	for _, p := range r.Partitions {
		if r.InPlace || p.Seal != nil || p.LogEnd > p.LogStart {
			continue
		}
		if len(out) == most {
			return append(out, "others")
		}
		out = append(out, fmt.Sprintf("%s-%d", p.Topic, p.Index))
	}
	return out
}

func (r *Report) head(b *strings.Builder) {
	what := "rebuilt"
	if r.DryRun {
		what = "dry run, nothing was changed: would rebuild"
	}
	human.Fprintf(b, "%s cluster %s from %s\n", what, r.Cluster, r.Bucket)
	if r.Backup != nil {
		human.Fprintf(b, "the bucket is a backup of %s as of %s\n", r.Backup.Of, stamp(r.Backup.At))
		for _, key := range r.Backup.Lacking {
			human.Fprintf(b, "missing or corrupt in the backup: %s\n", key)
		}
	} else if r.CopyOf != "" {
		human.Fprintf(b, "the bucket is a copy of %s, or has changed its address\n", r.CopyOf)
	}
	h := r.Holder
	if r.Backup != nil {
		fmt.Fprintln(b, "nodes that still use the original bucket are not stopped")
	} else if h != nil && h.Shared() {
		human.Fprintf(b, "the bucket was held by a cluster on PostgreSQL since %s (generation %d); a rebuild fences any of its nodes that still run\n", stamp(h.At), h.Generation)
	} else if h != nil {
		state := "that node had not released the bucket and is fenced from now on"
		if h.Released {
			state = "that node had stopped cleanly"
		}
		if r.DryRun && !h.Released {
			state = "that node has not released the bucket and may be running"
		}
		human.Fprintf(b, "the bucket was held by node %d since %s (generation %d): %s\n", h.Node, stamp(h.At), h.Generation, state)
	}
	if r.Journal.Snapshot == "" {
		fmt.Fprintln(b, "no snapshot of the control database could be read")
	} else {
		human.Fprintf(b, "read metadata snapshot %s of %s, then replayed %s and %s\n", r.Journal.Snapshot, stamp(r.Journal.At),
			human.Count(r.Journal.Changes, "topic change"), human.Count(r.Journal.LogStarts, "log start update"))
	}
	for _, d := range r.Journal.Damaged {
		human.Fprintf(b, "corrupt metadata snapshot or change object: %s\n", d)
	}
	for _, d := range r.Journal.Ignored {
		human.Fprintf(b, "ignored an object that a node wrote after it had lost the bucket: %s\n", d)
	}
	if n := len(r.Journal.Missing); n > 0 {
		human.Fprintf(b, "missing: %s from revision %d to %d\n", human.Count(n, "metadata change"), r.Journal.Missing[0], r.Journal.Missing[n-1])
	}
}

func (r *Report) details(b *strings.Builder) {
	for _, p := range r.Partitions {
		if p.Seal != nil {
			p.Seal.write(b, p)
		}
		for _, g := range p.Gaps {
			human.Fprintf(b, "gap: %s-%d has no object for offsets [%d,%d)\n", p.Topic, p.Index, g.Start, g.End)
		}
		for _, q := range p.Problems {
			what := "skipped segment, not needed"
			if q.Loss {
				what = "unusable segment, its records are not served"
			}
			offsets := fmt.Sprintf("[%d,%d)", q.Base, q.End)
			if q.End <= q.Base { // only the key was read
				offsets = fmt.Sprint("from ", q.Base)
			}
			human.Fprintf(b, "%s: %s-%d %s %s: %s\n", what, p.Topic, p.Index, offsets, q.Segment, q.What)
		}
	}
	if !r.InPlace && slices.ContainsFunc(r.Partitions, func(p PartitionReport) bool { return p.Seal == nil }) {
		fmt.Fprintln(b, "restart the idempotent producers of classic topics: if their newest records were not "+
			"uploaded, librdkafka and aiokafka stop with OUT_OF_ORDER_SEQUENCE_NUMBER")
	}
	r.writeTransactions(b)
	r.writeGroups(b)
	for _, o := range r.Offsets {
		human.Fprintf(b, "group %s: committed offset of %s-%d lowered from %d to the log end offset %d\n", o.Group, o.Topic, o.Index, o.Was, o.Is)
	}
	for _, o := range r.Orphans {
		human.Fprintf(b, "orphaned object: %s (%d bytes): %s\n", o.Key, o.Bytes, o.Why)
	}
	for _, n := range r.Notes {
		human.Fprintf(b, "note: %s\n", n)
	}
	for _, key := range r.MissingPolicies {
		human.Fprintf(b, "missing: %s, so the policy that needs it fails and deletes nothing\n", key)
	}
	for _, d := range r.Doubts {
		human.Fprintf(b, "doubt: %s\n", d.What)
	}
	r.writeSuspensions(b)
}

// counted is a bucket that counts requests.
type counted struct {
	remote.Bucket
	lists, gets, stats atomic.Int64
}

func (c *counted) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	c.lists.Add(1)
	return c.Bucket.List(ctx, o)
}

func (c *counted) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	c.gets.Add(1)
	return c.Bucket.Get(ctx, key, r)
}

func (c *counted) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	c.gets.Add(1)
	return c.Bucket.ReadAt(ctx, key, dst, off)
}

func (c *counted) Stat(ctx context.Context, key string) (remote.Object, error) {
	c.stats.Add(1)
	return c.Bucket.Stat(ctx, key)
}

// SumOfLogEnds returns a number that rises with each record in the bucket, as long as no topic is deleted or purged.
func (r *Report) SumOfLogEnds() (sum int64) {
	for _, p := range r.Partitions {
		sum += int64(p.LogEnd)
	}
	return sum
}

// noteReplaced names the local logs that a rebuild in place sets aside.
func (r *Report) noteReplaced(ids []tiers.PartitionID) {
	var names []string
	for _, p := range r.Partitions {
		if slices.Contains(ids, tiers.PartitionID{Topic: p.ID, Index: p.Index}) {
			names = append(names, fmt.Sprintf("%s/%d", p.Topic, p.Index))
		}
	}
	r.replaced = len(names) > 0
	if r.replaced {
		r.Note("the local logs of %s are set aside, because another data directory has continued the bucket, and may "+
			"have assigned their offsets again; `strandline status` shows how to import them, and any classic records "+
			"that the start sets aside for the same reason", strings.Join(names, ", "))
	}
}

func (r *Report) localRecords() string {
	if r.replaced {
		return "local records are kept or set aside"
	}
	return "local records are kept"
}
