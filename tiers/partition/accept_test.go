package partition

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestAcceptedLossLeavesNoHole: after an accepted loss, the log continues after the lost offsets.
// Readers pass the gap whichever tier has the earlier records, and later records are uploaded and
// evicted.
func TestAcceptedLossLeavesNoHole(t *testing.T) {
	for name, onDisk := range map[string]tiers.Offset{"all is in the bucket only": 4, "a part is on disk": 2, "all is in both": 0} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			d := w.drive()
			for range 2 {
				d.fill(2)
				d.roll()
			}
			d.runAll()
			d.dropLocal(onDisk)
			d.end()
			w.id.Epoch++
			w.rows.epoch = w.id.Epoch
			deps := w.deps(nil)
			deps.Acknowledged, deps.AcceptLoss = 7, true
			s, err := openState(t.Context(), w.id, w.config, deps)
			if err != nil {
				t.Fatal(err)
			}
			d = &driven{Owner: newOwner(s, deps), t: t, s: s}
			d.runUntilIdle()
			d.fill(2)
			for _, in := range []string{"disk", "bucket"} {
				if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 6 || got[7] == "" || got[8] == "" {
					t.Fatalf("what is behind the gap is on %s: %v", in, got)
				}
				d.roll()
				d.runAll()
				if v := d.View(); v.RemoteEnd != 9 {
					t.Fatalf("copied up to %d", v.RemoteEnd)
				}
				d.dropLocal(9)
			}
			d.end()
		})
	}
}

// TestAcceptedLossPersists: an open that fails after the loss was accepted leaves the
// recovery point where it was, so that the next one, of whichever process, gives none of the
// lost offsets again.
func TestAcceptedLossPersists(t *testing.T) {
	for name, c := range map[string]struct {
		bucket memory.Fault
		disk   fsys.Fault
	}{
		"the bucket is unavailable": {bucket: memory.Fault{Ops: memory.OpAny, Sticky: true, Err: remote.ErrUnavailable}},
		"no segment can be made":    {disk: fsys.Fault{Kinds: fsys.OpCreate, Name: "4.log", Sticky: true, Err: syscall.ENOSPC}},
		"the gap cannot be written": {disk: fsys.Fault{Kinds: fsys.OpWrite, Name: "4.log", Sticky: true, Err: syscall.EIO}},
	} {
		for _, killed := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				w := newWorld(t)
				d := w.drive()
				for range 2 {
					d.fill(2)
					d.roll()
				}
				d.runAll()
				d.fill(3)
				d.end()
				faulty := fsys.NewFaulty(w.fs)
				w.restart(func() {
					w.files = faulty
					for _, base := range []string{"2", "4"} {
						if err := w.fs.Remove("/data/orders-0/h1/0000000000000000000" + base + ".log"); err != nil {
							t.Fatal(err)
						}
					}
				})
				deps := w.deps(nil)
				deps.AcceptLoss = true
				if c.bucket.Err != nil {
					w.bucket.Add(c.bucket)
				} else {
					faulty.Add(c.disk)
				}
				if _, err := openState(t.Context(), w.id, w.config, deps); err == nil {
					t.Fatal("it opened")
				}
				w.bucket.Clear()
				faulty.Clear()
				if killed {
					w.crash(w.fs.KillCopy())
				} else if err := w.disk.Checkpoint(); err != nil {
					t.Fatal(err)
				}
				deps = w.deps(nil)
				s, err := openState(t.Context(), w.id, w.config, deps)
				if err == nil {
					t.Fatalf("the log goes on at %d, offsets up to 7 were given", s.local.LogEnd())
				}
				if !strings.Contains(err.Error(), "acknowledged records are lost") {
					t.Fatal(err)
				}
				deps.AcceptLoss = true
				if s, err = openState(t.Context(), w.id, w.config, deps); err != nil || s.local.LogEnd() != 7 {
					t.Fatal("accepted again:", err)
				}
				if err := errors.Join(s.local.Close(), w.disk.Close()); err != nil {
					t.Fatal(err)
				}
			})
		}
	}
}
