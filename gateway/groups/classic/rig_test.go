package classic

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// rig drives a group and records its responses.
type rig struct {
	t    testing.TB
	g    *Group
	now  time.Time
	last Call
	got  map[Call]Answer
	gen  tiers.HistoryGen // that all partitions have
}

func newRig(tb testing.TB, l Limits) *rig {
	tb.Helper()
	return &rig{t: tb, g: New("g", l), now: time.Unix(1_000_000, 0), got: map[Call]Answer{}, gen: 1}
}

func (r *rig) take(as []Answer) {
	r.t.Helper()
	for _, a := range as {
		if _, twice := r.got[a.Call]; twice || a.Call == 0 {
			r.t.Fatalf("call %d got two responses: %+v", a.Call, a)
		}
		r.got[a.Call] = a
	}
	if r.g.Unsaved() {
		r.g.Saved()
	}
}

// pass lets time pass, calling Tick when the group wants it.
func (r *rig) pass(d time.Duration) {
	r.t.Helper()
	for end := r.now.Add(d); ; {
		if w := r.g.Wake(); w.IsZero() || w.After(end) {
			r.now = end
			return
		}
		r.now = r.g.Wake()
		r.take(r.g.Tick(r.now))
		if !r.g.Wake().IsZero() && !r.g.Wake().After(r.now) && r.g.State() != Preparing {
			r.t.Fatalf("the group wants to be woken at once, again")
		}
	}
}

// metadata returns the metadata of a consumer of these topics, followed by other bytes.
func metadata(topics ...string) []byte {
	b := binary.BigEndian.AppendUint32([]byte{0, 1}, uint32(len(topics)))
	for _, t := range topics {
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(t))), t...)
	}
	return append(b, 0, 0, 0, 1, 'x')
}

// joining is a consumer of topic t with the assignor range. A name that begins with
// @ is an instance id.
func joining(name string) Join {
	j := Join{
		NewID: name, ClientID: "client", Host: "10.0.0.1", Session: 10 * time.Second, Rebalance: 30 * time.Second,
		ProtocolType: ConsumerProtocol, Protocols: []Protocol{{"range", metadata("t")}},
	}
	if strings.HasPrefix(name, "@") {
		j.Instance, j.NewID = name, name+"-1"
	}
	return j
}

func (r *rig) join(j Join) Call {
	r.t.Helper()
	r.last++
	c := r.last
	r.take(r.g.Join(r.now, c, j))
	return c
}

// again joins as a member that has an id.
func (r *rig) again(id string) Call {
	r.t.Helper()
	j := joining(id)
	j.Member = id
	if at := strings.LastIndex(id, "-"); strings.HasPrefix(id, "@") {
		j.Instance = id[:at]
	}
	return r.join(j)
}

func (r *rig) sync(id string, assignments map[string][]byte) Call {
	r.t.Helper()
	r.last++
	c := r.last
	who := Identity{Member: id}
	r.take(r.g.Sync(r.now, c, Sync{Identity: who, Generation: r.g.generation, Assignments: assignments, HistoryOf: r.historyOf}))
	return c
}

func (r *rig) historyOf(tiers.TopicPartition) History { return History{tiers.TopicID{7}, r.gen} }

func (r *rig) beat(id string) error {
	return r.g.Heartbeat(r.now, Identity{Member: id}, r.g.generation)
}

// is checks the response to a call for an error kind, or for success.
func (r *rig) is(c Call, kind tiers.Kind) Answer {
	r.t.Helper()
	a, ok := r.got[c]
	if !ok {
		r.t.Fatalf("call %d waits still", c)
	}
	if (a.Err == nil) != (kind == 0) || tiers.KindOf(a.Err) != kind {
		r.t.Fatalf("call %d: %v, want %q", c, a.Err, kind)
	}
	return a
}

func (r *rig) waits(cs ...Call) {
	r.t.Helper()
	for _, c := range cs {
		if a, ok := r.got[c]; ok {
			r.t.Fatalf("call %d got a response: %+v", c, a)
		}
	}
}

func (r *rig) state(want State, generation int32, members ...string) {
	r.t.Helper()
	var ids []string
	for _, m := range r.g.members {
		ids = append(ids, m.Member)
	}
	if r.g.state != want || r.g.generation != generation || !slices.Equal(ids, members) {
		r.t.Fatalf("%s, generation %d, members %v; want %s, %d, %v", r.g.state, r.g.generation, ids, want, generation, members)
	}
}

// stable returns a group of members that consume.
func stable(tb testing.TB, names ...string) *rig {
	tb.Helper()
	r := newRig(tb, Limits{InitialDelay: time.Second})
	for _, n := range names {
		r.join(joining(n))
	}
	r.pass(3 * time.Second)
	r.syncAll()
	if r.g.state != Stable {
		tb.Fatalf("the group is %s", r.g.state)
	}
	return r
}

// syncAll sends SyncGroup for all members, the leader last.
func (r *rig) syncAll() {
	r.t.Helper()
	assignments := map[string][]byte{}
	for _, m := range r.g.members {
		assignments[m.Member] = []byte("for " + m.Member)
	}
	for _, m := range slices.Clone(r.g.members) {
		if m.Member != r.g.leader {
			r.sync(m.Member, nil)
		}
	}
	r.is(r.sync(r.g.leader, assignments), 0)
}

func wantKind(t testing.TB, what string, err error, kind tiers.Kind) {
	t.Helper()
	if (err == nil) != (kind == 0) || tiers.KindOf(err) != kind {
		t.Errorf("%s: %v, want %q", what, err, kind)
	}
}

// checkInvariants recomputes the group's totals and compares them.
func (g *Group) checkInvariants() error {
	supported, size := map[string]int{}, 0
	for _, m := range g.members {
		for _, p := range m.protocols {
			supported[p.Name]++
		}
		size += sizeOf(m.client, m.host, m.Instance, m.protocols) + len(m.assignment)
		if g.byID[m.Member] != m || m.Instance != "" && g.instances[m.Instance] != m {
			return fmt.Errorf("member %+v is not found", m.Identity)
		}
		if (m.call != 0) != m.deadline.IsZero() {
			return fmt.Errorf("member %+v waits: %v, and its session ends %v", m.Identity, m.call != 0, m.deadline)
		}
		if !m.deadline.IsZero() && (g.wake.IsZero() || g.wake.After(m.deadline)) {
			return fmt.Errorf("the session of %+v would end unseen", m.Identity)
		}
	}
	if fmt.Sprint(supported) != fmt.Sprint(g.supported) || size != g.bytes || len(g.byID) != len(g.members) {
		return fmt.Errorf("%v, %d bytes, %d ids; recounted %v, %d, %d", g.supported, g.bytes, len(g.byID), supported, size, len(g.members))
	}
	if len(g.members) > 0 && !slices.ContainsFunc(g.members[0].protocols, g.common) {
		return fmt.Errorf("no protocol is shared: %v", supported)
	}
	if (g.state == Empty) != (len(g.members) == 0) {
		return fmt.Errorf("%s with %d members", g.state, len(g.members))
	}
	return nil
}
