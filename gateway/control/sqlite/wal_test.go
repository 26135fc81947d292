package sqlite_test

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// killed is the disk of a control database with ten topics whose process was killed. All of
// it is in the write-ahead log.
func killed(t *testing.T) *mem.FS {
	t.Helper()
	fs := mem.New()
	s, err := sqlite.Open(fs, "/control.db", options(0))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	ses, err := s.OpenSession(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.SplitSeq("abcdefghij", "") {
		if _, err := s.CreateTopic(t.Context(), ses, control.NewTopic{Name: name, Partitions: 1}); err != nil {
			t.Fatal(err)
		}
	}
	return fs.KillCopy()
}

// TestLostWriteAheadLog: SQLite would silently continue without the transactions that it cannot
// read.
func TestLostWriteAheadLog(t *testing.T) {
	const log = "/control.db-wal"
	flip := func(at func(raw []byte) int) func(fs *mem.FS) error {
		return func(fs *mem.FS) error {
			raw, err := fsys.ReadFile(fs, log)
			if err != nil {
				return err
			}
			raw[at(raw)] ^= 1
			return fsys.WriteFileAtomic(fs, log, raw, 0o600)
		}
	}
	for name, c := range map[string]struct {
		harm     func(fs *mem.FS) error
		wantText string // empty: it opens
	}{
		"whole":                       {func(*mem.FS) error { return nil }, ""},
		"missing":                     {func(fs *mem.FS) error { return fs.Remove(log) }, "missing"},
		"emptied":                     {func(fs *mem.FS) error { return fsys.WriteFileAtomic(fs, log, nil, 0o600) }, "empty"},
		"damaged in its middle":       {flip(func(raw []byte) int { return len(raw) / 2 }), "corrupt at byte"},
		"damaged header":              {flip(func([]byte) int { return 10 }), "corrupt at byte 0"},
		"damaged salts in the header": {flip(func([]byte) int { return 18 }), "corrupt at byte 0"},
		"damaged sum of the header":   {flip(func([]byte) int { return 31 }), "corrupt at byte 0"},
		"last transaction is torn":    {flip(func(raw []byte) int { return len(raw) - 1 }), ""},
	} {
		t.Run(name, func(t *testing.T) {
			fs := killed(t)
			if err := c.harm(fs); err != nil {
				t.Fatal(err)
			}
			s, err := sqlite.Open(fs, "/control.db", options(0))
			if c.wantText == "" {
				if err != nil {
					t.Fatal(err)
				}
				if topics, err := s.Topics(t.Context()); err != nil || len(topics) < 9 {
					t.Errorf("%d topics, %v", len(topics), err)
				}
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				return
			}
			if tiers.KindOf(err) != tiers.StorageFailed || !strings.Contains(err.Error(), c.wantText) ||
				!strings.Contains(err.Error(), "strandline recover") {
				t.Fatalf("Open: %v", err)
			}
			o := options(0)
			o.AcceptLoss = true
			var first int64
			for range 3 { // accepting the loss once is enough, after a close or a kill
				if s, err = sqlite.Open(fs, "/control.db", o); err != nil {
					t.Fatal(err)
				}
				ses, err := s.OpenSession(t.Context(), 1)
				if err != nil {
					t.Fatal(err)
				}
				id, err := s.ProducerIDs(t.Context(), ses, 1)
				if err != nil || id <= first || id < control.ProducerGap {
					t.Errorf("producer id %d after %d, %v: it may be in use", id, first, err)
				}
				first, fs = id, fs.KillCopy()
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				o.AcceptLoss = false
			}
		})
	}
}

// TestClosedNeedsNoLog: a clean stop leaves one file that may be copied.
func TestClosedNeedsNoLog(t *testing.T) {
	fs := killed(t)
	s, err := sqlite.Open(fs, "/control.db", options(0))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"/control.db-wal", "/control.db-logged"} {
		if _, err := fs.Stat(name); !os.IsNotExist(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestFileAndLogOfDifferentTimes: SQLite lays one over the other, whatever is in them.
func TestFileAndLogOfDifferentTimes(t *testing.T) {
	disk := mem.New()
	s, err := sqlite.Open(disk, "/control.db", options(20)) // a checkpoint every few transactions
	if err != nil {
		t.Fatal(err)
	}
	ses, err := s.OpenSession(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	var copies []*mem.FS
	for i := range 60 {
		if _, err := s.CreateTopic(t.Context(), ses, control.NewTopic{Name: "t" + strconv.Itoa(i), Partitions: 1}); err != nil {
			t.Fatal(err)
		}
		copies = append(copies, disk.KillCopy())
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	rejected, whole := 0, 0
	for i := range copies {
		for _, j := range []int{0, i / 2, max(0, i-1), min(i+1, len(copies)-1), len(copies) - 1} {
			c := copies[i].KillCopy()
			for _, name := range []string{"/control.db-wal", "/control.db-logged"} {
				raw, err := fsys.ReadFile(copies[j], name)
				if err == nil {
					err = fsys.WriteFileAtomic(c, name, raw, 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			o := options(0)
			s, err := sqlite.Open(c, "/control.db", o)
			if err != nil {
				rejected++
				if i == j || !strings.Contains(err.Error(), "does not match the database file") {
					t.Fatalf("file %d with log %d: %v", i, j, err)
				}
				o.AcceptLoss = true
				if s, err = sqlite.Open(c, "/control.db", o); err != nil {
					t.Fatalf("file %d with log %d, accepted: %v", i, j, err)
				}
			}
			topics, err := s.Topics(t.Context())
			if err != nil || !o.AcceptLoss && len(topics) != j+1 {
				t.Fatalf("file %d with log %d has %d topics, %v", i, j, len(topics), err)
			}
			if !o.AcceptLoss {
				whole++
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if rejected < 50 || whole < 50 {
		t.Errorf("%d were rejected, %d had all that the log knows", rejected, whole)
	}
}
