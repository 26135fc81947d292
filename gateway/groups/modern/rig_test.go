package modern

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

const session = 10 * time.Second

// rig drives a group like clients that always send full heartbeats.
type rig struct {
	t      testing.TB
	g      *Group
	now    time.Time
	topics []Topic
	has    map[string][]tiers.PartitionID // by member
	epochs map[string]int32

	durable []byte
	epoch   int32 // that is durable
}

func newRig(tb testing.TB, topics ...Topic) *rig {
	tb.Helper()
	return &rig{
		t: tb, g: New("g", Limits{Session: session}, 0), now: time.Unix(1_000_000, 0), topics: topics,
		has: map[string][]tiers.PartitionID{}, epochs: map[string]int32{},
	}
}

// topic makes one whose id is its name.
func topic(name string, partitions int) Topic {
	t := Topic{Name: name, Gens: make([]tiers.HistoryGen, partitions)}
	copy(t.ID[:], name)
	for i := range t.Gens {
		t.Gens[i] = 1
	}
	return t
}

// heartbeatOf returns a heartbeat of a member that subscribes to topics. A name that begins with @
// is static, and the part before the slash is its instance ID.
func heartbeatOf(name string, epoch int32, topics ...string) Heartbeat {
	h := Heartbeat{
		Epoch: epoch, ClientID: "client", Host: "/10.0.0.1", Rebalance: 30 * time.Second, Names: topics,
		Owned: []tiers.PartitionID{}, Member: name,
	}
	if strings.HasPrefix(name, "@") {
		h.Instance, _, _ = strings.Cut(name, "/")
	}
	return h
}

// beat sends a member's heartbeat and applies the response: it revokes first, and then takes new
// partitions.
func (r *rig) beat(name string, topics ...string) Beat {
	r.t.Helper()
	h := heartbeatOf(name, r.epochs[name], topics...)
	if h.Epoch != Join {
		h.Owned = append(h.Owned, r.has[name]...)
	}
	b, err := r.g.Heartbeat(r.now, r.topics, h)
	if err != nil {
		r.t.Fatal(err)
	}
	r.epochs[name] = b.Epoch
	r.has[name] = b.Assigned
	r.save()
	return b
}

// save makes the state durable if the group wants that.
func (r *rig) save() {
	r.t.Helper()
	r.checkInvariants()
	if r.g.Unsaved() {
		r.durable, r.epoch = r.g.Record(), r.g.Epoch()
		r.g.Saved()
	}
}

// restart puts what is durable into a new group, as a node does that starts.
func (r *rig) restart() {
	r.t.Helper()
	g, err := Restore(r.now, "g", r.g.limits, r.epoch, r.durable)
	if err != nil {
		r.t.Fatal(err)
	}
	r.g = g
}

// converge sends heartbeats for all members until nothing changes.
func (r *rig) converge(topics ...string) {
	r.t.Helper()
	for range 10 {
		for _, name := range slices.Sorted(maps.Keys(r.has)) {
			r.beat(name, topics...)
		}
		if r.g.State() == Stable {
			return
		}
	}
	r.t.Fatalf("the group is %s: %+v", r.g.State(), r.g.Describe())
}

// is checks who has what: "a=t0,t1 b=t2".
func (r *rig) is(want string) {
	r.t.Helper()
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(r.has)) {
		parts = append(parts, name+"="+show(r.has[name]))
	}
	if got := strings.Join(parts, " "); got != want {
		r.t.Fatalf("%s\nwant %s", got, want)
	}
}

func show(ps []tiers.PartitionID) string {
	var out []string
	for _, p := range ps {
		out = append(out, fmt.Sprint(strings.TrimRight(string(p.Topic[:]), "\x00"), p.Index))
	}
	return strings.Join(out, ",")
}

// pass lets time pass, calling Tick when the group wants it.
func (r *rig) pass(d time.Duration) {
	for end := r.now.Add(d); ; {
		if w := r.g.Wake(); w.IsZero() || w.After(end) {
			r.now = end
			return
		}
		r.now = r.g.Wake()
		r.g.Tick(r.now)
	}
}

func wantKind(t testing.TB, what string, err error, kind tiers.Kind) {
	t.Helper()
	if (err == nil) != (kind == 0) || tiers.KindOf(err) != kind {
		t.Errorf("%s: %v, want %q", what, err, kind)
	}
}

func (r *rig) checkInvariants() {
	r.t.Helper()
	if err := r.g.checkInvariants(); err != nil {
		r.t.Fatal(err)
	}
}

// checkInvariants recomputes the group's derived state and compares it.
func (g *Group) checkInvariants() error {
	size, held, wanted := 0, 0, map[tiers.PartitionID]string{}
	for id, m := range g.members {
		size += m.size()
		held += len(m.held)
		if m.Member != id || m.Instance != "" && g.instances[m.Instance] != m {
			return fmt.Errorf("member %+v is not found", m.Identity)
		}
		for p, is := range m.held {
			if g.holders[p] != m {
				return fmt.Errorf("%s is held by %q and noted otherwise", p, id)
			}
			if is.revoked && m.epoch == g.epoch {
				return fmt.Errorf("%q is in epoch %d and has not let go of %s", id, m.epoch, p)
			}
		}
		for p := range m.target {
			if other := wanted[p]; other != "" {
				return fmt.Errorf("%s shall be of %q and %q", p, id, other)
			}
			wanted[p] = id
		}
		if m.epoch > g.epoch || g.wake.After(m.deadline) || g.wake.IsZero() {
			return fmt.Errorf("%q is in epoch %d of %d, its session ends %v, the group wakes %v", id, m.epoch, g.epoch, m.deadline, g.wake)
		}
	}
	if len(g.members) == 0 && g.Weight() != 0 {
		return fmt.Errorf("the group is empty, but weighs %d bytes", g.Weight())
	}
	if size != g.bytes || held != len(g.holders) {
		return fmt.Errorf("%d bytes and %d holders, recounted %d and %d", g.bytes, len(g.holders), size, held)
	}
	return nil
}
