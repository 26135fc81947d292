package script

import (
	"fmt"
	"sync"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// ledger records the expected value at each offset of each history. Every response is checked
// against it on arrival, so scripts need no assertions about stale data. It is safe for concurrent
// use.
type ledger struct {
	mu      sync.Mutex
	logs    map[history]*written
	current map[tiers.TopicPartition]history // last known history of each partition
	last    int
	found   []string // violations
}

// history identifies a partition between two purges.
type history struct {
	id  tiers.PartitionID
	gen tiers.HistoryGen
}

// written is the expected content of a history.
type written struct {
	records []string        // by offset; "" is one that was lost
	sent    map[string]bool // values sent but not acknowledged
	start   tiers.Offset    // records below may be gone
	gone    tiers.Offset    // records below must no longer be returned
}

func newLedger() *ledger { return &ledger{logs: map[history]*written{}} }

// wrong records a violation, which fails the scene.
func (l *ledger) wrong(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.found = append(l.found, fmt.Sprintf(format, args...))
}

func (l *ledger) faults() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.found
}

// setTopics updates the current history of every partition.
func (l *ledger) setTopics(topics []control.Topic) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current = map[tiers.TopicPartition]history{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			l.current[tiers.TopicPartition{Topic: t.Name, Partition: p.Index}] = history{tiers.PartitionID{Topic: t.ID, Index: p.Index}, p.Gen}
		}
	}
}

func (l *ledger) historyOf(tp tiers.TopicPartition) history {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current[tp]
}

func (l *ledger) log(h history) *written {
	if l.logs[h] == nil {
		l.logs[h] = &written{sent: map[string]bool{}}
	}
	return l.logs[h]
}

// next returns a unique record value.
func (l *ledger) next(h history) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	return fmt.Sprintf("record %d, of history %d", l.last, h.gen)
}

// sending notes a value that is about to be sent to a history.
func (l *ledger) sending(h history, value string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.log(h).sent[value] = true
}

// acknowledged records the offset that a value was assigned.
func (l *ledger) acknowledged(h history, at tiers.Offset, value string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if is := l.log(h).at(at); is != "" && is != value { // equal: it was sent again
		l.found = append(l.found, fmt.Sprintf("offset %d was given twice: to %s and to %s", at, is, value))
		return
	}
	l.log(h).put(at, value)
}

// at returns the value at an offset, or "" if it is unknown.
func (w *written) at(o tiers.Offset) string {
	if o < tiers.Offset(len(w.records)) {
		return w.records[o]
	}
	return ""
}

func (w *written) put(at tiers.Offset, value string) {
	for tiers.Offset(len(w.records)) <= at {
		w.records = append(w.records, "")
	}
	w.records[at] = value
	delete(w.sent, value)
}

// read checks a fetched record against the value at its offset.
func (l *ledger) read(h history, at tiers.Offset, value string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	log := l.log(h)
	switch is := log.at(at); {
	case at < log.gone:
		l.found = append(l.found, fmt.Sprintf("STALE: everything below %d was deleted, and a reader got %s at %d", log.gone, value, at))
	case is == value:
	case is == "" && log.sent[value]: // appended, but the acknowledgement was lost
		log.put(at, value)
	default:
		l.found = append(l.found, fmt.Sprintf("STALE: offset %d of history %d names %q, and a reader got %s", at, h.gen, is, value))
	}
}

// mayStartAt allows a log to begin at an offset.
func (l *ledger) mayStartAt(h history, at tiers.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	log := l.log(h)
	log.start = max(log.start, at)
}

// deleted records that offsets below the given one must no longer be returned.
func (l *ledger) deleted(h history, below tiers.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	log := l.log(h)
	log.gone = max(log.gone, below)
}

// lose expects the loss of the records from an offset on. Their offsets may be reused.
func (l *ledger) lose(h history, from tiers.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	log := l.log(h)
	log.records = log.records[:min(from, tiers.Offset(len(log.records)))]
}

// bounds returns the highest permitted log start offset and the expected log end offset.
func (l *ledger) bounds(h history) (start, end tiers.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	log := l.log(h)
	return log.start, tiers.Offset(len(log.records))
}
