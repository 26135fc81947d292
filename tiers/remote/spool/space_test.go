package spool

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// hog is another program's file on the same disk.
func hog(t *testing.T, f fsys.FS, size int64) fsys.File {
	t.Helper()
	h, err := f.OpenFile("/hog", fsys.Create|fsys.ReadWrite, 0o600)
	must(t, err)
	must(t, h.Truncate(size))
	t.Cleanup(func() { _ = h.Close() })
	return h
}

// putWhole puts pieces whose files fill their blocks: the disk in memory counts
// bytes.
func putWhole(s *Spool, ns ...int) {
	for _, n := range ns {
		s.Put(id(n), make([]byte, 3*block-headerSize))
		synctest.Wait()
		time.Sleep(time.Millisecond)
	}
}

func wantHas(t *testing.T, s *Spool, n int, there bool) {
	t.Helper()
	if got := s.Get(id(n)) != nil; got != there {
		t.Errorf("piece %d is there: %v", n, got)
	}
}

// The cache leaves the reserved space free, shrinks when other writers use that space, and grows
// again when space is available.
func TestOthersNeedTheDiskMore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := mem.New()
		f.SetCapacity(1_000_000)
		const leave = 100_000 // a tenth
		free := func() int64 {
			n, _, err := f.Free(dir)
			must(t, err)
			return n
		}
		s, err := Open(f, Options{Dir: dir, Bytes: 900_000, Leave: 10 * leave})
		must(t, err)
		defer s.Close()
		h := hog(t, f, 700_000)
		least := free()
		f.OnOp(func(fsys.Op) { least = min(least, free()) })
		for n := range 40 {
			putWhole(s, n)
		}
		if least < leave || s.used < 150_000 {
			t.Errorf("%d bytes stayed free, want %d; the cache has %d", least, leave, s.used)
		}
		wantHas(t, s, 39, true)
		must(t, h.Truncate(780_000))
		s.GiveWay()
		if free() < leave || len(s.files) == 0 {
			t.Errorf("%d bytes are free, and there are %d files", free(), len(s.files))
		}
		wantHas(t, s, 39, true)
		must(t, h.Truncate(870_000))
		s.GiveWay()
		must(t, h.Truncate(950_000))
		s.GiveWay()
		putWhole(s, 50)
		if _, used := files(t, f); used != 0 || s.used != 0 {
			t.Errorf("%d bytes are left, the accounting has %d", used, s.used)
		}
		must(t, h.Truncate(0))
		putWhole(s, 51, 52)
		wantHas(t, s, 51, true)
		s.Close()
		must(t, h.Truncate(950_000))
		s = open(t, f, 900_000)
		wantHas(t, s, 52, true) // nothing must stay free
		s.Close()
		s, err = Open(f, Options{Dir: dir, Bytes: 900_000, Leave: leave})
		must(t, err)
		wantHas(t, s, 52, false)
		s.Close()
		s.GiveWay()
	})
}

// The cache frees space ahead of fast writers, and takes it back when they stop. Its own writes do
// not count.
func TestSpaceForOtherWriters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := mem.New()
		f.SetCapacity(10_000_000)
		s, err := Open(f, Options{Dir: dir, Bytes: 8_000_000, Leave: 100_000})
		must(t, err)
		defer s.Close()
		s.GiveWay()
		for n := range 400 {
			putWhole(s, n)
		}
		if s.GiveWay() || s.used != 400*3*block {
			t.Fatalf("%d bytes are left of what it wrote itself", s.used)
		}
		h := hog(t, f, 0)
		size := int64(0)
		for range 20 { // space checks
			size += 300_000
			must(t, h.Truncate(size))
			s.GiveWay()
			if free, _, err := f.Free(dir); err != nil || free < 300_000 {
				t.Fatalf("%d bytes are free when the next 300000 come", free)
			}
		}
		before := s.used
		for n := range 40 {
			s.GiveWay()
			putWhole(s, 1000+2*n, 1001+2*n)
		}
		if s.used < before+800_000 {
			t.Errorf("it has %d bytes after a rest, and had %d", s.used, before)
		}
	})
}

// A hanging disk blocks a caller only briefly, and only once.
func TestGiveWayOnADiskThatHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := mem.New()
		f := fsys.NewFaulty(m)
		s, err := Open(f, Options{Dir: dir, Bytes: 1 << 20, Leave: 1 << 20})
		must(t, err)
		defer s.Close()
		putWhole(s, 1, 2)
		m.SetCapacity(1 << 20)
		hog(t, m, 1<<20-2*3*block)
		release := make(chan struct{})
		f.Add(fsys.Fault{Kinds: fsys.OpRemove, Hold: release})
		start := time.Now()
		for range 2 {
			if s.GiveWay() {
				t.Error("GiveWay reported freed space")
			}
		}
		if took := time.Since(start); took != ioTimeout {
			t.Errorf("it took %v", took)
		}
		close(release)
		synctest.Wait()
		if s.used != 0 {
			t.Errorf("%d bytes are left", s.used)
		}
	})
}
