package policies

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
)

// The journal says what policies have done: a line for each answer of which something
// was done, or held back that was not before, and for each failure
// (docs/format/policy-journal.md). Whoever writes it is not waited for: it tells what
// happened, and nothing depends on it. What is left out is counted.

const (
	journalVersion = 1
	journalFile    = 4 << 20 // bytes, after which another file begins
	journalFiles   = 8       // that are kept
	journalWaits   = 256     // entries that wait to be written; more are left out
	journalSuffix  = ".json.gz"
	longestEntry   = 64 << 20 // bytes of JSON
)

// Entry is a line of the journal.
type Entry struct {
	Version   int                `json:"version"`
	At        time.Time          `json:"at"`
	Topic     string             `json:"topic"`
	Partition int32              `json:"partition"`
	Module    string             `json:"module"` // its digest
	Settings  json.RawMessage    `json:"settings"`
	Expired   int                `json:"expired"` // segments
	Freed     int                `json:"freed"`   // segments that left the disk and are in the bucket
	Cuts      []plugins.Cut      `json:"cuts"`    // what was proposed and not done
	Pass      plugins.Pass       `json:"pass"`    // what the policy was asked
	Decisions []plugins.Decision `json:"decisions"`
	Shadow    bool               `json:"shadow,omitempty"` // it was asked and decides nothing
	Class     plugins.Class      `json:"class,omitempty"`  // of a failure: there is no answer then
	Error     string             `json:"error,omitempty"`

	// Compaction is set for a compaction pass. Pass and Decisions are then empty.
	Compaction *partition.CompactionCounts `json:"compaction,omitempty"`
}

func entryOf(j partition.Judgement) Entry {
	return Entry{
		Version: journalVersion, At: j.At.UTC(), Topic: j.Pass.Topic, Partition: j.Pass.Partition, Module: j.Policy.Module, Settings: json.RawMessage(j.Policy.Settings),
		Expired: j.Expired, Freed: j.Freed, Cuts: append([]plugins.Cut{}, j.Cuts...), Pass: *j.Pass, Decisions: j.Decisions,
	}
}

// journal belongs to one goroutine, but for its channels.
type journal struct {
	fs      fsys.FS
	dir     string
	now     func() time.Time
	waiting chan Entry
	flushes chan chan struct{} // each is closed once what waited for it is written
	file    fsys.File          // nil: the next entry begins one
	size    int64
}

// Note implements partition.Policies. It never waits.
func (c *Catalog) Note(j partition.Judgement) { c.note(entryOf(j)) }

func (c *Catalog) note(e Entry) {
	if c.life.Err() != nil {
		c.leftOut(e, errClosed)
		return
	}
	select {
	case c.journal.waiting <- e:
	default:
		c.leftOut(e, errors.New("it does not keep up"))
	}
}

// noteFailure notes that a policy gave no answer, and what its partition was told.
func (c *Catalog) noteFailure(p partition.Policy, pass *plugins.Pass, shadow bool, class plugins.Class, told error) {
	e := entryOf(partition.Judgement{Policy: p, Pass: pass, Decisions: []plugins.Decision{}, Judged: partition.Judged{At: c.o.Now()}})
	e.Shadow, e.Class, e.Error = shadow, class, told.Error()
	c.note(e)
}

func (c *Catalog) leftOut(e Entry, err error) {
	c.metrics.leftOut.Inc()
	c.o.Log.Warn("a decision of a policy is not in the journal", "folder", c.journal.dir, "partition", fmt.Sprintf("%s-%d", e.Topic, e.Partition), "err", err)
}

// keepJournal writes until the catalog is closed, and then what still waits.
func (c *Catalog) keepJournal() {
	j := &c.journal
	write := func(e Entry) {
		if err := j.write(e); err != nil {
			c.leftOut(e, err)
			j.end()
		}
	}
	drain := func() {
		for len(j.waiting) > 0 {
			write(<-j.waiting)
		}
	}
	for {
		select {
		case x := <-j.waiting:
			write(x)
		case done := <-j.flushes:
			drain()
			close(done)
		case <-c.life.Done():
			drain()
			j.end()
			return
		}
	}
}

// write appends an entry, as a gzip member of its own: what a crash leaves of the last
// one hides no other.
func (j *journal) write(e Entry) error {
	raw, err := e.encode()
	if err != nil {
		return err
	}
	if j.file == nil || j.size+int64(len(raw)) > journalFile {
		if err := j.begin(); err != nil {
			return err
		}
	}
	n, err := j.file.Write(raw)
	j.size += int64(n)
	return err
}

func (e Entry) encode() ([]byte, error) {
	var out bytes.Buffer
	zip := gzip.NewWriter(&out)
	err := errors.Join(json.NewEncoder(zip).Encode(e), zip.Close())
	return out.Bytes(), err
}

// begin starts a file, and removes the oldest if there are too many.
func (j *journal) begin() error {
	j.end()
	if err := j.fs.MkdirAll(j.dir, 0o755); err != nil {
		return err
	}
	names, err := j.names()
	if err != nil {
		return err
	}
	for len(names) >= journalFiles {
		if err := j.fs.Remove(j.dir + "/" + names[0]); err != nil {
			return err
		}
		names = names[1:]
	}
	name := fmt.Sprintf("%020d%s", j.now().UnixNano(), journalSuffix)
	if len(names) > 0 && name <= names[len(names)-1] { // a clock that was set back
		last := strings.TrimSuffix(names[len(names)-1], journalSuffix)
		name = last + "0" + journalSuffix
	}
	j.file, err = j.fs.OpenFile(j.dir+"/"+name, fsys.WriteOnly|fsys.Create|fsys.Exclusive, 0o644)
	j.size = 0
	return err
}

func (j *journal) end() {
	if j.file != nil {
		_ = j.file.Close() // nothing depends on it
		j.file = nil
	}
}

// names lists the files, the oldest first.
func (j *journal) names() ([]string, error) {
	entries, err := j.fs.ReadDir(j.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var out []string
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), journalSuffix) {
			out = append(out, e.Name())
		}
	}
	return out, err
}

// Journal returns the newest entries of a topic, or of all, the newest first: at most
// so many.
func (c *Catalog) Journal(topic string, most int) ([]Entry, error) {
	written := make(chan struct{})
	select {
	case c.journal.flushes <- written:
		<-written
	case <-c.life.Done():
	}
	names, err := c.journal.names()
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, "read journal", c.journal.dir, "%w", err)
	}
	var out []Entry
	for _, name := range slices.Backward(names) {
		if len(out) >= most {
			break
		}
		f, err := c.journal.fs.OpenFile(c.journal.dir+"/"+name, fsys.ReadOnly, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue // its turn to go has come
		}
		if err != nil {
			return nil, tiers.E(tiers.StorageFailed, "read journal", name, "%w", err)
		}
		found := readJournal(f, topic, most-len(out))
		_ = f.Close() // it was only read
		slices.Reverse(found)
		out = append(out, found...)
	}
	return out, nil
}

// readJournal returns the last entries of a file, up to the first that is not whole or
// of another version.
func readJournal(r io.Reader, topic string, most int) []Entry {
	var out []Entry
	in := bufio.NewReader(r)
	zip, err := gzip.NewReader(in)
	for err == nil {
		zip.Multistream(false)
		var e Entry
		if err = json.NewDecoder(io.LimitReader(zip, longestEntry)).Decode(&e); err != nil || e.Version != journalVersion {
			break
		}
		if _, err = io.Copy(io.Discard, io.LimitReader(zip, longestEntry)); err != nil { // to its checksum
			break
		}
		if topic == "" || e.Topic == topic {
			if out = append(out, e); len(out) > most {
				out = out[1:]
			}
		}
		err = zip.Reset(in)
	}
	return out
}

// Replay asks the policy of an entry again, with the same facts, and reports whether it
// decides as it did, or fails in the same way.
func (c *Catalog) Replay(ctx context.Context, e Entry) (same bool, err error) {
	if e.Compaction != nil {
		return false, errors.New("not replayable: the journal stores no records")
	}
	a, err := c.ask(ctx, partition.Policy{Module: e.Module, Settings: string(e.Settings)}, &e.Pass, false)
	if err != nil && e.Class != "" && plugins.ClassOf(err) == e.Class {
		return true, nil
	}
	return err == nil && e.Error == "" && slices.Equal(a.Decisions, e.Decisions), err
}
