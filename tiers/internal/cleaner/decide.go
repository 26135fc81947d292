package cleaner

import (
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Cause is why a record is kept or removed.
type Cause uint8

// The causes. Those from Superseded on remove the record.
const (
	Latest Cause = iota
	Ordinary
	Newest
	Retained
	PolicyKept
	Pinned
	Unreplicated
	Unread
	Superseded
	Expired
	PolicyDropped
	Keyless
	Unreadable
	causes
)

// Drops reports whether the record is removed.
func (c Cause) Drops() bool { return c >= Superseded }

func (c Cause) String() string {
	return [causes]string{
		"survivor of its key", "the topic is not compacted", "newest record of the partition",
		"tombstone within delete.retention.ms", "superseded, but kept by the policy",
		"removing it would expose another record of its key", "kept until all replicas can remove it together",
		"to be dropped once the protected groups have read it",
		"superseded", "tombstone past its delete horizon",
		"dropped by the policy", "record without a key", "aborted or below the log start",
	}[c]
}

// Decision is the result for one record.
type Decision struct {
	Offset    tiers.Offset
	Timestamp int64
	Tombstone bool
	Cause     Cause
	Verdict   *plugins.Verdict // nil if the policy was not invoked

	// Before and After are set if the policy replaces the record, and are valid until Explain returns.
	Before, After *plugins.Replacement
}

// Counts summarizes the decisions of a round.
type Counts struct {
	Records           [causes]int64
	Undeferred        [causes]int64 // Records, if the replicas could excise every record now
	Replaced          int64         // records that the policy keeps with another value or other headers
	ShadowDifferences int64
	ShadowErr         error
}

// marks holds the decisions for one segment. Records are numbered by position in the segment.
type marks struct {
	drop, stamp      bitset
	records, dropped int
	keptBytes        int64        // at least the original size of the batches that keep a record
	lastKept         tiers.Offset // the end of the last batch counted in keptBytes
	unread           bool         // the segment was skipped, so it cannot be rewritten
	givenUp          bool         // it has a batch of Log.GivenUp
	digest           uint64       // of the batches; Rewrite must read the same ones
	replaced         replacements
	removed          [causes]int64 // the dropped records by cause
	examined         Examined
}

func (m *marks) changed() bool {
	return len(m.drop) > 0 || len(m.stamp) > 0 || len(m.replaced.at) > 0 || m.givenUp
}

func (m *marks) keepBatch(c *candidate) {
	if m.lastKept != c.batchEnd {
		m.lastKept, m.keptBytes = c.batchEnd, m.keptBytes+c.batchSize
	}
}

func addToDigest(digest uint64, h batch.Header) uint64 {
	const fnvPrime = 1099511628211
	return (digest ^ uint64(h.CRC) ^ uint64(h.BaseOffset)<<32) * fnvPrime
}

type bitset []uint64

func (b *bitset) set(i int) {
	for len(*b) <= i/64 {
		*b = append(*b, 0)
	}
	(*b)[i/64] |= 1 << (i % 64)
}

func (b *bitset) has(i int) bool { return i/64 < len(*b) && (*b)[i/64]&(1<<(i%64)) != 0 }

func (b *bitset) count(from, n int) (set int) {
	for i := range n {
		if b.has(from + i) {
			set++
		}
	}
	return set
}

// candidate is a record with the decision of plain compaction.
type candidate struct {
	Decision
	position  int
	slot      *slot // nil if the key is not mapped
	horizon   int64 // of the batch, or Never
	batchEnd  tiers.Offset
	batchSize int64
	newer     uint32
	cameOfAge bool // see changeLimit
}

// decider holds the state of Decide.
type decider struct {
	*Round
	current *marks
	txnData map[int64]bool // producers with a batch since their last marker
	queue   policyQueue
	limit   changeLimit
}

// Decide marks the records that the round removes. After an error, the round must not be applied.
func (r *Round) Decide() error {
	d := &decider{Round: r}
	if err := d.scan(); err != nil {
		return err
	}
	return d.finish()
}

// scan adds the decisions for the current shard to the marks.
func (d *decider) scan() error {
	d.txnData = map[int64]bool{}
	for i, seg := range d.log.Segments {
		if seg.Base >= d.End {
			break
		}
		first := i == len(d.marks)
		if first {
			d.marks = append(d.marks, marks{examined: Examined{Until: Never}})
		}
		d.current = &d.marks[i]
		if seg.unchanged != nil {
			d.skip(*seg.unchanged)
			continue
		}
		digest := d.current.digest
		d.current.records, d.current.digest = 0, 0
		if err := seg.Read(d.visitBatch); err != nil {
			return err
		}
		if !first && d.current.digest != digest {
			return d.log.errChanged(seg)
		}
		if err := d.flush(seg.End >= d.End && d.shard.end == hashSpace); err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) errChanged(seg Segment) error {
	return tiers.E(tiers.Conflict, "compact", l.Name.String(), "segment [%d,%d) changed during the pass", seg.Base, seg.End)
}

func (d *decider) finish() error {
	r := d.Round
	if r.Records[Pinned] > 0 && slices.ContainsFunc(r.marks, func(m marks) bool { return m.dropped > 0 }) {
		r.Due = r.log.Now // the records that pinned a survivor may be gone after this round
	}
	return d.limit.check(r.log)
}

func (d *decider) visitBatch(b batch.Batch) error {
	m, l := d.current, d.log
	c := candidate{position: m.records - 1, horizon: Never, batchEnd: b.Next(), batchSize: b.Size()}
	_, aborted := l.abortedTxn(b.Header)
	if b.DeleteHorizon() {
		c.horizon = b.FirstTimestamp
		if l.KeepTombstones {
			c.horizon = max(c.horizon, l.Now+trashRetryMillis)
		}
	}
	m.records += int(b.Count)
	m.digest = addToDigest(m.digest, b.Header)
	m.givenUp = m.givenUp || l.givenUp(b.Header)
	ignored := l.Uncompacted && (aborted && !l.DropAborted || b.Control())
	if b.Next() > d.End || b.Control() || l.Uncompacted && (ignored || b.BaseOffset < l.Start) {
		m.keepBatch(&c)
	}
	switch {
	case b.BaseOffset >= d.End, ignored:
		return nil
	case b.Control():
		d.visitMarker(b.Header, c)
		return nil
	case b.Transactional():
		d.txnData[b.ProducerID] = true
	}
	return d.eachRecord(b, func(rec *batch.Record, hash keyHash) error {
		c.position++
		if rec.Offset >= d.End || l.ignores(rec) || !d.shard.has(hash) || l.Uncompacted && rec.Offset < l.Start {
			return nil
		}
		d.classify(&c, rec, hash, aborted)
		if (c.slot != nil || c.Cause == Ordinary) && (l.Policy != nil || l.Shadow != nil) {
			return d.enqueue(&c, rec, b.Transactional())
		}
		d.mark(&c)
		return nil
	})
}

// visitMarker treats a transaction marker as a tombstone once its batches are gone (CMP-K5).
func (d *decider) visitMarker(h batch.Header, c candidate) {
	needed := d.txnData[h.ProducerID]
	delete(d.txnData, h.ProducerID)
	if needed || h.Count != 1 || !h.Transactional() || d.log.Key != nil || d.log.Offset != nil || d.shard.from > 0 {
		return
	}
	c.position++
	c.Tombstone, c.Cause = true, Retained
	if c.horizon <= d.log.Now && !d.log.Replicated { // another replica may still have its batches
		c.Cause = Expired
	}
	d.mark(&c)
}

// classify applies plain compaction (CMP-K1).
func (d *decider) classify(c *candidate, rec *batch.Record, hash keyHash, aborted bool) {
	c.Decision, c.slot = Decision{Offset: rec.Offset, Timestamp: rec.Timestamp, Tombstone: rec.Value == nil}, nil
	if aborted || rec.Offset < d.log.Start {
		c.Cause = Unreadable
		return
	}
	if c.newer = 0; rec.Key != nil {
		c.newer = d.keys.takeNewer(hash)
	}
	switch {
	case d.log.Uncompacted:
		c.Cause, c.Tombstone = Ordinary, false
		return
	case rec.Key == nil:
		c.Cause = Keyless
		return
	}
	switch c.slot = d.keys.find(hash); {
	case c.slot != nil && c.slot.offset() != rec.Offset:
		c.Cause = Superseded
	case !c.Tombstone:
		c.Cause = Latest
	case c.horizon > d.log.Now:
		c.Cause = Retained
	default:
		c.Cause = Expired
	}
}

// trashRetryMillis is the delay before another pass tries to remove the tombstones that the trash keeps.
const trashRetryMillis = 6 * 60 * 60 * 1000

// replicaRetryMillis is the delay before another pass tries to remove Unreplicated records.
const replicaRetryMillis = 15 * 60 * 1000

func (c *candidate) droppedByPlainCompaction() bool {
	return c.Cause == Superseded || c.Cause == Keyless || c.Cause == Expired && (c.Verdict == nil || !c.Verdict.Drop)
}

// mark records the final decision. Records of one key must be marked in offset order.
func (d *decider) mark(c *candidate) {
	switch {
	case c.Offset+1 == d.log.NewestEnd && c.droppedByPlainCompaction():
		c.Cause = Newest // if an earlier record outranks it, that record is pinned already
	case c.Cause == PolicyKept:
		c.slot.pin()
	case c.Cause == Superseded && d.log.Follower && c.slot.offset() < c.Offset:
		c.Cause = Unreplicated
	case (c.Cause == Expired || c.Cause == PolicyDropped) && c.slot.pinned():
		c.Cause = Pinned
	}
	d.limit.add(c, d.log.Since)
	d.Undeferred[c.Cause]++
	shared := d.log.Replicated && (c.Cause == Expired || c.Cause == PolicyDropped)
	// Ranked survivors wait for the last round, whose excision covers all records that they outrank.
	if shared && (len(d.Excisable) == d.log.MaxExcisable || d.log.Survivor.ranked() && d.End < d.log.End()) {
		c.Cause, d.Due = Unreplicated, min(d.Due, d.log.Now+replicaRetryMillis)
	}
	switch {
	case shared && c.Cause.Drops():
		d.Excisable = append(d.Excisable, c.Offset)
	case c.Cause.Drops():
		d.current.drop.set(c.position)
		d.current.dropped++
	case !c.Tombstone:
	case c.horizon == Never && c.batchEnd <= d.End:
		d.current.stamp.set(c.position)
		d.Due = min(d.Due, d.deleteHorizon())
	case c.horizon > d.log.Now:
		d.Due = min(d.Due, c.horizon)
	}
	if shared || !c.Cause.Drops() {
		d.current.keepBatch(c)
	} else {
		d.current.removed[c.Cause]++
	}
	d.Records[c.Cause]++
	if d.log.Explain != nil {
		d.log.Explain(c.Decision)
	}
}

// deleteHorizon is after Now, so no later round of the same pass removes the tombstone (CMP-K2).
// It counts from the later clock, so that correcting a clock cannot shorten the retention.
func (r *Round) deleteHorizon() int64 {
	return r.log.Now + r.log.ClockSkew + max(r.log.DeleteRetention, 1)
}
