package gateway

import (
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestOlderControlPlaneIsRejected: a control database that was restored from a disk snapshot, or is
// incomplete, would reuse offsets and delete segments that it does not know. After an in-place
// rebuild, it has every record that was uploaded or is on disk.
func TestOlderControlPlaneIsRejected(t *testing.T) {
	copyAll := func(t *testing.T, n *Node) {
		t.Helper()
		a := adminClient(t, n)
		if err := errors.Join(a.Roll(t.Context(), "orders", 0), a.Copy(t.Context(), "orders", 0, true)); err != nil {
			t.Fatal(err)
		}
	}
	older := func(_, old *mem.FS) (*mem.FS, error) { return old, nil }
	without := func(names ...string) func(disk, _ *mem.FS) (*mem.FS, error) {
		return func(disk, _ *mem.FS) (*mem.FS, error) {
			for _, name := range names {
				if err := disk.Remove("/data/" + name); err != nil {
					return nil, err
				}
			}
			return disk, nil
		}
	}
	for name, c := range map[string]struct {
		// What comes after the old copy of the disk: 40 records that are copied, a snapshot
		// in the bucket, another topic, 20 records that are on disk only.
		copies, snapshot, topic, more bool

		harm     func(disk, old *mem.FS) (*mem.FS, error) // returns what the next start finds
		wantText string
		want     int // records that are there then
	}{
		"a snapshot of the disk, and segments since":                 {copies: true, harm: older, wantText: "a segment of", want: 60},
		"a snapshot of the disk, and a snapshot in the bucket since": {copies: true, snapshot: true, harm: older, wantText: "snapshots", want: 60},
		"a snapshot of the disk, and a topic since":                  {topic: true, harm: older, wantText: "revision", want: 20},
		"no write-ahead log":                                         {copies: true, more: true, harm: without("control.db-wal"), wantText: "missing", want: 80},
		"no control database":                                        {copies: true, more: true, harm: without("control.db", "control.db-wal"), wantText: "is missing", want: 80},
		"the control database of before": {copies: true, more: true, harm: func(disk, old *mem.FS) (*mem.FS, error) {
			for _, name := range []string{"/data/control.db", "/data/control.db-wal"} {
				raw, err := fsys.ReadFile(old, name)
				if err == nil {
					err = fsys.WriteFileAtomic(disk, name, raw, 0o600)
				}
				if err != nil {
					return nil, err
				}
			}
			return disk, nil
		}, wantText: "a segment of", want: 80},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t)
			cfg.DataDir = "/data"
			disk, b := mem.New(), memory.New()
			n := startNode(t, cfg, Deps{FS: disk, Bucket: b})
			produce(t, n, 0, 20)
			copyAll(t, n)
			old := disk.KillCopy()
			if c.copies {
				produce(t, n, 20, 60)
				copyAll(t, n)
			}
			if c.snapshot {
				if err := n.Broker().Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if c.topic {
				produceTo(t, n, "other", 0, 1)
			}
			if c.more {
				produce(t, n, 60, 80)
			}
			var left *mem.FS
			then := b.CloneAnd(func() { left = disk.KillCopy() })
			left, err := c.harm(left, old)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := Start(t.Context(), cfg, Deps{FS: left, Bucket: then}); err == nil ||
				!strings.Contains(err.Error(), c.wantText) || !strings.Contains(err.Error(), "strandline recover") {
				t.Fatalf("start: %v", err)
			}
			if _, err := Rebuild(t.Context(), cfg, RebuildDeps{FS: left, Bucket: then, InPlace: true}); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				m := startNode(t, cfg, Deps{FS: left, Bucket: then})
				consume(t, m, c.want)
				produce(t, m, c.want, c.want+10)
				c.want += 10
				consume(t, m, c.want)
				stopNode(t, m)
			}
		})
	}
}

// TestRebuildInPlaceOfTheLastUserOnly: the records of a directory that another one has
// replaced are a history that went on elsewhere.
func TestRebuildInPlaceOfTheLastUserOnly(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 10)
	stopNode(t, n)
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: mem.New(), Bucket: b}); err != nil {
		t.Fatal(err)
	}
	_, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b, InPlace: true})
	wantKind(t, "rebuild", err, tiers.Conflict, "another data directory")
	if _, err := disk.Stat("/data/control.db"); err != nil {
		t.Error(err)
	}
}

// TestBackupOfAnEarlierStart: a data directory from before a restart knows the one that
// went on. What it has is a part of that, and may be the only copy.
func TestBackupOfAnEarlierStart(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20) // in the bucket is nothing of it
	produceTo(t, n, "deleted", 0, 5)
	stopNode(t, n)
	backup := disk.KillCopy()
	for range 2 {
		n = startNode(t, c, Deps{FS: disk, Bucket: b})
		if topic, ok := n.Broker().Catalog().Topic("deleted"); ok {
			if err := n.Broker().DeleteTopic(t.Context(), topic.ID); err != nil {
				t.Fatal(err)
			}
		}
		stopNode(t, n)
	}
	_, err := Start(t.Context(), c, Deps{FS: backup, Bucket: b})
	wantKind(t, "start", err, tiers.Conflict, "outdated copy", "strandline recover")
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: backup, Bucket: b, InPlace: true}); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, c, Deps{FS: backup, Bucket: b})
	consume(t, n, 20)
	if _, ok := n.Broker().Catalog().Topic("deleted"); ok {
		t.Error("a topic that was deleted is back")
	}
	produce(t, n, 20, 30)
	stopNode(t, n)
	// The other one is out of date now: its offsets have gone to other records.
	_, err = Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b, InPlace: true})
	wantKind(t, "rebuild of the other one", err, tiers.Conflict, "another data directory")
}

// TestRebuildInPlaceWithoutAClaim: the operator has deleted it, as the error for a corrupt claim
// advises.
func TestRebuildInPlaceWithoutAClaim(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	stopNode(t, n)
	if err := b.Delete(t.Context(), "cluster/claim"); err != nil {
		t.Fatal(err)
	}
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b, InPlace: true}); err != nil {
		t.Fatal(err)
	}
	consume(t, startNode(t, c, Deps{FS: disk, Bucket: b}), 20)
}

// TestRebuildInPlaceAroundAGap: the segments that the bucket lost are still on disk, so the remote
// segments before the gap are as valid as those after it.
func TestRebuildInPlaceAroundAGap(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	for _, at := range [][2]int{{0, 20}, {20, 40}, {40, 100}} {
		produce(t, n, at[0], at[1])
		copyOrders(t, n)
	}
	dir := broker.PartitionDir(c.DataDir, mustOwner(t, n).Identity().ID) + "/h1"
	stopNode(t, n)
	for _, key := range b.Keys("topics/") {
		if s, err := remote.ParseKey(key); err == nil && s.Base == 20 {
			if err := b.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
		}
	}
	files, err := disk.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files { // the first segment was freed
		if strings.HasPrefix(f.Name(), "00000000000000000000.") {
			err = errors.Join(err, disk.Remove(dir+"/"+f.Name()))
		}
	}
	if err := errors.Join(err, disk.Remove("/data/control.db")); err != nil {
		t.Fatal(err)
	}
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b, InPlace: true}); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, c, Deps{FS: disk, Bucket: b})
	consume(t, n, 100)
	copyOrders(t, n)
	if v := mustOwner(t, n).View(); v.RemoteEnd != 100 {
		t.Errorf("%+v", v)
	}
}

// TestTakeOverGivesUpForGood: what the other directory wrote never comes back in the
// place of what was written after it.
func TestTakeOverGivesUpForGood(t *testing.T) {
	for name, in := range map[string]bool{"in place": true, "into an empty directory": false} {
		t.Run(name, func(t *testing.T) {
			c := testConfig(t)
			c.DataDir = "/data"
			disk, b := mem.New(), memory.New()
			n := startNode(t, c, Deps{FS: disk, Bucket: b})
			produce(t, n, 0, 20)
			stopNode(t, n)
			backup := disk.KillCopy()
			copyAll := func(n *Node) {
				a := adminClient(t, n)
				if err := errors.Join(a.Roll(t.Context(), "orders", 0), a.Copy(t.Context(), "orders", 0, true)); err != nil {
					t.Fatal(err)
				}
			}
			n = startNode(t, c, Deps{FS: disk, Bucket: b})
			produce(t, n, 90, 150) // more than what comes instead
			copyAll(n)
			stopNode(t, n)
			n = startNode(t, c, Deps{FS: backup, Bucket: b, TakeOver: true})
			produce(t, n, 20, 50)
			copyAll(n)
			consume(t, n, 50)
			stopNode(t, n)
			if !in {
				backup = mem.New()
			}
			if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: backup, Bucket: b, InPlace: in}); err != nil {
				t.Fatal(err)
			}
			n = startNode(t, c, Deps{FS: backup, Bucket: b})
			consume(t, n, 50)
			if end := mustOwner(t, n).View().LogEnd; end != 50 {
				t.Errorf("the log ends at %d", end)
			}
		})
	}
}

func mustOwner(t *testing.T, n *Node) *partition.Owner {
	t.Helper()
	o, err := n.Broker().Owner("orders", 0)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// TestCrashOfARebuildInPlace: after a crash at any point, the next start either serves everything
// or requires another rebuild, which succeeds.
func TestCrashOfARebuildInPlace(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	var killed *mem.FS
	b = b.CloneAnd(func() { killed = disk.KillCopy() })
	if err := killed.Remove("/data/control.db-wal"); err != nil {
		t.Fatal(err)
	}
	var (
		mu     sync.Mutex
		worlds []world
	)
	killed.OnOp(func(op fsys.Op) {
		mu.Lock()
		defer mu.Unlock()
		worlds = append(worlds, world{op, killed.SyncedCopy(), b.Clone()}, world{op, killed.CrashCopy(uint64(len(worlds))), b.Clone()})
	})
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: killed, Bucket: b, InPlace: true}); err != nil {
		t.Fatal(err)
	}
	killed.OnOp(nil)
	again := 0
	for i, w := range worlds {
		if i%3 != 0 && i < len(worlds)-40 { // the exchange of the files is at the end
			continue
		}
		m, err := Start(t.Context(), c, Deps{FS: w.disk, Bucket: w.bucket})
		if err != nil {
			if !strings.Contains(err.Error(), "strandline recover") {
				t.Fatalf("crash after %v: %v", w.after, err)
			}
			again++
			if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: w.disk, Bucket: w.bucket, InPlace: true}); err != nil {
				t.Fatalf("crash after %v: %v", w.after, err)
			}
			m = startNode(t, c, Deps{FS: w.disk, Bucket: w.bucket})
		}
		consume(t, m, 20)
		stopNode(t, m)
	}
	t.Logf("%d crashes, rebuilt again after %d", len(worlds), again)
}

// TestRebuildInPlaceWhoseLastWriteFails: SQLite does not report a failed checkpoint on close, and
// the WAL is not moved with the file.
func TestRebuildInPlaceWhoseLastWriteFails(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	stopNode(t, n)
	done := 0
	for skip := 0; done < 2; skip++ {
		left, then := killed(disk, b)
		faulty := fsys.NewFaulty(left)
		hits := faulty.Add(fsys.Fault{Kinds: fsys.OpWrite, Name: "control.db.rebuilt", Skip: skip, Sticky: true, Err: syscall.ENOSPC})
		if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: faulty, Bucket: then, InPlace: true}); err != nil {
			continue
		}
		n, err := Start(t.Context(), c, Deps{FS: left, Bucket: then})
		if err != nil {
			t.Fatalf("without the writes from %d on (%d failed) the rebuild went well, and then: %v", skip, hits(), err)
		}
		consume(t, n, 20)
		stopNode(t, n)
		if hits() == 0 {
			done++
		}
	}
}
