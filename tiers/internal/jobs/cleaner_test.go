package jobs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
)

// heldJob reserves memory, and then works until it is finished or cancelled.
type heldJob struct {
	*CleanerJob
	working atomic.Bool
	finish  chan struct{}
	result  chan error
}

const memoryLimit = 100

func hold(t *testing.T, c *Cleaner, topic string, p Priority, memory int64) *heldJob {
	t.Helper()
	j := &heldJob{CleanerJob: c.NewJob(topic, p), finish: make(chan struct{}), result: make(chan error, 1)}
	go func() {
		j.result <- j.Run(t.Context(), func(ctx context.Context) error {
			if memory > 0 {
				if _, err := j.Reserve(ctx, Memory, memory, memoryLimit); err != nil {
					return err
				}
			}
			j.working.Store(true)
			defer j.working.Store(false)
			select {
			case <-j.finish:
			case <-ctx.Done():
			}
			return ctx.Err()
		}, nil)
	}()
	synctest.Wait()
	return j
}

func (j *heldJob) end() {
	close(j.finish)
	synctest.Wait()
}

func wantWorking(t *testing.T, want string, jobs ...*heldJob) {
	t.Helper()
	var got strings.Builder
	for _, j := range jobs {
		got.WriteString(map[bool]string{true: "x", false: "-"}[j.working.Load()])
	}
	if got.String() != want {
		t.Fatalf("the jobs that work are %s, want %s", &got, want)
	}
}

func TestUrgentJobsDoNotWaitForWorkers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &Cleaner{workers: 2}
		a, b, queued := hold(t, c, "t", Background, 0), hold(t, c, "t", Background, 0), hold(t, c, "t", Background, 0)
		request, erase := hold(t, c, "t", Request, 0), hold(t, c, "t", Erase, 0)
		second := hold(t, c, "t", Request, 0)
		wantWorking(t, "xx-xx-", a, b, queued, request, erase, second)
		if running, waiting := c.counts(); running != 4 || waiting != 2 || !strings.Contains(queued.Waiting(), "busy") {
			t.Errorf("%d running, %d waiting: %q", running, waiting, queued.Waiting())
		}
		a.end()
		b.end()
		erase.end()
		wantWorking(t, "-xx", queued, request, second)
		request.end()
		wantWorking(t, "xx", queued, second)
	})
}

func TestTopicsTakeTurnsInTheCleaner(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &Cleaner{workers: 1}
		var all []*heldJob
		for _, topic := range []string{"large", "large", "large", "small"} {
			all = append(all, hold(t, c, topic, Background, 0))
		}
		all[0].end()
		all[1].end()
		wantWorking(t, "---x", all...)
	})
}

func TestMemoryIsTakenOnlyFromLowerPriorities(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &Cleaner{workers: 4}
		older, newer := hold(t, c, "t", Background, 40), hold(t, c, "t", Background, 40)
		first := hold(t, c, "t", Request, 60)
		wantWorking(t, "x-x", older, newer, first)
		if err := <-newer.result; !errors.Is(err, ErrYielded) {
			t.Errorf("the cancelled job returned %v", err)
		}
		oversized := hold(t, c, "t", Request, 2*memoryLimit)
		wantWorking(t, "xx-", older, first, oversized) // cancelling would not help yet
		if !strings.Contains(oversized.Waiting(), "cleaner.map_bytes") {
			t.Errorf("the job waits for %q", oversized.Waiting())
		}
		first.end()
		wantWorking(t, "-x", older, oversized)
	})
}

func TestBackgroundPassesPauseForAnErase(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &Cleaner{workers: 1}
		pass, request := hold(t, c, "t", Background, 0), hold(t, c, "t", Request, 0)
		erase := hold(t, c, "t", Erase, 0)
		resumed := make(chan error, 1)
		go func() { resumed <- pass.GiveWay(t.Context()) }()
		synctest.Wait()
		if len(resumed) > 0 || !strings.Contains(pass.Waiting(), "erase") || request.GiveWay(t.Context()) != nil {
			t.Fatalf("the pass is not paused: %q", pass.Waiting())
		}
		erase.end()
		if err := <-resumed; err != nil || pass.Waiting() != "" {
			t.Errorf("after the erase: %v, %q", err, pass.Waiting())
		}
	})
}

func TestJobsShareTheRateLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, began := NewCleaner(), time.Now()
		var readers sync.WaitGroup
		for range 4 {
			readers.Go(func() { _ = c.Pace(t.Context(), Background, 1000, 100) })
		}
		readers.Wait()
		if took := time.Since(began).Round(time.Second); took != 40*time.Second {
			t.Errorf("4,000 bytes at 100 per second took %s on the fake clock", took)
		}
	})
}

func TestUrgentJobsDoNotWaitForTheRateLimitOfOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, began := NewCleaner(), time.Now()
		go func() { _ = c.Pace(t.Context(), Background, 1000, 100) }()
		synctest.Wait()
		for _, step := range []struct {
			priority Priority
			want     time.Duration
		}{{Erase, time.Second}, {Background, 12 * time.Second}} {
			_ = c.Pace(t.Context(), step.priority, 100, 100)
			if took := time.Since(began).Round(time.Second); took != step.want {
				t.Errorf("priority %d got its bytes after %s on the fake clock, want %s", step.priority, took, step.want)
			}
		}
	})
}

// A job that never ends fails the test as a deadlock of the bubble.
func TestEveryCleanerJobEndsWithinTheLimits(t *testing.T) {
	for seed := range uint64(20) {
		bubble.Test(t, func(t *testing.T) {
			c, rng := &Cleaner{workers: 3}, rand.New(rand.NewPCG(seed, 0))
			var used [resources]atomic.Int64
			var all sync.WaitGroup
			for range 60 {
				j := c.NewJob(fmt.Sprint(rng.IntN(3)), Priority(rng.IntN(int(priorities))))
				amounts := [resources]int64{Memory: rng.Int64N(memoryLimit), Disk: rng.Int64N(memoryLimit)}
				if rng.IntN(5) == 0 {
					time.AfterFunc(time.Duration(rng.IntN(20))*time.Second, j.Yield)
				}
				all.Go(func() {
					err := j.Run(t.Context(), func(ctx context.Context) error {
						for _, r := range []Resource{Memory, Disk} {
							if _, err := j.Reserve(ctx, r, amounts[r], memoryLimit); err != nil {
								return err
							}
							defer used[r].Add(-amounts[r])
							if n := used[r].Add(amounts[r]); n > memoryLimit {
								t.Errorf("seed %d: %d of resource %d are in use", seed, n, r)
							}
							time.Sleep(time.Second)
							if err := j.GiveWay(ctx); err != nil {
								return err
							}
						}
						return nil
					}, nil)
					if err != nil && !errors.Is(err, ErrYielded) {
						t.Errorf("seed %d: %v", seed, err)
					}
				})
				time.Sleep(time.Duration(rng.IntN(1000)) * time.Millisecond)
			}
			all.Wait()
			if slices.ContainsFunc(c.budgets[:], func(b budget) bool { return len(b.granted)+b.waiting > 0 }) {
				t.Errorf("seed %d: reservations remain: %+v", seed, c.budgets)
			}
		})
	}
}
