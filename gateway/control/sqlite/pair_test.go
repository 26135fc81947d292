package sqlite_test

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/ncruces/go-sqlite3"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// files are those of a control database.
var files = []string{"/control.db", "/control.db-wal", "/control.db-logged"}

// copyFile puts a file of one disk on another one.
func copyFile(t *testing.T, from, to fsys.FS, name, as string) {
	t.Helper()
	raw, err := fsys.ReadFile(from, name)
	if err == nil {
		err = fsys.WriteFileAtomic(to, as, raw, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestOpenedByAnotherSQLiteAfterACrash: another SQLite, such as that of a shell, puts the whole log into
// the file and removes it. Nothing is lost then.
func TestOpenedByAnotherSQLiteAfterACrash(t *testing.T) {
	dir, disk := t.TempDir(), killed(t)
	for _, name := range files {
		copyFile(t, disk, fsys.OS{}, name, dir+name)
	}
	other, err := sqlite3.Open("file:" + dir + "/control.db")
	if err == nil {
		err = other.Exec("SELECT * FROM topics")
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir + "/control.db-wal"); !os.IsNotExist(err) {
		t.Fatalf("it left the log: %v", err)
	}
	s, err := sqlite.Open(fsys.OS{}, dir+"/control.db", options(0))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if topics, err := s.Topics(t.Context()); err != nil || len(topics) != 10 {
		t.Errorf("%d topics, %v", len(topics), err)
	}
	if _, err := s.OpenSession(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	left := mem.New() // of the log that has begun since nothing may be missing
	copyFile(t, fsys.OS{}, left, dir+"/control.db", "/control.db")
	copyFile(t, fsys.OS{}, left, dir+"/control.db-logged", "/control.db-logged")
	if again, err := sqlite.Open(left, "/control.db", options(0)); tiers.KindOf(err) != tiers.StorageFailed {
		_ = again.Close() // the test fails anyway
		t.Errorf("without its log: %v", err)
	}
}

// TestEmptiedFile: SQLite removes the WAL of an empty file and starts over.
func TestEmptiedFile(t *testing.T) {
	disk := killed(t)
	if err := fsys.WriteFileAtomic(disk, "/control.db", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if s, err := sqlite.Open(disk, "/control.db", options(0)); tiers.KindOf(err) != tiers.StorageFailed {
		_ = s.Close() // the test fails anyway
		t.Fatalf("Open: %v", err)
	}
	if _, err := disk.Stat("/control.db-wal"); err != nil {
		t.Errorf("the log: %v", err)
	}
}

// TestLogOfAnotherControlPlane: a recreated control database, as after a rebuild, has the same number
// of transactions.
func TestLogOfAnotherControlPlane(t *testing.T) {
	old, disk := killed(t), killed(t)
	s, err := sqlite.Open(old, "/control.db", options(0))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	copyFile(t, old, disk, "/control.db", "/control.db")
	if s, err = sqlite.Open(disk, "/control.db", options(0)); tiers.KindOf(err) != tiers.StorageFailed || !strings.Contains(err.Error(), "does not match the database file") {
		_ = s.Close() // the test fails anyway
		t.Errorf("Open: %v", err)
	}
}

// TestCrashBesideAnOldLog: a new control database begins where an old one has left its log. A
// crash at once must not have the two taken for a pair.
func TestCrashBesideAnOldLog(t *testing.T) {
	disk := mem.New()
	s, err := sqlite.Open(disk, "/control.db", options(12))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range workload(t) {
		if err := f(s); err != nil {
			t.Fatal(err)
		}
	}
	left := disk.KillCopy()
	if err := errors.Join(s.Close(), left.Remove("/control.db"), left.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	var crashes []crash
	left.OnOp(func(op fsys.Op) {
		crashes = append(crashes, crash{op, -1, left.KillCopy(), "killed"}, crash{op, -1, left.SyncedCopy(), "the least"}, crash{op, -1, left.CrashCopy(uint64(op.Seq)), "torn"})
	})
	if s, err = sqlite.Open(left, "/control.db", options(0)); err != nil {
		t.Fatal(err)
	}
	left.OnOp(nil)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for _, c := range crashes {
		c.check(t, nil)
	}
}

// TestRejectedFileIsLeftAlone: repairing a corrupt file requires its unchanged WAL.
func TestRejectedFileIsLeftAlone(t *testing.T) {
	disk := mem.New()
	s, err := sqlite.Open(disk, "/control.db", options(0))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.OpenSession(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = sqlite.Open(disk, "/control.db", options(0)); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := s.CreateTopic(t.Context(), control.Session{Node: 1, Epoch: 1}, control.NewTopic{Name: "a", Partitions: 1}); err != nil {
		t.Fatal(err)
	}
	left := disk.KillCopy()
	raw, err := fsys.ReadFile(left, "/control.db")
	if err != nil {
		t.Fatal(err)
	}
	clear(raw[len(raw)/2:])
	if err := fsys.WriteFileAtomic(left, "/control.db", raw, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := sqlite.Open(left, "/control.db", options(0)); tiers.KindOf(err) != tiers.StorageFailed {
		t.Fatalf("Open: %v", err)
	}
	copyFile(t, disk.KillCopy(), left, "/control.db", "/control.db")
	again, err := sqlite.Open(left, "/control.db", options(0))
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if topics, err := again.Topics(t.Context()); err != nil || len(topics) != 1 {
		t.Errorf("%d topics, %v", len(topics), err)
	}
}

// TestCopyDuringACheckpoint: a backup of a node that runs has the file from the middle of a
// checkpoint, and the log from after it.
func TestCopyDuringACheckpoint(t *testing.T) {
	disk := mem.New()
	s, err := sqlite.Open(disk, "/control.db", options(60))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	ses, err := s.OpenSession(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	var left []*mem.FS
	disk.OnOp(func(op fsys.Op) {
		if op.Name == "/control.db" && op.Kind == fsys.OpWrite {
			left = append(left, disk.KillCopy())
		}
	})
	rejected := 0
	for i := range 100 {
		if _, err := s.CreateTopic(t.Context(), ses, control.NewTopic{Name: strconv.Itoa(i), Partitions: 10}); err != nil {
			t.Fatal(err)
		}
		if len(left) == 0 {
			continue
		}
		copies := left
		left = nil
		if _, err := s.ProducerIDs(t.Context(), ses, 1); err != nil { // restarts the WAL
			t.Fatal(err)
		}
		now := disk.KillCopy()
		for _, c := range copies {
			copyFile(t, now, c, "/control.db-wal", "/control.db-wal")
			got, err := sqlite.Open(c, "/control.db", options(0))
			if err != nil {
				if !strings.Contains(err.Error(), "does not match the database file") {
					t.Errorf("with %d topics: %v", i+1, err)
				}
				rejected++
				continue
			}
			topics, err := got.Topics(t.Context())
			if err = errors.Join(err, got.Close()); err != nil || len(topics) != i+1 {
				t.Errorf("%d topics of %d, %v", len(topics), i+1, err)
			}
		}
	}
	if rejected == 0 {
		t.Error("none was rejected")
	}
}
