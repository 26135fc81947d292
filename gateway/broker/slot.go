package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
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

func (b *Broker) newSlot(t control.Topic, p control.Partition, c partition.Config) *slot {
	s := &slot{
		identity: partition.Identity{
			ID:       tiers.PartitionID{Topic: t.ID, Index: p.Index},
			Name:     tiers.TopicPartition{Topic: t.Name, Partition: p.Index},
			Gen:      p.Gen,
			Epoch:    p.Epoch,
			Node:     b.o.Node.ID,
			LogStart: p.LogStart,
			Seal:     p.Seal,

			Replication: partition.Replication{Leader: p.Leader, Replicas: p.Replicas, InSync: p.InSync},
		},
		tried:    make(chan struct{}),
		nudge:    make(chan struct{}, 1),
		config:   c,
		diskLost: p.Placement.DiskLost && p.Leader == b.o.Node.ID,
	}
	s.life, s.stop = context.WithCancel(b.life)
	why := tiers.E(tiers.NotLeader, "find partition", s.identity.Name.String(), "it is being opened")
	if !b.has(s.identity) {
		why = tiers.E(tiers.NotLeader, "find partition", s.identity.Name.String(), "it is on node %d", p.Leader)
		s.once.Do(func() { close(s.tried) })
	}
	s.state.Store(&slotState{err: why})
	return s
}

// begin starts the attempts to open the slot's partition, after broken, its last
// owner, is closed for the reason why; nil if there was none. It does nothing while
// attempts are under way, or once the slot is closed. It is called by tasks of the
// broker only.
func (b *Broker) begin(s *slot, broken *partition.Owner, why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.attempts != nil {
		return
	}
	s.attempts = make(chan struct{})
	b.tasks.Go(func() { b.keepOpening(s, broken, why) })
}

// keepOpening opens the slot's partition, again and again until that succeeds:
// soon while the bucket or the machine refuses, later if somebody must do
// something first.
func (b *Broker) keepOpening(s *slot, broken *partition.Owner, why error) {
	defer s.end()
	if b.inherit(s) {
		s.tell(nil)
		return
	}
	if !b.has(s.identity) {
		b.removeReplica(s)
		return
	}
	if broken != nil && !b.replace(s, broken, why) {
		return
	}
	for failures := 0; ; failures++ {
		asked, err := b.tryOpen(s)
		if s.life.Err() != nil {
			answer(asked, s.closing())
			return
		}
		answer(asked, err)
		if err == nil {
			s.tell(nil)
			return
		}
		wait := reopenPause(err, failures)
		b.goOffline(s, err, wait)
		b.wake(b.switches)
		s.once.Do(func() { close(s.tried) })
		if !s.rest(wait) {
			return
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

// replace closes an owner whose disk failed, and waits if that happens again and
// again. It reports false if the slot was closed meanwhile.
func (b *Broker) replace(s *slot, broken *partition.Owner, why error) bool {
	v, name := broken.View(), s.identity.Name.String()
	s.mu.Lock()
	s.acked = max(s.acked, v.HighWatermark)
	if b.o.Now().Sub(s.openedAt) > settledAfter {
		s.relapse = 0
	}
	wait := s.relapse
	s.relapse = min(max(2*s.relapse, firstReopen), lastSlow)
	if !s.closed {
		s.state.Store(&slotState{leaving: broken, offline: true, err: tiers.E(tiers.StorageFailed, "find partition", name, "it is offline and being opened again: %w", why)})
	}
	s.mu.Unlock()
	b.o.Log.Warn("a partition whose disk failed is opened again", "partition", name, "after", wait, "acknowledged", v.HighWatermark, "err", why)
	ctx, cancel := context.WithTimeout(s.life, closeBroken)
	defer cancel()
	if err := broken.Close(ctx); err != nil {
		b.o.Log.Debug("closing it", "partition", name, "err", err)
	}
	s.mu.Lock()
	s.closedAt, s.started = b.o.Now(), max(s.started, broken.View().LogStart)
	s.mu.Unlock()
	return wait == 0 || s.rest(wait)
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

func (b *Broker) goOffline(s *slot, err error, wait time.Duration) {
	name := s.identity.Name.String()
	s.state.Store(&slotState{
		offline: true,
		remote:  tiers.KindOf(err) == tiers.RemoteUnavailable || tiers.KindOf(err) == tiers.TimedOut,
		err:     tiers.E(tiers.StorageFailed, "find partition", name, "it is offline: %w", err),
	})
	s.mu.Lock()
	again := s.told == err.Error()
	s.told = err.Error()
	s.mu.Unlock()
	switch {
	case again: // it was told
	case passes(err):
		b.o.Log.Warn("partition is offline, trying again", "partition", name, "after", wait, "err", err)
	default:
		b.o.Log.Error("partition is offline: remove the cause; it is tried again, and at once by `strandline topic reopen`", "partition", name, "after", wait, "err", err)
	}
}

// tryOpen opens the partition once, when its turn comes. asked are those who wait for
// the outcome. Whoever asks later wants something that this attempt does not know of,
// and an accepted loss is that of one attempt: what is missing later is another one.
func (b *Broker) tryOpen(s *slot) (asked []chan error, err error) {
	ctx := s.life
	turn := opening{places: b.openings}
	defer turn.leave()
	if err := turn.enter(ctx); err != nil {
		return nil, err
	}
	s.mu.Lock()
	asked, s.waiting = s.waiting, nil
	id, config, deps, closedAt, started := s.identity, s.config, b.deps(s.identity), s.closedAt, s.started
	deps.Acknowledged, deps.AcceptLoss, s.acceptLoss = s.acked, s.acceptLoss, false
	deps.Outside = func(call func()) { turn.outside(ctx, call) }
	s.mu.Unlock()
	if s.diskLost {
		return asked, errDiskLost(id.Name.String())
	}
	if !closedAt.IsZero() { // its owner may have raised the log start or changed the in-sync replicas
		turn.outside(ctx, func() { id.LogStart, err = b.startAgain(ctx, &id, closedAt, max(id.LogStart, started)) })
		if err != nil {
			return asked, err
		}
	}
	owner, err := partition.Open(ctx, id, config, deps)
	if err != nil {
		return asked, err
	}
	b.serve(ctx, s, owner, config)
	return asked, nil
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

// serve makes the owner visible. What was asked of the slot while it opened is
// done now.
func (b *Broker) serve(ctx context.Context, s *slot, owner *partition.Owner, opened partition.Config) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if was := s.state.Load(); was.offline {
		b.o.Log.Info("partition is back", "partition", s.identity.Name.String(), "log_end", owner.View().LogEnd)
	}
	s.openedAt, s.told, s.acked, s.acceptLoss = b.o.Now(), "", 0, false
	s.state.Store(&slotState{owner: owner})
	b.ownersChanged.Broadcast()
	// Broker.Fence sets fenced first and then looks at the slots; here the owner
	// is shown first: one of the two sees the other.
	if reason := b.fenced.Load(); reason != nil {
		owner.Fence(reason)
	}
	if reason := s.purged.Load(); reason != nil { // likewise slot.endHistory
		owner.Fence(reason)
	}
	if s.config != opened {
		if err := owner.Configure(ctx, s.config); err != nil {
			b.o.Log.Error("a partition has not taken all of its settings", "partition", s.identity.Name.String(), "err", err)
		}
	}
}

func (b *Broker) deps(id partition.Identity) partition.Deps {
	var policies partition.Policies
	if b.o.Policies != nil {
		policies = b.withPolicyInputs(noting{b.o.Policies, b})
	}
	return partition.Deps{
		FS:          b.o.FS,
		Dir:         PartitionDir(b.o.DataDir, id.ID),
		Disk:        b.o.Disk,
		Cache:       b.o.Cache,
		WAL:         b.wal,
		Registry:    b.registry,
		Scheduler:   b.o.Scheduler,
		Policies:    policies,
		Cleaner:     b.o.Cleaner,
		MayDelete:   b.mayDelete,
		LeaseError:  b.leaseCheck(),
		Suspended:   b.o.suspended,
		RetainEvery: b.o.RetainEvery,
		ReplicaLag:  b.o.ReplicaLag,
		Cluster:     b.o.Node.Cluster,
		Now:         b.o.Now,
		NewID:       b.o.NewID,
		Log:         b.o.Log.Named("partition").With("partition", id.Name.String()),
		Metrics:     b.o.Metrics,
	}
}

// mayDelete is asked before objects that rows name are deleted.
func (b *Broker) mayDelete(ctx context.Context) error {
	if err := b.lost("delete objects", "this node"); err != nil {
		return err
	}
	if m := b.o.Cluster; m != nil { // the deletion may follow from a change that is not published yet
		rev, err := b.o.Store.LastRev(ctx)
		if err = cmp.Or(err, m.Publish(ctx, rev)); err != nil {
			return err
		}
	}
	return b.checkClaim(ctx)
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

// closeSlots closes many partitions at once, a bounded number at a time.
func (b *Broker) closeSlots(ctx context.Context, slots []*slot) error {
	var (
		g    errgroup.Group
		mu   sync.Mutex
		errs []error
	)
	g.SetLimit(max(32, b.o.OpenAtOnce))
	for _, s := range slots {
		g.Go(func() error {
			if err := s.close(ctx); err != nil {
				mu.Lock()
				defer mu.Unlock()
				errs = append(errs, fmt.Errorf("close %s: %w", s.identity.Name, err))
			}
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs, all of them
	return errors.Join(errs...)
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
