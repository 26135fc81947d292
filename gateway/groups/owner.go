package groups

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/tiers"
)

const (
	// linger is how long the owner of a group without members stays after a commit, so
	// that a consumer that commits every few seconds does not read the group each time.
	linger = time.Minute
	// saveTimeout limits the wait for the control database when a group is saved or loaded.
	saveTimeout = 10 * time.Second
	// retryDelay is the delay before a failed load or save is retried.
	retryDelay = time.Second
	// brief is the longest time that a batch of heartbeats may take without causing a pause.
	brief = 20 * time.Millisecond
	// maxPause is the maximum length of that pause.
	maxPause = time.Second
	// small is the group size in bytes below which a slow save is due to the disk.
	small = 64 << 10
)

// event is an input to a group. Its caller gets exactly one response, which a later event may
// produce.
type event struct {
	call classic.Call
	do   func(s *state, now time.Time) []classic.Answer
	then func(s *state, now time.Time) []classic.Answer // for batched heartbeats: runs after do has run for the whole batch; otherwise nil
	done chan classic.Answer                            // buffered for the response
}

// owner is the handle of an active group's goroutine.
type owner struct {
	c     *Coordinator
	term  *term
	id    string
	mail  chan event
	beats chan event // events that set then
	left  chan struct{}
	users int                     // guarded by Coordinator.mu
	shown atomic.Pointer[Summary] // nil until the group is loaded

	// changes counts accepted offset writes in flight. Callers increment it on the loop and
	// decrement it when done.
	changes sync.WaitGroup
}

// state is owned by the loop.
type state struct {
	group       machine // nil if loading failed
	waiting     map[classic.Call]chan<- classic.Answer
	used        time.Time // time of the last commit
	pausedUntil time.Time // heartbeats are paused until this time
	wrote       int       // size of the encoded members at the last save
	weight      int       // the group's share of Coordinator.weight
}

func newOwner(c *Coordinator, t *term, id string) *owner {
	return &owner{c: c, term: t, id: id, mail: make(chan event), beats: make(chan event), left: make(chan struct{}, 1)}
}

// loop owns the group until it is idle or the slot is lost.
func (o *owner) loop() {
	s := &state{waiting: map[classic.Call]chan<- classic.Answer{}}
	defer func() {
		o.c.weight.Add(int64(-s.weight))
		for call := range s.waiting {
			s.respond(classic.Answer{Call: call, Err: errGone(o.id)})
		}
	}()
	o.load(s)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		beats, pause := o.beats, o.pause(s)
		if rest := s.pausedUntil.Sub(o.c.o.Node.Now()); rest > 0 {
			beats, pause = nil, min(pause, rest)
		}
		timer.Reset(pause)
		select {
		case e := <-o.mail:
			o.handle(s, e)
		case e := <-beats:
			o.handleHeartbeats(s, e)
		case <-timer.C:
			if o.c.o.Node.Fenced() == nil && o.ready(s) == nil { // otherwise heartbeats are failing, so no session may expire
				o.saveAndRespond(s, tick(s.group, o.c.o.Node.Now()))
			}
		case <-o.left:
		case <-o.term.life.Done():
			return
		}
		if o.unused(s) && o.c.retire(o) {
			return
		}
	}
}

// pause returns the time until the next deadline or retry.
func (o *owner) pause(s *state) time.Duration {
	switch {
	case s.group == nil || s.group.Unsaved() || o.c.o.Node.Fenced() != nil:
		return retryDelay
	case s.group.Wake().IsZero():
		return linger
	}
	return s.group.Wake().Sub(o.c.o.Node.Now())
}

// unused reports whether the group is idle, so that its owner can exit.
func (o *owner) unused(s *state) bool {
	return s.group != nil && s.group.AtRest() && o.c.o.Node.Now().Sub(s.used) >= linger
}

// handle processes one event.
func (o *owner) handle(s *state, e event) {
	if err := o.ready(s); err != nil {
		e.done <- classic.Answer{Call: e.call, Err: err}
		return
	}
	s.waiting[e.call] = e.done
	o.saveAndRespond(s, e.do(s, o.c.o.Node.Now()))
}

// handleHeartbeats processes all queued heartbeats and then responds. If that was slow, it pauses four times
// as long, so that one busy group cannot monopolize a CPU or the control database.
func (o *owner) handleHeartbeats(s *state, e event) {
	if err := o.ready(s); err != nil {
		e.done <- classic.Answer{Call: e.call, Err: err}
		return
	}
	began := o.c.o.Node.Now()
	var batch []event
	for more := true; more; {
		s.waiting[e.call] = e.done
		e.do(s, began)
		batch = append(batch, e)
		select {
		case e = <-o.beats:
		default:
			more = false
		}
	}
	var responses []classic.Answer
	for _, h := range batch {
		responses = append(responses, h.then(s, began)...)
	}
	now := o.c.o.Node.Now()
	took := now.Sub(began)
	s.wrote = 0
	o.saveAndRespond(s, responses)
	if s.wrote > small {
		now = o.c.o.Node.Now()
		took = now.Sub(began)
	}
	if took > brief {
		s.pausedUntil = now.Add(min(4*took, maxPause))
	}
}

// ready retries a failed load or save. Commits must not be accepted against unpersisted state.
func (o *owner) ready(s *state) error {
	if s.group == nil {
		o.load(s)
	}
	if s.group == nil {
		return tiers.E(tiers.StorageFailed, "read group", "group "+o.id, "the control database is unavailable: try again")
	}
	if s.group.Unsaved() {
		return o.save(s)
	}
	return nil
}

// saveAndRespond persists the state and then sends responses, or retriable errors if saving fails.
func (o *owner) saveAndRespond(s *state, responses []classic.Answer) {
	if s.group.Unsaved() {
		if err := o.save(s); err != nil {
			o.c.o.Log.Warn("failed to persist consumer group state; members will retry", "group", o.id, "err", err)
			for i := range responses {
				responses[i] = classic.Answer{Call: responses[i].Call, Err: err}
			}
		}
	}
	o.show(s)
	for _, a := range responses {
		s.respond(a)
	}
}

func (s *state) respond(a classic.Answer) {
	if done := s.waiting[a.Call]; done != nil {
		delete(s.waiting, a.Call)
		done <- a
	}
}

// save writes the group's row after storing the accepted commits of earlier members. An empty
// KIP-848 group is saved as an empty group, so its next member may use either protocol.
func (o *owner) save(s *state) error {
	o.changes.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(o.c.life), saveTimeout)
	defer cancel()
	row := rowOf(o.id, o.c.o.Node.Now(), s.group)
	if err := o.c.checkResult(o.term, o.c.o.Store.PutGroup(ctx, o.term.session, row)); err != nil {
		return err
	}
	s.group.Saved()
	s.wrote = len(row.Members)
	o.c.metrics.saved(o.shown.Load(), s.group)
	if _, ok := s.group.(*modern.Group); ok && row.Size == 0 {
		s.group, _ = o.c.machineOf(row) // cannot fail: there are no members to decode
	}
	return nil
}

// load reads the group's row. A corrupt row yields an empty group, whose members must rejoin.
func (o *owner) load(s *state) {
	ctx, cancel := context.WithTimeout(o.term.life, saveTimeout)
	defer cancel()
	row, err := o.c.o.Store.Group(ctx, o.id)
	if err != nil {
		o.c.o.Log.Warn("failed to load consumer group; retrying", "group", o.id, "err", err)
		return
	}
	if s.group, err = o.c.machineOf(row); err != nil {
		o.c.o.Log.Error("stored consumer group membership is corrupt; members must rejoin", "group", o.id, "err", err)
	}
	o.show(s)
}

// show publishes the group's summary and memory use for listings, metrics and limits.
func (o *owner) show(s *state) {
	weight := s.group.Weight()
	o.c.weight.Add(int64(weight - s.weight))
	s.weight = weight
	sum := summaryOf(s.group)
	if was := o.shown.Load(); was == nil || *was != sum {
		o.shown.Store(&sum)
	}
}
