package partition

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// occupyCleaner keeps the owner's cleaner busy with erases until the test ends.
func (r *cleanRig) occupyCleaner() {
	for range 8 {
		job := r.o.cleanerQueue.NewJob("other", jobs.Erase)
		go func() {
			_ = job.Run(r.t.Context(), func(ctx context.Context) error { <-ctx.Done(); return nil }, nil)
		}()
	}
	synctest.Wait()
}

func (r *cleanRig) eraseKey(key string) (int64, error) {
	bound, err := r.o.EraseBound(r.t.Context())
	if err != nil {
		return 0, err
	}
	return r.o.EraseKeys(r.t.Context(), Erased{EraseBound: bound, Match: func(k []byte) bool { return string(k) == key }})
}

func (r *cleanRig) phase() string {
	status, err := r.o.CompactionStatus(r.t.Context())
	r.must(err)
	return status.Phase
}

func TestQueuedJobsEndWithTheirOwner(t *testing.T) {
	calls := map[string]func(r *cleanRig) error{
		"erase":   func(r *cleanRig) error { _, err := r.eraseKey("a"); return err },
		"pass":    func(r *cleanRig) error { _, err := r.o.Compact(r.t.Context()); return err },
		"dry run": func(r *cleanRig) error { _, err := r.o.ExplainCompaction(r.t.Context(), CompactionQuery{}); return err },
	}
	for name, call := range calls {
		onTier(t, "both", func(r *cleanRig) {
			r.write("a=1 a=2 |")
			r.occupyCleaner()
			ended := make(chan error, 1)
			go func() { ended <- call(r) }()
			time.Sleep(time.Minute)
			if text, _, _ := r.o.EraseProgress(r.t.Context()); name == "erase" && !strings.Contains(text, "log cleaner") {
				r.t.Errorf("the queued erase is %q", text)
			}
			r.must(r.o.Close(r.t.Context()))
			synctest.Wait()
			if len(ended) == 0 {
				r.t.Fatalf("the %s still waits", name)
			}
			if err := <-ended; tiers.KindOf(err) != tiers.Closed || errors.Is(err, ErrUncounted) {
				r.t.Errorf("the %s ended with %v", name, err)
			}
		})
	}
}

func TestEraseInterruptsAPassOfItsPartition(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.usePolicy(func(rec plugins.Record) (bool, error) { return rec.Superseded, nil })
		r.write("a=1 a=2 b=1 c=1 |")
		hog := r.o.cleanerQueue.NewJob("other", jobs.Request)
		go func() {
			_ = hog.Run(r.t.Context(), func(ctx context.Context) error {
				_, _ = hog.Reserve(ctx, jobs.Policies, maxPolicies, maxPolicies)
				<-ctx.Done()
				return nil
			}, nil)
		}()
		synctest.Wait()
		compacted := make(chan CompactionResult, 1)
		go func() {
			result, _ := r.o.Compact(r.t.Context())
			compacted <- result
		}()
		time.Sleep(time.Minute)
		if n, err := r.eraseKey("b"); n != 1 || err != nil || len(compacted) > 0 {
			r.t.Fatalf("erased %d records: %v", n, err)
		}
		hog.Yield()
		if result := <-compacted; result.Err != nil || result.Superseded != 1 {
			r.t.Errorf("the pass that made way: %+v", result)
		}
		r.want(1, 3)
	})
}

func TestInterruptedPassIsStillPublished(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		var snapshots atomic.Int32
		r.publish = func(context.Context) error { snapshots.Add(1); return nil }
		r.limits.CheckInterval = time.Minute
		r.usePolicy(func(rec plugins.Record) (bool, error) { return string(rec.Key) == "a", nil })
		r.write("a=1 b=1 c=1 |")
		for r.phase() != "publishing" {
			time.Sleep(time.Second)
		}
		if status, _ := r.o.CompactionStatus(r.t.Context()); status.Last.PolicyDropped > 0 || snapshots.Load() > 0 {
			r.t.Fatalf("%d snapshots, and the status is %+v", snapshots.Load(), status)
		}
		_, err := r.eraseKey("none")
		r.must(err)
		time.Sleep(10 * time.Minute)
		if snapshots.Load() != 1 || r.phase() != "idle" {
			r.t.Errorf("%d snapshots, and the cleaner is %s", snapshots.Load(), r.phase())
		}
	})
}

func TestUnconfirmedPassWaitsForItsConfirmation(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		var snapshots atomic.Int32
		r.publish = func(context.Context) error { snapshots.Add(1); return nil }
		r.usePolicy(func(rec plugins.Record) (bool, error) { return string(rec.Key) == "a", nil })
		r.write("a=1 b=1 |")
		if result, err := r.o.CompactUnconfirmed(r.t.Context()); result.PolicyDropped != 1 || snapshots.Load() != 0 {
			r.t.Fatalf("%+v, %v after %d snapshots", result, err, snapshots.Load())
		}
		r.must(errors.Join(r.o.ConfirmCompaction(r.t.Context()), r.o.ConfirmCompaction(r.t.Context())))
		if status, _ := r.o.CompactionStatus(r.t.Context()); status.Last.PolicyDropped != 1 || snapshots.Load() != 1 {
			r.t.Errorf("%d snapshots, and the status is %+v", snapshots.Load(), status)
		}
		r.restart() // the next owner cannot know what its predecessor has published
		r.compact()
		if snapshots.Load() != 2 {
			r.t.Errorf("%d snapshots after a pass of the next owner", snapshots.Load())
		}
	})
}

// slowToLoad is a policy that calls load before it is opened.
type slowToLoad struct {
	verdictFunc
	load func()
}

func (p slowToLoad) OpenCompactor(context.Context, Policy, tiers.TopicPartition, PolicyRole) (Compactor, error) {
	p.load()
	return p.verdictFunc, nil
}

func TestDryRunOutlastsARewriteOfItsSegments(t *testing.T) {
	onTier(t, "local", func(r *cleanRig) {
		loaded, earlier := make(chan struct{}), r.tweak
		superseded := func(rec plugins.Record) (bool, error) { return rec.Superseded, nil }
		r.tweak = func(d *Deps) { earlier(d); d.Cleaner.Policies = slowToLoad{superseded, func() { <-loaded }} }
		r.usePolicy(superseded)
		r.write("a=1 a=2 b=1 c=1 |")
		go func() {
			defer close(loaded)
			time.Sleep(time.Second)
			if n, err := r.eraseKey("b"); n != 1 || err != nil {
				r.t.Errorf("erased %d records: %v", n, err)
			}
		}()
		result, err := r.o.ExplainCompaction(r.t.Context(), CompactionQuery{})
		if err != nil || result.Superseded != 1 || result.Kept != 2 {
			r.t.Errorf("%+v, %v", result, err)
		}
	})
}

// The other partitions of the command may take long, and should still share the snapshot.
func TestUnconfirmedPassOutwaitsSlowPartitionsButNotALostCaller(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		var snapshots atomic.Int32
		r.publish = func(context.Context) error { snapshots.Add(1); return nil }
		r.limits.CheckInterval = DefaultCleanerInterval
		r.usePolicy(func(rec plugins.Record) (bool, error) { return string(rec.Key) == "a", nil })
		r.write("a=1 b=1 |")
		_, err := r.o.CompactUnconfirmed(r.t.Context())
		r.must(err)
		for want := range int32(2) {
			time.Sleep(4 * time.Minute)
			if got := snapshots.Load(); got != want {
				r.t.Fatalf("%d snapshots in the state %s, want %d", got, r.phase(), want)
			}
		}
	})
}

func TestInterruptedPassCountsWhatItHadRemoved(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.publish = func(context.Context) error { time.Sleep(time.Minute); return errors.New("interrupted") }
		r.usePolicy(func(rec plugins.Record) (bool, error) { return string(rec.Key) == "a", nil })
		r.write("a=1 b=1 c=1 |")
		compacted := make(chan CompactionResult, 1)
		go func() {
			result, _ := r.o.Compact(r.t.Context())
			compacted <- result
		}()
		time.Sleep(time.Second)
		_, err := r.eraseKey("b")
		r.must(err)
		if result := <-compacted; result.PolicyDropped != 1 || result.Written != 1 {
			r.t.Errorf("the pass that made way: %+v", result)
		}
	})
}
