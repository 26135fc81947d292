package gateway

import (
	"context"
	"testing"

	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// forgetfulStore loses the rows that it is given.
type forgetfulStore struct{ *sqlite.Store }

func (forgetfulStore) LoadTransactions(context.Context, []txnstate.Row) error { return nil }

func TestImportReplacesAndVerifiesTransactionalIDs(t *testing.T) {
	t.Parallel()
	store, err := sqlite.Open(fsys.OS{}, t.TempDir()+"/"+ControlFile, sqlite.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	row := func(id string) []txnstate.Row { return []txnstate.Row{{ID: id, State: txnstate.Empty}} }
	for _, rows := range [][]txnstate.Row{row("failed import"), row("next import"), nil} {
		if err := replaceTransactions(t.Context(), store, rows); err != nil {
			t.Fatal(err)
		}
	}
	if replaceTransactions(t.Context(), forgetfulStore{store}, row("lost")) == nil {
		t.Error("the import succeeded without its row")
	}
}
