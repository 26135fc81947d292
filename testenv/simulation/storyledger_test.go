package simulation

// The ledger is what the users of a story may expect. It knows only what they did and what they were answered, and
// imports nothing from the product. Each exception cites the page of the manual that grants it.

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// breach is a broken rule. Shrinking keeps only the stories that break the same one.
type breach struct{ rule, detail string }

func (b breach) Error() string { return b.rule + ": " + b.detail }

func breachf(rule, format string, args ...any) error {
	return breach{rule, fmt.Sprintf(format, args...)}
}

// fact is an acknowledged record. A restored history shares it with its source.
type fact struct {
	offset, timestamp int64
	key, id           string // only this record's value contains the ID
	txn               *storyTxn

	erasing, erased bool // a request names its key; that request is complete
	redactable      bool // rules have applied to its topic (docs/guide/rules.md)
	droppable       bool // a module that drops its key has applied to its topic (docs/guide/policies.md)
	forfeited       bool // it was removed with --accept-loss while it was not stable (docs/operate/backup.md)
}

// personal is the part of each value that rules redact.
const personal = "ana@example.org"

// droppedKey is the key whose records modules drop.
const droppedKey = "key-4"

func (f *fact) value() string {
	return fmt.Sprintf(`{"email":%q,"owner":%q,"id":%q}`, personal, f.key, f.id)
}

func (f *fact) committed() bool { return f.txn == nil || f.txn.committed }

func (f *fact) pending() bool { return f.txn != nil && !f.txn.ended }

// storyTxn is a transaction. If it has an input, it commits the offset of appGroup there.
type storyTxn struct {
	ended, committed bool
	input            *history
	offset           int64
}

// The groups of a story.
const (
	readerGroup = "reader"
	appGroup    = "app" // commits in transactions
)

func (t *storyTxn) end(commit bool) {
	t.ended, t.committed = true, commit
	if commit && t.input != nil { // even if the input is in the trash by now
		t.input.offsets[appGroup] = t.offset
	}
}

// history is a partition from its creation or purge on.
type history struct {
	facts     []*fact
	compacted bool
	dropping  bool             // a module may drop new records with droppedKey
	start     int64            // the log start offset
	floor     int64            // the trash has the records from here to start
	offsets   map[string]int64 // by group
	passed    map[string]int64 // where each group was when the log start first passed it
	gap       string           // the offsets that a forced purge has given up, as a restore must name them
}

func newHistory(compacted bool) *history {
	return &history{compacted: compacted, offsets: map[string]int64{}, passed: map[string]int64{}}
}

// stable returns the offset up to which a read_committed consumer can read.
func (h *history) stable() (end int64) {
	for _, f := range h.facts {
		if f.pending() {
			break
		}
		end = f.offset + 1
	}
	return max(end, h.start)
}

// trim moves the records below an offset to the trash.
func (h *history) trim(to int64) {
	h.start = max(h.start, to)
	for group, at := range h.offsets {
		if _, earlier := h.passed[group]; !earlier && at < to {
			h.passed[group] = at
		}
	}
}

// allowDrops notes that a module may apply to the history.
func (h *history) allowDrops() {
	h.dropping = true
	for _, f := range h.facts {
		f.droppable = f.key == droppedKey
	}
}

// forfeit gives up the undo of the unstable records below an offset.
func (h *history) forfeit(below int64) {
	for _, f := range h.facts {
		f.forfeited = f.forfeited || h.stable() <= f.offset && f.offset < below
	}
}

func (h *history) hasForfeits() bool {
	return slices.ContainsFunc(h.facts, func(f *fact) bool { return f.forfeited })
}

// rebuilt moves a group from below the log start to it, if the rebuild's report says so (docs/operate/failures.md).
func (h *history) rebuilt(report string) {
	for group, at := range h.offsets {
		if strings.Contains(report, fmt.Sprintf("%s: committed offset of %s-0 raised from %d ", group, storyTopic, at)) {
			h.offsets[group] = max(at, h.start)
		}
	}
}

func (h *history) emptyTrash() {
	h.floor = h.start
	clear(h.passed)
}

// restored returns what an undo must yield, and the groups that it must name because they skipped records. Only the
// undo of a trim or an expiry rewinds groups (docs/operate/backup.md).
func (h *history) restored(rewind bool) (_ *history, skipped []string) {
	r := newHistory(h.compacted)
	r.start, r.floor = h.floor, h.floor
	r.facts = slices.Clone(h.facts)
	for group, at := range h.offsets {
		switch earlier, passed := h.passed[group]; {
		case passed && rewind:
			at = earlier
		case passed && earlier < at:
			skipped = append(skipped, group)
		}
		r.offsets[group] = max(at, r.start)
	}
	return r, skipped
}

// sighting is what a read_committed consumer gets from a partition.
type sighting struct {
	start   int64
	records map[int64]string // KEY=VALUE@TIMESTAMP by offset
	offsets map[string]int64 // by group

	unstable bool // a transaction holds back further records
}

func (f *fact) text() string { return fmt.Sprintf("%s=%s@%d", f.key, f.value(), f.timestamp) }

// admits reports whether a consumer may get this text at the record's offset.
func (f *fact) admits(text string) bool {
	whole := f.text()
	return text == whole || f.redactable && text == strings.Replace(whole, personal, "REDACTED", 1)
}

// excuses reports whether a named cause may have removed the record with index i.
func (h *history) excuses(i int) bool {
	f := h.facts[i]
	supersedes := func(later *fact) bool { return later.key == f.key && later.committed() }
	superseded := h.compacted && slices.ContainsFunc(h.facts[i+1:], supersedes) // docs/guide/topics.md
	return superseded || f.erasing || f.droppable || f.forfeited
}

// judge returns the first rule that a sighting breaks.
func (h *history) judge(got sighting) error {
	if got.start != h.start {
		return breachf("wrong log start", "got %d, want %d", got.start, h.start)
	}
	unknown := maps.Clone(got.records)
	for i, f := range h.facts {
		text, present := got.records[f.offset]
		delete(unknown, f.offset)
		due := f.committed() && h.start <= f.offset && f.offset < h.stable()
		switch {
		case present && !f.admits(text):
			return breachf("changed record", "offset %d has %s, want %s", f.offset, text, f.text())
		case present && !f.committed():
			return breachf("uncommitted record", "offset %d", f.offset)
		case present && f.erased:
			return breachf("erased record", "offset %d", f.offset)
		case !present && due && !h.excuses(i):
			return breachf("lost record", "offset %d, key %s", f.offset, f.key)
		}
	}
	if len(unknown) > 0 {
		return breachf("unknown record", "%v", unknown)
	}
	if !maps.Equal(got.offsets, h.offsets) {
		return breachf("wrong group offset", "got %v, want %v", got.offsets, h.offsets)
	}
	return nil
}

// promise is a removal that can be undone, whatever happens until the trash is emptied.
type promise struct {
	entry, cause string // as the trash lists them
	of           *history
}

func (p promise) rewinds() bool { return p.cause == "trim" || p.cause == "retention" }

// ledger is the state of a story.
type ledger struct {
	live     *history  // of the story's topic; nil while it is deleted
	results  *history  // of the topic to which each transaction writes
	facts    []*fact   // of all histories of the story's topic
	promises []promise // oldest first
	open     *storyTxn // may be nil
}

// erase returns the records that a request for a key covers, which include the trash (docs/guide/erasing.md).
func (l *ledger) erase(key string) (covered []*fact) {
	for _, f := range l.facts {
		if f.key == key {
			f.erasing = true
			covered = append(covered, f)
		}
	}
	return covered
}

// eraseCounts is what an erase request removes from the log and from the trash.
type eraseCounts struct{ records, others, trashed, otherTrashed int64 }

// erasePreview is the dry run of a request whose topic nobody has changed since.
type erasePreview struct {
	eraseCounts
	shrinks bool // the log cleaner may remove records first (docs/guide/topics.md)
}

// shrinks reports whether the log can lose records without a request.
func (h *history) shrinks() bool { return h.compacted || h.dropping }

// judge checks the result of the request.
func (p erasePreview) judge(result eraseCounts) error {
	want := p.eraseCounts
	if p.shrinks {
		want.records = min(want.records, result.records)
	}
	if result != want {
		return breachf("wrong preview", "the dry run of an erasure counted %+v, and the request %+v", p.eraseCounts, result)
	}
	return nil
}

// judgeGlimpse checks a record that a consumer has received at any time, once all transactions have ended.
func (l *ledger) judgeGlimpse(offset int64, text string) error {
	if !slices.ContainsFunc(l.facts, func(f *fact) bool { return f.offset == offset && f.admits(text) && f.committed() }) {
		return breachf("transient record", "offset %d had %s", offset, text)
	}
	return nil
}

// judgeObject checks the bytes of an object in the bucket.
func (l *ledger) judgeObject(key, content string) error {
	for _, f := range l.facts {
		if f.erased && strings.Contains(content, f.id) {
			return breachf("erased bytes", "%s has offset %d, key %s", key, f.offset, f.key)
		}
	}
	return nil
}

// judgeRetirement checks what outlasts a disk that the operator may discard. kept reports whether another disk or the
// bucket has some text. Every record that a consumer or an undo may still need must be there.
func (l *ledger) judgeRetirement(kept func(text string) bool) error {
	histories := []*history{l.results}
	if l.live != nil {
		histories = append(histories, l.live)
	}
	for _, p := range l.promises {
		histories = append(histories, p.of)
	}
	for _, h := range histories {
		for i, f := range h.facts {
			needed := f.offset >= h.floor && (f.committed() || f.pending()) && !h.excuses(i)
			if needed && !kept(f.id) {
				return breachf("last copy retired", "offset %d, key %s", f.offset, f.key)
			}
		}
	}
	return nil
}

// judgeExpiry checks the end offsets of a replica's segments, two retention checks after the leader has deleted its
// own below an offset. Only a legal hold keeps a segment that is wholly below both that and the log start.
func (h *history) judgeExpiry(deleted int64, ends map[string]int64, held bool) error {
	for name, end := range ends {
		if end <= min(deleted, h.start) && !held {
			return breachf("expired segment", "%s ends at %d, and the log starts at %d", name, end, h.start)
		}
	}
	return nil
}
