package local

import (
	"bytes"
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// TestDataDirectoryIsGone: nothing is acknowledged that a restart would not find, and a directory
// that replaces the locked one is not modified. A failed check does not take the disk offline.
func TestDataDirectoryIsGone(t *testing.T) {
	disk := mem.New()
	faulty := fsys.NewFaulty(disk)
	n, logged := watched(t, faulty)
	l := n.open()
	want := add(t, l, 1, 2)
	for _, passing := range []error{syscall.EIO, syscall.EACCES, syscall.ESTALE} {
		faulty.Add(fsys.Fault{Kinds: fsys.OpStat, Name: lockFile, Err: passing})
		n.disk.CheckRoom()
		must(t, n.disk.Failed())
	}
	want = append(want, add(t, l, 1, 2)...)

	must(t, disk.Rename(root, "/away"))
	for _, place := range []string{"nothing", "an empty directory", "another data directory"} {
		switch place {
		case "an empty directory":
			must(t, disk.MkdirAll(root, dirPerm))
		case "another data directory":
			create(t, disk, root+"/"+lockFile, 0)
		}
		n.disk.CheckRoom()
		if err := n.disk.Mend(); !errors.Is(err, ErrGone) {
			t.Errorf("%s has its place: recovered: %v", place, err)
		}
		if err := put(l, build(t, plain(1), l.LogEnd(), 1)); !errors.Is(err, ErrGone) || tiers.KindOf(err) != tiers.StorageFailed {
			t.Errorf("%s has its place: append: %v", place, err)
		}
	}
	if left, err := disk.ReadDir(root); err != nil || len(left) != 1 {
		t.Errorf("the other directory was written to: %v, %v", left, err)
	}
	if strings.Count(logged.String(), "[ERROR]") != 1 {
		t.Errorf("log output:\n%s", logged)
	}

	must(t, disk.RemoveAll(root))
	must(t, disk.Rename("/away", root))
	n.disk.CheckRoom()
	must(t, n.disk.Mend())
	want = append(want, add(t, l, 1, 2)...)
	if !bytes.Equal(content(t, l), want) {
		t.Error("records are gone")
	}
	n.close()
}

// TestAbsentDirectoryDeletesNoSegment: a segment that the log forgot would never be deleted.
func TestAbsentDirectoryDeletesNoSegment(t *testing.T) {
	disk := mem.New()
	n, _ := watched(t, fsys.NewFaulty(disk))
	defer n.close()
	l := n.open()
	add(t, l, 1, 2)
	must(t, l.Roll())
	end := l.LogEnd()

	must(t, disk.Rename(root, "/away"))
	if err := l.DropBefore(end); err == nil || l.LocalLogStart() != 0 {
		t.Errorf("the log starts at offset %d: %v", l.LocalLogStart(), err)
	}
	must(t, disk.Rename("/away", root))
	must(t, l.CheckSegmentFiles())

	reader := l.Snapshot()
	must(t, l.DropBefore(end))
	must(t, disk.Rename(root, "/away"))
	reader.Release()
	n.disk.retryDeletions()
	must(t, disk.Rename("/away", root))
	n.disk.CheckRoom()
	list, err := disk.ReadDir(l.dir)
	must(t, err)
	for _, e := range list {
		if strings.HasPrefix(e.Name(), fileName(0, logSuffix)) {
			t.Errorf("%s remains", e.Name())
		}
	}
}
