package partition

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// lateFollower is a stopped node 2, whose disk is from before a rollback.
type lateFollower struct {
	*world
	leader *member

	rollbacks Rollbacks
	inSync    bool
	answer    func() (DiskPage, error) // replaces the leader's disk
	setAside  int
}

// logOf returns a cluster of two nodes that have these batches in a leader epoch.
func logOf(t *testing.T, epoch tiers.LeaderEpoch, batches ...[]byte) *cluster {
	t.Helper()
	c := newLeaderless(t, 2, func(*world) {})
	c.epoch = epoch - 1
	c.elect(1)
	for _, b := range batches {
		if err := c.nodes[1].append(append([]byte(nil), b...))[0].err; err != nil {
			t.Fatal(err)
		}
	}
	c.sync(2)
	return c
}

func newLateFollower(t *testing.T, lost, continued *cluster) *lateFollower {
	t.Helper()
	lost.end()
	t.Cleanup(continued.end)
	f := &lateFollower{world: lost.nodes[2].w, leader: continued.nodes[1]}
	f.id, f.rollbacks = continued.identity(2), Rollbacks{Possible: 7, Certain: 7}
	f.tweak = func(d *Deps) {
		d.Rollbacks, d.InSync = f.rollbacks, func() bool { return f.inSync }
		d.SetAside = func(save func(string) error) error {
			f.setAside++
			return save(fmt.Sprint("/data/aside-", f.setAside))
		}
		d.ReadReplica = func(ctx context.Context, _ tiers.NodeID, _ Identity, want local.Range) (DiskPage, error) {
			if f.answer != nil {
				return f.answer()
			}
			return f.leader.ReadDisk(ctx, want)
		}
	}
	return f
}

// fetch makes n fetches, and returns the last error.
func (f *lateFollower) fetch(o *Owner, n int) (err error) {
	for range n {
		at, _ := o.Position()
		res, refused := f.leader.fetchedBy(2, at, 1<<20)
		switch err = refused; {
		case res.Beyond != nil:
			_, err = o.Restart(f.t.Context(), at, *res.Beyond)
		case refused == nil:
			_, err = o.Follow(f.t.Context(), at, Followed{Records: res.Records, Diverging: res.Diverging})
		}
	}
	return err
}

func (f *lateFollower) want(o *Owner, next tiers.Offset, setAside int) {
	f.t.Helper()
	if at, err := o.Position(); err != nil || at.Next != next || f.setAside != setAside {
		f.t.Fatalf("fetches at %d with %d logs set aside (%v), want %d and %d", at.Next, f.setAside, err, next, setAside)
	}
}

func TestFollowerFetchesNothingUntilItHasComparedItsLog(t *testing.T) {
	first, second, lost := one("first"), one("second"), one("lost")
	for name, c := range map[string]struct {
		own      [][]byte
		setAside int
	}{
		"same records":   {own: [][]byte{first, second}},
		"prefix":         {own: [][]byte{first}},
		"other records":  {own: [][]byte{first, lost}, setAside: 1},
		"longer own log": {own: [][]byte{first, second, lost}, setAside: 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLateFollower(t, logOf(t, 1, c.own...), logOf(t, 1, first, second))
			o := f.open()
			for _, outage := range []error{errors.New("unreachable"), nil} {
				f.answer = func() (DiskPage, error) { return DiskPage{}, outage }
				if len(c.own) <= 2 { // a longer log needs no answer
					_ = f.fetch(o, maxSilentAnswers-1)
				}
				f.want(o, tiers.NoOffset, 0)
			}
			f.answer = nil
			if err := f.fetch(o, 4); err != nil {
				t.Fatal(err)
			}
			f.want(o, 2, c.setAside)
			f.close(o)
			o = f.open()
			defer f.close(o)
			f.want(o, 2, c.setAside)
		})
	}
}

func TestFollowerLeavesTheISRBeforeItSetsItsLogAside(t *testing.T) {
	f := newLateFollower(t, logOf(t, 1, one("lost")), logOf(t, 1, one("new"), one("newer")))
	f.inSync = true
	o := f.open()
	defer f.close(o)
	wantKind(t, f.fetch(o, 3), tiers.Conflict)
	f.want(o, tiers.NoOffset, 0)
	if !o.Incomplete() {
		t.Fatal("the replica does not ask to leave the ISR")
	}
	f.inSync = false
	if err := f.fetch(o, 4); err != nil || o.Incomplete() {
		t.Fatal(err, o.Incomplete())
	}
	f.want(o, 2, 1)
}

func TestLogThatIsTooNewToLeadIsComparedAsAFollower(t *testing.T) {
	f := newLateFollower(t, logOf(t, 5, one("lost")), logOf(t, 2, one("new")))
	leading := f.id
	leading.Leader = leading.Node
	_, err := openState(t.Context(), leading, f.config, f.deps(nil))
	wantKind(t, err, tiers.StaleFence)
	o := f.open()
	defer f.close(o)
	if err := f.fetch(o, 4); err != nil {
		t.Fatal(err)
	}
	f.want(o, 1, 1)
}

func TestLaterEpochIsRememberedUntilTheLogIsCompared(t *testing.T) {
	f := newLateFollower(t, logOf(t, 5, one("lost")), logOf(t, 9, one("new")))
	f.rollbacks = Rollbacks{}
	f.id.Epoch = 2
	f.close(f.open())
	f.id.Epoch = 9
	for range 2 {
		o := f.open()
		if err := f.fetch(o, 4); err != nil {
			t.Fatal(err)
		}
		f.want(o, 1, 1)
		f.close(o)
	}
}

func TestLogWithALaterEpochStaysIfTheNextLeaderHasIt(t *testing.T) {
	kept := one("kept")
	f := newLateFollower(t, logOf(t, 5, kept), logOf(t, 5, kept))
	f.rollbacks = Rollbacks{}
	f.id.Epoch = 2
	f.close(f.open())
	f.id.Epoch = 5
	o := f.open()
	defer f.close(o)
	if err := f.fetch(o, 4); err != nil {
		t.Fatal(err)
	}
	f.want(o, 1, 0)
}

func TestNoRepairReadsALogThatAwaitsProof(t *testing.T) {
	for _, r := range []Rollbacks{{Possible: 7, Certain: 7}, {Possible: 7, Unskipped: 7}} {
		same := one("same")
		f := newLateFollower(t, logOf(t, 1, same), logOf(t, 1, same))
		f.rollbacks = r
		o := f.open()
		for _, withheld := range []bool{true, false} {
			page, err := o.ReadDisk(t.Context(), local.Range{To: 1})
			if err != nil || page.Withheld != withheld || (len(page.Records) == 0) != withheld {
				t.Errorf("%+v: got %+v, %v", r, page, err)
			}
			if err := f.fetch(o, 4); err != nil {
				t.Fatal(err)
			}
		}
		f.close(o)
	}
}

func TestFollowerWithoutAGapProvesWhatItsEpochsKeep(t *testing.T) {
	first, second := one("first"), one("second")
	for name, c := range map[string]struct {
		own      [][]byte
		silent   bool
		setAside int
	}{
		"prefix":              {own: [][]byte{first}},
		"the tail of a crash": {own: [][]byte{first, second, one("uncommitted")}},
		"no proof":            {own: [][]byte{first}, silent: true, setAside: 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLateFollower(t, logOf(t, 1, c.own...), logOf(t, 1, first, second))
			f.rollbacks = Rollbacks{Possible: 7, Unskipped: 7}
			silence := func() (DiskPage, error) { return DiskPage{}, nil }
			if c.silent {
				f.answer = silence
			}
			for range 2 {
				o := f.open()
				if err := f.fetch(o, 8); err != nil {
					t.Fatal(err)
				}
				f.want(o, 2, c.setAside)
				f.close(o)
				f.answer = silence // one proof is enough
			}
		})
	}
}

type noContinuations struct{ ContinuationRecord }

func (noContinuations) Continuations(context.Context, Identity) ([]Continuation, error) {
	return nil, nil
}

type fullForContinuations struct{ fsys.FS }

func (f fullForContinuations) OpenFile(name string, flag int, perm fs.FileMode) (fsys.File, error) {
	if strings.HasSuffix(name, "continuation-checkpoint"+fsys.TempSuffix) {
		return nil, syscall.ENOSPC
	}
	return f.FS.OpenFile(name, flag, perm)
}

func TestDoubtedLogOpensOnAFullDisk(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.writeSegments(110)
		r.a.w.tweak = func(d *Deps) {
			d.Continuations, d.Rollbacks.Possible, d.FS = noContinuations{}, 7, fullForContinuations{d.FS}
		}
		r.crash(nodeA, (*mem.FS).KillCopy)
		r.equal(r.a.s.local.LogEnd(), 110)
	})
}

func TestFollowerCopiesNothingUntilItHasComparedItsLog(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.crash(nodeB, (*mem.FS).KillCopy) // it returns, and rebuilds its diverged log
		r.writeSegments(110)
		r.b.runOnly("consolidate")
		r.a.runAll()
		r.equal(r.walRange(), "[110,110)")
		r.first.bucket.Add(memory.Fault{Err: remote.ErrUnavailable})
		r.b.w.tweak = func(d *Deps) { d.Continuations, d.Rollbacks.Possible = noContinuations{}, 7 }
		r.crash(nodeB, (*mem.FS).KillCopy)
		r.writeSegments(120)
		r.b.runOnly("consolidate")
		r.equal(r.b.s.local.LogEnd(), 110) // the WAL has only the later batch, which would pass any comparison
		r.b.runOnly("rollback", "consolidate")
		r.equal(r.b.s.local.LogEnd(), 120)
	})
}

// faultyReads passes the reads of the segment from offset 110 through a fault, once there is one.
type faultyReads struct {
	fsys.FS
	fault *func([]byte) error
}

type faultyFile struct {
	fsys.File
	fault *func([]byte) error
}

func (f faultyReads) OpenFile(name string, flag int, perm fs.FileMode) (fsys.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, "110.log") {
		return file, err
	}
	return faultyFile{file, f.fault}, nil
}

func (f faultyFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if err == nil && *f.fault != nil {
		err = (*f.fault)(p)
	}
	if errors.Is(err, syscall.EIO) {
		return 0, err
	}
	return n, err
}

func TestUnreadableEndOfADoubtedLogIsCopiedAgain(t *testing.T) {
	fail, corrupt := func([]byte) error { return syscall.EIO }, func(read []byte) error { clear(read); return nil }
	for name, c := range map[string]struct {
		comparing, saving func([]byte) error
		stays             bool // unusable, because the records can be neither proven nor saved
	}{
		"the disk recovers": {comparing: fail},
		"it is corrupt":     {comparing: corrupt, saving: corrupt},
		"every read fails":  {comparing: fail, saving: fail, stays: true},
	} {
		t.Run(name, func(t *testing.T) {
			withSealRig(t, func(r *sealRig) {
				r.switched()
				r.crash(nodeB, (*mem.FS).KillCopy) // it returns, and rebuilds its diverged log
				for _, end := range []tiers.Offset{110, 120} {
					r.writeSegments(end)
					r.b.runOnly("consolidate")
					r.b.roll()
				}
				r.a.runAll()
				r.first.bucket.Add(memory.Fault{Err: remote.ErrUnavailable}) // defers the comparison
				var fault func([]byte) error
				r.b.w.tweak = func(d *Deps) {
					d.Continuations, d.Rollbacks.Possible, d.FS = noContinuations{}, 7, faultyReads{d.FS, &fault}
					d.SetAside = func(save func(string) error) error {
						fault = c.saving
						return save("/data/aside")
					}
				}
				r.crash(nodeB, (*mem.FS).KillCopy)
				fault = c.comparing
				r.b.runOnly("rollback")
				r.equal(r.b.s.comparer.pending(), c.stays)
				if !c.stays {
					r.must(r.b.View().Err)
					r.equal(r.b.s.local.LogEnd(), 110) // the batch below is proven
				}
			})
		})
	}
}

// lossesOf is a record of accepted losses that never changes.
type lossesOf struct {
	LossRecord
	losses []AcceptedLoss
}

func (l lossesOf) AcceptedLosses(context.Context, Identity) ([]AcceptedLoss, error) {
	return l.losses, nil
}

func TestMarkerInAnAcceptedLossIsNotCompared(t *testing.T) {
	c := logOf(t, 1, one("first"))
	commit, err := local.Marker{ProducerID: 5, Commit: true}.Batch(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	batch.Stamp(commit, 1, 1)
	follower := c.nodes[2]
	follower.step(func(s *state) { err = errors.Join(s.appendStamped(commit), s.local.Sync()) })
	if err != nil {
		t.Fatal(err)
	}
	id := c.identity(2)
	c.end()
	follower.w.id, follower.w.id.InSync = id, []tiers.NodeID{1}
	accepted := []AcceptedLoss{{Offsets: local.Range{From: 1, To: 3}, Epoch: 1}}
	for want, losses := range [][]AcceptedLoss{accepted, nil} {
		follower.w.tweak = func(d *Deps) { d.Losses = lossesOf{losses: losses} }
		o := follower.w.open()
		at, err := o.Position()
		if got := sampleOf([]byte(at.LastBatch)); err != nil || got.Length == 0 || got.BaseOffset != tiers.Offset(want) {
			t.Errorf("with the losses %v, the follower offers %+v (%v), want offset %d", losses, got.Header, err, want)
		}
		follower.w.close(o)
	}
}
