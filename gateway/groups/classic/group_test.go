package classic

import (
	"fmt"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

func TestFirstGeneration(t *testing.T) {
	r := newRig(t, Limits{InitialDelay: time.Second})
	a, b := r.join(joining("a")), r.join(joining("b"))
	r.pass(time.Second - 1)
	r.waits(a, b)
	r.pass(3 * time.Second)
	lead, follow := r.is(a, 0).Join, r.is(b, 0).Join
	if lead.Member != "a" || lead.Leader != "a" || lead.Generation != 1 || lead.Protocol != "range" || lead.ProtocolType != "consumer" ||
		len(lead.Members) != 2 || lead.Members[1].Member != "b" || string(lead.Members[1].Metadata) != string(metadata("t")) {
		t.Errorf("the leader received %+v", lead)
	}
	if follow.Member != "b" || follow.Leader != "a" || follow.Generation != 1 || follow.Members != nil {
		t.Errorf("the follower received %+v", follow)
	}
	r.state(Completing, 1, "a", "b")
	sb := r.sync("b", nil)
	r.waits(sb)
	sa := r.sync("a", map[string][]byte{"b": []byte("t/0"), "unknown": []byte("t/1")})
	if got := r.is(sb, 0).Sync; string(got.Assignment) != "t/0" || got.Protocol != "range" || got.ProtocolType != "consumer" {
		t.Errorf("b is to do %+v", got)
	}
	if got := r.is(sa, 0).Sync; len(got.Assignment) != 0 {
		t.Errorf("a is to do %+v", got)
	}
	r.state(Stable, 1, "a", "b")
	if got := r.is(r.sync("b", nil), 0).Sync; string(got.Assignment) != "t/0" {
		t.Errorf("after a second sync, b is assigned %+v", got)
	}
}

// TestInitialDelayIsExtended while members come, up to the rebalance timeout.
func TestInitialDelayIsExtended(t *testing.T) {
	r := newRig(t, Limits{InitialDelay: 10 * time.Second})
	var calls []Call
	for i := range 5 { // at 0, 7, 14, 21, 28 s
		calls = append(calls, r.join(joining(fmt.Sprint(i))))
		r.pass(7 * time.Second)
	}
	r.is(calls[0], 0)
	if got := r.is(calls[4], 0).Join; got.Generation != 1 || len(r.g.members) != 5 {
		t.Errorf("the last one is in generation %d of %d members", got.Generation, len(r.g.members))
	}
	r = newRig(t, Limits{})
	r.is(r.join(joining("a")), 0)
}

// TestKIP394: a member joins with an id that it was given, and only with that.
func TestKIP394(t *testing.T) {
	r := newRig(t, Limits{})
	j := joining("a")
	j.IDFirst = true
	if got := r.is(r.join(j), tiers.MemberIDRequired).Join.Member; got != "a" {
		t.Fatalf("was given the id %q", got)
	}
	r.state(Empty, 0)
	if r.g.AtRest() {
		t.Error("an id that was given out was dropped")
	}
	r.is(r.again("b"), tiers.UnknownMember)
	r.is(r.again("a"), 0)
	r.state(Completing, 1, "a")

	j.NewID = "late"
	r.is(r.join(j), tiers.MemberIDRequired)
	r.sync("a", nil)
	for range 4 {
		r.pass(3 * time.Second)
		wantKind(t, "the others go on", r.beat("a"), 0)
	}
	r.is(r.again("late"), tiers.UnknownMember)
	r.state(Stable, 1, "a")
}

// TestRebalance: a new member waits for the others, which learn of the rebalance through their
// heartbeats.
func TestRebalance(t *testing.T) {
	r := stable(t, "a", "b")
	c := r.join(joining("c"))
	for _, id := range []string{"a", "b"} {
		wantKind(t, "heartbeat", r.beat(id), tiers.RebalanceInProgress)
		wantKind(t, "commit of the last generation", r.g.Commit(r.now, Identity{Member: id}, 1), 0)
	}
	wantKind(t, "heartbeat of who waits", r.beat("c"), tiers.RebalanceInProgress)
	a := r.again("a")
	r.waits(a, c)
	r.is(r.sync("a", nil), tiers.RebalanceInProgress)
	b := r.again("b")
	for _, call := range []Call{a, b, c} {
		if got := r.is(call, 0).Join; got.Generation != 2 || got.Leader != "a" {
			t.Errorf("%+v", got)
		}
	}
	r.state(Completing, 2, "a", "b", "c")
}

// TestSlowJoiner: a member that does not rejoin in time is removed. A static member keeps its place
// until its session expires.
func TestSlowJoiner(t *testing.T) {
	r := stable(t, "a", "slow", "@static")
	r.g.byID["@static-1"].session = time.Minute
	wantKind(t, "heartbeat", r.beat("@static-1"), 0)
	a := r.again("a") // the leader: topics have changed
	for range 9 {
		r.pass(3 * time.Second)
		wantKind(t, "heartbeat", r.beat("slow"), tiers.RebalanceInProgress)
	}
	r.waits(a)
	r.pass(3 * time.Second)
	r.is(a, 0)
	r.state(Completing, 2, "a", "@static-1")
	r.is(r.again("slow"), tiers.UnknownMember)
	r.is(r.sync("a", nil), 0)
	wantKind(t, "a heartbeat of the generation before", r.g.Heartbeat(r.now, Identity{Member: "@static-1"}, 1), tiers.IllegalGeneration)
	for range 10 {
		r.pass(3 * time.Second)
		_ = r.beat("a")
	}
	r.state(Preparing, 2, "a")
}

// TestOnlyAbsentStaticMembers: no member has joined, so the next generation does not start yet.
func TestOnlyAbsentStaticMembers(t *testing.T) {
	r := stable(t, "a", "@static")
	r.g.byID["@static-1"].session = time.Hour
	wantKind(t, "heartbeat", r.beat("@static-1"), 0)
	errs, as := r.g.Leave(r.now, []Identity{{Member: "a"}})
	wantKind(t, "leave", errs[0], 0)
	r.take(as)
	r.pass(2 * time.Minute)
	r.state(Preparing, 1, "@static-1")
	r.is(r.again("@static-1"), 0)
	r.state(Completing, 2, "@static-1")
}

// TestLeaderThatNeverSyncs: the other members time out, and one of them becomes the leader.
func TestLeaderThatNeverSyncs(t *testing.T) {
	r := stable(t, "a", "b")
	b := r.again("b") // nothing new: it goes on
	r.is(b, 0)
	r.again("a")
	r.again("b")
	r.state(Completing, 2, "a", "b")
	s := r.sync("b", nil)
	for range 9 {
		r.pass(3 * time.Second)
		wantKind(t, "heartbeat", r.beat("a"), 0) // it lives, and does not do its work
	}
	r.pass(3 * time.Second)
	r.is(s, tiers.RebalanceInProgress)
	r.state(Preparing, 2, "b")
	r.is(r.again("b"), 0)
	r.state(Completing, 3, "b")
	r.syncAll()
}

// TestFollowerThatNeverSyncs is also removed, because its partitions would not be consumed.
func TestFollowerThatNeverSyncs(t *testing.T) {
	r := stable(t, "a", "b")
	r.again("a")
	r.again("b")
	r.sync("a", nil)
	r.state(Stable, 2, "a", "b")
	for range 10 {
		r.pass(3 * time.Second)
		_ = r.beat("a")
		_ = r.beat("b")
	}
	r.state(Preparing, 2, "a")
}

func TestMembersThatDie(t *testing.T) {
	r := stable(t, "a", "b", "c")
	for range 3 {
		r.pass(3 * time.Second)
		wantKind(t, "heartbeat", r.beat("b"), 0)
		wantKind(t, "commit", r.g.Commit(r.now, Identity{Member: "c"}, 1), 0) // counts as one
	}
	r.pass(time.Second)
	r.state(Preparing, 1, "b", "c")
	r.again("b")
	r.pass(9 * time.Second)
	r.state(Completing, 2, "b")
	r.syncAll()
	r.pass(10 * time.Second)
	r.state(Empty, 3)
	if !r.g.AtRest() || !r.g.Wake().IsZero() {
		t.Error("an empty group has a deadline")
	}
}

// TestCommitValidation: commits are rejected from other generations, from replaced members, and from
// non-members while the group has members.
func TestCommitValidation(t *testing.T) {
	r := stable(t, "a", "@s")
	none := Identity{}
	for _, c := range []struct {
		what       string
		who        Identity
		generation int32
		kind       tiers.Kind
	}{
		{"a member", Identity{Member: "a"}, 1, 0},
		{"a static member", Identity{"@s-1", "@s"}, 1, 0},
		{"an operator", none, -1, tiers.UnknownMember},
		{"the last generation", Identity{Member: "a"}, 0, tiers.IllegalGeneration},
		{"the next generation", Identity{Member: "a"}, 2, tiers.IllegalGeneration},
		{"no generation", Identity{Member: "a"}, -1, tiers.IllegalGeneration},
		{"a stranger", Identity{Member: "x"}, 1, tiers.UnknownMember},
		{"a replaced instance", Identity{"@s-0", "@s"}, 1, tiers.FencedInstance},
		{"an unknown instance", Identity{"a", "@x"}, 1, tiers.UnknownMember},
	} {
		wantKind(t, c.what, r.g.Commit(r.now, c.who, c.generation), c.kind)
	}
	r.again("a")
	r.again("@s-1")
	wantKind(t, "before the assignment", r.g.Commit(r.now, Identity{Member: "a"}, 2), tiers.RebalanceInProgress)
	wantKind(t, "of the generation before", r.g.Commit(r.now, Identity{Member: "a"}, 1), tiers.IllegalGeneration)
	_, as := r.g.Leave(r.now, []Identity{{Member: "a"}, {Instance: "@s"}})
	r.take(as)
	r.state(Empty, 3)
	wantKind(t, "an operator, of an empty group", r.g.Commit(r.now, none, -1), 0)
	wantKind(t, "who left", r.g.Commit(r.now, Identity{Member: "a"}, 2), tiers.UnknownMember)
	wantKind(t, "a member of a group that never was", New("g", Limits{}).Commit(r.now, Identity{Member: "a"}, 2), tiers.IllegalGeneration)
}

func TestLeave(t *testing.T) {
	r := stable(t, "a", "@s", "c")
	j := joining("given")
	j.IDFirst = true
	r.join(j)
	errs, as := r.g.Leave(r.now, []Identity{{Member: "given"}})
	r.take(as)
	wantKind(t, "an id that was given out", errs[0], 0)
	r.state(Stable, 1, "a", "@s-1", "c")
	errs, as = r.g.Leave(r.now, []Identity{{Member: "x"}, {Member: "a"}, {Member: "a"}, {"@s-0", "@s"}, {Instance: "@x"}, {Instance: "@s"}, {}})
	r.take(as)
	for i, kind := range []tiers.Kind{tiers.UnknownMember, 0, tiers.UnknownMember, tiers.FencedInstance, tiers.UnknownMember, 0, tiers.UnknownMember} {
		wantKind(t, fmt.Sprint("leaver ", i), errs[i], kind)
	}
	r.state(Preparing, 1, "c")
	r.is(r.again("c"), 0)
	r.state(Completing, 2, "c")
}

// TestRebalanceSkipsAnIDThatLeft: the last pending member leaves.
func TestRebalanceSkipsAnIDThatLeft(t *testing.T) {
	r := stable(t, "a")
	j := joining("given")
	j.IDFirst = true
	r.join(j)
	a := r.again("a")
	r.waits(a)
	_, as := r.g.Leave(r.now, []Identity{{Member: "given"}})
	r.take(as)
	r.is(a, 0)
}

// TestHungUp: a disconnected client that never received its ID is removed. One that knows its ID
// may return, and does not lead meanwhile.
func TestHungUp(t *testing.T) {
	r := stable(t, "a", "b")
	x := r.join(joining("x"))
	a := r.again("a")
	r.take(r.g.HungUp(r.now, x))
	r.is(x, tiers.TimedOut)
	r.state(Preparing, 1, "a", "b")
	r.take(r.g.HungUp(r.now, a))
	r.is(a, tiers.TimedOut)
	r.take(r.g.HungUp(r.now, a))
	r.state(Preparing, 1, "a", "b")
	if got := r.is(r.again("b"), 0).Join; got.Leader != "b" || got.Generation != 2 {
		t.Errorf("%+v", got)
	}
	s := r.sync("b", map[string][]byte{"a": []byte("t/0")})
	r.is(s, 0)
	if got := r.is(r.again("a"), 0).Join; got.Generation != 2 || got.Leader != "b" {
		t.Errorf("the returning member received %+v", got)
	}
	if got := r.is(r.sync("a", nil), 0).Sync; string(got.Assignment) != "t/0" {
		t.Errorf("and is to do %+v", got)
	}
}

// TestRepeatedRequest: a request on an abandoned connection does not get the response to the newer
// request.
func TestRepeatedRequest(t *testing.T) {
	r := stable(t, "a", "b")
	first, second := r.again("a"), r.again("a")
	r.is(first, tiers.RebalanceInProgress)
	r.waits(second)
	r.again("b")
	r.is(second, 0)
	follower := r.sync("b", nil)
	r.is(r.again("b"), 0)
	r.is(follower, tiers.RebalanceInProgress)
	r.syncAll()
}

// TestLateTick: a stall of the node does not expire its members.
func TestLateTick(t *testing.T) {
	r := stable(t, "a", "b")
	wantKind(t, "heartbeat", r.beat("a"), 0)
	wantKind(t, "heartbeat", r.beat("b"), 0)
	r.now = r.now.Add(time.Minute)
	r.take(r.g.Tick(r.now))
	r.state(Stable, 1, "a", "b")
	wantKind(t, "a heartbeat that was in the queue", r.beat("a"), 0)
	r.pass(9 * time.Second)
	r.state(Preparing, 1, "a")
}

func TestLimits(t *testing.T) {
	r := newRig(t, Limits{MaxSize: 2, MaxBytes: 200, InitialDelay: time.Second})
	r.join(joining("a"))
	r.join(joining("b"))
	r.is(r.join(joining("c")), tiers.GroupFull)
	r.pass(2 * time.Second)
	r.syncAll()
	r.is(r.join(joining("c")), tiers.GroupFull)
	r.state(Stable, 1, "a", "b")
	r.g.limits.MaxSize = 1 // it was lowered: the first to join again stay
	a := r.again("a")
	r.is(r.again("b"), tiers.GroupFull)
	r.is(a, 0)
	r.state(Completing, 2, "a")

	r.g.limits.MaxSize = 0
	for what, change := range map[string]func(*Join){
		"metadata":    func(j *Join) { j.Protocols[0].Metadata = make([]byte, 180) },
		"client id":   func(j *Join) { j.ClientID = string(make([]byte, 180)) },
		"instance id": func(j *Join) { j.Instance = string(make([]byte, 180)) },
	} {
		large := joining(what)
		change(&large)
		r.is(r.join(large), tiers.GroupFull)
		r.state(Completing, 2, "a")
	}
}

func TestProtocols(t *testing.T) {
	with := func(name string, ps ...string) Join {
		j := joining(name)
		j.Protocols = nil
		for _, p := range ps {
			j.Protocols = append(j.Protocols, Protocol{p, []byte(name + " by " + p)})
		}
		return j
	}
	r := newRig(t, Limits{InitialDelay: time.Second})
	none := joining("x")
	none.Protocols = nil
	r.is(r.join(none), tiers.InconsistentProtocol)
	untyped := joining("x")
	untyped.ProtocolType = ""
	r.is(r.join(untyped), tiers.InconsistentProtocol)
	a := r.join(with("a", "sticky", "range", "sticky"))
	r.is(r.join(with("x", "robin")), tiers.InconsistentProtocol)
	r.join(with("b", "range", "sticky", "robin"))
	r.join(with("c", "robin", "range", "sticky"))
	connect := with("x", "range")
	connect.ProtocolType = "connect"
	r.is(r.join(connect), tiers.InconsistentProtocol)
	r.pass(3 * time.Second)
	if got := r.is(a, 0).Join; got.Protocol != "range" || string(got.Members[2].Metadata) != "c by range" {
		t.Errorf("%+v", got)
	}
	s := Sync{Member: "b", Generation: 1, ProtocolType: "consumer", Protocol: "sticky"}
	r.take(r.g.Sync(r.now, 99, s))
	r.is(99, tiers.InconsistentProtocol)
}

// TestManyProtocols: an 8 MB request can hold a million names. They are compared quickly, and count
// toward the memory limit.
func TestManyProtocols(t *testing.T) {
	r := newRig(t, Limits{})
	j := joining("a")
	for i := range 200_000 {
		j.Protocols = append(j.Protocols, Protocol{Name: strconv.Itoa(i)})
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	began := time.Now()
	r.join(j)
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("the others of its group waited for %v", took)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if took := int(after.HeapAlloc) - int(before.HeapAlloc); took > 2*r.g.Weight() {
		t.Errorf("it takes %d bytes and counts for %d", took, r.g.Weight())
	}
}
