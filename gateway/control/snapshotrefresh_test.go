package control_test

import (
	"context"
	"iter"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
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

// scanCounter counts the scans that read segments.
type scanCounter struct {
	control.Forwarder
	scans int
	after func() // runs once, when the next such scan has its rows
}

type scannedRows = iter.Seq2[tiers.RemoteSegment, error]

func (s *scanCounter) ScanState(ctx context.Context, visit func(control.State, scannedRows) error) error {
	return s.Forwarder.ScanState(ctx, func(st control.State, rows scannedRows) error {
		return visit(st, func(yield func(tiers.RemoteSegment, error) bool) {
			s.scans++
			rows(yield)
			if s.after != nil {
				s.after()
				s.after = nil
			}
		})
	})
}

func TestIdleRefreshReadsNoSegmentsAndMissesNoChange(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	db, err := sqlite.Open(mem.New(), "/control.db", sqlite.Options{Now: clock})
	must(err)
	defer db.Close()
	store := &scanCounter{Store: db}
	n := begin(t, memory.New(), store)
	p, id := tiers.PartitionID{Topic: n.create(t, "orders").ID}, byte(0)
	var history control.SnapshotHistory
	refresh := func(times int) {
		for range times {
			must(n.Refresh(t.Context(), &history))
		}
	}
	upload := func() {
		id++
		must(db.CopyStarted(t.Context(), partition.Fence{Partition: p, Gen: 1, NodeEpoch: n.session.Epoch},
			tiers.RemoteSegment{ID: tiers.SegmentID{id}, Partition: p, Gen: 1, End: 1, Epochs: tiers.Lineage{{}}}))
	}
	for name, change := range map[string]func(){
		"an upload": upload,
		"a commit": func() {
			must(db.CommitOffsets(t.Context(), n.session, []control.OffsetCommit{{Group: "g", Partition: p, Gen: 1}}))
		},
		"an upload during the comparison": func() {
			upload()
			refresh(3)
			store.after = upload
			refresh(1)
		},
	} {
		refresh(4)
		store.scans = 0
		refresh(3)
		if store.scans > 0 {
			t.Errorf("before %s, an idle node read all segments %d times", name, store.scans)
		}
		change()
		refresh(1)
		n.same(t)
	}
}
