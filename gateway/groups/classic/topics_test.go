package classic

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"
	"time"
)

const keep = 7 * 24 * time.Hour

// TestExpiry: offsets expire only when no member subscribes to their topic.
func TestExpiry(t *testing.T) {
	r := newRig(t, Limits{InitialDelay: time.Second})
	old := r.now.Add(-keep)
	expired := func(what, topic string, at time.Time, want bool) {
		t.Helper()
		if got := r.g.Expired(r.now, keep, topic, at); got != want {
			t.Errorf("%s: expired %v, want %v", what, got, want)
		}
	}
	expired("of a simple consumer, in time", "t", old.Add(1), false)
	expired("of a simple consumer", "t", old, true)
	j := joining("a")
	j.IDFirst = true
	r.join(j)
	expired("while a member is about to join", "t", old, false)
	r.again("a")
	expired("while a member joins", "t", old, false)
	r.pass(time.Second)
	expired("while a member is assigned", "t", old, false)
	r.syncAll()
	expired("of a topic that is read", "t", old, false)
	expired("of another topic", "u", old, true)
	expired("of another topic, in time", "u", old.Add(time.Minute), false)
	r.g.protocolType = "connect"
	expired("with unknown subscriptions", "u", old, false)
	r.g.protocolType = ConsumerProtocol
	_, as := r.g.Leave(r.now, []Identity{{Member: "a"}})
	r.take(as)
	expired("since the last member has just left", "t", old, false)
	r.now = r.now.Add(keep)
	expired("since it left long ago", "t", old, true)
	expired("although committed by hand since", "t", r.now.Add(-time.Hour), false)
}

// TestOffsetsStayWhileMembersComeAndGo: a member that joins and never syncs keeps the group
// unstable indefinitely. The offset of its idle topic is kept.
func TestOffsetsStayWhileMembersComeAndGo(t *testing.T) {
	r := stable(t, "a")
	short := 20 * time.Second
	committed := r.now
	for range 6 {
		if a := r.again("a"); r.got[a].Err != nil {
			r.join(joining("a"))
		}
		r.pass(short)
		if r.g.Expired(r.now, short, "t", committed) {
			t.Fatalf("the offset is gone after %v, the group is %s", r.now.Sub(committed), r.g.state)
		}
	}
	_, as := r.g.Leave(r.now, []Identity{{Member: "a"}})
	r.take(as)
	r.pass(short)
	if !r.g.Expired(r.now, short, "t", committed) {
		t.Error("it stays although the group was empty for the whole time")
	}
}

func TestMayForget(t *testing.T) {
	r := stable(t, "a")
	if r.g.MayForget("t") || !r.g.MayForget("u") {
		t.Error("offsets of what is read may be deleted, or others may not")
	}
	if n := testing.AllocsPerRun(10, func() { r.g.MayForget("u") }); n > 0 {
		t.Error("what the members read is looked up for each topic")
	}
	j := joining("b")
	j.Protocols[0].Metadata = metadata("u")
	r.join(j)
	if r.g.MayForget("u") {
		t.Error("a new member subscribes to it")
	}
	r.g.protocolType = "connect"
	if r.g.MayForget("v") {
		t.Error("the members' subscriptions are unknown")
	}
	if !New("g", Limits{}).MayForget("t") {
		t.Error("no member subscribes to it")
	}
}

func TestSubscription(t *testing.T) {
	whole := metadata("a", "", "topic")
	names := map[string]bool{}
	if !subscription(whole, names) || fmt.Sprint(names) != "map[:true a:true topic:true]" {
		t.Errorf("%v", names)
	}
	for n := range len(whole) - 5 {
		if subscription(whole[:n], map[string]bool{}) {
			t.Errorf("%d bytes of it pass for a whole", n)
		}
	}
	assignment := append(binary.BigEndian.AppendUint32([]byte{0, 1}, 2), "\x00\x01a\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x07\x00\x01b\x00\x00\x00\x00"...)
	if ps, ok := Assigned(append(assignment, 0xff)); !ok || fmt.Sprint(ps) != "[a-0 a-7]" {
		t.Errorf("assigned %v, %v", ps, ok)
	}
	for n := range assignment {
		if _, ok := Assigned(assignment[:n]); ok {
			t.Errorf("%d bytes of an assignment pass for a whole", n)
		}
	}
	if subscription(bytes.Repeat([]byte{0xff}, 100), map[string]bool{}) {
		t.Error("four billion topics")
	}
}
