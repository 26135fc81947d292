package policies

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
)

var update = flag.Bool("update", false, "regenerate the golden file")

// evaluation returns the result for a partition with that many segments, of which the first expires.
func evaluation(topic string, segments int) partition.Judgement {
	p := &plugins.Pass{Topic: topic, Partition: 3, LeaderEpoch: 2, Now: 1_700_000_000_000, HighWatermark: 100, LastStable: 100, Protected: plugins.Unprotected, RetentionMs: -1, RetentionBytes: -1}
	for i := range segments {
		p.Segments = append(p.Segments, plugins.Segment{Base: tiers.Offset(10 * i), End: tiers.Offset(10 * (i + 1)), Size: 1 << 20, MaxTimestamp: 1_699_000_000_000 + int64(i), FirstTimestamp: -1, Flags: plugins.OnDisk | plugins.Sealed, Records: 10})
	}
	ds := make([]plugins.Decision, segments)
	for i := range ds {
		ds[i] = plugins.Decision{Action: plugins.Expire, Reason: 1}
	}
	return partition.Judgement{
		Policy: partition.Policy{Module: "sha256:" + strings.Repeat("ab", 32), Settings: `{"days":3}`}, Pass: p, Decisions: ds,
		At: time.UnixMilli(1_700_000_000_500).UTC(), Expired: 1, Cuts: []plugins.Cut{
			{Base: 10, Action: plugins.Expire, Rule: plugins.Radius},
		},
	}
}

// TestJournalFormat: files of version 1 must stay readable.
func TestJournalFormat(t *testing.T) {
	want := entryOf(evaluation("orders", 2))
	file := filepath.Join("testdata", "journal-v1.json.gz")
	if *update {
		raw, err := want.encode()
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, raw, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got := readJournal(bytes.NewReader(raw), "", 5); len(got) != 1 || !reflect.DeepEqual(got[0], want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// TestJournalOutlivesCrashes: what was written is there after a kill, a torn end hides
// only itself, and another start goes on in a file of its own.
func TestJournalOutlivesCrashes(t *testing.T) {
	r := newRig(t)
	files := r.o.FS
	for _, topic := range []string{"a", "b", "a"} {
		r.Note(evaluation(topic, 2))
	}
	if err := r.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	names, err := r.journal.names()
	if err != nil || len(names) != 1 {
		t.Fatal(names, err)
	}
	f, err := files.OpenFile(r.o.Journal+"/"+names[0], fsys.ReadWrite, 0)
	if err != nil {
		t.Fatal(err)
	}
	size, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Truncate(size.Size() - 3); err != nil {
		t.Fatal(err)
	}
	again := New(r.o)
	again.Note(evaluation("c", 2))
	if err := again.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		topic string
		limit int
		want  string
	}{{"", 10, "c b a"}, {"", 2, "c b"}, {"a", 10, "a"}, {"x", 10, ""}} {
		got, err := again.Journal(c.topic, c.limit)
		var topics []string
		for _, e := range got {
			topics = append(topics, e.Topic)
		}
		if err != nil || strings.Join(topics, " ") != c.want {
			t.Errorf("%d of %q: %v, %v, want %s", c.limit, c.topic, topics, err, c.want)
		}
	}
}

// TestJournalIsBounded: old files go.
func TestJournalIsBounded(t *testing.T) {
	clock := time.UnixMilli(1_700_000_000_000)
	j := &journal{fs: mem.New(), dir: "/journal", now: func() time.Time { clock = clock.Add(-time.Second); return clock }}
	for i := range 3 * journalFiles {
		e := entryOf(evaluation("orders", 1))
		e.Expired = i
		if err := j.write(e); err != nil {
			t.Fatal(err)
		}
		j.size = journalFile // as if it were full
	}
	j.end()
	c := New(Options{FS: j.fs, Journal: j.dir, Log: hclog.NewNullLogger()})
	got, err := c.Journal("", 100)
	if cerr := c.Close(t.Context()); cerr != nil {
		t.Error(cerr)
	}
	if err != nil || len(got) != journalFiles || got[0].Expired != 3*journalFiles-1 {
		t.Errorf("%d entries, %v", len(got), err)
	}
}

// TestJournalDoesNotBlockCallers: a partition goes on although the journal's disk hangs. What
// is left out is counted.
func TestJournalDoesNotBlockCallers(t *testing.T) {
	disk, hold := fsys.NewFaulty(mem.New()), make(chan struct{})
	disk.Add(fsys.Fault{Kinds: fsys.OpWrite, Hold: hold})
	release := sync.OnceFunc(func() { close(hold) })
	defer time.AfterFunc(10*time.Second, release).Stop() // a blocked caller fails the test instead of hanging it
	c := New(Options{FS: disk, Journal: "/journal", Log: hclog.NewNullLogger()})
	const more = 10
	for range journalWaits + more {
		c.Note(evaluation("orders", 1))
	}
	if left := testutil.ToFloat64(c.metrics.dropped); left < more-1 {
		t.Errorf("%v entries are left out, want %d, or one that is being written less", left, more)
	}
	release()
	if err := c.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestReplay: the same module makes the same decisions for the same input, and a different module
// is detected.
func TestReplay(t *testing.T) {
	r := newRig(t)
	j := evaluation("orders", 3)
	j.Pass.Now = 5000 // the module keeps everything in its self-test, whose clock stands at another time
	j.Policy = partition.Policy{Module: r.push(t, "moody", "1").Digest, Settings: `{"do":"e"}`}
	a, err := r.Retain(t.Context(), j.Policy, j.Pass)
	if err != nil {
		t.Fatal(err)
	}
	j.Decisions = a.Decisions
	e := entryOf(j)
	for settings, want := range map[string]bool{`{"do":"e"}`: true, `{"do":"d"}`: false} {
		e.Settings = []byte(settings)
		if same, err := r.Replay(t.Context(), e); same != want || err != nil {
			t.Errorf("%s: %v, %v", settings, same, err)
		}
	}
}

// TestFailuresAreInTheJournal with their class, input and consequence, and can be replayed. There
// is no entry if the policy was not invoked or the node was busy.
func TestFailuresAreInTheJournal(t *testing.T) {
	r := newRig(t)
	p := partition.Policy{Module: r.push(t, "moody", "1").Digest, Settings: `{"do":"t"}`}
	for range maxFailures + 2 {
		if _, err := r.Retain(t.Context(), p, pass()); err == nil {
			t.Fatal("the call succeeded")
		}
	}
	got, err := r.Journal("", 100)
	if err != nil || len(got) != maxFailures {
		t.Fatalf("%d entries, %v", len(got), err)
	}
	for i, e := range got {
		quarantined := strings.Contains(e.Error, string(plugins.Quarantine))
		if e.Class != plugins.Trap || !strings.Contains(e.Error, "unreachable") || quarantined != (i == 0) || len(e.Pass.Segments) != 2 {
			t.Errorf("%+v", e)
		}
	}
	if same, err := r.Replay(t.Context(), got[0]); !same || err != nil {
		t.Errorf("replayed: %v, %v", same, err)
	}
	if _, err := r.Shadow(t.Context(), partition.Policy{Module: p.Module, Settings: `{"do": "t"}`}, pass()); err == nil {
		t.Fatal("the call succeeded")
	}
	if last, err := r.Journal("", 1); err != nil || len(last) != 1 || !last[0].Shadow || got[0].Shadow {
		t.Errorf("%+v, %v: failures of a shadow are marked, others are not", last, err)
	}
	got[0].Settings = []byte(`{"do":"k"}`)
	if same, err := r.Replay(t.Context(), got[0]); same || err != nil {
		t.Errorf("replayed with other settings: %v, %v", same, err)
	}
}

// TestDroppedEntriesAreCounted: because it cannot be written, because the journal does not keep
// up, or because the node stops.
func TestDroppedEntriesAreCounted(t *testing.T) {
	files := mem.New()
	f, err := files.OpenFile("/journal", fsys.WriteOnly|fsys.Create, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	c := New(Options{FS: files, Journal: "/journal/of/policies", Log: hclog.NewNullLogger()})
	c.Note(evaluation("a", 1)) // the directory does not exist and cannot be created
	if err := c.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.Note(evaluation("b", 1))
	c.life, c.journal.waiting = t.Context(), make(chan Entry, 1)
	c.Note(evaluation("c", 1))
	c.Note(evaluation("d", 1))
	if got := testutil.ToFloat64(c.metrics.dropped); got != 3 {
		t.Errorf("%v were counted, want 3", got)
	}
}

func TestEntryThatIsTooLongDoesNotHideLaterOnes(t *testing.T) {
	c := New(Options{FS: mem.New(), Journal: "/journal", Log: hclog.NewNullLogger()})
	long := entryOf(evaluation("long", 1))
	long.Error = strings.Repeat("x", longestEntry)
	c.note(long)
	c.Note(evaluation("later", 1))
	entries, err := c.Journal("", 10)
	if dropped := testutil.ToFloat64(c.metrics.dropped); err != nil || len(entries) != 1 || dropped != 1 {
		t.Errorf("%d entries were read and %v dropped: %v", len(entries), dropped, err)
	}
	if err := c.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// FuzzJournal: nothing in a file breaks its reader.
func FuzzJournal(f *testing.F) {
	raw, err := entryOf(evaluation("orders", 2)).encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	f.Add(append(raw, raw[:len(raw)/2]...))
	f.Fuzz(func(t *testing.T, raw []byte) {
		for _, e := range readJournal(bytes.NewReader(raw), "", 3) {
			if e.Version != journalVersion {
				t.Errorf("%+v", e)
			}
		}
	})
}
