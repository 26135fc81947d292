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

// The journal records applied decisions, newly blocked decisions and failures
// (docs/internals/format/policy-journal.md). It is informational, so callers never wait for the writer.
// Dropped entries are counted.

const (
	journalVersion = 1
	journalFile    = 4 << 20 // bytes per file
	journalFiles   = 8       // files to keep
	journalWaits   = 256     // queue length; further entries are dropped
	journalSuffix  = ".json.gz"
	longestEntry   = 64 << 20 // bytes of JSON
)

// Entry is one record of the journal.
type Entry struct {
	Version   int                `json:"version"`
	At        time.Time          `json:"at"`
	Topic     string             `json:"topic"`
	Partition int32              `json:"partition"`
	Module    string             `json:"module"` // the module's digest
	Settings  json.RawMessage    `json:"settings"`
	Expired   int                `json:"expired"` // segments expired
	Freed     int                `json:"freed"`   // uploaded segments evicted from local disk
	Cuts      []plugins.Cut      `json:"cuts"`    // blocked decisions
	Pass      plugins.Pass       `json:"pass"`    // the policy's input
	Decisions []plugins.Decision `json:"decisions"`
	Shadow    bool               `json:"shadow,omitempty"` // the policy ran as a shadow policy
	Class     plugins.Class      `json:"class,omitempty"`  // set for a failure, which has no decisions
	Error     string             `json:"error,omitempty"`

	// Compaction is set for a compaction pass. Pass and Decisions are then empty.
	Compaction *partition.CompactionCounts `json:"compaction,omitempty"`
	DataSet    string                      `json:"dataset,omitempty"` // NAME@VERSION
	Rules      string                      `json:"rules,omitempty"`   // Module is empty if the policy has only rules
}

func entryOf(j partition.Judgement) Entry {
	return Entry{
		Version: journalVersion, At: j.At.UTC(), Topic: j.Pass.Topic, Partition: j.Pass.Partition, Module: j.Policy.Module, Settings: json.RawMessage(j.Policy.Settings),
		Expired: j.Expired, Freed: j.Freed, Cuts: append([]plugins.Cut{}, j.Cuts...), Pass: *j.Pass, Decisions: j.Decisions,
		DataSet: j.Policy.DataSet,
	}
}

// journal is owned by the writer goroutine, except for its channels.
type journal struct {
	fs      fsys.FS
	dir     string
	now     func() time.Time
	waiting chan Entry
	flushes chan chan struct{} // each is closed after the queued entries are written
	file    fsys.File          // if nil, the next entry starts a new file
	size    int64
}

// Note implements partition.Policies. It never waits.
func (c *Catalog) Note(j partition.Judgement) { c.note(entryOf(j)) }

func (c *Catalog) note(e Entry) {
	if c.life.Err() != nil {
		c.dropped(e, errClosed)
		return
	}
	select {
	case c.journal.waiting <- e:
	default:
		c.dropped(e, errors.New("the write queue of the policy journal (the log of policy decisions) is full"))
	}
}

// noteFailure journals a failed invocation. pass is nil for compaction.
func (c *Catalog) noteFailure(in invocation, pass *plugins.Pass, class plugins.Class, reported error) {
	e := Entry{
		Version: journalVersion, At: c.o.Now().UTC(), Topic: in.Topic, Partition: in.Partition, Module: in.Module, Settings: json.RawMessage(in.Settings),
		DataSet: in.DataSet, Rules: in.Rules,
		Cuts: []plugins.Cut{}, Decisions: []plugins.Decision{}, Shadow: in.role == partition.RoleShadow, Class: class, Error: reported.Error(),
	}
	if pass != nil {
		e.Pass = *pass
	} else {
		e.Compaction = &partition.CompactionCounts{}
	}
	c.note(e)
}

func (c *Catalog) dropped(e Entry, err error) {
	c.metrics.dropped.Inc()
	c.o.Log.Warn("failed to record a policy decision in the policy journal; the entry was dropped", "dir", c.journal.dir, "partition", tiers.TopicPartition{Topic: e.Topic, Partition: e.Partition}.String(), "err", err)
}

// journalLoop writes entries until the catalog is closed, and then drains the queue.
func (c *Catalog) journalLoop() {
	j := &c.journal
	write := func(e Entry) {
		if err := j.write(e); err != nil {
			c.dropped(e, err)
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

// write appends an entry as a separate gzip member, so a torn write loses only that entry.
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

// encode rejects an entry that is too long for readJournal, which would also lose the entries after it.
func (e Entry) encode() ([]byte, error) {
	text, err := json.Marshal(e)
	if err != nil {
		return nil, err
	}
	if len(text) >= longestEntry {
		return nil, fmt.Errorf("the entry has %d bytes, and the limit is %d", len(text)+1, longestEntry)
	}
	var out bytes.Buffer
	zip := gzip.NewWriter(&out)
	_, err = zip.Write(append(text, '\n'))
	err = errors.Join(err, zip.Close())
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
	if len(names) > 0 && name <= names[len(names)-1] { // the clock was set back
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

// Journal returns the newest entries of a topic, newest first, up to the given limit. An empty
// topic selects all topics. In a cluster it includes the entries that other nodes have uploaded.
func (c *Catalog) Journal(topic string, limit int) ([]Entry, error) {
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
		if len(out) >= limit {
			break
		}
		f, err := c.journal.fs.OpenFile(c.journal.dir+"/"+name, fsys.ReadOnly, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue // rotated away
		}
		if err != nil {
			return nil, tiers.E(tiers.StorageFailed, "read journal", name, "%w", err)
		}
		found := readJournal(f, topic, limit-len(out))
		_ = f.Close() // it was only read
		slices.Reverse(found)
		out = append(out, found...)
	}
	if c.o.Cluster != nil {
		return c.addPublished(out, names, topic, limit)
	}
	return out, nil
}

// readJournal returns the last entries of a file. It stops at a torn entry or an unknown version.
func readJournal(r io.Reader, topic string, limit int) []Entry {
	var out []Entry
	in := bufio.NewReader(r)
	zip, err := gzip.NewReader(in)
	for err == nil {
		zip.Multistream(false)
		var e Entry
		if err = json.NewDecoder(io.LimitReader(zip, longestEntry)).Decode(&e); err != nil || e.Version != journalVersion {
			break
		}
		if _, err = io.Copy(io.Discard, io.LimitReader(zip, longestEntry)); err != nil { // verifies the checksum
			break
		}
		if topic == "" || e.Topic == topic {
			if out = append(out, e); len(out) > limit {
				out = out[1:]
			}
		}
		err = zip.Reset(in)
	}
	return out
}

// Replay runs the policy of an entry with the recorded input, and reports whether it returns the
// same decisions or the same failure class.
func (c *Catalog) Replay(ctx context.Context, e Entry) (same bool, err error) {
	if e.Compaction != nil {
		return false, errors.New("compaction policy decisions cannot be replayed: the policy journal does not store their input, because that would retain deleted records")
	}
	p := partition.Policy{Module: e.Module, Settings: string(e.Settings), DataSet: e.DataSet}
	a, err := c.invoke(ctx, p, &e.Pass, false)
	if err != nil && e.Class != "" && plugins.ClassOf(err) == e.Class {
		return true, nil
	}
	return err == nil && e.Error == "" && slices.Equal(a.Decisions, e.Decisions), err
}
