package local

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

func TestReleasingCountsDroppedSegmentsUntilTheirReadersFinish(t *testing.T) {
	n := newNode(t, mem.New())
	l := n.open()
	size := int64(len(add(t, l, 0, 3)))
	must(t, l.Roll())
	reader := l.Snapshot()
	must(t, l.DropBefore(l.LogEnd()))
	held := n.disk.Releasing()
	reader.Release()
	if held != size || n.disk.Releasing() != 0 {
		t.Errorf("%d bytes with a reader, want %d; %d without", held, size, n.disk.Releasing())
	}
}

func TestPreallocationLeavesTheHeadroom(t *testing.T) {
	disk := mem.New()
	faulty := fsys.NewFaulty(disk)
	n := newNode(t, faulty)
	l := n.open()
	disk.SetCapacity(4 << 20)
	create(t, disk, "/hog", 3<<20)
	n.disk.KeepFree(1000)
	for want, headroom := range []int64{1 << 20, 0} {
		n.disk.SetHeadroom(headroom)
		add(t, l, 0, 1)
		if ops := faulty.Ops(fsys.OpPreallocate); len(ops) != want {
			t.Errorf("with a headroom of %d: %v", headroom, ops)
		}
	}
}

func TestFullDiskNamesItsContentsAndAcceptsMarkers(t *testing.T) {
	disk := mem.New()
	n := newNode(t, disk)
	l := n.open()
	disk.SetCapacity(200_000)
	create(t, disk, "/hog", 191_000)
	n.disk.KeepFree(10_000)
	n.disk.SetContents("an open transaction")
	err := put(l, build(t, plain(0), 0, 1))
	wantFull(t, "append", err)
	if !strings.Contains(err.Error(), "an open transaction") {
		t.Error(err)
	}
	marker, err := Marker{ProducerID: 1}.Batch(n.clock.now())
	must(t, err)
	batch.Stamp(marker, 0, 0)
	must(t, put(l, marker))

	create(t, disk, "/more", 5000)
	n.disk.CheckRoom()
	batch.Stamp(marker, 1, 0)
	wantFull(t, "a marker below half of the floor", put(l, marker))
}

func TestRollReleasesWhatTheFileSystemPreallocated(t *testing.T) {
	faulty := fsys.NewFaulty(mem.New())
	n := newNode(t, faulty)
	l := n.open()
	n.disk.SetHeadroom(1<<63 - 1) // the log reserves nothing itself
	add(t, l, 0, 1)
	size := l.Active().Size
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	if ops := faulty.Ops(fsys.OpTruncate); len(ops) == 0 || ops[len(ops)-1].Off != size {
		t.Errorf("the segment was not truncated to its %d bytes: %v", size, ops)
	}
}
