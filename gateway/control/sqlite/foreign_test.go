package sqlite_test

import (
	"strings"
	"testing"

	"github.com/ncruces/go-sqlite3"

	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// TestAnotherSQLite: another SQLite that opened a running node's file, for example for a backup,
// would remove its write-ahead log on exit.
func TestAnotherSQLite(t *testing.T) {
	path := t.TempDir() + "/control.db"
	s, err := sqlite.Open(fsys.OS{}, path, options(0))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.OpenSession(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	openForeign := func() (*sqlite3.Conn, error) {
		c, err := sqlite3.Open("file:" + path)
		if err != nil {
			t.Fatal(err)
		}
		return c, c.Exec("SELECT * FROM topics")
	}
	other, err := openForeign()
	if err == nil {
		t.Error("it was read")
	}
	if err := other.Close(); err != nil {
		t.Error(err)
	}
	if _, err := (fsys.OS{}).Stat(path + "-wal"); err != nil {
		t.Errorf("the log of the node that runs: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if other, err = openForeign(); err != nil {
		t.Fatal(err)
	}
	if _, err := sqlite.Open(fsys.OS{}, path, options(0)); tiers.KindOf(err) != tiers.Conflict || !strings.Contains(err.Error(), "another program") {
		t.Errorf("while another one has it open: %v", err)
	}
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = sqlite.Open(fsys.OS{}, path, options(0)); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}
