package local

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// slowSync starts a commit whose sync takes d, and returns once it is in progress.
func slowSync(t *testing.T, faulty *fsys.Faulty, l *Log, d time.Duration) (wait func()) {
	t.Helper()
	add(t, l, 0, 1)
	hold, done := make(chan struct{}), make(chan error)
	faulty.Add(fsys.Fault{Kinds: fsys.OpSyncData, Hold: hold})
	time.AfterFunc(d, func() { close(hold) })
	go func() { done <- l.Commit() }()
	synctest.Wait()
	return func() { must(t, <-done) }
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

func TestBackgroundWorkYieldsToOverdueSyncs(t *testing.T) {
	const ms = time.Millisecond
	bubble.Test(t, func(t *testing.T) {
		faulty := fsys.NewFaulty(mem.New())
		n := newNode(t, faulty)
		l := n.open()
		slowSync(t, faulty, l, 4*ms)()
		for range 20 {
			must(t, l.Commit()) // has nothing to sync, and does not count as fast
		}
		for _, c := range []struct{ sync, after, want time.Duration }{
			{sync: 4 * ms, after: 3 * ms, want: 0},
			{sync: 20 * ms, after: 7 * ms, want: 0},
			{sync: 20 * ms, after: 9 * ms, want: 11 * ms},
			{sync: 20 * ms, after: 21 * ms, want: 0},
			{sync: time.Second, after: 9 * ms, want: maxPause},
		} {
			time.Sleep(time.Second)
			wait := slowSync(t, faulty, l, c.sync)
			time.Sleep(c.after)
			if got := timed(n.disk.YieldToSyncs); got != c.want {
				t.Errorf("%v into a sync of %v: paused for %v, want %v", c.after, c.sync, got, c.want)
			}
			wait()
		}
		if got := n.disk.Yielded(); got != 11*ms+maxPause {
			t.Errorf("the pauses add up to %v", got)
		}
	})
}

func TestBackgroundWorkKeepsHalfOfItsTimeOnADiskThatHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		faulty := fsys.NewFaulty(mem.New())
		n := newNode(t, faulty)
		defer slowSync(t, faulty, n.open(), time.Minute)()
		took := timed(func() {
			for range 1000 {
				n.disk.YieldToSyncs()
				time.Sleep(time.Millisecond)
			}
		})
		if took < 1900*time.Millisecond || took > 2*time.Second {
			t.Errorf("a second of work took %v", took)
		}
	})
}

func TestAnUploadYieldsUnlessSegmentsPileUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		faulty := fsys.NewFaulty(mem.New())
		n := newNode(t, faulty)
		l := n.open()
		for range uploadBacklog + 1 {
			add(t, l, 0, 1)
			must(t, l.Roll())
		}
		files := l.current
		defer slowSync(t, faulty, l, time.Minute)()
		for base, want := range []time.Duration{0, maxPause, maxPause} {
			time.Sleep(time.Second)
			f, err := files.FilesToIndex(Range{tiers.Offset(base), tiers.Offset(base + 1)})
			must(t, err)
			if got := timed(func() { _, err = f.Log.ReadAt(make([]byte, 1), 0) }); got != want || err != nil {
				t.Errorf("a read of segment %d took %v, want %v: %v", base, got, want, err)
			}
		}
	})
}

// The final close of a deleted file is what frees its space.
func TestDroppingALargeSegmentDoesNotWaitForItsSpace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		faulty := fsys.NewFaulty(mem.New())
		n := newNode(t, faulty)
		l := n.open()
		for l.Active().Size < slowToFree {
			add(t, l, 0, 5000)
		}
		size := l.Active().Size
		must(t, l.Roll())
		n.disk.files.closeIdle()
		hold := make(chan struct{})
		faulty.Add(fsys.Fault{Kinds: fsys.OpClose, Name: fileName(0, logSuffix), Hold: hold})
		must(t, l.DropBefore(l.LogEnd()))
		synctest.Wait()
		if _, err := n.fs.Stat(n.file(0, logSuffix)); !isNotExist(err) || n.disk.Freeing() != size {
			t.Errorf("%d of %d bytes are being freed, and the file: %v", n.disk.Freeing(), size, err)
		}
		time.AfterFunc(time.Second, func() { close(hold) })
		n.close()
		if left := n.disk.Releasing() + n.disk.Freeing(); left != 0 {
			t.Errorf("%d bytes are being freed after the disk was closed", left)
		}
	})
}
