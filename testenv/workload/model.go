package workload

import (
	"fmt"
	"time"
)

// record is one offset of the model.
type record struct {
	value string
	ts    int64     // milliseconds since 1970
	at    time.Time // time of the append
	size  int64     // upper bound on its batch size
}

// partition is the expected state of one partition.
type partition struct {
	records        []record            // by offset: acknowledged, or seen by a reader
	unacknowledged map[string]record   // sent, with an unknown outcome
	offsetOf       map[string]int64    // every value that is or was in the log, with its offset
	trimmed        int64               // the highest log start that DeleteRecords returned
	start          int64               // the highest log start that was seen
	maxStart       int64               // the log start may be as high as this
	lost           map[string]struct{} // lost with a disk before they were uploaded

	// Retention does not wait for the bucket if a partition has nothing there and cannot upload.
	unrecorded int64 // it may have moved the log start this far in that way
	recorded   int64 // the highest log start that was seen beyond that, which a rebuild must keep
}

func newPartition() *partition {
	return &partition{unacknowledged: map[string]record{}, offsetOf: map[string]int64{}, lost: map[string]struct{}{}}
}

func (p *partition) end() int64 { return int64(len(p.records)) }

// place records that r was acknowledged or read at an offset.
func (p *partition) place(offset int64, r record) error {
	if offset < p.end() {
		if have := p.records[offset]; have.value != r.value {
			return fmt.Errorf("offset %d named %q and now names %q", offset, have.value, r.value)
		}
		return nil
	}
	if offset > p.end() {
		return fmt.Errorf("offset %d comes after %d: there is a hole", offset, p.end())
	}
	if at, twice := p.offsetOf[r.value]; twice {
		return fmt.Errorf("%q is at offset %d and at %d", r.value, at, offset)
	}
	if _, gone := p.lost[r.value]; gone {
		return fmt.Errorf("%q was gone with the disk and is back at offset %d", r.value, offset)
	}
	delete(p.unacknowledged, r.value)
	p.records, p.offsetOf[r.value] = append(p.records, r), offset
	return nil
}

// seen checks a consumed record.
func (p *partition) seen(offset int64, value string, ts int64) error {
	if offset < p.end() {
		want := p.records[offset]
		if want.value != value || want.ts != ts {
			return fmt.Errorf("offset %d holds %q at %d, want %q at %d", offset, value, ts, want.value, want.ts)
		}
		return nil
	}
	r, sent := p.unacknowledged[value]
	if !sent {
		return fmt.Errorf("offset %d holds %q, which was never produced to this partition", offset, value)
	}
	if r.ts != ts {
		return fmt.Errorf("offset %d has time %d, sent was %d", offset, ts, r.ts)
	}
	return p.place(offset, r)
}

// cut adjusts the model to a log that was rebuilt up to end after a disk loss.
func (p *partition) cut(end int64) {
	for p.end() > end {
		last := p.records[p.end()-1]
		p.records = p.records[:p.end()-1]
		delete(p.offsetOf, last.value)
		p.lost[last.value] = struct{}{}
	}
	for p.end() < end { // trimmed beyond what was copied
		p.records = append(p.records, record{})
	}
	p.dropUnacknowledged()
}

// dropUnacknowledged marks the records that were sent but are not in the log as lost.
func (p *partition) dropUnacknowledged() {
	for v := range p.unacknowledged {
		p.lost[v] = struct{}{}
	}
	clear(p.unacknowledged)
}

// limits are the retention settings. A negative value means no limit.
type limits struct {
	bytes int64
	age   time.Duration
}

// allow raises maxStart to what retention may have deleted by now.
func (p *partition) allow(l limits, now time.Time) {
	if l.bytes >= 0 {
		var rest int64
		start := p.end()
		for start > 0 && rest < l.bytes {
			start--
			rest += p.records[start].size
		}
		if rest >= l.bytes {
			p.maxStart = max(p.maxStart, start)
		}
	}
	if l.age >= 0 {
		p.maxStart = max(p.maxStart, p.expired(l.age, now))
	}
}

// expired returns the end of the prefix of records that are older than age. A record with a future
// timestamp counts by its append time, because its segment may.
func (p *partition) expired(age time.Duration, now time.Time) int64 {
	for i, r := range p.records {
		t := time.UnixMilli(r.ts)
		if r.at.Before(t) {
			t = r.at
		}
		if now.Sub(t) < age {
			return int64(i)
		}
	}
	return p.end()
}

// firstAt is the first offset in [start, end) with a timestamp of at least ts, -1
// if there is none.
func (p *partition) firstAt(start, ts int64) int64 {
	for o := start; o < p.end(); o++ {
		if p.records[o].ts >= ts {
			return o
		}
	}
	return -1
}
