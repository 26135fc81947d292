package cleaner

import (
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Limits of one policy call. A single larger record is passed alone. A module that replaces records gets a new
// instance for each call, which in Go costs about as much as compacting 1 MiB.
const (
	callRecords = 4096
	callBytes   = 4 << 20

	// The node holds all elements that the paths with [*] select in a call, at 64 bytes each.
	listCallBytes = 1 << 20
)

// selectsLists reports whether a field of a policy may be a list.
func selectsLists(policy plugins.Compactor) bool {
	p, ok := policy.(interface{ Manifest() plugins.Manifest })
	return ok && slices.ContainsFunc(p.Manifest().Fields, func(path string) bool { return strings.Contains(path, "[*]") })
}

func (l *Log) bytesPerCall() int {
	if selectsLists(l.Policy) || selectsLists(l.Shadow) {
		return listCallBytes
	}
	return callBytes
}

// ruleReporter is a policy whose first stage is a topic's rules.
type ruleReporter interface {
	RuleReport() *plugins.RuleReport
}

// annotator is a policy that can postpone its own drops, and explains its verdicts. See rules.Stage.
type annotator interface {
	Restrict(protected tiers.Offset, since int64)
	Note(record int) (until int64, waits, cameOfAge bool)
	Undecided() int64
	ShortestAge() time.Duration
}

// findings are the results of an annotator that a Schedule needs.
type findings struct {
	undecided   int64
	shortestAge time.Duration
}

// firstProtected returns the offset from which a policy's drops wait.
func (l *Log) firstProtected() tiers.Offset {
	if l.ProtectedBy == "" {
		return plugins.Unprotected
	}
	return l.Protected
}

// restricted prepares a policy for a pass over l.
func (l *Log) restricted(policy plugins.Compactor) plugins.Compactor {
	if a, ok := policy.(annotator); ok {
		a.Restrict(l.firstProtected(), l.Since)
	}
	return policy
}

// annotate adds what the policy knows about a record of its last call, and postpones a drop if it must wait.
func (d *decider) annotate(c *candidate, record int) {
	var until int64
	var waits bool
	if a, ok := d.log.Policy.(annotator); ok {
		until, waits, c.cameOfAge = a.Note(record)
	}
	if waits && !c.Cause.Drops() || c.Cause == PolicyDropped && c.Offset >= d.log.firstProtected() {
		c.Cause = Unread
	}
	e := &d.current.examined
	e.Until, e.Records = min(e.Until, until), e.Records+1
}

// policyQueue collects records across record batches, so that small batches share a policy call.
type policyQueue struct {
	candidates []candidate
	records    []plugins.Record
	headers    []plugins.Header
	arena      []byte // holds the keys and values of records
	size       int
	limit      int // of size; set with the first record
}

func (q *policyQueue) clone(b []byte) []byte {
	if len(b) == 0 {
		return b // preserves the difference between null and empty
	}
	q.arena = append(q.arena, b...)
	return q.arena[len(q.arena)-len(b):]
}

func (d *decider) enqueue(c *candidate, rec *batch.Record, inTxn bool) error {
	const headerOverhead = 6
	q, size := &d.queue, len(rec.Key)+len(rec.Value)
	for _, h := range rec.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	if len(q.records) == callRecords || q.size+size > q.limit || d.beginsSegment(rec.Offset) {
		if err := d.flush(false); err != nil {
			return err
		}
	}
	if len(q.records) == 0 {
		q.limit = d.log.bytesPerCall()
	}
	first := len(q.headers)
	for _, h := range rec.Headers {
		q.headers = append(q.headers, plugins.Header{Key: h.Key, Value: q.clone(h.Value)})
	}
	q.size += size
	q.candidates = append(q.candidates, *c)
	q.records = append(q.records, plugins.Record{
		Offset: rec.Offset, Timestamp: rec.Timestamp, Superseded: c.Cause == Superseded, InTxn: inTxn, Newer: c.newer,
		Key: q.clone(rec.Key), Value: q.clone(rec.Value), Headers: q.headers[first:],
	})
	return nil
}

// beginsSegment reports whether one of Log.CallEnds lies between the queued records and the next one.
func (d *decider) beginsSegment(next tiers.Offset) bool {
	ends := d.log.CallEnds
	if len(ends) == 0 || len(d.queue.records) == 0 {
		return false
	}
	i, _ := slices.BinarySearch(ends, d.queue.records[0].Offset+1)
	return i < len(ends) && ends[i] <= next
}

// flush invokes the policies for the queued records and marks them.
func (d *decider) flush(last bool) error {
	q, l := &d.queue, d.log
	if len(q.records) == 0 {
		return nil
	}
	b := d.nextCall(q.records)
	if last {
		b.Flags |= plugins.BatchLast
	}
	verdicts, err := invoke(l.Policy, b)
	if err != nil {
		return err
	}
	var shadow []plugins.Verdict
	if d.ShadowErr == nil {
		shadow, d.ShadowErr = invoke(l.Shadow, b)
	}
	for i := range q.candidates {
		c, rec := &q.candidates[i], &q.records[i]
		plain := c.Cause
		if verdicts != nil {
			c.Cause, c.Verdict = plain.with(verdicts[i]), &verdicts[i]
			if err := d.markReplacement(c, rec); err != nil {
				return err
			}
		}
		if shadow != nil && (plain.with(shadow[i]) != c.Cause || !sameContent(replacement(rec, shadow[i]), c.After)) {
			d.ShadowDifferences++
		}
		d.annotate(c, i)
		d.mark(c)
	}
	*q = policyQueue{candidates: q.candidates[:0], records: q.records[:0], headers: q.headers[:0], arena: q.arena[:0]}
	return nil
}

// nextCall returns the input of the next call of a policy.
func (r *Round) nextCall(records []plugins.Record) *plugins.Batch {
	l := r.log
	b := &plugins.Batch{
		Topic: l.Name.Topic, Partition: l.Name.Partition, Now: l.Now, Seed: uint64(l.Now), Seq: r.calls, Records: records,
		BaseOffset: records[0].Offset, CleanBefore: r.End, LogStart: l.Start, TombstoneHorizon: l.Now - l.DeleteRetention,
	}
	if r.calls++; l.DryRun {
		b.Flags |= plugins.BatchDryRun | plugins.BatchExplain
	}
	if l.Uncompacted {
		b.Flags |= plugins.BatchUncompacted
	}
	return b
}

func invoke(policy plugins.Compactor, b *plugins.Batch) ([]plugins.Verdict, error) {
	if policy == nil {
		return nil, nil
	}
	verdicts, err := policy.Compact(b)
	if err != nil {
		return nil, err
	}
	if len(verdicts) != len(b.Records) {
		return nil, plugins.Fail(plugins.Output, "the policy returned %d verdicts for %d records", len(verdicts), len(b.Records))
	}
	return verdicts, nil
}

// with combines plain compaction with a verdict. Tombstones expire regardless of the verdict,
// because a policy without the drop_latest capability has to return "keep" for them.
func (c Cause) with(v plugins.Verdict) Cause {
	switch {
	case c == Superseded && !v.Drop:
		return PolicyKept
	case v.Drop && !c.Drops():
		return PolicyDropped
	}
	return c
}
