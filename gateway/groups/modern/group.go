// Package modern implements the KIP-848 protocol for one consumer group as a pure state machine.
// It takes heartbeats, topics and the current time and returns responses. The caller owns the
// timers.
//
// A change of members, subscriptions or topics starts a new epoch with a new target assignment.
// Each member revokes the partitions outside its target, acknowledges that, moves to the new
// epoch and receives its other partitions as they become free.
//
// # Invariants
//
//   - A partition has one owner until that member acknowledges revocation or leaves.
//   - A member advances to the newest epoch, and receives partitions, only after revoking those
//     that the target assigns to others.
//   - Ownership is tied to a history. When that ends, commits that could refer to it are rejected,
//     and the partition is revoked and reassigned.
//   - While Unsaved is true, the state must be persisted before any response is sent.
//
// Classic and KIP-848 members cannot share a group.
package modern

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Limits holds the limits of a group.
type Limits struct {
	Session  time.Duration // session timeout
	MaxSize  int           // maximum number of members; 0 is unlimited
	MaxBytes int           // total member metadata; 0 is unlimited
}

// Topic is the topic metadata needed for assignment.
type Topic struct {
	Name string
	ID   tiers.TopicID
	Gens []tiers.HistoryGen // history generation per partition
}

// Identity identifies a member in a request.
type Identity struct {
	Member   string
	Instance string // group.instance.id; empty for a dynamic member
}

// Group is the state of a group. It is not safe for concurrent use.
type Group struct {
	id     string
	limits Limits

	epoch     int32 // epoch of the target assignment
	members   map[string]*member
	instances map[string]*member
	holders   map[tiers.PartitionID]*member
	topics    []Topic               // sorted by name, as of the last heartbeat
	index     map[tiers.TopicID]int // positions in topics
	stale     bool                  // the target assignment predates a change
	bytes     int
	found     int // number of cached pattern matches

	wake    time.Time // no later than the next deadline; zero if there is none
	unsaved bool
}

// member is the state of one group member.
type member struct {
	Identity
	about
	epoch      int32 // the member's epoch, or Away
	previous   int32 // previous epoch, in case a response was lost
	held       map[tiers.PartitionID]grant
	target     map[tiers.PartitionID]bool
	reportedIn int32 // epoch in which it last reported its owned partitions

	hidden map[string]bool // topics that the pattern must not match

	deadline time.Time // end of the session
	revokeBy time.Time // deadline for revoking partitions; zero if none are pending
}

// about is the metadata that a member sends.
type about struct {
	client, host, rack string
	rebalance          time.Duration // time allowed for revoking partitions
	assignor           string        // preferred assignor; empty for any
	names              []string      // subscribed topics, sorted
	listed             int           // size of names in bytes
	pattern            *pattern      // subscription pattern, or nil
}

// grant is a partition that is assigned to a member.
type grant struct {
	gen     tiers.HistoryGen
	since   int32 // epoch in which the member received it
	taken   bool  // the member has reported it as owned
	revoked bool  // revocation was requested
	ended   bool  // the history is known to have ended
}

// New returns an empty group whose first epoch follows the given one.
func New(id string, l Limits, epoch int32) *Group {
	return &Group{
		id: id, limits: l, epoch: epoch,
		members: map[string]*member{}, instances: map[string]*member{}, holders: map[tiers.PartitionID]*member{},
	}
}

// Unsaved reports whether the state must be persisted before responses are sent.
func (g *Group) Unsaved() bool { return g.unsaved }

// Saved marks the current state as durable.
func (g *Group) Saved() { g.unsaved = false }

// AtRest reports whether the group is empty and fully persisted.
func (g *Group) AtRest() bool { return len(g.members) == 0 && !g.unsaved }

// Wake returns when to call Tick next, or zero if no timer is pending.
func (g *Group) Wake() time.Time { return g.wake }

// Size returns the number of members, including static members that left temporarily.
func (g *Group) Size() int { return len(g.members) }

// reject returns an error that names the group.
func (g *Group) reject(kind tiers.Kind, op, format string, args ...any) error {
	return tiers.E(kind, op, "group "+g.id, format, args...)
}

// find returns a member. It fails with UnknownMember, or with FencedInstance if another member has
// the instance ID.
func (g *Group) find(op string, who Identity) (*member, error) {
	if m := g.instances[who.Instance]; m != nil && m.Member != who.Member {
		return nil, g.reject(tiers.FencedInstance, op, "group.instance.id %q now belongs to member %q, not %q: give each consumer its own group.instance.id", who.Instance, m.Member, who.Member)
	}
	m := g.members[who.Member]
	if m == nil {
		return nil, g.reject(tiers.UnknownMember, op, "there is no member %q: join again", who.Member)
	}
	return m, nil
}

// add adds a member to the group.
func (g *Group) add(who Identity) *member {
	m := &member{Identity: who, held: map[tiers.PartitionID]grant{}, target: map[tiers.PartitionID]bool{}}
	g.members[m.Member] = m
	if m.Instance != "" {
		g.instances[m.Instance] = m
	}
	g.bytes += m.size()
	g.stale, g.unsaved = true, true
	return m
}

// remove removes a member and frees its partitions.
func (g *Group) remove(m *member) {
	g.release(m)
	delete(g.members, m.Member)
	delete(g.instances, m.Instance)
	g.bytes -= m.size()
	if len(g.members) == 0 {
		g.found = 0
	}
	g.stale, g.unsaved = true, true
}

// release frees all partitions of a member.
func (g *Group) release(m *member) {
	for id := range m.held {
		g.free(m, id)
	}
	m.revokeBy = time.Time{}
}

func (g *Group) free(m *member, id tiers.PartitionID) {
	delete(m.held, id)
	delete(g.holders, id)
}

// Has reports whether the identity is a member or would replace one.
func (g *Group) Has(who Identity) bool {
	return g.members[who.Member] != nil || g.instances[who.Instance] != nil
}

// Approximate memory overhead, in bytes, of a member, an assigned partition and a cached pattern
// match.
const (
	perMember    = 1 << 10
	perPartition = 256
	perFound     = 8
)

// Weight returns the group's approximate memory use in bytes.
func (g *Group) Weight() int {
	return g.bytes + perMember*len(g.members) + perPartition*len(g.holders) + perFound*g.found
}

// size returns the memory that a member's metadata occupies, in bytes.
func (m *member) size() int { return m.Identity.size() + m.about.size() }

func (i *Identity) size() int { return len(i.Member) + len(i.Instance) }

func (a *about) size() int {
	const instruction = 40 // bytes per instruction of a pattern
	n := len(a.client) + len(a.host) + len(a.rack) + a.listed
	if a.pattern != nil {
		n += len(a.pattern.text) + instruction*a.pattern.size
	}
	return n
}

// lists reports whether a member subscribes to exactly these topic names.
func (a *about) lists(names []string) bool {
	again := len(names) > 0 && len(a.names) > 0 && &names[0] == &a.names[0]
	return len(names) == len(a.names) && (again || slices.Equal(names, a.names))
}

// list sets a member's sorted topic names.
func (a *about) list(names []string) {
	const header = 16 // bytes of a string header
	a.names, a.listed = names, 0
	for _, t := range names {
		a.listed += header + len(t)
	}
}

// due schedules a Tick no later than t.
func (g *Group) due(t time.Time) {
	if g.wake.IsZero() || t.Before(g.wake) {
		g.wake = t
	}
}
