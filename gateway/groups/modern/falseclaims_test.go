package modern

import (
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// TestFalseClaimOfTheNewestEpoch: a member with partitions to revoke cannot have received the newest
// epoch. If its claim were accepted, the group would consider it reconciled.
func TestFalseClaimOfTheNewestEpoch(t *testing.T) {
	r := newRig(t, topic("t", 2), topic("u", 2))
	r.beat("a", "t")
	r.beat("b", "t")
	r.beat("a", "u") // two others: as many as it has
	h := heartbeatOf("a", r.g.Epoch(), "u")
	h.Owned = []tiers.PartitionID{{Topic: r.topics[0].ID}, {Topic: r.topics[0].ID, Index: 1}}
	_, err := r.g.Heartbeat(r.now, r.topics, h)
	wantKind(t, "it claims the newest epoch", err, tiers.FencedMemberEpoch)
	r.epochs["a"] = Join
	r.beat("a", "u")
	r.beat("b", "t")
	r.is("a=u0,u1 b=t0,t1")
}

// TestRejoinReplacesAllMetadata: a restarted static member may be another version of the program,
// with a different subscription.
func TestRejoinReplacesAllMetadata(t *testing.T) {
	r := newRig(t, topic("t", 1), topic("u", 1))
	h := heartbeatOf("@x/1", Join)
	h.Names, h.Regex, h.Rack = []string{}, new("t.*"), new("here")
	if _, err := r.g.Heartbeat(r.now, r.topics, h); err != nil {
		t.Fatal(err)
	}
	if _, err := r.g.Heartbeat(r.now, r.topics, heartbeatOf("@x/1", Away)); err != nil {
		t.Fatal(err)
	}
	r.beat("@x/2", "u")
	r.is("@x/2=u0")
	if m := r.g.Describe().Members[0]; m.Regex != "" || m.Rack != "" {
		t.Errorf("it is assigned its predecessor's partitions: %+v", m)
	}
}

// TestRevocationAcrossARestart: a member revokes a partition that is then assigned to it again, because
// the intended owner has left. The restarted node must notice this, because a client without a
// pending response reports only the revocation.
func TestRevocationAcrossARestart(t *testing.T) {
	r := newRig(t, topic("t", 4))
	r.beat("a", "t")
	r.beat("b", "t")
	r.beat("a", "t")
	r.is("a=t0,t1 b=")
	r.restart()
	if _, err := r.g.Heartbeat(r.now, r.topics, heartbeatOf("b", Leave)); err != nil {
		t.Fatal(err)
	}
	for _, owned := range [][]tiers.PartitionID{nil, r.has["a"], nil} {
		b, err := r.g.Heartbeat(r.now, r.topics, Heartbeat{Member: "a", Epoch: r.epochs["a"], Rebalance: -1, Owned: owned})
		if err != nil {
			t.Fatal(err)
		}
		if r.epochs["a"] = b.Epoch; b.Assigned != nil {
			r.has["a"] = b.Assigned
		}
	}
	delete(r.has, "b")
	r.is("a=t0,t1,t2,t3")
}

// TestOneThingAfterAnother: a member gets no more partitions until it has acknowledged the previous
// ones. Otherwise its acknowledgement would omit the newer partitions and count as their
// revocation.
func TestOneThingAfterAnother(t *testing.T) {
	r := newRig(t, topic("t", 1))
	r.beat("a", "t")
	r.topics = []Topic{topic("t", 2)}
	b, err := r.g.Heartbeat(r.now, r.topics, Heartbeat{Member: "a", Epoch: 1, Rebalance: -1})
	if err != nil || b.Assigned != nil {
		t.Errorf("it received %+v, %v", b, err)
	}
	r.epochs["a"] = b.Epoch
	r.beat("a", "t")
	r.is("a=t0,t1")
}

// TestOthersGiveNoTime: a member that does not revoke is removed after its rebalance timeout, even
// if each new member adds to its revocations.
func TestOthersGiveNoTime(t *testing.T) {
	r := newRig(t, topic("t", 8))
	r.beat("a", "t")
	for range 7 { // 35 seconds
		r.pass(session / 2)
		r.beat(string(rune('b'+len(r.has)-1)), "t")
		_, _ = r.g.Heartbeat(r.now, r.topics, Heartbeat{Member: "a", Epoch: 1, Rebalance: -1})
		for name := range r.has {
			if name != "a" {
				r.beat(name, "t")
			}
		}
	}
	_, err := r.g.Heartbeat(r.now, r.topics, Heartbeat{Member: "a", Epoch: 1, Rebalance: -1})
	wantKind(t, "a heartbeat after 30 s", err, tiers.UnknownMember)
	delete(r.has, "a")
	r.pass(time.Second)
	r.converge("t")
}

// TestMemberMetadata: member metadata is written with every save of the group. It is therefore
// bounded, and a change that does not affect the target causes no save.
func TestMemberMetadata(t *testing.T) {
	r := newRig(t, topic("t", 1))
	r.beat("a", "t")
	h := heartbeatOf("a", 1, "t")
	h.Owned, h.Host, h.Rebalance = r.has["a"], "/10.0.0.2", time.Minute
	if _, err := r.g.Heartbeat(r.now, r.topics, h); err != nil || r.g.Unsaved() {
		t.Errorf("another address: to be written: %v, %v", r.g.Unsaved(), err)
	}
	h.Names = []string{strings.Repeat("t", maxMemberBytes)}
	_, err := r.g.Heartbeat(r.now, r.topics, h)
	wantKind(t, "too much", err, tiers.GroupFull)
}
