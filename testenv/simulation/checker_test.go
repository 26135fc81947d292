package simulation

// The checker keeps a ledger of each partition, and compares every response with it.

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/strandline-io/strandline/testenv/internal/secrets"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const (
	unplaced = -1
	noEnd    = math.MaxInt64
)

// record is a record that a producer has sent. Only one producer writes each key, one batch at a
// time, so the records of a key are in the log in the order in which they were sent.
type record struct {
	id     int // index in partition.sent, and the record's header
	key    string
	value  []byte // nil: a tombstone
	sentAt time.Time
	era    int

	arrivedBy time.Time // no copy that its producer has sent so far reaches a node later

	offset  int64     // unplaced until it is acknowledged or read
	newer   *record   // the next record of the key
	missing time.Time // when a read first skipped it

	redacted time.Time // when a read first found its value replaced
	erased   time.Time // when an erase request that covers it was found complete
}

func (r *record) String() string {
	return fmt.Sprintf("record %d (key %s, sent at %s)", r.id, r.key, r.sentAt.UTC().Format(logTime))
}

// partition is the ledger of a partition: everything that clients have learned about it.
//
// Where the manual allows a loss, mayLose erases a range of the ledger and suspends it until
// resume. Each of the two begins a new era. Responses to requests of an earlier era are ignored,
// and a record of an earlier era that is not placed may be anywhere in the log, or nowhere.
type partition struct {
	w     *world
	topic *topic
	index int32

	mu        sync.Mutex
	sent      []*record
	at        map[int64]*record  // acknowledged or read
	newest    map[string]*record // by key
	start     int64              // the highest log start offset that was reported
	end       int64              // after the highest offset that was acknowledged or read
	trimTo    int64              // the highest offset of a trim request
	unkept    [][2]int64         // ranges that the trash may lack, according to the previews of their trims
	consumed  int64              // the highest offset that the group has tried to commit
	ackedFrom time.Time          // when the newest acknowledged batch was first sent
	era       int
	suspended bool
	unordered map[string]bool      // keys that a loss has affected
	erasing   map[string]time.Time // by key: records that were sent before this time may be erased

	// Since the last recovery, when every replica had the offsets below agreed, batches were sent to
	// the nodes in writers. The replicas' logs can have diverged only if there are several.
	agreed  int64
	writers map[int32]bool

	discarded map[tiers.SegmentID]bool // uploaded segments that a permitted loss may have cut short
}

func newPartition(w *world, t *topic, index int32) *partition {
	return &partition{
		w: w, topic: t, index: index,
		at: map[int64]*record{}, newest: map[string]*record{}, unordered: map[string]bool{},
		erasing: map[string]time.Time{}, writers: map[int32]bool{}, discarded: map[tiers.SegmentID]bool{},
	}
}

func (p *partition) String() string { return fmt.Sprintf("%s/%d", p.topic.name, p.index) }

func (p *partition) fail(format string, args ...any) { p.w.fail(p.String()+": "+format, args...) }

// locked calls f with the ledger's lock.
func (p *partition) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// view is what was known before a request was sent, and so what its response must reflect.
type view struct {
	time       time.Time
	era        int
	start, end int64
}

func (p *partition) view() (v view) {
	p.locked(func() { v = view{time.Now(), p.era, p.start, p.end} })
	return v
}

// check calls f with the lock, unless a permitted loss may have affected the request.
func (p *partition) check(before view, f func()) {
	p.locked(func() {
		if before.era == p.era && !p.suspended {
			f()
		}
	})
}

// newRecord enters a record that is about to be sent.
func (p *partition) newRecord(before view, key string, tombstone bool) (r *record) {
	p.locked(func() {
		r = &record{id: len(p.sent), key: key, sentAt: time.Now(), era: before.era, offset: unplaced}
		if !tombstone {
			r.value = bytes.Repeat(fmt.Appendf(nil, "%s#%d ", p, r.id), 1+r.id%7)
			if p.topic.redacted() && r.id%3 == 0 {
				r.value = append([]byte(secrets.SecretPrefix), r.value...)
			}
		}
		if older := p.newest[key]; older != nil {
			older.newer = r
		}
		p.sent, p.newest[key] = append(p.sent, r), r
		if p.suspended || before.era != p.era {
			p.unordered[key] = true
		}
	})
	return r
}

// place enters a record's offset. No offset names two records, and no record has two offsets.
func (p *partition) place(r *record, offset int64, how string) {
	switch other := p.at[offset]; {
	case other != nil && other != r:
		p.fail("offset %d names two records: %s was %s there after %s", offset, r, how, other)
	case r.offset != unplaced && r.offset != offset:
		p.fail("%s was %s at offset %d, and before that at offset %d", r, how, offset, r.offset)
	case r.era == p.era:
		r.offset = offset
	}
	p.at[offset], p.end = r, max(p.end, offset+1)
}

// acknowledged checks a successful produce response. before dates from the first attempt.
func (p *partition) acknowledged(before view, records []*record, base int64) {
	p.check(before, func() {
		if base < before.end {
			p.fail("%s was acknowledged at offset %d, but the log already ended at %d", records[0], base, before.end)
		}
		for i, r := range records {
			p.place(r, base+int64(i), "acknowledged")
		}
		if before.time.After(p.ackedFrom) {
			p.ackedFrom = before.time
		}
	})
}

// fetched checks a response that covers the offsets [from, next).
func (p *partition) fetched(before view, from, next int64, got map[int64]batch.Record) {
	p.check(before, func() {
		if from < before.start && next > from {
			p.fail("offset %d was served after the log start offset had reached %d", from, before.start)
		}
		for offset := from; offset < next; offset++ {
			if stored, ok := got[offset]; ok {
				p.read(before, offset, stored)
			} else if r := p.at[offset]; r != nil {
				p.skipped(r, offset)
			}
		}
	})
}

// read checks a record that a consumer received.
func (p *partition) read(before view, offset int64, got batch.Record) {
	id := -1
	if len(got.Headers) == 1 {
		id, _ = strconv.Atoi(string(got.Headers[0].Value))
	}
	if id < 0 || id >= len(p.sent) {
		p.fail("offset %d holds a record that was never sent: %+v", offset, got)
		return
	}
	r := p.sent[id]
	want := p.checkRewrites(before, r, got.Value)
	if string(got.Key) != r.key || !bytes.Equal(got.Value, want) || (got.Value == nil) != (want == nil) ||
		got.Timestamp != r.sentAt.UnixMilli() {
		p.fail("%s has changed at offset %d: %+v", r, offset, got)
	}
	p.place(r, offset, "read")
	if p.unordered[r.key] {
		return
	}
	goneBefore := func(r *record) bool { return !r.missing.IsZero() && r.missing.Before(before.time) }
	// Untiered replicas compact independently, so a failover may bring back what one has removed.
	if p.topic.tiered() && goneBefore(r) {
		p.fail("%s is back at offset %d after compaction removed it", r, offset)
	}
	// On any topic, the last record of a key is removed only after all older ones.
	if last := p.newest[r.key]; last != r && goneBefore(last) {
		p.fail("%s is at offset %d, although the newer %s was removed", r, offset, last)
	}
}

// skipped checks a record that a consumer did not receive.
func (p *partition) skipped(r *record, offset int64) {
	cause := p.compactable(r)
	if cause == "" {
		p.fail("%s is lost: a fetch skipped offset %d", r, offset)
	}
	if r.missing.IsZero() {
		r.missing = time.Now()
		p.w.saw(cause + " in " + p.topic.name)
	}
}

// compactable returns why compaction may remove r, or "".
func (p *partition) compactable(r *record) string {
	switch t := p.topic; {
	case r.sentAt.Before(p.erasing[r.key]):
		return "record erased"
	case t.redacted() && strings.HasPrefix(r.key, erasedPrefix):
		return "record dropped by the policy"
	case !t.compacted():
		return ""
	case p.unordered[r.key]:
		return "record of a key with lost updates removed"
	case r.newer != nil:
		return "superseded record removed"
	case strings.HasPrefix(r.key, erasedPrefix):
		return "record dropped by the policy"
	case r.value == nil && time.Since(r.sentAt) >= tombstoneAge:
		return "tombstone expired"
	}
	return ""
}

// deletable returns why the log start offset may pass r, or "".
func (p *partition) deletable(r *record, offset int64) string {
	switch t := p.topic; {
	case offset < p.trimTo:
		return "record trimmed"
	case t.expiry > 0 && time.Since(r.sentAt) >= t.expiry && (!t.protected() || offset < p.consumed):
		return "record expired"
	}
	return p.compactable(r)
}

// startsAt checks a reported log start offset. It never falls, and passes only deletable records.
func (p *partition) startsAt(before view, start int64) {
	p.check(before, func() {
		if start < before.start {
			p.fail("the log start offset fell from %d to %d", before.start, start)
		}
		for ; p.start < start; p.start++ {
			if r := p.at[p.start]; r != nil {
				cause := p.deletable(r, p.start)
				if cause == "" {
					p.fail("%s is lost: the log start offset %d has passed its offset %d", r, start, p.start)
				}
				p.w.saw(cause + " in " + p.topic.name)
			}
		}
	})
}

// endsAt checks a reported log end, which includes everything that was acknowledged or read.
func (p *partition) endsAt(before view, end int64) {
	p.check(before, func() {
		if end < before.end {
			p.fail("the log ends at %d, but offset %d was acknowledged or read", end, before.end-1)
		}
	})
}

// outOfRange checks an OFFSET_OUT_OF_RANGE error, given a log start offset that was read after it.
func (p *partition) outOfRange(before view, offset, start int64) {
	p.check(before, func() {
		if start <= offset && offset <= before.end {
			p.fail("offset %d was out of range, although the log holds [%d, %d)", offset, start, before.end)
		}
	})
}

// mayLose permits the loss of the offsets [from, end), and their reuse.
func (p *partition) mayLose(from, end int64, why string) {
	p.w.note("%s may lose the offsets [%d, %d): %s", p, from, end, why)
	p.locked(func() {
		p.era, p.suspended = p.era+1, true
		maps.DeleteFunc(p.at, func(offset int64, r *record) bool {
			lost := from <= offset && offset < end
			if lost {
				r.offset = unplaced
			}
			return lost
		})
		if p.end <= end {
			p.end = min(p.end, from)
		}
		for _, r := range p.sent {
			if r.offset == unplaced {
				p.unordered[r.key] = true
			}
		}
	})
}

// resume notes that all replicas are in sync, and ends a permitted loss. Whatever the log holds now
// must stay.
func (p *partition) resume() {
	p.locked(func() {
		p.agreed = p.end
		clear(p.writers)
		if p.suspended {
			p.era, p.suspended = p.era+1, false
		}
	})
}
