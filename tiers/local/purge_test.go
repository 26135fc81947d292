package local

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// full is a node whose log has two segments, a raised start and checkpoints, and
// is closed.
func full(t *testing.T, under fsys.FS) *node {
	t.Helper()
	n := newNode(t, under)
	l := n.open()
	add(t, l, 1, 10)
	must(t, l.Roll())
	add(t, l, 2, 10)
	must(t, l.Sync())
	must(t, l.RaiseLogStart(12))
	l.SetHighWatermark(20)
	n.close()
	return n
}

// isNew fails unless the log of n is one that just began.
func (n *node) isNew(where string) {
	n.t.Helper()
	l := n.log
	if l.LogStart() != 0 || l.LogEnd() != 0 || l.Flushed() != 0 || l.HighWatermark() != 0 || len(l.Lineage()) != 0 || l.Producers().Len() != 0 {
		n.t.Fatalf("%s: log [%d,%d), flushed %d, high watermark %d, lineage %s", where, l.LogStart(), l.LogEnd(), l.Flushed(), l.HighWatermark(), l.Lineage())
	}
	must(n.t, n.disk.Checkpoint())
	for _, name := range []string{recoveryPointFile, logStartFile, replicationFile} {
		if got := line(n.t, n.fs, name, partitionID(0)); got > 0 {
			n.t.Fatalf("%s: %s has %d", where, name, got)
		}
	}
	for gen := tiers.HistoryGen(1); gen < n.gen; gen++ {
		if _, err := n.fs.ReadDir(genDir(n.options().Dir, gen)); !errors.Is(err, fs.ErrNotExist) {
			n.t.Fatalf("%s: files of history %d are left (%v)", where, gen, err)
		}
	}
}

// If a partition was purged while it was not open, its directory is purged before any
// record is served.
func TestPurgesBeforeItServes(t *testing.T) {
	n := full(t, mem.New())
	n.gen = 3 // twice
	n.open()
	n.isNew("after the purge")
	add(t, n.log, 7, 3)
	n.close()
	if l := n.open(); l.LogEnd() != 3 || l.Lineage().String() != "{7:0}" {
		t.Errorf("the new history ends at %d, lineage %s", l.LogEnd(), l.Lineage())
	}
	n.close()
}

// TestH10_ProducersGoOn: a purge deletes records but keeps producer state. A producer's in-flight
// batches enter the new history in order, and at most once.
func TestH10_ProducersGoOn(t *testing.T) {
	for _, c := range []struct {
		sends []int32 // sequences; 4 to 6 were written before the purge, one each
		want  []tiers.Kind
	}{
		{[]int32{7, 8}, []tiers.Kind{0, 0}},                                                         // all was acknowledged
		{[]int32{8, 7, 8}, []tiers.Kind{tiers.OutOfOrderSequence, 0, 0}},                            // overtaken
		{[]int32{5, 6, 7}, []tiers.Kind{0, 0, 0}},                                                   // 5 and 6 were never acknowledged
		{[]int32{5, 7, 6}, []tiers.Kind{0, tiers.OutOfOrderSequence, 0}},                            // and 7 overtook 6
		{[]int32{6, 5, 7}, []tiers.Kind{0, tiers.DuplicateSequence, 0}},                             // too late for 5
		{[]int32{7, 6, 4, 8}, []tiers.Kind{0, tiers.DuplicateSequence, tiers.DuplicateSequence, 0}}, // and for both
		{[]int32{3, 4}, []tiers.Kind{tiers.OutOfOrderSequence, 0}},                                  // was never seen
	} {
		for _, restarts := range []bool{false, true} {
			disk := mem.New()
			n := newNode(t, disk)
			write := func(seq int32) {
				t.Helper()
				must(t, put(n.log, build(t, batch.Builder{ProducerID: 7, BaseSequence: seq, LeaderEpoch: 1}, n.log.LogEnd(), 1)))
			}
			n.open()
			for seq := range int32(3) {
				write(4 + seq)
			}
			killed := disk.KillCopy()
			n.close()
			if restarts {
				n = newNode(t, killed)
			}
			n.gen = 2
			n.open()
			for i, seq := range c.sends {
				_, dup, err := n.log.Producers().Check(idempotent(7, 0, seq, 0, 1), nil)
				if dup || (err == nil) != (c.want[i] == 0) || tiers.KindOf(err) != c.want[i] {
					t.Errorf("%v, restarts %t: sequence %d: duplicate %t, %v; want %q", c.sends, restarts, seq, dup, err, c.want[i])
				}
				if err == nil {
					write(seq)
					if base, dup, err := n.log.Producers().Check(idempotent(7, 0, seq, 0, 1), nil); base != n.log.LogEnd()-1 || !dup || err != nil {
						t.Errorf("%v, restarts %t: sequence %d again: %d, %t, %v", c.sends, restarts, seq, base, dup, err)
					}
				}
				if restarts {
					n.close()
					n.open()
				}
			}
			n.close()
		}
	}
}

// TestH10_PurgeAfterPurge: a batch that its producer has followed with later ones in one history is
// not written again in the next.
func TestH10_PurgeAfterPurge(t *testing.T) {
	n := newNode(t, mem.New())
	n.open()
	for gen, seqs := range [][]int32{{4, 5, 6}, {6}, {6, 7}} {
		if gen > 0 {
			n.close()
			n.gen++
			n.open()
			if _, _, err := n.log.Producers().Check(idempotent(7, 0, 5, 0, 1), nil); gen == 2 && tiers.KindOf(err) != tiers.DuplicateSequence {
				t.Errorf("5 in the third history: %v", err)
			}
		}
		for _, seq := range seqs {
			if _, dup, err := n.log.Producers().Check(idempotent(7, 0, seq, 0, 1), nil); dup || err != nil {
				t.Errorf("%d in history %d: duplicate %t, %v", seq, n.gen, dup, err)
			}
			must(t, put(n.log, build(t, batch.Builder{ProducerID: 7, BaseSequence: seq, LeaderEpoch: 1}, n.log.LogEnd(), 1)))
		}
	}
	n.close()
}

// TestH10_CrashesLoseNoProducer: wherever a purge is cut short, the next try knows what
// producers send next.
func TestH10_CrashesLoseNoProducer(t *testing.T) {
	disk := mem.New()
	n := newNode(t, disk)
	n.open()
	must(t, put(n.log, build(t, batch.Builder{ProducerID: 7, BaseSequence: 4, LeaderEpoch: 1}, 0, 1)))
	n.close()
	var copies []*mem.FS
	disk.OnOp(func(op fsys.Op) {
		copies = append(copies, disk.KillCopy(), disk.SyncedCopy())
		for seed := range uint64(8) {
			copies = append(copies, disk.CrashCopy(uint64(op.Seq)*10+seed))
		}
	})
	n.gen = 2
	n.open()
	disk.OnOp(nil)
	n.close()
	for i, c := range copies {
		m := newNode(t, c)
		m.gen = 2 + tiers.HistoryGen(i%2) // perhaps purged once more meanwhile
		m.open()
		if _, _, err := m.log.Producers().Check(idempotent(7, 0, 6, 0, 1), nil); tiers.KindOf(err) != tiers.OutOfOrderSequence {
			t.Errorf("copy %d of %d, history %d: sequence 6 after 4: %v", i, len(copies), m.gen, err)
		}
		m.close()
	}
}

// TestH10_PurgeThatCannotReadLosesNoProducer: what an earlier try has kept is read again.
func TestH10_PurgeThatCannotReadLosesNoProducer(t *testing.T) {
	disk := fsys.NewFaulty(mem.New())
	n := newNode(t, disk)
	n.open()
	must(t, put(n.log, build(t, batch.Builder{ProducerID: 7, BaseSequence: 4, LeaderEpoch: 1}, 0, 1)))
	must(t, n.log.Close())
	n.gen = 2
	for _, f := range []fsys.Fault{
		{Kinds: fsys.OpRename, Name: metadataFile, Err: syscall.EIO},
		{Kinds: fsys.OpOpen, Name: "h2/" + fileName(0, snapshotSuffix), Err: syscall.EMFILE},
	} {
		must(t, n.disk.Close())
		disk.Add(f)
		if err := n.tryOpen(); !errors.Is(err, f.Err) {
			t.Errorf("%v, want %v", err, f.Err)
		}
	}
	must(t, n.disk.Close())
	n.open()
	if _, _, err := n.log.Producers().Check(idempotent(7, 0, 6, 0, 1), nil); tiers.KindOf(err) != tiers.OutOfOrderSequence {
		t.Errorf("sequence 6 after 4: %v", err)
	}
	n.close()
}

// TestH10_PurgeReadsNoRecords of a log that was closed cleanly: there may be many.
func TestH10_PurgeReadsNoRecords(t *testing.T) {
	disk := fsys.NewFaulty(mem.New())
	n := newNode(t, disk)
	n.open()
	must(t, put(n.log, build(t, batch.Builder{ProducerID: 7, BaseSequence: 4, LeaderEpoch: 1}, 0, 1)))
	n.close()
	reads := disk.Add(fsys.Fault{Kinds: fsys.OpRead, Name: "h1/" + fileName(0, logSuffix), Err: syscall.EIO, Sticky: true})
	n.gen = 2
	n.open()
	if _, _, err := n.log.Producers().Check(idempotent(7, 0, 6, 0, 1), nil); tiers.KindOf(err) != tiers.OutOfOrderSequence || reads() > 0 {
		t.Errorf("%d reads; sequence 6 after 4: %v", reads(), err)
	}
	n.close()
}

// TestH10_PurgeOnAFullDisk: an operation that frees space must not need free space.
func TestH10_PurgeOnAFullDisk(t *testing.T) {
	disk := mem.New()
	n := newNode(t, disk)
	n.open()
	n.disk.KeepFree(64 << 20) // which makes the reserve
	for id := range int64(100) {
		must(t, put(n.log, build(t, batch.Builder{ProducerID: id, BaseSequence: 4, LeaderEpoch: 1}, n.log.LogEnd(), 1)))
	}
	must(t, n.log.Close())
	free, total, err := disk.Free(root)
	must(t, err)
	disk.SetCapacity(total - free)
	n.gen = 2
	if n.log, n.rec, err = Open(n.options()); err != nil {
		t.Fatal(err)
	}
	if _, _, err := n.log.Producers().Check(idempotent(7, 0, 6, 0, 1), nil); tiers.KindOf(err) != tiers.OutOfOrderSequence {
		t.Errorf("sequence 6 after 4: %v", err)
	}
	n.close()
}

// TestH10_PurgeOnADiskThatStaysFull: what only memory has is there for the next try.
func TestH10_PurgeOnADiskThatStaysFull(t *testing.T) {
	disk := fsys.NewFaulty(mem.New())
	n := newNode(t, disk)
	n.open()
	must(t, put(n.log, build(t, batch.Builder{ProducerID: 7, BaseSequence: 4, LeaderEpoch: 1}, 0, 1)))
	must(t, n.log.Close())
	n.gen = 2
	for _, name := range []string{"h2/" + fileName(0, snapshotSuffix), metadataFile} {
		disk.Add(fsys.Fault{Kinds: fsys.OpCreate, Name: name, Err: syscall.ENOSPC})
	}
	if _, _, err := Open(n.options()); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	var err error
	n.log, _, err = Open(n.options())
	must(t, err)
	if _, _, err := n.log.Producers().Check(idempotent(7, 0, 6, 0, 1), nil); tiers.KindOf(err) != tiers.OutOfOrderSequence {
		t.Errorf("sequence 6 after 4: %v", err)
	}
	n.close()
}

// A crash at any file operation of a purge leaves either the old
// history whole, for which the next start does it again, or the new one. What was
// appended to the new one is never purged.
func TestCrashInAPurge(t *testing.T) {
	disk := mem.New()
	n := full(t, disk)
	var copies []*mem.FS
	disk.OnOp(func(fsys.Op) { copies = append(copies, disk.KillCopy(), disk.SyncedCopy()) })
	n.gen = 2
	l := n.open()
	add(t, l, 7, 3)
	must(t, l.Sync())
	copies = append(copies, disk.KillCopy(), disk.SyncedCopy())
	disk.OnOp(nil)
	n.close()
	redone, kept := 0, 0
	for i, c := range copies {
		m := newNode(t, c)
		m.gen = 2
		l := m.open()
		switch l.LogEnd() {
		case 3:
			kept++
		default:
			m.isNew("after a crash")
			redone++
		}
		if i >= len(copies)-2 && l.LogEnd() != 3 {
			t.Errorf("the new history was purged: it ends at %d", l.LogEnd())
		}
		m.close()
	}
	if redone < 10 || kept < 2 {
		t.Errorf("%d times redone, %d times kept", redone, kept)
	}
}

// As long as the purge cannot be finished the log does not open; nothing
// can be appended that the next try would destroy.
func TestUnfinishedPurgeStaysClosed(t *testing.T) {
	faulty := fsys.NewFaulty(mem.New())
	n := full(t, faulty)
	n.gen = 2
	faulty.Add(fsys.Fault{Kinds: fsys.OpWrite, Name: metadataFile, Err: syscall.EIO})
	if err := n.tryOpen(); tiers.KindOf(err) != tiers.StorageFailed {
		t.Fatalf("opened with history %v: %v", n.log, err)
	}
	var err error
	if n.log, n.rec, err = Open(n.options()); err != nil {
		t.Fatal(err)
	}
	n.isNew("at the second try")
	n.close()
}

// If the checkpoints cannot be lowered nothing is removed, and
// the disk is offline.
func TestPurgeRemovesNothing(t *testing.T) {
	eachDisk(t, func(t *testing.T, disk func() fsys.FS) {
		t.Helper()
		faulty := fsys.NewFaulty(disk())
		n := full(t, faulty)
		file := n.file(10, logSuffix)
		before, err := fsys.ReadFile(faulty, file)
		must(t, err)
		n.gen = 2
		faulty.Add(fsys.Fault{Kinds: fsys.OpWrite, Name: recoveryPointFile, Err: syscall.EIO})
		if err := n.tryOpen(); tiers.KindOf(err) != tiers.StorageFailed {
			t.Fatal(err)
		}
		after, err := fsys.ReadFile(faulty, file)
		if err != nil || !bytes.Equal(before, after) || n.disk.Failed() == nil {
			t.Errorf("%d bytes, then %d (%v); disk: %v", len(before), len(after), err, n.disk.Failed())
		}
		must(t, n.disk.Mend())
		if n.log, n.rec, err = Open(n.options()); err != nil {
			t.Fatal(err)
		}
		n.isNew("after the disk came back")
		n.close()
	})
}

// TestPurgedDirectoryAndOlderControlPlane: a control database that predates the purge is rejected, even
// if the file that records the history is corrupt.
func TestPurgedDirectoryAndOlderControlPlane(t *testing.T) {
	n := full(t, mem.New())
	n.gen = 2
	n.open()
	add(t, n.log, 7, 3)
	n.close()
	for _, damage := range []bool{false, true} {
		if damage {
			must(t, fsys.WriteFileAtomic(n.fs, path.Join(n.options().Dir, metadataFile), []byte("version"), filePerm))
		}
		n.gen = 1
		if err := n.tryOpen(); tiers.KindOf(err) != tiers.StaleFence {
			t.Errorf("damaged %v: %v", damage, err)
		}
		must(t, n.disk.Close())
	}
	n.gen = 2
	if l := n.open(); l.LogEnd() != 3 {
		t.Errorf("the log ends at %d", l.LogEnd())
	}
	n.close()
}

// A crash can remove a history's files and leave its directory.
func TestH10_HalfRemovedHistoryLosesNoProducer(t *testing.T) {
	disk := fsys.NewFaulty(mem.New())
	n := newNode(t, disk)
	must(t, put(n.open(), build(t, batch.Builder{ProducerID: 7, BaseSequence: 4, LeaderEpoch: 1}, 0, 1)))
	n.close()
	n.gen = 2
	disk.Add(fsys.Fault{Kinds: fsys.OpRemoveAll, Applied: true, Err: syscall.EIO})
	if err := n.tryOpen(); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	must(t, n.disk.Close())
	must(t, disk.MkdirAll(genDir(n.options().Dir, 1), dirPerm))
	if _, _, err := n.open().Producers().Check(idempotent(7, 0, 6, 0, 1), nil); tiers.KindOf(err) != tiers.OutOfOrderSequence {
		t.Errorf("sequence 6 after 4: %v", err)
	}
}
