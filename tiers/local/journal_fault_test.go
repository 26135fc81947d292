package local

import (
	"bytes"
	"io/fs"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// limitedFS counts open files and fails beyond a limit, as RLIMIT_NOFILE does.
type limitedFS struct {
	fsys.FS
	limit int32
	open  atomic.Int32
}

type countedFile struct {
	fsys.File
	open *atomic.Int32
}

func (l *limitedFS) OpenFile(name string, flag int, perm fs.FileMode) (fsys.File, error) {
	if l.open.Load() >= l.limit {
		return nil, syscall.EMFILE
	}
	f, err := l.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	l.open.Add(1)
	return countedFile{f, &l.open}, nil
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}

func TestJournalReplayNeedsFewOpenFiles(t *testing.T) {
	m := mem.New()
	n, logs := busyLogs(t, m, 40)
	for _, l := range logs {
		commit(t, l, 1)
	}
	image := m.SyncedCopy()
	_, err := OpenDisk(&limitedFS{FS: image, limit: 20}, root, n.out)
	must(t, err)
	wantAfterPowerLoss(t, image, logs...)
}

// The kernel reports a write error once. A truncation must not take its own successful sync as
// proof that the remaining records are durable.
func TestJournalFlushDoesNotHideASyncFailure(t *testing.T) {
	faulty := fsys.NewFaulty(mem.New())
	n, _ := busyLogs(t, faulty, 1)
	commit(t, n.log, 1)
	add(t, n.log, 0, 1)
	add(t, n.log, 0, 1)
	faulty.Add(fsys.Fault{Name: logSuffix, Kinds: fsys.OpSyncData, Err: syscall.EIO})
	if err := n.log.TruncateTo(2); err == nil || n.log.Flushed() != 1 {
		t.Errorf("the recovery point is %d after a failed sync: %v", n.log.Flushed(), err)
	}
}

func TestJournalCorruptionCostsOneEntry(t *testing.T) {
	m := mem.New()
	n, logs := busyLogs(t, m, 2)
	for _, i := range []int{0, 1, 0, 1} {
		commit(t, logs[i], 1)
	}
	image, name := m.SyncedCopy(), n.disk.journalPath(0)
	b, err := fsys.ReadFile(image, name)
	must(t, err)
	b[entryHeader+80] ^= 1
	must(t, fsys.WriteFileAtomic(image, name, b, filePerm))

	after, logged := watched(t, image)
	after.onlyCopy = 100
	after.index = 1
	if !bytes.Equal(content(t, after.open()), content(t, logs[1])) {
		t.Error("another partition lost records")
	}
	if !strings.Contains(logged.String(), name) {
		t.Errorf("the corruption is not logged: %s", logged)
	}
	want := content(t, logs[0])
	got, err := fsys.ReadFile(image, logs[0].active().log.path())
	if err != nil || len(got) != len(want) || !bytes.HasSuffix(got, want[len(want)/2:]) {
		t.Errorf("the batch after the corrupt one was not restored: %v", err)
	}
}

func TestJournalFromBeforeACleanShutdownIsRejected(t *testing.T) {
	m := mem.New()
	n, _ := busyLogs(t, m, 1)
	commit(t, n.log, 5)
	name := n.disk.journalPath(0)
	stale, err := fsys.ReadFile(m, name)
	must(t, err)
	must(t, n.log.TruncateTo(0))
	want := add(t, n.log, 1, 1)
	n.close()
	must(t, fsys.WriteFileAtomic(m, name, stale, filePerm))
	for range 2 {
		if err := n.tryOpen(); err == nil || !strings.Contains(err.Error(), name) {
			t.Fatalf("opened with a stale journal: %v", err)
		}
	}
	must(t, m.Remove(name))
	if !bytes.Equal(content(t, n.open()), want) {
		t.Error("the segment changed")
	}
}

// A release without a journal writes an empty marker when it fails to start.
func TestJournalOutranksAnEmptyShutdownMarker(t *testing.T) {
	m := mem.New()
	n, _ := busyLogs(t, m, 1)
	commit(t, n.log, 5)
	must(t, fsys.WriteFileAtomic(m, path.Join(root, cleanFile), encodeOffsets(nil), filePerm))
	wantAfterPowerLoss(t, m, n.log)
}

func TestJournalStaysInTheLockedDirectory(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *node){
		"replaced": func(t *testing.T, n *node) {
			t.Helper()
			must(t, n.fs.Rename(root, "/moved"))
			must(t, n.fs.MkdirAll(root, dirPerm))
		},
		"closed": func(t *testing.T, n *node) {
			t.Helper()
			must(t, n.disk.Forget(partitionID(0)))
			must(t, n.disk.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			n, _ := busyLogs(t, mem.New(), 1)
			add(t, n.log, 0, 1)
			lose(t, n)
			must(t, n.log.Commit())
			if _, err := n.fs.Stat(n.disk.journalPath(0)); !isNotExist(err) {
				t.Errorf("a journal was created in a directory that is not locked: %v", err)
			}
		})
	}
}

func TestJournalReleasesItsFilesAfterAFailedClose(t *testing.T) {
	counted := &limitedFS{FS: mem.New(), limit: 100}
	faulty := fsys.NewFaulty(counted)
	n, _ := busyLogs(t, faulty, 1)
	commit(t, n.log, 1)
	must(t, n.log.Close())
	faulty.Add(fsys.Fault{Name: journalSuffix, Kinds: fsys.OpRemove, Err: syscall.EIO})
	if err := n.disk.Close(); err == nil || counted.open.Load() != 0 {
		t.Errorf("%d files are open: %v", counted.open.Load(), err)
	}
}
