package local

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// TestDiskThatHangsHidesNothing: status queries return while the disk hangs, and a write that fails
// meanwhile is recorded.
func TestDiskThatHangsHidesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		fault  fsys.Fault
		full   bool // before
		probed bool // after the write that fails meanwhile; it reports free space
	}{
		"free space":  {fault: fsys.Fault{Kinds: fsys.OpFree}, probed: true},
		"the reserve": {fault: fsys.Fault{Kinds: fsys.OpWrite, Name: reserveFile}},
		"the probe":   {fault: fsys.Fault{Kinds: fsys.OpAnySync, Name: probeFile}, full: true},
	} {
		t.Run(name, func(t *testing.T) {
			faulty := fsys.NewFaulty(mem.New())
			n := newNode(t, faulty)
			n.open()
			defer n.close()
			n.disk.freeSpace.least = 1 << 20
			if c.full {
				n.disk.noteNoSpace(syscall.ENOSPC)
			}
			hold, reached, checked := make(chan struct{}), make(chan fsys.Op, 1), make(chan struct{})
			c.fault.Hold, c.fault.Reached = hold, reached
			faulty.Add(c.fault)
			go func() {
				defer close(checked)
				n.disk.CheckRoom()
			}()
			<-reached
			if !n.disk.freeSpace.mu.TryLock() {
				close(hold)
				<-checked
				t.Fatal("the disk is queried under the lock that health needs")
			}
			n.disk.freeSpace.mu.Unlock()
			if full := n.disk.Room().Full != nil; full != c.full {
				t.Errorf("full: %v", full)
			}
			n.disk.noteNoSpace(syscall.ENOSPC)
			close(hold)
			<-checked
			if full := n.disk.Full() != nil; full == c.probed {
				t.Errorf("after a write was rejected during a space check: full %v", full)
			}
		})
	}
}

// TestNeighbourFreesSpace: expendable files are deleted before appends are rejected, whether a space
// check or a write detects the shortage.
func TestNeighbourFreesSpace(t *testing.T) {
	disk := mem.New()
	n, logged := watched(t, disk)
	l := n.open()
	defer n.close()
	cached, others := create(t, disk, "/cached", 100_000), create(t, disk, "/others", 0)
	free := func() int64 {
		free, _, err := disk.Free(root)
		must(t, err)
		return free
	}
	const floor = 10_000
	disk.SetCapacity(1<<40 - free() + 30*floor)
	n.disk.KeepFree(floor)
	n.disk.Neighbour(func() (freed bool) {
		st, err := cached.Stat()
		must(t, err)
		if freed = st.Size() > 0 && free() < 2*floor; freed {
			must(t, cached.Truncate(0))
		}
		return freed
	})
	want := add(t, l, 1, 1)
	must(t, others.Truncate(free()-floor/2))
	n.disk.CheckRoom()
	if r := n.disk.Room(); r.Full != nil || r.Free < 100_000 {
		t.Errorf("%+v", r)
	}
	want = append(want, add(t, l, 1, 1)...)

	must(t, cached.Truncate(50_000))
	st, err := others.Stat()
	must(t, err)
	must(t, others.Truncate(st.Size()+free()-10)) // between two space checks
	want = append(want, add(t, l, 1, 1)...)
	n.disk.CheckRoom()
	if !bytes.Equal(content(t, l), want) || logged.Len() > 0 || n.disk.Full() != nil {
		t.Errorf("full: %v, log output:\n%s", n.disk.Full(), logged)
	}

	st, err = others.Stat()
	must(t, err)
	must(t, others.Truncate(st.Size()+free()-10))
	if err := put(l, build(t, plain(1), l.LogEnd(), 1)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("there is nothing left to give: %v", err)
	}
	wantFull(t, "the next one", put(l, build(t, plain(1), l.LogEnd(), 1)))
	disk.SetCapacity(0)
}
