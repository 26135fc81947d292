package erase

// The status of a request says what it is doing or waiting for. A round stores its findings when it
// ends. While it runs, the findings of the previous round would go stale, so they are replaced at
// intervals by those so far and by the steps in progress.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// patience is how long a step may fail, or a node may be offline, before the request counts as
	// blocked. A failover or a restart takes less.
	patience = time.Minute
	// reportEvery is the interval at which a long round updates the status.
	reportEvery = time.Second

	maxReasons = 20 // of each kind in a status
)

// reasons are the lists Waiting and Blocked of a status.
type reasons struct{ waiting, blocked []string }

// roundLog collects why a round has not completed its request. It is safe for concurrent use.
type roundLog struct {
	mu sync.Mutex
	reasons
	failed []string // unexpected errors, which count as blocking after patience
	steps  map[int]func(context.Context) string
	next   int // the key of the next step

	// These outlast a round.
	failingFrom time.Time
	lastFailure string // of the previous round, until this one has loaded the keys
	offlineFrom map[tiers.NodeID]time.Time
}

// waiting returns the error of a step that is making normal progress.
func waiting(format string, args ...any) error {
	return tiers.Unlabeled(tiers.OffsetNotAvailable, fmt.Errorf(format, args...))
}

func (l *roundLog) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastFailure = ""
	if len(l.failed) > 0 {
		l.lastFailure = l.failed[0]
	}
	l.reasons, l.failed = reasons{}, nil
}

// forgetFailure stops showing why the previous round failed.
func (l *roundLog) forgetFailure() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastFailure = ""
}

// note records why a step has not completed, and reports whether it has.
func (l *roundLog) note(err error) (done bool) {
	if err == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	list := &l.failed
	switch tiers.KindOf(err) {
	case tiers.OffsetNotAvailable:
		list = &l.waiting
	case tiers.InvalidConfig, tiers.PolicyViolation:
		list = &l.blocked
	default:
	}
	if text := strings.ReplaceAll(err.Error(), op+" ", ""); len(*list) < maxReasons && !slices.Contains(*list, text) {
		*list = append(*list, text)
	}
	return false
}

// result notes the errors of a step, and returns the worst of their results.
func (l *roundLog) result(errs ...error) result {
	worst := removed
	for _, err := range errs {
		l.note(err)
		worst = max(worst, resultOf(err))
	}
	return worst
}

// doing shows a step in the status until done is called.
func (l *roundLog) doing(text string) (done func()) {
	return l.watch(func(context.Context) string { return text })
}

// watch is doing for a step whose description changes.
func (l *roundLog) watch(describe func(context.Context) string) (done func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.steps == nil {
		l.steps = map[int]func(context.Context) string{}
	}
	key := l.next
	l.steps[key], l.next = describe, key+1
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.steps, key)
	}
}

func (l *roundLog) describeSteps(ctx context.Context) []string {
	l.mu.Lock()
	steps, lastFailure := maps.Clone(l.steps), l.lastFailure
	l.mu.Unlock()
	keys := slices.Sorted(maps.Keys(steps))
	texts := make([]string, min(len(keys), maxReasons))
	ctx, cancel := context.WithTimeout(ctx, reportEvery)
	defer cancel()
	var calls sync.WaitGroup
	for i := range texts {
		calls.Go(func() { texts[i] = steps[keys[i]](ctx) })
	}
	calls.Wait()
	if lastFailure != "" && len(texts) > 0 {
		texts[0] += "; the previous attempt failed: " + lastFailure
	}
	return texts
}

// summary returns the findings so far, and the nodes that are offline now. Any node can have a former
// replica or cached segments. ended means that the round is over.
func (l *roundLog) summary(offline []tiers.NodeID, ended bool) reasons {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, out := time.Now(), reasons{slices.Clone(l.waiting), slices.Sorted(slices.Values(l.blocked))}
	from := map[tiers.NodeID]time.Time{}
	for _, node := range offline {
		if from[node] = l.offlineFrom[node]; from[node].IsZero() {
			from[node] = now
		}
		text := fmt.Sprintf("node %d is offline and may hold copies", node)
		if now.Sub(from[node]) > patience {
			out.blocked = append(out.blocked, text+": start it, with an empty disk if its own is lost")
		} else {
			out.waiting = slices.Insert(out.waiting, 0, text)
		}
	}
	l.offlineFrom = from
	switch {
	case len(l.failed) > 0 && l.failingFrom.IsZero():
		l.failingFrom = now
	case len(l.failed) == 0 && ended:
		l.failingFrom = time.Time{}
	}
	// Only the end of a round shows that a step still fails, because a long round does not repeat it.
	if ended && len(l.failed) > 0 && now.Sub(l.failingFrom) > patience {
		out.blocked = append(out.blocked, l.failed...)
	} else {
		out.waiting = append(out.waiting, l.failed...)
	}
	return out
}

// report keeps the stored status current until stop is called.
func (j *job) report(ctx context.Context, id string) (stop func()) {
	reporting, cancel := context.WithCancel(ctx)
	var task sync.WaitGroup
	task.Go(func() {
		for pause.For(reporting, reportEvery) {
			steps := j.log.describeSteps(reporting)
			_, offline := j.nodes()
			now := j.log.summary(offline, false)
			now.waiting = append(steps, now.waiting...)
			if reporting.Err() == nil {
				_ = j.show(ctx, id, now) // the next report or the end of the round stores it
			}
		}
	})
	return func() {
		cancel()
		task.Wait()
	}
}

// show stores the reasons, and leaves the rest of the stored request alone.
func (j *job) show(ctx context.Context, id string, now reasons) error {
	defer j.lock()()
	j.shown = now
	return j.edit(ctx, id, func(r *part) { r.Status.Waiting, r.Status.Blocked = now.waiting, now.blocked })
}

// store saves the request with the reasons that are shown. The caller must hold the lock.
func (j *job) store(ctx context.Context) error {
	j.part.Status.Waiting, j.part.Status.Blocked = j.shown.waiting, j.shown.blocked
	return j.save(ctx, j.part)
}

// enter stores the request in a state. The reasons of another state no longer apply.
func (j *job) enter(ctx context.Context, state string) error {
	defer j.lock()()
	if st := &j.part.Status; st.State != state {
		st.State, j.shown = state, reasons{}
	}
	return j.store(ctx)
}

// lock takes the job's turn, which is a channel because its holder waits for the control database.
func (j *job) lock() (unlock func()) {
	j.turn <- struct{}{}
	return func() { <-j.turn }
}
