package modern

import (
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// TestAssignmentWaitsForRevocation: a new member gets a partition only after its previous owner has
// acknowledged the revocation.
func TestAssignmentWaitsForRevocation(t *testing.T) {
	r := newRig(t, topic("t", 4))
	r.beat("a", "t")
	r.is("a=t0,t1,t2,t3")
	r.beat("b", "t")
	r.is("a=t0,t1,t2,t3 b=")
	if r.epochs["b"] != 2 || r.g.State() != Reconciling {
		t.Fatalf("b is in epoch %d, the group is %s", r.epochs["b"], r.g.State())
	}
	before := r.has["a"]
	r.beat("a", "t") // must revoke
	r.is("a=t0,t1 b=")
	if r.epochs["a"] != 1 {
		t.Fatalf("a is in epoch %d before it has let go", r.epochs["a"])
	}
	notified := r.has["a"]
	r.has["a"] = before // it keeps consuming
	r.beat("a", "t")
	r.beat("b", "t")
	r.is("a=t0,t1 b=")
	r.has["a"] = notified
	r.beat("a", "t")
	r.beat("b", "t")
	r.is("a=t0,t1 b=t2,t3")
	if r.epochs["a"] != 2 || r.g.State() != Stable {
		t.Fatalf("a is in epoch %d, the group is %s", r.epochs["a"], r.g.State())
	}
}

// TestUnchangedHeartbeatGetsUnchangedResponse, and a full heartbeat gets a full response.
func TestUnchangedHeartbeatGetsUnchangedResponse(t *testing.T) {
	r := newRig(t, topic("t", 1))
	r.beat("a", "t")
	b, err := r.g.Heartbeat(r.now, r.topics, Heartbeat{
		Member: "a", Epoch: 1, Rebalance: -1, ClientID: "client", Host: "/10.0.0.1",
	})
	if err != nil || b.Assigned != nil || b.Epoch != 1 {
		t.Errorf("%+v, %v", b, err)
	}
	if b := r.beat("a", "t"); len(b.Assigned) != 1 {
		t.Errorf("%+v", b)
	}
}

// TestLostResponses: a member that missed its epoch or assignment receives it again. One that owns
// foreign partitions, or has an unknown epoch, is fenced.
func TestLostResponses(t *testing.T) {
	r := newRig(t, topic("t", 2), topic("u", 1))
	r.beat("a", "t")
	lost := r.epochs["a"]
	r.beat("b", "t")
	r.beat("a", "t")
	r.beat("a", "t")
	if r.epochs["a"] == lost {
		t.Fatal("the epoch did not change")
	}
	r.epochs["a"] = lost
	if b := r.beat("a", "t"); b.Epoch != 2 || show(b.Assigned) != "t0" {
		t.Errorf("%+v", b)
	}
	h := heartbeatOf("a", lost, "t")
	h.Owned = []tiers.PartitionID{{Topic: r.topics[0].ID, Index: 0}, {Topic: r.topics[0].ID, Index: 1}}
	_, err := r.g.Heartbeat(r.now, r.topics, h)
	wantKind(t, "with a partition of before", err, tiers.FencedMemberEpoch)
	for _, epoch := range []int32{r.epochs["a"] + 1, 77} {
		_, err := r.g.Heartbeat(r.now, r.topics, heartbeatOf("a", epoch, "t"))
		wantKind(t, "from the future", err, tiers.FencedMemberEpoch)
	}
	r.epochs["a"] = Join // so it begins again, and gets what it had
	r.beat("a", "t")
	r.beat("b", "t")
	r.is("a=t0 b=t1")
}

// TestLateHeartbeatLetsNothingGo: a heartbeat that was sent before a partition was assigned, and
// arrives during its revocation, does not acknowledge the revocation.
func TestLateHeartbeatLetsNothingGo(t *testing.T) {
	r := newRig(t, topic("t", 2))
	r.beat("a", "t")
	r.beat("b", "t")
	r.converge("t")
	late := heartbeatOf("a", r.epochs["a"], "t")
	late.Owned = r.has["a"]
	r.beat("a", "t")
	if _, err := r.g.Heartbeat(r.now, r.topics, heartbeatOf("b", Leave)); err != nil {
		t.Fatal(err)
	}
	delete(r.has, "b")
	r.converge("t")
	r.is("a=t0,t1")
	r.beat("c", "t")
	before := r.has["a"]
	r.beat("a", "t")
	r.has["a"] = before // it must revoke, and keeps consuming
	if _, err := r.g.Heartbeat(r.now, r.topics, late); err != nil {
		t.Fatal(err)
	}
	r.beat("c", "t")
	r.is("a=t0,t1 c=")
}

// TestOmittedPartitionsRevokeNothing: a report from before a partition was assigned does not count as
// its revocation. Clients report nothing while they process an assignment, however long that takes.
func TestOmittedPartitionsRevokeNothing(t *testing.T) {
	r := newRig(t, topic("t", 2))
	r.beat("a", "t")
	r.is("a=t0,t1")
	r.beat("b", "t")
	for range 3 {
		h := Heartbeat{Member: "a", Epoch: r.epochs["a"], Rebalance: -1}
		if _, err := r.g.Heartbeat(r.now, r.topics, h); err != nil {
			t.Fatal(err)
		}
	}
	r.beat("b", "t")
	r.is("a=t0,t1 b=")
	r.has["a"] = r.has["a"][:1]
	r.converge("t")
	r.is("a=t0 b=t1")
}

// TestMissedAssignmentIsRevoked: clients report their partitions only after a change. A
// client that missed an assignment therefore reports nothing when that partition is revoked.
func TestMissedAssignmentIsRevoked(t *testing.T) {
	r := newRig(t, topic("t", 2))
	r.beat("a", "t")
	r.beat("b", "t")
	r.beat("a", "t")
	r.beat("a", "t")
	r.beat("b", "t")
	r.is("a=t0 b=t1")
	r.has["b"] = nil // the response was lost
	r.topics = []Topic{topic("t", 1)}
	r.beat("b", "t")
	if _, err := r.g.Heartbeat(r.now, r.topics, Heartbeat{Member: "b", Epoch: r.epochs["b"], Rebalance: -1}); err != nil {
		t.Fatal(err)
	}
	r.beat("a", "t")
	if r.g.State() != Stable {
		t.Errorf("the group waits for it: %+v", r.g.Describe())
	}
}

// TestMembersThatAreLost by session expiry and by a revocation timeout.
func TestMembersThatAreLost(t *testing.T) {
	r := newRig(t, topic("t", 2))
	r.beat("a", "t")
	r.pass(session - time.Second)
	r.beat("b", "t")
	r.beat("a", "t") // must revoke, and never does
	for range 4 {
		r.pass(session - time.Second)
		for _, name := range []string{"a", "b"} {
			h := Heartbeat{Member: name, Epoch: r.epochs[name], Rebalance: -1}
			if _, err := r.g.Heartbeat(r.now, r.topics, h); name == "b" && err != nil {
				t.Fatal(err)
			}
		}
	}
	_, err := r.g.Heartbeat(r.now, r.topics, heartbeatOf("a", 1, "t"))
	wantKind(t, "a heartbeat after the rebalance timeout", err, tiers.UnknownMember)
	delete(r.has, "a")
	r.converge("t")
	r.is("b=t0,t1")
	r.pass(session)
	if r.g.Size() != 0 || r.g.State() != Empty {
		t.Errorf("%d members after their session", r.g.Size())
	}
}

// TestATickThatIsLateEndsNoSession (G9).
func TestATickThatIsLateEndsNoSession(t *testing.T) {
	r := newRig(t, topic("t", 2))
	r.beat("a", "t")
	r.now = r.now.Add(time.Hour)
	r.g.Tick(r.now)
	r.beat("a", "t")
	r.is("a=t0,t1")
}

// TestStaticMembers: one that leaves for a moment has its place, under another member
// id too, and the others do not notice.
func TestStaticMembers(t *testing.T) {
	r := newRig(t, topic("t", 4))
	r.beat("@x/1", "t")
	r.beat("b", "t")
	r.converge("t")
	r.is("@x/1=t0,t1 b=t2,t3")
	_, err := r.g.Heartbeat(r.now, r.topics, heartbeatOf("@x/2", Join, "t"))
	wantKind(t, "the place of one that is there", err, tiers.UnreleasedInstance)
	epoch := r.g.Epoch()
	for _, h := range []Heartbeat{heartbeatOf("@x/1", Away)} {
		if b, err := r.g.Heartbeat(r.now, r.topics, h); err != nil || b.Epoch != Away {
			t.Fatalf("%+v, %v", b, err)
		}
	}
	delete(r.has, "@x/1")
	r.beat("b", "t")
	r.beat("@x/2", "t")
	r.is("@x/2=t0,t1 b=t2,t3")
	if r.g.Epoch() != epoch {
		t.Errorf("the group went from epoch %d to %d", epoch, r.g.Epoch())
	}
	_, err = r.g.Heartbeat(r.now, r.topics, heartbeatOf("@x/1", epoch, "t"))
	wantKind(t, "who was replaced", err, tiers.FencedInstance)
	_, err = r.g.Heartbeat(r.now, r.topics, heartbeatOf("b", Away))
	wantKind(t, "no member can return for it", err, tiers.InvalidRequest)

	_, err = r.g.Heartbeat(r.now, r.topics, heartbeatOf("@x/2", Away))
	wantKind(t, "leave for a moment", err, 0)
	delete(r.has, "@x/2")
	r.pass(session / 2)
	r.beat("b", "t")
	r.pass(session / 2)
	r.converge("t")
	r.is("b=t0,t1,t2,t3") // it did not come back
	_, err = r.g.Heartbeat(r.now, r.topics, heartbeatOf("b", Leave))
	wantKind(t, "leave", err, 0)
	if r.g.Size() != 0 {
		t.Error("it did not leave")
	}
}

// TestTopicsChange: made, grown, deleted and made again.
func TestTopicsChange(t *testing.T) {
	r := newRig(t, topic("t", 2))
	regex := "t|u.*"
	join := heartbeatOf("a", Join)
	join.Names, join.Regex = nil, &regex
	if _, err := r.g.Heartbeat(r.now, r.topics, join); err != nil {
		t.Fatal(err)
	}
	r.has["a"], r.epochs["a"] = nil, 1
	for _, step := range []struct {
		topics []Topic
		want   string
	}{
		{[]Topic{topic("t", 2)}, "a=t0,t1"},
		{[]Topic{topic("t", 3)}, "a=t0,t1,t2"},
		{[]Topic{topic("t", 3), topic("tt", 3), topic("u1", 1), topic("xu", 1)}, "a=t0,t1,t2,u10"},
		{[]Topic{topic("tt", 3), topic("u1", 1)}, "a=u10"},
		{nil, "a="},
	} {
		r.topics = step.topics
		for range 2 { // it receives the revocation and acknowledges it
			h := heartbeatOf("a", r.epochs["a"])
			h.Names, h.Owned = nil, append(h.Owned, r.has["a"]...)
			h.Regex = &regex
			b, err := r.g.Heartbeat(r.now, r.topics, h)
			if err != nil {
				t.Fatal(err)
			}
			r.epochs["a"], r.has["a"] = b.Epoch, b.Assigned
		}
		r.is(step.want)
	}
	epoch := r.g.Epoch()
	r.topics = []Topic{topic("other", 2)}
	h := heartbeatOf("a", r.epochs["a"])
	h.Names, h.Regex = nil, &regex
	if _, err := r.g.Heartbeat(r.now, r.topics, h); err != nil || r.g.Epoch() != epoch {
		t.Errorf("epoch %d after %d because of a topic without subscribers, %v", r.g.Epoch(), epoch, err)
	}
}

// TestInvalidHeartbeats: invalid requests are rejected and change nothing.
func TestInvalidHeartbeats(t *testing.T) {
	r := newRig(t, topic("t", 2))
	r.g.limits.MaxSize, r.g.limits.MaxBytes = 2, 200
	r.beat("a", "t")
	r.g.Saved()
	change := func(f func(*Heartbeat)) Heartbeat {
		h := heartbeatOf("n", Join, "t")
		f(&h)
		return h
	}
	text := func(s string) *string { return &s }
	for name, c := range map[string]struct {
		h    Heartbeat
		kind tiers.Kind
	}{
		"no name":               {change(func(h *Heartbeat) { h.Member = " " }), tiers.InvalidRequest},
		"no rebalance timeout":  {change(func(h *Heartbeat) { h.Rebalance = -1 }), tiers.InvalidRequest},
		"no owned partitions":   {change(func(h *Heartbeat) { h.Owned = nil }), tiers.InvalidRequest},
		"joins with partitions": {change(func(h *Heartbeat) { h.Owned = make([]tiers.PartitionID, 1) }), tiers.InvalidRequest},
		"no topics":             {change(func(h *Heartbeat) { h.Names = nil }), tiers.InvalidRequest},
		"an epoch below all":    {change(func(h *Heartbeat) { h.Epoch = -3 }), tiers.InvalidRequest},
		"assignor":              {change(func(h *Heartbeat) { h.Assignor = text("sticky") }), tiers.UnsupportedAssignor},
		"pattern":               {change(func(h *Heartbeat) { h.Regex = text("(") }), tiers.InvalidRegex},
		"pattern of two halves": {change(func(h *Heartbeat) { h.Regex = text("t)|(t") }), tiers.InvalidRegex},
		"pattern of Java alone": {change(func(h *Heartbeat) { h.Regex = text("(?!x)y") }), tiers.InvalidRegex},
		"pattern without end":   {change(func(h *Heartbeat) { h.Regex = text(strings.Repeat("x", 100_000)) }), tiers.InvalidRegex},
		"pattern that grows":    {change(func(h *Heartbeat) { h.Regex = text(strings.Repeat("x{1000}", 11)) }), tiers.InvalidRegex},
		"pattern of letters":    {change(func(h *Heartbeat) { h.Regex = text(strings.Repeat(`\pL`, 1000)) }), tiers.InvalidRegex},
		"patterns take memory":  {change(func(h *Heartbeat) { h.Regex = text("x{1000}") }), tiers.GroupFull},
		"member id":             {change(func(h *Heartbeat) { h.Member = strings.Repeat("n", maxID+1) }), tiers.InvalidRequest},
		"instance id":           {change(func(h *Heartbeat) { h.Instance = strings.Repeat("n", maxID+1) }), tiers.InvalidRequest},
		"ids take memory":       {change(func(h *Heartbeat) { h.Instance = strings.Repeat("n", 200) }), tiers.GroupFull},
		"too long":              {change(func(h *Heartbeat) { h.Names = []string{string(make([]byte, 200))} }), tiers.GroupFull},
		"another instance":      {change(func(h *Heartbeat) { h.Member, h.Instance = "a", "@x" }), tiers.InvalidRequest},
		"a stranger's beat":     {heartbeatOf("n", 1, "t"), tiers.UnknownMember},
		"a stranger's leave":    {heartbeatOf("n", Leave), tiers.UnknownMember},
	} {
		if _, err := r.g.Heartbeat(r.now, r.topics, c.h); tiers.KindOf(err) != c.kind || r.g.Unsaved() || r.g.Size() != 1 {
			t.Errorf("%s: %v, want %q; changed %v, %d members", name, err, c.kind, r.g.Unsaved(), r.g.Size())
		}
	}
	r.beat("b", "t")
	_, err := r.g.Heartbeat(r.now, r.topics, heartbeatOf("c", Join, "t"))
	wantKind(t, "one too many", err, tiers.GroupFull)
	r.g.limits.MaxBytes = 1 // existing members continue if their metadata does not grow
	r.converge("t")
	r.is("a=t0 b=t1")
}

// TestCommits: members commit what they have, in the history and since the epoch that
// they got it in.
func TestCommits(t *testing.T) {
	r := newRig(t, topic("t", 2))
	r.beat("a", "t")
	r.beat("b", "t")
	t0, t1 := tiers.PartitionID{Topic: r.topics[0].ID}, tiers.PartitionID{Topic: r.topics[0].ID, Index: 1}
	commit := func(what, who string, epoch int32, id tiers.PartitionID, kind tiers.Kind) {
		t.Helper()
		gen, err := r.g.Commit(Identity{Member: who}, epoch, id)
		wantKind(t, what, err, kind)
		if err == nil && gen != 1 {
			t.Errorf("%s: in history %d", what, gen)
		}
	}
	r.beat("a", "t") // must revoke t1
	commit("before it lets go", "a", 1, t1, 0)
	r.beat("a", "t")
	r.beat("b", "t")
	r.is("a=t0 b=t1")
	commit("what it has had all the time, in an epoch that has passed", "a", 1, t0, 0)
	commit("what another has now", "a", 2, t1, tiers.UnknownMember)
	commit("what another has now, in the epoch of then", "a", 1, t1, tiers.StaleMemberEpoch)
	commit("what it has", "b", 2, t1, 0)
	commit("what it has, before it had it", "b", 1, t1, tiers.StaleMemberEpoch)
	commit("in an epoch that is not there yet", "b", 3, t1, tiers.StaleMemberEpoch)
	commit("a stranger", "c", 2, t1, tiers.UnknownMember)
	wantKind(t, "fetch", r.g.Fetch("a", 2), 0)
	wantKind(t, "fetch in another epoch", r.g.Fetch("a", 1), tiers.StaleMemberEpoch)
	wantKind(t, "fetch of a stranger", r.g.Fetch("c", 1), tiers.UnknownMember)

	r.topics = []Topic{topic("t", 2)}
	r.topics[0].Gens[0] = 2 // purged
	r.converge("t")
	if r.g.Epoch() != 2 {
		t.Error("a purge alone moved the group on")
	}
	commit("of the history that it began in", "a", 2, t0, 0) // which the control database rejects
	r.g.Ended(Identity{Member: "a"}, t0, 1)
	r.beat("a", "t")
	r.is("a= b=t1")
	r.converge("t")
	r.is("a=t0 b=t1")
	commit("late, of the history before", "a", 2, t0, tiers.StaleMemberEpoch)
	if gen, err := r.g.Commit(Identity{Member: "a"}, 3, t0); gen != 2 || err != nil {
		t.Errorf("history %d, %v", gen, err)
	}
}

// TestMayForget: offsets of subscribed topics cannot be deleted.
func TestMayForget(t *testing.T) {
	r := newRig(t, topic("t", 1))
	r.beat("a", "t")
	regex := "u.*"
	h := heartbeatOf("b", Join)
	h.Regex = &regex
	if _, err := r.g.Heartbeat(r.now, r.topics, h); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"t": false, "u1": false, "xu": true, "tt": true} {
		if got := r.g.MayForget(name); got != want {
			t.Errorf("%s: %v", name, got)
		}
		if got := r.g.Expired(r.now, time.Hour, name, r.now.Add(-time.Hour)); got != want {
			t.Errorf("%s expired: %v", name, got)
		}
		if r.g.Expired(r.now, time.Hour, name, r.now.Add(-time.Minute)) {
			t.Errorf("%s expired early", name)
		}
	}
}
