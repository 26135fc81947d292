package classic

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/tiers"
)

// world is a group with randomly acting consumers, on a node that can crash. It records the
// responses that each consumer received.
type world struct {
	rt       *rapid.T
	g        *Group
	now      time.Time
	durable  Record
	last     Call
	callers  map[Call]*consumer
	all      []*consumer
	newest   int32            // the newest generation that any consumer received
	reported map[int32]Joined // the first response of each generation
	nextName int
}

// consumer is a client.
type consumer struct {
	who        Identity
	generation int32 // the last one received; 0 if none
	assigned   bool
	call       Call
}

// step delivers responses once the state that they depend on is durable. If saving fails, the
// callers get an error.
func (w *world) step(as []Answer) {
	if err := w.g.checkInvariants(); err != nil {
		w.rt.Fatal(err)
	}
	if w.g.Size() > 0 && w.g.Wake().IsZero() || w.g.Wake().After(w.now.Add(pulse+time.Minute)) {
		w.rt.Fatalf("the group wants to be woken at %v", w.g.Wake())
	}
	var failed error
	if w.g.Unsaved() {
		if rapid.IntRange(0, 9).Draw(w.rt, "disk") == 0 {
			failed = errors.New("the disk failed")
		} else {
			w.durable = w.g.Record()
			w.g.Saved()
		}
	}
	for _, a := range as {
		c := w.callers[a.Call]
		if c == nil {
			w.rt.Fatalf("no caller waits for %+v", a)
		}
		delete(w.callers, a.Call)
		c.call = 0
		if failed != nil {
			a = Answer{Call: a.Call, Err: failed}
		}
		w.onResponse(c, a)
	}
}

func (w *world) onResponse(c *consumer, a Answer) {
	switch tiers.KindOf(a.Err) {
	case tiers.MemberIDRequired:
		c.who.Member = a.Join.Member
	case tiers.UnknownMember, tiers.FencedInstance, tiers.GroupFull:
		c.who.Member, c.generation, c.assigned = "", 0, false
	case tiers.IllegalGeneration, tiers.RebalanceInProgress:
		c.assigned = false
	default: // nothing that its client would remember
	}
	if a.Err != nil || a.Join.Generation == 0 {
		c.assigned = a.Err == nil && a.Sync.Protocol != ""
		return
	}
	j := a.Join
	c.who.Member, c.generation, c.assigned = j.Member, j.Generation, false
	if j.Generation < w.newest {
		w.rt.Fatalf("generation %d was announced after %d", j.Generation, w.newest)
	}
	first, known := w.reported[j.Generation]
	if !known {
		first, w.newest = j, j.Generation
		w.reported[j.Generation] = j
	}
	if first.Protocol != j.Protocol {
		w.rt.Fatalf("generation %d uses %s and %s", j.Generation, first.Protocol, j.Protocol)
	}
}

func (w *world) call(c *consumer) Call {
	w.last++
	w.callers[w.last], c.call = c, w.last
	return w.last
}

// pick is a consumer that does not wait, or a new one.
func (w *world) pick() *consumer {
	if i := rapid.IntRange(-1, len(w.all)-1).Draw(w.rt, "consumer"); i >= 0 && (w.all[i].call == 0 || len(w.all) > 6) {
		return w.all[i]
	}
	c := &consumer{}
	if rapid.IntRange(0, 3).Draw(w.rt, "static") == 0 {
		c.who.Instance = fmt.Sprint("@", rapid.IntRange(0, 1).Draw(w.rt, "instance"))
	}
	w.all = append(w.all, c)
	return c
}

func (w *world) join() {
	c := w.pick()
	if c.call != 0 {
		return
	}
	w.nextName++
	j := Join{
		Identity: c.who, NewID: fmt.Sprint("m", w.nextName), ProtocolType: ConsumerProtocol, Protocols: []Protocol{{"range", metadata("t")}},
		Session: time.Duration(rapid.IntRange(6, 40).Draw(w.rt, "session")) * time.Second, Rebalance: 30 * time.Second,
		IDFirst: rapid.Bool().Draw(w.rt, "id first"), CanSkip: rapid.Bool().Draw(w.rt, "skip"),
	}
	if rapid.Bool().Draw(w.rt, "two protocols") {
		j.Protocols = append([]Protocol{{"sticky", metadata("t", "u")}}, j.Protocols...)
	}
	w.step(w.g.Join(w.now, w.call(c), j))
}

func (w *world) sync() {
	c := w.pick()
	if c.call != 0 || c.generation == 0 {
		return
	}
	to := map[string][]byte{}
	for _, m := range w.reported[c.generation].Members {
		to[m.Member] = []byte(m.Member)
	}
	w.step(w.g.Sync(w.now, w.call(c), Sync{Identity: c.who, Generation: c.generation, Assignments: to, HistoryOf: func(tiers.TopicPartition) History { return History{} }}))
}

// commit checks the main invariant: only a member of the newest generation may commit.
func (w *world) commit() {
	c := w.pick()
	if c.call != 0 {
		return
	}
	generation := c.generation
	if generation == 0 {
		generation = -1
	}
	err := w.g.Commit(w.now, c.who, generation)
	if err == nil && generation > 0 && generation < w.newest {
		w.rt.Fatalf("%+v committed, generation %d was announced", *c, w.newest)
	}
	if err == nil && generation < 0 && w.g.Size() > 0 {
		w.rt.Fatalf("a stranger committed while there were %d members", w.g.Size())
	}
	w.step(nil)
}

func (w *world) leave() {
	c := w.pick()
	if c.call != 0 {
		return
	}
	errs, as := w.g.Leave(w.now, []Identity{c.who})
	w.onResponse(c, Answer{Err: errs[0]})
	w.step(as)
}

func (w *world) hangUp() {
	for _, c := range w.all {
		if c.call != 0 {
			w.step(w.g.HungUp(w.now, c.call))
			return
		}
	}
}

// die starts the node again with what was durable.
func (w *world) die() {
	g, err := Restore(w.now, "g", w.g.limits, w.durable)
	if err != nil {
		w.rt.Fatal(err)
	}
	w.g = g
	clear(w.callers)
	for _, c := range w.all {
		c.call = 0
	}
	w.step(nil)
}

func (w *world) pass(d time.Duration) {
	for end := w.now.Add(d); ; {
		if at := w.g.Wake(); at.IsZero() || at.After(end) {
			w.now = end
			return
		} else if at.After(w.now) {
			w.now = at
		}
		w.step(w.g.Tick(w.now))
	}
}

// TestNoStaleMemberIsAccepted: whatever the consumers, the disk and the node do, generations are
// announced once and in order, each caller gets one response, no member of an earlier generation
// commits, and the group becomes idle after all members are gone.
func TestNoStaleMemberIsAccepted(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		l := Limits{InitialDelay: time.Duration(rapid.IntRange(0, 3).Draw(rt, "delay")) * time.Second, MaxSize: rapid.SampledFrom([]int{0, 3}).Draw(rt, "size")}
		w := &world{rt: rt, g: New("g", l), now: time.Unix(1_000_000, 0), callers: map[Call]*consumer{}, reported: map[int32]Joined{}}
		rt.Repeat(map[string]func(*rapid.T){
			"join": func(*rapid.T) { w.join() }, "join more": func(*rapid.T) { w.join() }, "sync": func(*rapid.T) { w.sync() },
			"sync more": func(*rapid.T) { w.sync() }, "commit": func(*rapid.T) { w.commit() }, "leave": func(*rapid.T) { w.leave() },
			"hang up": func(*rapid.T) { w.hangUp() }, "die": func(*rapid.T) { w.die() },
			"time": func(*rapid.T) { w.pass(time.Duration(rapid.IntRange(0, 20_000).Draw(rt, "ms")) * time.Millisecond) },
		})
		for range 20 {
			w.pass(time.Minute)
			w.hangUp()
		}
		if len(w.callers) > 0 || w.g.Size() > 0 || !w.g.AtRest() && !w.g.Unsaved() {
			rt.Fatalf("%d callers and %d members are left of a group that is %s", len(w.callers), w.g.Size(), w.g.State())
		}
	})
}
