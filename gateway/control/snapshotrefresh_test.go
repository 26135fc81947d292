package control_test

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestRefreshWritesOnlyOutdatedSnapshots(t *testing.T) {
	n := begin(t, memory.New(), model.New(model.Options{}))
	var history control.SnapshotHistory
	wantWrites := func(when string, want int) {
		t.Helper()
		before := len(n.bucket.Calls(memory.OpPut, "snapshot"))
		for range 10 {
			if err := n.Refresh(t.Context(), &history); err != nil {
				t.Fatal(err)
			}
		}
		if got := len(n.bucket.Calls(memory.OpPut, "snapshot")) - before; got != want {
			t.Errorf("%s: wrote %d snapshots, want %d", when, got, want)
		}
	}
	wantWrites("at first", 3)
	wantWrites("while idle", 0)
	n.create(t, "orders")
	wantWrites("after a change", 3)
	n.snapshot(t)
	wantWrites("after another writer's snapshot", 1)
	puts := n.bucket.Calls(memory.OpPut, "snapshot")
	if err := n.bucket.Delete(t.Context(), puts[len(puts)-1].Key); err != nil {
		t.Fatal(err)
	}
	wantWrites("after the newest was deleted", 1)
}
