package sqlite_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// The IDs fill several pages, or with STRANDLINE_SOAK=1 are those of a large Flink job after a week.
func TestManyTransactionalIDs(t *testing.T) {
	t.Parallel()
	const step = 7000
	total := 3 * step
	if os.Getenv("STRANDLINE_SOAK") == "1" {
		total = 1470 * step
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	store, err := sqlite.Open(fsys.OS{}, t.TempDir()+"/control.db", sqlite.Options{})
	must(err)
	defer func() { must(store.Close()) }()
	session, err := store.OpenSession(ctx, 1)
	must(err)
	for from := 0; from < total; from += step {
		rows := make([]txnstate.Row, step)
		for i := range rows { // one in 1,000 is old
			id := fmt.Sprintf("job-%08d", from+i)
			rows[i] = txnstate.Row{ID: id, State: txnstate.Empty, UpdatedMs: int64(i % 1000)}
		}
		must(store.LoadTransactions(ctx, rows))
	}
	began := time.Now()
	left, err := store.ExpireTransactions(ctx, session, time.UnixMilli(1))
	if want := total - total/1000; err != nil || left != int64(want) {
		t.Errorf("%d IDs are left, want %d: %v", left, want, err)
	}
	t.Logf("the expiry of %d IDs took %s", total, time.Since(began))
	seen, last := 0, ""
	wanted := func(id string) bool { return strings.HasSuffix(id, "00") }
	must(store.ScanTransactions(ctx, wanted, func(r txnstate.Row) error {
		if r.ID <= last || r.UpdatedMs == 0 {
			return fmt.Errorf("the scan returned %+v after %s", r, last)
		}
		seen, last = seen+1, r.ID
		return nil
	}))
	if want := total/100 - total/1000; seen != want {
		t.Errorf("the scan returned %d rows, want %d", seen, want)
	}
}
