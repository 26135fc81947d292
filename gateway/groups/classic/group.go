// Package classic implements Kafka's classic rebalance protocol for one consumer group as a pure
// state machine. It takes events and the current time and returns responses. The caller owns the
// timers and pending requests.
//
//	       first member          all members joined       leader's assignment
//	Empty ------------> Preparing ------------> Completing ------------> Stable
//	  ^                  |  ^  ^                    |                       |
//	  +--- all left -----+  |  +-- a member joins, leaves, expires or changes --+
//
// # Invariants
//
//   - A generation is assigned once. While Unsaved is true, the state must be persisted before
//     any response is sent.
//   - All members share at least one protocol.
//   - A member waiting for a response need not send heartbeats.
//   - An instance id belongs to one member; its previous holder is fenced (KIP-345).
//
// Group.HungUp, Group.Tick and replace deliberately differ from Kafka.
package classic

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// State is a group's state in the rebalance protocol.
type State uint8

// The group states.
const (
	Empty      State = iota // no members
	Preparing               // the members of the next generation are joining
	Completing              // all members have joined and wait for the leader's assignment
	Stable                  // all members have their assignments
)

// String returns Kafka's name for the state.
func (s State) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[s]
}

// ConsumerProtocol is the protocol type of consumers, whose member metadata the coordinator can
// parse.
const ConsumerProtocol = "consumer"

// Limits holds the limits of a group.
type Limits struct {
	InitialDelay time.Duration // how long the first members of a group wait for others
	MaxSize      int           // maximum number of members; 0 is unlimited
	MaxBytes     int           // total member metadata and assignments; 0 is unlimited
}

// Call identifies a pending request. Zero means none.
type Call uint64

// Answer is the response to a Call.
type Answer struct {
	Call Call
	Err  error
	Join Joined // response to a Join; holds the new member ID with MemberIDRequired
	Sync Synced // response to a Sync
}

// Identity identifies a member in a request.
type Identity struct {
	Member   string // member ID; empty if none is assigned yet
	Instance string // group.instance.id; empty for a dynamic member
}

// Protocol is an assignor name and the member's metadata for it.
type Protocol struct {
	Name     string
	Metadata []byte
}

// Group is the state of a group. It is not safe for concurrent use.
type Group struct {
	id     string
	limits Limits

	state        State
	since        time.Time // time of the last state change
	generation   int32
	protocolType string // kept after the last member has left
	protocol     string
	leader       string
	members      []*member // in join order
	byID         map[string]*member
	instances    map[string]*member
	pending      map[string]time.Time // issued member IDs and their expiry times (KIP-394)
	supported    map[string]int       // number of members that support each protocol
	bytes        int
	reads        map[tiers.TopicPartition]History // as of the last assignment
	wanted       *topics                          // cached subscriptions of all members; reset by each event

	gathering window
	syncBy    time.Time // deadline for the members' SyncGroup requests; zero once all have synced
	wake      time.Time // no later than the next deadline; zero if there is none
	unsaved   bool
	out       []Answer
}

// window is the period in which members may join the next generation.
type window struct {
	until   time.Time
	initial bool          // the group was empty, so more members may be starting
	grew    bool          // a member joined since the window was set or extended
	left    time.Duration // remaining time by which the window may be extended
}

// member is the state of one group member.
type member struct {
	Identity
	client, host       string
	session, rebalance time.Duration
	protocols          []Protocol
	assignment         []byte

	call      Call      // pending Join or Sync
	idSent    bool      // the client has received its member ID
	joined    bool      // has joined the next generation
	needsSync bool      // has not requested its assignment yet
	outdated  bool      // reads a purged or recreated partition, and must rejoin
	deadline  time.Time // end of the session; zero while a request is pending
}

// New returns a group that never had a member.
func New(id string, l Limits) *Group {
	return &Group{
		id: id, limits: l,
		byID: map[string]*member{}, instances: map[string]*member{}, pending: map[string]time.Time{}, supported: map[string]int{},
	}
}

// Unsaved reports whether the state must be persisted before responses are sent. It is false
// during a rebalance: the stored generation remains valid until the next is complete.
func (g *Group) Unsaved() bool { return g.unsaved && g.state != Preparing }

// Saved marks the current state as durable.
func (g *Group) Saved() { g.unsaved = false }

// AtRest reports whether the group is empty and fully persisted.
func (g *Group) AtRest() bool {
	return len(g.members) == 0 && len(g.pending) == 0 && !g.unsaved
}

// Wake returns when to call Tick next, or zero if no timer is pending.
func (g *Group) Wake() time.Time { return g.wake }

// reject returns an error that names the group.
func (g *Group) reject(kind tiers.Kind, op, format string, args ...any) error {
	return tiers.E(kind, op, "group "+g.id, format, args...)
}

// find returns a member. It fails with UnknownMember, or with FencedInstance if another member has
// the instance ID.
func (g *Group) find(op string, who Identity) (*member, error) {
	if who.Instance != "" {
		switch m := g.instances[who.Instance]; {
		case m == nil:
			return nil, g.reject(tiers.UnknownMember, op, "no member has group.instance.id %q", who.Instance)
		case m.Member != who.Member:
			return nil, g.reject(tiers.FencedInstance, op, "group.instance.id %q now belongs to member %q, not %q: give each consumer its own group.instance.id", who.Instance, m.Member, who.Member)
		}
	}
	m := g.byID[who.Member]
	if m == nil {
		return nil, g.reject(tiers.UnknownMember, op, "there is no member %q: join again", who.Member)
	}
	return m, nil
}

// current is like find, but also requires the current generation.
func (g *Group) current(op string, who Identity, generation int32) (*member, error) {
	m, err := g.find(op, who)
	switch {
	case err != nil:
	case generation != g.generation:
		err = g.reject(tiers.IllegalGeneration, op, "group generation %d was replaced by %d: join again", generation, g.generation)
	case m.outdated:
		err = g.reject(tiers.IllegalGeneration, op, "member %q reads a partition that was purged or recreated: join again", m.Member)
	}
	return m, err
}

// add adds a member to the group.
func (g *Group) add(m *member) {
	g.members = append(g.members, m)
	g.byID[m.Member] = m
	if m.Instance != "" {
		g.instances[m.Instance] = m
	}
	delete(g.pending, m.Member)
	g.count(m, 1)
}

// remove deletes a member and fails its pending request with UnknownMember.
func (g *Group) remove(now time.Time, m *member) {
	g.fail(now, m, g.reject(tiers.UnknownMember, "join", "member %q was removed: join again", m.Member))
	g.count(m, -1)
	delete(g.byID, m.Member)
	if g.instances[m.Instance] == m {
		delete(g.instances, m.Instance)
	}
	g.members = slices.DeleteFunc(g.members, func(o *member) bool { return o == m })
	if g.leader == m.Member {
		g.leader = ""
	}
}

// count updates the totals over all members.
func (g *Group) count(m *member, n int) {
	for _, p := range m.protocols {
		if g.supported[p.Name] += n; g.supported[p.Name] == 0 {
			delete(g.supported, p.Name)
		}
	}
	g.bytes += n * (sizeOf(m.client, m.host, m.Instance, m.protocols) + len(m.assignment))
}

// give stores a member's assignment.
func (g *Group) give(m *member, assignment []byte) {
	g.bytes += len(assignment) - len(m.assignment)
	m.assignment = assignment
}

func (g *Group) tooLarge(more int) bool {
	return g.limits.MaxBytes > 0 && g.bytes+more > g.limits.MaxBytes
}

// has returns the member that the identity matches or replaces, or nil.
func (g *Group) has(who Identity) *member {
	if m := g.byID[who.Member]; m != nil || who.Member != "" {
		return m
	}
	return g.instances[who.Instance]
}

// Has reports whether the identity is a member or would replace one.
func (g *Group) Has(who Identity) bool { return g.has(who) != nil }

// Approximate memory overhead, in bytes, of a member, each additional protocol and each assigned
// partition.
const (
	perMember    = 1 << 10
	perProtocol  = 128
	perPartition = 128
)

// Weight returns the group's approximate memory use in bytes.
func (g *Group) Weight() int {
	return g.bytes + perMember*(len(g.members)+len(g.pending)) + perPartition*len(g.reads)
}

// sizeOf returns the size of a member's client-supplied metadata, which excludes its id.
func sizeOf(client, host, instance string, ps []Protocol) int {
	n := len(client) + len(host) + len(instance) + perProtocol*max(0, len(ps)-1)
	for _, p := range ps {
		n += len(p.Name) + len(p.Metadata)
	}
	return n
}

// wait registers a member's pending request. It fails any earlier one, whose connection the
// client has abandoned.
func (g *Group) wait(now time.Time, m *member, c Call) {
	g.fail(now, m, g.reject(tiers.RebalanceInProgress, "wait", "this request was superseded by a newer request from member %q", m.Member))
	m.call, m.deadline = c, time.Time{}
}

// respond responds to the member's pending request, if any, and restarts its session timeout.
func (g *Group) respond(now time.Time, m *member, a Answer) {
	if a.Call = m.call; a.Call != 0 {
		m.call, m.idSent = 0, true
		g.out = append(g.out, a)
	}
	g.renew(now, m)
}

// fail fails the member's pending request, if any.
func (g *Group) fail(now time.Time, m *member, err error) {
	if m.call != 0 {
		g.out = append(g.out, Answer{Call: m.call, Err: err})
		m.call = 0
		g.renew(now, m)
	}
}

// renew restarts a member's session timeout.
func (g *Group) renew(now time.Time, m *member) {
	if m.call == 0 {
		m.deadline = now.Add(m.session)
		g.due(m.deadline)
	}
}

// due schedules a Tick no later than t.
func (g *Group) due(t time.Time) {
	if g.wake.IsZero() || t.Before(g.wake) {
		g.wake = t
	}
}

// take ends an event and returns the responses that it produced.
func (g *Group) take() []Answer {
	out := g.out
	g.out, g.wanted = nil, nil
	return out
}

func (g *Group) enter(now time.Time, s State) { g.state, g.since = s, now }

// rebalanceTimeout returns the longest rebalance timeout of any member.
func (g *Group) rebalanceTimeout() time.Duration {
	var d time.Duration
	for _, m := range g.members {
		d = max(d, m.rebalance)
	}
	return d
}

// common reports whether every member supports a protocol.
func (g *Group) common(p Protocol) bool { return g.supported[p.Name] == len(g.members) }
