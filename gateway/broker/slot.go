package broker

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// How long a partition waits before it is opened again: doubled from the first to
// the last. One that fails again soon after it was opened waits longer each time.
const (
	firstReopen  = 500 * time.Millisecond
	lastReopen   = 30 * time.Second // while the bucket or the machine refuses: that passes
	firstSlow    = 30 * time.Second
	lastSlow     = 5 * time.Minute // anything else: somebody must do something first
	settledAfter = 10 * time.Minute
)

// closeBroken bounds how long the workers of an owner whose disk failed may take
// to end before it is opened again.
const closeBroken = 30 * time.Second

// slot is the place of one partition in the directory.
type slot struct {
	identity partition.Identity
	diskLost bool                      // see control.Placement
	onDisk   atomic.Bool               // the node has a replica, or has not deleted a former one yet
	state    atomic.Pointer[slotState] // what look-ups see

	life  context.Context    //nolint:containedctx // of the attempts to open it: ends with close
	stop  context.CancelFunc // ends life
	tried chan struct{}      // closed after the first attempt
	once  sync.Once          // closes it
	nudge chan struct{}      // ends the pause before the next attempt

	mu       sync.Mutex
	config   partition.Config // what the owner should run with
	closed   bool
	attempts chan struct{} // closed when the attempts under way have ended; nil: there are none
	waiting  []chan error  // for the outcome of the next attempt
	acked    tiers.Offset  // an owner of this process has acknowledged up to here
	started  tiers.Offset  // the log start that the last owner served
	closedAt time.Time     // when the last owner had ended; zero: there was none
	openedAt time.Time     // the last time
	relapse  time.Duration // the pause before the attempts of a partition that failed again
	told     string        // the last reason that was logged

	acceptLoss bool // the next attempt may do without records that were acknowledged

	// before is the slot of the history that was purged, until it is closed: it has
	// the folder and the files of the disk.
	before *slot
	purged atomic.Pointer[tiers.Error] // its history is being ended: another slot takes its place
}

// slotState is either an owner or the reason why there is none.
type slotState struct {
	owner    *partition.Owner
	leaving  *partition.Owner // closes still; look-ups see err
	previous *partition.Owner // hands its log over during a switch; look-ups see it until then
	err      error
	remote   bool // the cause is the bucket or the control plane, so other replicas would fail too
	offline  bool // could not be opened, as opposed to not yet or no longer
}

// fence stops whatever owner there is. It waits for nobody: whoever holds a
// slot's lock may be waiting for a disk that hangs.
func (st *slotState) fence(reason error) {
	for _, o := range []*partition.Owner{st.owner, st.leaving, st.previous} {
		if o != nil {
			o.Fence(reason)
		}
	}
}

// reopenPause is how long to wait after so many failures in a row.
func reopenPause(err error, failures int) time.Duration {
	first, last := firstSlow, lastSlow
	if passes(err) {
		first, last = firstReopen, lastReopen
	}
	return min(first<<min(failures, 10), last)
}

// passes reports whether the cause of an error can go away by itself: a bucket
// that is away, a disk that is full, does not answer or is put back.
func passes(err error) bool {
	if kind := tiers.KindOf(err); kind == tiers.RemoteUnavailable || kind == tiers.TimedOut {
		return true
	}
	_, refused := errors.AsType[syscall.Errno](err)
	return refused || errors.Is(err, local.ErrGone) || errors.Is(err, remote.ErrChecksum) // it may have been the way here
}

// rest waits, less if somebody asks to go on, and reports false if the slot was
// closed meanwhile.
func (s *slot) rest(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-s.nudge:
	case <-s.life.Done():
		return false
	}
	return s.life.Err() == nil
}

// end lets others begin anew.
func (s *slot) end() {
	s.once.Do(func() { close(s.tried) })
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.attempts)
	s.attempts = nil
}

// tell gives an outcome to all who wait for one.
func (s *slot) tell(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	answer(s.waiting, err)
	s.waiting = nil
}

func answer(waiting []chan error, err error) {
	for _, c := range waiting {
		c <- err // there is room for one
	}
}

// closing is what those are told who wait for a slot that is closed.
func (s *slot) closing() error {
	return tiers.E(tiers.Closed, "open partition", s.identity.Name.String(), "it is being closed on this node")
}

// opening is a partition's place among those that recover, which is work for processor
// and disk: who waits for the bucket leaves it to another one.
type opening struct {
	places chan struct{}
	inside bool
}

func (o *opening) enter(ctx context.Context) error {
	select {
	case o.places <- struct{}{}:
		o.inside = true
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (o *opening) leave() {
	if o.inside {
		<-o.places
		o.inside = false
	}
}

// outside runs a call without the place.
func (o *opening) outside(ctx context.Context, call func()) {
	o.leave()
	call()
	_ = o.enter(ctx) // whoever goes on looks at ctx
}

// configure changes the settings of the slot's partition, now or once it opens.
func (s *slot) configure(ctx context.Context, c partition.Config) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.config == c {
		return nil
	}
	s.config = c
	if o := s.state.Load().owner; o != nil {
		return o.Configure(ctx, c)
	}
	return nil
}

// settle returns nil once the slot's partition has taken its settings, all of them.
func (s *slot) settle(ctx context.Context) error {
	awaitTried(ctx, []*slot{s})
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.state.Load()
	why := st.err
	if st.owner != nil {
		if why = st.owner.View().Err; why == nil {
			return st.owner.Configure(ctx, s.config)
		}
	}
	return tiers.E(tiers.KindOf(why), "configure", s.identity.Name.String(),
		"the topic is on legal hold, but partition %d does not serve: what was given up of it before may still go: %w", s.identity.ID.Index, why)
}

// giveUp ends the attempts to open the partition, and tells all who wait for them.
func (s *slot) giveUp() {
	s.stop()
	s.mu.Lock()
	s.closed = true
	attempts := s.attempts
	s.mu.Unlock()
	if attempts != nil {
		<-attempts
	}
	s.tell(s.closing())
}

// close ends the attempts to open the partition and closes its owner.
func (s *slot) close(ctx context.Context) error {
	s.giveUp()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.before != nil { // nobody tried to open it
		_ = s.before.close(ctx) // what it held was purged
		s.before = nil
	}
	o := s.state.Load().owner
	s.state.Store(&slotState{leaving: o, err: tiers.E(tiers.NotLeader, "find partition", s.identity.Name.String(), "it is closed")})
	if o == nil {
		return nil
	}
	return o.Close(ctx)
}

// awaitTried waits until each slot was tried once, or ctx ends.
func awaitTried(ctx context.Context, slots []*slot) {
	for _, s := range slots {
		select {
		case <-s.tried:
		case <-ctx.Done():
			return
		}
	}
}

// pause waits, and reports false if ctx ended first.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
