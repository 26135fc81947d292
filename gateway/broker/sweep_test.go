package broker

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// uploadsBucket is a bucket with unfinished uploads.
type uploadsBucket struct {
	remote.Bucket
	mu   sync.Mutex
	ages []time.Duration // as requested
}

func (l *uploadsBucket) AbortStale(_ context.Context, olderThan time.Duration) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ages = append(l.ages, olderThan)
	return 3, nil
}

func (l *uploadsBucket) requestedAges() []time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.ages)
}

func (l *uploadsBucket) sweeps() int { return len(l.requestedAges()) }

// TestUnfinishedUploadsAreDropped at the start and daily, as long as the bucket
// is this node's: they cost money and no listing shows them.
func TestUnfinishedUploadsAreDropped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		bucket := &uploadsBucket{Bucket: r.bucket}
		var (
			logged strings.Builder
			pen    sync.Mutex
		)
		r.change = func(o *Options) {
			o.Cache.Close()
			o.Cache = remote.NewCache(bucket, remote.CacheOptions{})
			o.ClaimEvery, o.SnapshotEvery, o.CheckpointEvery = time.Hour, time.Hour, time.Hour
			o.Log = hclog.New(&hclog.LoggerOptions{Output: &logged, Mutex: &pen})
		}
		n := r.start()
		synctest.Wait()
		pen.Lock()
		log := logged.String()
		pen.Unlock()
		if ages := bucket.requestedAges(); len(ages) != 1 || ages[0] != 24*time.Hour || !strings.Contains(log, "uploads=3") {
			t.Errorf("at the start: %v, %s", ages, log)
		}
		time.Sleep(24*time.Hour + time.Second)
		synctest.Wait()
		if bucket.sweeps() != 2 {
			t.Errorf("%d sweeps after a day, want 2", bucket.sweeps())
		}
		hits := r.bucket.Add(memory.Fault{Ops: memory.OpGet, Key: "cluster/claim", Sticky: true, Err: remote.ErrUnavailable})
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		if bucket.sweeps() != 2 || hits() == 0 {
			t.Errorf("%d sweeps although the claim was not read", bucket.sweeps())
		}
		r.bucket.Clear()
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		if bucket.sweeps() != 3 {
			t.Errorf("%d sweeps after the claim was read again, want 3", bucket.sweeps())
		}
		takeOver(t, n)
		time.Sleep(48 * time.Hour)
		synctest.Wait()
		if bucket.sweeps() != 3 {
			t.Error("a node that was replaced swept")
		}
		n.end()
		n.Broker.o.Cache.Close()
	})
}

// orphaned puts an unreferenced, two-day-old object into the bucket.
func (r *rig) orphaned() {
	r.t.Helper()
	r.bucket.SetClock(func() time.Time { return time.Now().Add(-2 * orphanAge) })
	defer r.bucket.SetClock(time.Now)
	key := remote.SegmentKey(tiers.RemoteSegment{ID: tiers.SegmentID{1}, Partition: tiers.PartitionID{Topic: tiers.TopicID{9}}, Gen: 1})
	if _, err := r.bucket.Put(r.t.Context(), key, remote.BytesBody([]byte("x")), remote.PutOptions{}); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) swept() bool { return len(r.bucket.Keys("topics/")) == 0 }

// TestSweepsDailyThroughRestarts: a node that never runs for a whole day still sweeps exactly once
// a day, even after clock jumps.
func TestSweepsDailyThroughRestarts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change = quiet
		runs := func(d time.Duration) bool {
			n := r.start()
			time.Sleep(d)
			synctest.Wait()
			n.end()
			return r.swept()
		}
		r.orphaned()
		if runs(20 * time.Hour) {
			t.Error("swept before a day was over")
		}
		if runs(3 * time.Hour) {
			t.Error("swept before a day was over, by the second start")
		}
		if time.Sleep(2 * time.Hour); runs(sweepRest - time.Second) {
			t.Error("swept at once by a start")
		}
		if !runs(sweepRest + time.Second) {
			t.Fatal("no sweep ran within a day")
		}
		r.orphaned()
		if runs(23 * time.Hour) {
			t.Error("swept twice a day")
		}
		if !runs(2 * time.Hour) {
			t.Error("not swept on the second day")
		}
		r.orphaned()
		if err := WriteStamp(r.disk, dataDir+"/"+sweptFile, time.Now().AddDate(50, 0, 0)); err != nil {
			t.Fatal(err)
		}
		if runs(23*time.Hour) || !runs(2*time.Hour) {
			t.Error("a day begins with a start that finds a time from the future")
		}
	})
}

// TestSweepThatWasBrokenOffDoesNotCount: the next start goes on with it.
func TestSweepThatWasBrokenOffDoesNotCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change = quiet
		n := r.start()
		r.orphaned()
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		before := n.gc.SweptAt()
		if rep, err := n.Sweep(ctx, SweepRequest{}); err != nil || rep.Err == nil {
			t.Fatal(rep, err)
		}
		if at := n.gc.SweptAt(); !at.Equal(before) {
			t.Errorf("it counts as that of %v", at)
		}
		time.Sleep(time.Hour)
		rep, err := n.Sweep(t.Context(), SweepRequest{DryRun: true})
		if err != nil || rep.Err != nil || !n.gc.SweptAt().Equal(before) {
			t.Errorf("a dry run counts: %v, %v", rep, err)
		}
		if _, err := n.Sweep(t.Context(), SweepRequest{}); err != nil || !n.gc.SweptAt().Equal(time.Now()) || !r.swept() {
			t.Error("a requested sweep does not count")
		}
		n.end()
	})
}

// TestFailedCopies: objects of a failed upload without a row are deleted after a day. The live
// segment with the same offsets is kept.
func TestFailedCopies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change = quiet
		n := r.start()
		topic := n.create("orders", 1)
		n.fill("orders", 0, 5)
		live := r.bucket.Keys("topics/")
		if len(live) != 2 {
			t.Fatal(live)
		}
		name, err := remote.ParseKey(live[0])
		if err != nil {
			t.Fatal(err)
		}
		dead := name.Segment()
		dead.ID = tiers.SegmentID{1, 2, 3}
		for _, key := range []string{remote.SegmentKey(dead), remote.MetaKey(dead)} {
			if _, err := r.bucket.Put(t.Context(), key, remote.BytesBody([]byte("a copy that was cut off")), remote.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(24*time.Hour + time.Minute) // the first daily sweep: they are a day old
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		if left := r.bucket.Keys("topics/"); !slices.Equal(left, live) {
			t.Errorf("left %q, want %q", left, live)
		}
		if rep := n.Swept(); rep == nil || rep.Err != nil || n.SweepTotals().Deleted != 2 {
			t.Errorf("%+v, %+v", rep, n.SweepTotals())
		}
		if got := n.values("orders"); len(got) != 5 {
			t.Errorf("%d records of %s are left", len(got), topic.Name)
		}
		n.end()
	})
}

// The collector's limits.
const (
	giveUpAfter = 10
	orphanAge   = 24 * time.Hour
	sweepRest   = 10 * time.Minute
	sweptFile   = "last-sweep"
)
