package remote

import (
	"context"
	"sync"
	"time"
)

// Pauses of a lane after the store throttles a request.
const (
	firstPause = 100 * time.Millisecond // doubles with each consecutive throttling
	longPause  = 3 * time.Second        // limit without a Retry-After header
	maxPause   = time.Minute            // limit with a Retry-After header
)

// lane limits concurrent requests of one kind, in FIFO order. Its window halves when the store
// throttles and grows by one per window of successes (AIMD). Throttling also pauses the lane, so
// that queued requests are not all rejected. mu guards all fields.
type lane struct {
	most int // upper limit of the window

	mu       sync.Mutex
	window   float64
	inFlight int
	waiting  []chan struct{} // closed to admit a waiter
	wake     *time.Timer     // runs while requests wait for a pause to end
	pauseEnd time.Time       // no request starts before this time
	cut      time.Time       // when the window was last halved
	storm    int             // consecutive reductions of the window
	cuts     int64           // total reductions after throttling
}

func newLane(most int) *lane { return &lane{most: most, window: float64(most)} }

// enter blocks until the request may start.
func (l *lane) enter(ctx context.Context) (began time.Time, err error) {
	if err := ctx.Err(); err != nil {
		return time.Time{}, err
	}
	l.mu.Lock()
	if len(l.waiting) == 0 && l.free() {
		l.inFlight++
		l.mu.Unlock()
		return time.Now(), nil
	}
	turn := make(chan struct{})
	l.waiting = append(l.waiting, turn)
	l.admit()
	l.mu.Unlock()

	p := timerOf(ctx)
	p.hold()
	defer p.release()
	select {
	case <-turn:
		return time.Now(), nil
	case <-ctx.Done():
		l.cancelWait(turn)
		return time.Time{}, ctx.Err()
	}
}

// cancelWait removes a waiter, or releases the slot that it was granted concurrently.
func (l *lane) cancelWait(turn chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, w := range l.waiting {
		if w == turn {
			l.waiting = append(l.waiting[:i], l.waiting[i+1:]...)
			l.admit() // stops the timer if the queue is empty
			return
		}
	}
	l.inFlight--
	l.admit()
}

func (l *lane) free() bool {
	return l.inFlight < int(l.window) && !time.Now().Before(l.pauseEnd)
}

// admit starts waiting requests and arms the timer for the end of a pause.
func (l *lane) admit() {
	for len(l.waiting) > 0 && l.free() {
		close(l.waiting[0])
		l.waiting[0] = nil
		l.waiting = l.waiting[1:]
		l.inFlight++
	}
	if l.wake != nil {
		l.wake.Stop()
		l.wake = nil
	}
	if pause := time.Until(l.pauseEnd); len(l.waiting) > 0 && pause > 0 {
		l.wake = time.AfterFunc(pause, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.admit()
		})
	}
}

// verdict is the load signal derived from a response.
type verdict uint8

const (
	noVerdict verdict = iota // no response, or one that does not indicate load
	accepted
	slowDown
	congested // an upload got too small a share of the link
)

// leave releases a slot.
func (l *lane) leave(began time.Time, v verdict, retryAfter time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight--
	now := time.Now()
	old := !began.After(l.cut) // the last reduction already accounts for this request
	switch {
	case v == accepted && !old:
		l.storm = 0
		l.window = min(float64(l.most), l.window+1/l.window)
	case v == congested && !old:
		l.cut = now
		l.window = min(l.window, max(2, l.window/2)) // two keep the link busy between requests
	case v == slowDown && !old:
		l.storm++
		l.cuts++
		l.cut = now
		l.window = max(1, l.window/2)
		l.pause(now, min(longPause, firstPause<<min(l.storm-1, 10)))
	}
	if v == slowDown {
		l.pause(now, min(maxPause, retryAfter))
	}
	l.admit()
}

func (l *lane) pause(now time.Time, d time.Duration) {
	if until := now.Add(d); until.After(l.pauseEnd) {
		l.pauseEnd = until
	}
}

// state returns a snapshot of the lane.
func (l *lane) state() LaneState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return LaneState{
		Most: l.most, Window: int(l.window), InFlight: l.inFlight, Waiting: len(l.waiting),
		SlowDowns: l.cuts, Pause: max(0, time.Until(l.pauseEnd)),
	}
}
