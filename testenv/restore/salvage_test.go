package restore

// Object-first records that a backup has only in its WAL, and that the disk has evicted since.

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

var noUploads = memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true, Err: remote.ErrDenied}

// corruptInWAL changes a record in the WAL objects of a bucket, which keep their size.
func corruptInWAL(t *testing.T, b *memory.Bucket, r record) {
	t.Helper()
	for _, key := range b.Keys("wal/") {
		content, _ := b.Bytes(key)
		if i := bytes.Index(content, []byte(r.String())); i >= 0 {
			must(t, b.FlipBit(key, int64(i)))
			return
		}
	}
	t.Fatalf("the WAL lacks %v", r)
}

func TestPromotionInPlaceKeepsObjectFirstRecordsAfterEvictedOnes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ emptyLog, corrupt bool }{
		"intact":                    {false, false},
		"empty log":                 {true, false},
		"corrupt WAL":               {false, true},
		"empty log and corrupt WAL": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, forever)
			s.fill("t", objectFirst)
			s.write("t")
			target := s.backUp()
			s.evict("t")
			s.write("t")
			if c.emptyLog {
				s.evict("t")
			}
			if c.corrupt {
				corruptInWAL(t, target, record{"t", 2})
			}
			s.stopConsolidated("t")
			if report := s.promoteInPlace(target); !strings.Contains(report, "`strandline recover` keeps") {
				t.Error(report)
			}
			must(t, s.Admin().Reopen(t.Context(), "t", 0, true))
			if !c.corrupt && !s.serves(record{"t", 2}) || !c.emptyLog && !s.serves(record{"t", 4}) {
				t.Error("the only copy of a record is lost")
			}
			if end := s.owner("t").View().LogEnd; end != 6 {
				t.Errorf("the log continues at offset %d", end)
			}
		})
	}
}

func TestRebuildWithoutAViewOfTheDisksSalvagesWhatWasUploaded(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", objectFirst)
	s.write("t")
	s.snapshot()
	older := s.Bucket.Clone()
	s.upload("t")
	s.Shutdown()
	previous, err := sqlite.Open(s.FS, controlFile, sqlite.Options{Now: s.now})
	must(t, err)
	defer previous.Close()
	surviving, err := previous.Dump(t.Context())
	must(t, err)
	for name, o := range map[string]rebuild.Options{
		"the database's rows": {Survivor: &rebuild.Survivor{State: surviving}},
		"only its age":        {RolledBack: "it lacks the last upload"},
	} {
		store := model.New(model.Options{})
		o.InPlace, o.Node, o.Now, o.Log = true, 1, s.now, hclog.NewNullLogger()
		must(t, second(rebuild.Run(t.Context(), older.Clone(), store, o)))
		rebuilt, err := store.Dump(t.Context())
		must(t, err)
		salvaged := func(row tiers.RemoteSegment) bool { return row.Base == 2 && row.End == 4 }
		if !slices.ContainsFunc(rebuilt.Segments, salvaged) {
			t.Errorf("knowing %s, the rows are %v", name, rebuilt.Segments)
		}
	}
}

func TestKeptDatabaseKeepsALogThatBeginsWithinAWALObject(t *testing.T) {
	t.Parallel()
	c := config(forever)
	c.Diskless.FlushInterval = 200 * time.Millisecond // concurrent writes share an object
	node, err := testenv.OpenAt(t, c, mem.New(), memory.New(), time.Now)
	must(t, err)
	s := &site{Node: node, t: t, written: map[string]int{"t": 3}}
	s.CreateTopic("t", 1, settings{"diskless.enable": "true", "segment.bytes": "1024"})
	s.settle()
	s.Bucket.Add(noUploads)
	var writers sync.WaitGroup
	for range 3 { // a segment each
		writers.Go(func() {
			if _, err := s.Admin().ProduceTo(t.Context(), "t", 0, client.Record{Value: make([]byte, 600)}); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	target := s.backUp()
	s.Bucket.Clear()
	s.set("t", "local.retention.bytes=1")
	await.True(t, "the eviction", func() bool {
		_ = s.Admin().Copy(t.Context(), "t", 0, true) // an earlier attempt may still fail
		s.clean()
		return s.owner("t").View().LocalLogStart == 2
	})
	s.write("t")
	want := s.contents("t")
	s.stopConsolidated("t")
	if report := s.keep(target); !report.Whole() {
		t.Error(text(report))
	}
	s.wantContents("t", want)
}

func TestKeptDatabaseKeepsALogWhoseCopiesCannotBeVerified(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.CreateTopic("t", 1, objectFirst)
	s.settle()
	s.Bucket.Add(noUploads)
	for range 2 { // the salvage has both in one segment, so the node compares them at its start
		s.write("t")
		await.True(t, "consolidation", func() bool { v := s.owner("t").View(); return v.LocalLogEnd == v.LogEnd })
		must(t, s.Admin().Roll(t.Context(), "t", 0))
	}
	target := s.backUp()
	s.Bucket.Clear()
	s.upload("t")
	s.write("t")
	want := s.contents("t")
	s.stopConsolidated("t")
	must(t, second(gateway.Rebuild(t.Context(), config(forever), keeping(s.FS, target))))
	failed := target.Add(memory.Fault{Key: remote.TopicsPrefix, Err: remote.ErrDenied})
	s.open(forever, s.FS, target)
	if failed() == 0 {
		t.Fatal("the node has not verified the copies")
	}
	await.True(t, "the partition", func() bool {
		_ = s.Admin().Reopen(t.Context(), "t", 0, false) // the node may have retried by itself
		o, err := s.Broker().Owner("t", 0)
		return err == nil && o.View().LocalLogEnd == 6
	})
	s.wantContents("t", want)
}

func TestKeptDatabaseFindsACorruptWALObjectInADryRun(t *testing.T) {
	t.Parallel()
	for name, evicted := range map[string]bool{"released": true, "in use": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, forever)
			s.fill("t", objectFirst)
			s.write("t")
			target := s.backUp()
			corruptInWAL(t, target, record{"t", 2})
			if evicted {
				s.evict("t")
			}
			s.keepOnlyDatabase()
			deps := keeping(s.FS, target)
			deps.DryRun = true
			report, err := gateway.Rebuild(t.Context(), config(forever), deps)
			must(t, err)
			if !slices.Equal(report.Partitions[0].Gaps, []rebuild.Gap{{Start: 2, End: 4}}) {
				t.Error(text(report))
			}
		})
	}
}
