package modern

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/tiers"
)

// world is a group with randomly acting, valid consumers, on a node that can crash. It tracks what
// each consumer actually reads.
type world struct {
	rt      *rapid.T
	g       *Group
	now     time.Time
	topics  []Topic
	durable []byte
	epoch   int32 // that is durable
	all     []*consumer
	names   int
	calm    bool // nothing fails any more
	liars   bool // some consumers lie
}

// consumer behaves like the Java client: it revokes first, then slowly takes the new partitions,
// and only then reports what it owns.
type consumer struct {
	Identity
	epoch        int32
	reads        []string
	regex        string
	has          []tiers.PartitionID
	reported     []tiers.PartitionID // the owned partitions as of its last completed reconciliation
	wanted       []tiers.PartitionID
	taking       []tiers.PartitionID // what it is about to have; nil: it is at rest
	turns        int                 // that it has been taking for
	notified     bool                // has received a new assignment
	done         bool                // has finished, and has not reported it yet, even if nothing changed
	resubscribes bool                // changes its subscription
	full         bool                // it is not sure that the last response arrived
	dead         bool
	lies         bool // sends arbitrary heartbeats, and reads nothing
}

// begin revokes the partitions that are no longer assigned.
func (c *consumer) begin() {
	if !c.notified || c.taking != nil || c.done {
		return
	}
	c.notified, c.turns, c.taking = false, 0, append([]tiers.PartitionID{}, c.wanted...)
	c.has = slices.DeleteFunc(slices.Clone(c.has), func(id tiers.PartitionID) bool { return !slices.Contains(c.taking, id) })
}

// finish takes the partitions that were assigned at begin, regardless of later responses.
func (c *consumer) finish() {
	if c.taking != nil {
		c.has, c.reported, c.taking, c.done = c.taking, c.taking, nil, true
	}
}

// catchUp applies all received assignments. After a lost response, the Java client can report that
// it lacks a partition and then take it. Kafka accepts that report too. It is a gap in the
// protocol, which this model omits.
func (c *consumer) catchUp() {
	c.finish()
	c.done = false
	c.begin()
	c.finish()
}

func (w *world) beat(c *consumer, lossy bool) {
	if c.lies {
		w.lie(c)
		return
	}
	h := c.heartbeatOf()
	b, err := w.g.Heartbeat(w.now, w.topics, h)
	w.notified(c, h, b, err, w.save() == nil, lossy)
}

// together sends several heartbeats before any of them gets a response.
func (w *world) together() {
	var heard []func(saved bool)
	var responses []func()
	for _, c := range w.all {
		if c.dead || c.lies || rapid.Bool().Draw(w.rt, "later") {
			continue
		}
		h := c.heartbeatOf()
		it, err := w.g.Hear(w.now, w.topics, h)
		var b Beat
		responses = append(responses, func() {
			if err == nil {
				b, err = w.g.Answer(w.now, it)
			}
		})
		heard = append(heard, func(saved bool) { w.notified(c, h, b, err, saved, true) })
	}
	for _, respond := range responses {
		respond()
	}
	saved := w.save() == nil
	for _, notified := range heard {
		notified(saved)
	}
}

// heartbeatOf returns a consumer's next heartbeat.
func (c *consumer) heartbeatOf() Heartbeat {
	if c.full {
		c.catchUp()
	}
	h := Heartbeat{Identity: c.Identity, Epoch: c.epoch, Rebalance: -1}
	all := c.full || c.epoch == Join
	if all {
		h.Rebalance = 40 * time.Second
	}
	if all || c.resubscribes {
		h.Names, h.Regex = c.reads, &c.regex
	}
	if all || c.done {
		h.Owned = append([]tiers.PartitionID{}, c.reported...)
	}
	c.done, c.resubscribes = false, false
	return h
}

// notified applies a response to a consumer, if there is one.
func (w *world) notified(c *consumer, h Heartbeat, b Beat, err error, saved, lossy bool) {
	if !saved || lossy && rapid.IntRange(0, 5).Draw(w.rt, "net") == 0 {
		c.full = true // no response
		return
	}
	switch tiers.KindOf(err) {
	case tiers.UnknownMember, tiers.FencedMemberEpoch, tiers.FencedInstance:
		*c = consumer{Identity: c.Identity, reads: c.reads, regex: c.regex}
		return
	case tiers.UnreleasedInstance:
		return
	default:
	}
	if err != nil {
		w.rt.Fatalf("%+v: %v", h, err)
	}
	if b.Assigned != nil && !slices.Equal(b.Assigned, c.wanted) {
		c.wanted, c.notified = b.Assigned, true
	}
	c.epoch, c.full = b.Epoch, false
}

// lie returns a heartbeat with arbitrary content.
func (w *world) lie(c *consumer) {
	h := Heartbeat{Identity: c.Identity, Epoch: rapid.Int32Range(Away, w.g.Epoch()+1).Draw(w.rt, "epoch"), Rebalance: time.Duration(rapid.IntRange(-1, 40).Draw(w.rt, "rebalance")) * time.Second}
	if rapid.Bool().Draw(w.rt, "as assigned") {
		h.Epoch = c.epoch
	}
	if h.Epoch == Join || rapid.Bool().Draw(w.rt, "reports its partitions") {
		h.Owned = []tiers.PartitionID{}
	}
	for _, t := range w.topics {
		for i := range t.Gens {
			if h.Epoch != Join && h.Owned != nil && rapid.Bool().Draw(w.rt, "has") {
				h.Owned = append(h.Owned, tiers.PartitionID{Topic: t.ID, Index: int32(i)})
			}
		}
	}
	if h.Epoch == Join || rapid.Bool().Draw(w.rt, "subscribes") {
		w.subscribe(c)
		h.Names, h.Regex, h.Assignor = c.reads, &c.regex, new(rapid.SampledFrom(Assignors()).Draw(w.rt, "assignor"))
	}
	b, err := w.g.Heartbeat(w.now, w.topics, h)
	if w.save() == nil && err == nil {
		c.epoch = max(Join, b.Epoch)
	}
}

// save makes the state durable, or fails. No response is sent for unsaved state.
func (w *world) save() error {
	if err := w.g.checkInvariants(); err != nil {
		w.rt.Fatal(err)
	}
	if !w.g.Unsaved() {
		return nil
	}
	if !w.calm && rapid.IntRange(0, 9).Draw(w.rt, "disk") == 0 {
		return errors.New("the disk failed")
	}
	w.durable, w.epoch = w.g.Record(), w.g.Epoch()
	w.g.Saved()
	return nil
}

// die starts the node again with what was durable.
func (w *world) die() {
	g, err := Restore(w.now, "g", w.g.limits, w.epoch, w.durable)
	if err != nil {
		w.rt.Fatal(err)
	}
	w.g = g
	for _, c := range w.all { // its connection broke, which it notices only if a response is pending
		c.full = c.full || rapid.Bool().Draw(w.rt, "noticed")
	}
}

func (w *world) pick() *consumer {
	alive := slices.DeleteFunc(slices.Clone(w.all), func(c *consumer) bool { return c.dead })
	if i := rapid.IntRange(-1, len(alive)-1).Draw(w.rt, "consumer"); i >= 0 {
		return alive[i]
	}
	w.names++
	c := &consumer{Member: fmt.Sprint("m", w.names), lies: w.liars && rapid.Bool().Draw(w.rt, "lies")}
	if rapid.IntRange(0, 3).Draw(w.rt, "static") == 0 {
		c.Instance = fmt.Sprint("@", rapid.IntRange(0, 1).Draw(w.rt, "instance"))
	}
	w.subscribe(c)
	w.all = append(w.all, c)
	return c
}

func (w *world) subscribe(c *consumer) {
	c.reads, c.regex, c.resubscribes = []string{}, rapid.SampledFrom([]string{"", "", "u.*", "t"}).Draw(w.rt, "regex"), true
	for _, name := range []string{"t", "u1", "v"} {
		if rapid.Bool().Draw(w.rt, name) {
			c.reads = append(c.reads, name)
		}
	}
}

func (w *world) leave(c *consumer) {
	c.dead, c.has = true, nil
	if c.epoch == Join || rapid.Bool().Draw(w.rt, "killed") {
		return
	}
	h := Heartbeat{Identity: c.Identity, Epoch: Leave, Rebalance: -1}
	if c.Instance != "" && rapid.Bool().Draw(w.rt, "comes back") {
		h.Epoch = Away
	}
	_, _ = w.g.Heartbeat(w.now, w.topics, h) // whether or not it is heard
	_ = w.save()
}

func (w *world) change() {
	w.topics = nil
	for _, name := range []string{"t", "u1", "u2", "v"} {
		if n := rapid.IntRange(0, 5).Draw(w.rt, name); n > 0 {
			w.topics = append(w.topics, topic(name, n))
		}
	}
}

// slow is the maximum number of turns that a consumer needs to apply an assignment. Two such
// periods are shorter than a rebalance timeout.
const slow = 3

// pass advances time. Live consumers send heartbeats and revoke in time.
func (w *world) pass() {
	for range rapid.IntRange(1, 5).Draw(w.rt, "turns") {
		w.now = w.now.Add(4 * time.Second)
		for !w.g.Wake().IsZero() && !w.now.Before(w.g.Wake()) {
			w.g.Tick(w.now)
			_ = w.save()
		}
		w.turn(false)
	}
}

func (w *world) turn(lossy bool) {
	for _, c := range w.all {
		if !c.dead {
			if c.turns++; w.calm || c.turns > slow || rapid.Bool().Draw(w.rt, "finish") {
				c.finish()
			}
			w.beat(c, lossy)
			c.begin()
			w.alone()
		}
	}
}

// alone checks the promise: no partition is read by two.
func (w *world) alone() {
	owners := map[tiers.PartitionID]string{}
	for _, c := range w.all {
		for _, id := range c.has {
			if other, ok := owners[id]; ok {
				w.rt.Fatalf("%s is read by %s and %s", id, other, c.Member)
			}
			owners[id] = c.Member
			if m := w.g.holders[id]; m != nil && m.Member != c.Member {
				w.rt.Fatalf("%s is read by %s and held by %s: %+v, %+v", id, c.Member, m.Member, *c, w.g.members[c.Member])
			}
		}
	}
}

// late sends commits from every consumer in every past epoch, as a slow or departed one might. None
// may succeed for a partition that another consumer reads.
func (w *world) late() {
	readers := map[tiers.PartitionID]*consumer{}
	for _, c := range w.all {
		for _, id := range c.has {
			readers[id] = c
		}
	}
	for id, reader := range readers {
		for _, c := range w.all {
			for epoch := range w.g.Epoch() + 1 {
				if _, err := w.g.Commit(c.Identity, epoch, id); err == nil && c != reader {
					w.rt.Fatalf("%s commits for %s in epoch %d, which %s reads", c.Member, id, epoch, reader.Member)
				}
			}
		}
	}
}

// TestGroupsConverge: whatever the consumers, topics, disk and node do, and even if some consumers
// lie, no partition has two readers and no consumer commits for another's partition. Once nothing
// changes, every subscribed partition is read.
func TestGroupsConverge(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := &world{rt: rt, liars: rapid.Bool().Draw(rt, "liars"), g: New("g", Limits{Session: session}, 0), now: time.Unix(1_000_000, 0), topics: []Topic{topic("t", 3), topic("u1", 1)}}
		w.durable = w.g.Record()
		rt.Repeat(map[string]func(*rapid.T){
			"beat":      func(*rapid.T) { w.beat(w.pick(), true) },
			"beat more": func(*rapid.T) { w.beat(w.pick(), true) },
			"together":  func(*rapid.T) { w.together() },
			"begin":     func(*rapid.T) { w.pick().begin() },
			"finish":    func(*rapid.T) { w.pick().finish() },
			"subscribe": func(*rapid.T) { w.subscribe(w.pick()) },
			"leave":     func(*rapid.T) { w.leave(w.pick()) },
			"topics":    func(*rapid.T) { w.change() },
			"time":      func(*rapid.T) { w.pass() },
			"die":       func(*rapid.T) { w.die() },
			"late":      func(*rapid.T) { w.late() },
			"":          func(*rapid.T) { w.alone() },
		})
		w.calm = true
		for _, c := range w.all {
			c.full, c.lies = c.full || c.lies, false
		}
		turns := 30 // longer than a session, and shorter than a rebalance timeout
		if w.liars {
			turns += 45 // what a lie holds up ends with that
		}
		for range turns {
			w.now = w.now.Add(time.Second)
			w.g.Tick(w.now)
			w.turn(false)
		}
		w.complete()
	})
}

// complete checks that each partition that a living member wants is read.
func (w *world) complete() {
	read := map[tiers.PartitionID]bool{}
	var readers []*consumer
	for _, c := range w.all {
		if !c.dead && c.epoch != Join { // else another has its instance id
			readers = append(readers, c)
		}
		for _, id := range c.has {
			read[id] = true
		}
	}
	if len(readers) > 0 && w.g.State() != Stable {
		w.rt.Fatalf("the group is %s: %+v", w.g.State(), w.g.Describe())
	}
	for _, topic := range w.topics {
		wants := false
		for _, c := range readers {
			a := about{names: c.reads}
			a.pattern, _ = newPattern(c.regex) // it was accepted
			wants = wants || a.reads(topic.Name)
		}
		for i := range topic.Gens {
			if id := (tiers.PartitionID{Topic: topic.ID, Index: int32(i)}); read[id] != wants {
				w.rt.Fatalf("%s-%d is read: %v, wanted: %v", topic.Name, i, read[id], wants)
			}
		}
	}
}
