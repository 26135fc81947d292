package modern

import (
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Special member epochs.
const (
	Join  int32 = 0  // joins, or rejoins without partitions
	Leave int32 = -1 // leaves
	Away  int32 = -2 // a static member leaves temporarily, until its session expires
)

// Heartbeat is a ConsumerGroupHeartbeat request. Nil pointers and slices, and a negative
// Rebalance, mean unchanged.
type Heartbeat struct {
	Identity
	Epoch          int32 // the member's epoch, or a special one
	ClientID, Host string
	Rack           *string
	Rebalance      time.Duration
	Assignor       *string
	Names          []string            // subscribed topics
	Regex          *string             // RE2 pattern matched against whole topic names; empty for none
	Owned          []tiers.PartitionID // partitions that the member owns
	Full           bool                // the node has no memory for a larger group

	// Visible restricts the topics that Regex matches. Nil allows all topics.
	Visible func(topic string) bool
}

// Beat is a heartbeat response.
type Beat struct {
	Member   string
	Epoch    int32
	Assigned []tiers.PartitionID // sorted assignment; nil if unchanged
}

// full reports whether a heartbeat sets every field, as a client does after a possibly lost
// request.
func (h *Heartbeat) full() bool {
	return h.Epoch == Join || h.Rebalance >= 0 && (h.Names != nil || h.Regex != nil) && h.Owned != nil
}

// valid returns InvalidRequest or UnsupportedAssignor if the heartbeat is malformed.
func (h *Heartbeat) valid() error {
	const op = "heartbeat"
	var why string
	switch {
	case h.Epoch < Away:
		why = "invalid member epoch"
	case strings.TrimSpace(h.Member) == "":
		why = "the member id is empty"
	case len(h.Member) > maxID:
		return tiers.E(tiers.InvalidRequest, op, "member", "the member id has %d bytes; the limit is %d", len(h.Member), maxID)
	case len(h.Instance) > maxID:
		return tiers.E(tiers.InvalidRequest, op, "member", "group.instance.id has %d bytes; the limit is %d", len(h.Instance), maxID)
	case h.Epoch == Join && h.Rebalance < 0:
		why = "a joining member must set a rebalance timeout"
	case h.Epoch == Join && (h.Owned == nil || len(h.Owned) > 0):
		why = "a joining member must send an empty list of owned partitions"
	case h.Epoch == Join && h.Names == nil && h.Regex == nil:
		why = "a joining member must send a subscription"
	case h.Assignor != nil && !slices.Contains(Assignors(), *h.Assignor):
		return tiers.E(tiers.UnsupportedAssignor, op, "member "+h.Member, "there is no assignor %q: use %s", *h.Assignor, strings.Join(Assignors(), " or "))
	default:
		return nil
	}
	return tiers.E(tiers.InvalidRequest, op, "member "+h.Member, "request with member epoch %d: %s", h.Epoch, why)
}

// Heard is a heartbeat whose response is pending.
type Heard struct {
	Heartbeat
	from *member // nil if the member is leaving
}

// Heartbeat handles a join, keepalive, acknowledgement or leave. topics lists the current topics
// by name and must be the same slice until they change.
func (g *Group) Heartbeat(now time.Time, topics []Topic, h Heartbeat) (Beat, error) {
	heard, err := g.Hear(now, topics, h)
	if err != nil {
		return Beat{}, err
	}
	return g.Answer(now, heard)
}

// Hear is the first half of Heartbeat. Calling it for several requests before Answer computes the
// target assignment only once.
func (g *Group) Hear(now time.Time, topics []Topic, h Heartbeat) (Heard, error) {
	if err := h.valid(); err != nil {
		return Heard{}, err
	}
	if h.Epoch < Join {
		return Heard{Heartbeat: h}, g.leave(now, &h)
	}
	m, err := g.sender(&h)
	if err != nil {
		return Heard{}, err
	}
	g.see(topics)
	next, err := g.about(m, &h)
	if err != nil {
		return Heard{}, err
	}
	switch {
	case m == nil:
		m = g.add(h.Identity)
	case h.Epoch == Join:
		g.again(m, h.Member)
	}
	g.update(m, next)
	g.hide(m, h.Visible)
	m.deadline = now.Add(g.limits.Session)
	g.due(m.deadline)
	g.due(now.Add(pulse))
	return Heard{h, m}, nil
}

// Answer is the second half of Heartbeat.
func (g *Group) Answer(now time.Time, h Heard) (Beat, error) {
	m := h.from
	switch {
	case m == nil:
		return Beat{Member: h.Member, Epoch: h.Epoch}, nil
	case g.members[h.Member] != m || m.epoch == Away: // the member left while this heartbeat was pending
		return Beat{}, g.reject(tiers.UnknownMember, "heartbeat", "member %q has left: join again", h.Member)
	}
	g.updateTarget()
	missed := h.Epoch != m.epoch // a response was lost
	reported := m.reportedOwned(h.Epoch, h.Owned)
	changed := g.reconcile(now, m, reported)
	out := Beat{Member: m.Member, Epoch: m.epoch}
	if changed || missed || h.full() || reported != nil && !m.knows(reported) {
		out.Assigned = m.assigned()
	}
	return out, nil
}

// reportedOwned returns the partitions that a member reports as owned, or nil if it reports none. A report
// from an earlier epoch than the last is stale.
func (m *member) reportedOwned(epoch int32, owned []tiers.PartitionID) map[tiers.PartitionID]bool {
	if owned == nil || epoch < m.reportedIn {
		return nil
	}
	m.reportedIn = epoch
	reported := map[tiers.PartitionID]bool{}
	for _, id := range owned {
		if p, ok := m.held[id]; ok {
			p.taken, reported[id] = true, true
			m.held[id] = p
		}
	}
	return reported
}

// knows reports whether a member's owned partitions cover its assignment. Before a restart it may
// have revoked one that is now assigned to it again.
func (m *member) knows(reported map[tiers.PartitionID]bool) bool {
	for id, p := range m.held {
		if !p.revoked && !reported[id] {
			return false
		}
	}
	return true
}

// sender returns the member that sent a heartbeat, or nil for a new member.
func (g *Group) sender(h *Heartbeat) (*member, error) {
	if h.Epoch == Join {
		return g.joiner(h)
	}
	const op = "heartbeat"
	m, err := g.find(op, h.Identity)
	switch {
	case err != nil:
		return nil, err
	case h.Epoch == m.epoch, h.Epoch == m.previous && h.Owned != nil && m.holds(h.Owned):
		return m, nil
	case m.epoch != Away && h.Epoch > m.epoch && (h.Epoch < g.epoch || h.Epoch == g.epoch && m.fits()): // the member received this epoch before a restart
		m.previous, m.epoch = m.epoch, h.Epoch
		return m, nil
	}
	return nil, g.reject(tiers.FencedMemberEpoch, op, "member %q has member epoch %d, but the request has %d: revoke all partitions and join again", m.Member, m.epoch, h.Epoch)
}

// fits reports whether a member has nothing to revoke, without which it cannot have received the
// newest epoch.
func (m *member) fits() bool {
	for id, p := range m.held {
		if p.revoked || !m.target[id] {
			return false
		}
	}
	return true
}

func (m *member) holds(owned []tiers.PartitionID) bool {
	return !slices.ContainsFunc(owned, func(id tiers.PartitionID) bool {
		_, ok := m.held[id]
		return !ok
	})
}

// joiner returns the member that a join replaces: itself or a departed static member. Otherwise
// it returns nil.
func (g *Group) joiner(h *Heartbeat) (*member, error) {
	const op = "join"
	m, was := g.members[h.Member], g.instances[h.Instance]
	switch {
	case m != nil && m.Instance != h.Instance:
		return nil, g.reject(tiers.InvalidRequest, op, "member %q has instance id %q, not %q: choose another member id", m.Member, m.Instance, h.Instance)
	case m == nil && was != nil && was.epoch != Away:
		return nil, g.reject(tiers.UnreleasedInstance, op, "group.instance.id %q belongs to member %q, which has not left: give each consumer its own group.instance.id, or wait until that member's session expires", h.Instance, was.Member)
	case m == nil && was == nil && g.limits.MaxSize > 0 && len(g.members) >= g.limits.MaxSize:
		return nil, g.reject(tiers.GroupFull, op, "the group's member count is %d, and the limit is %d (groups.max_size)", len(g.members), g.limits.MaxSize)
	case m == nil:
		return was, nil
	}
	return m, nil
}

// again resets a member that rejoins without partitions.
func (g *Group) again(m *member, id string) {
	g.release(m)
	delete(g.members, m.Member)
	g.bytes += len(id) - len(m.Member)
	m.Member = id
	g.members[id] = m
	m.epoch, m.previous, m.reportedIn = Join, Join, Join
	g.unsaved = true
}

// about validates a heartbeat and returns the resulting member metadata.
func (g *Group) about(m *member, h *Heartbeat) (about, error) {
	var next about
	size := g.bytes + h.size()
	if m != nil {
		size -= m.size()
	}
	if m != nil && h.Epoch != Join { // a join replaces all fields: a static member may be a different program now
		next = m.about
	}
	next.client, next.host = h.ClientID, h.Host
	if h.Rack != nil {
		next.rack = *h.Rack
	}
	if h.Rebalance >= 0 {
		next.rebalance = h.Rebalance
	}
	if h.Assignor != nil {
		next.assignor = *h.Assignor
	}
	if h.Names != nil {
		next.list(slices.Compact(slices.Sorted(slices.Values(h.Names))))
	}
	if h.Regex != nil && *h.Regex != next.pattern.String() {
		var err error
		if next.pattern, err = g.pattern(*h.Regex); err != nil {
			return about{}, g.reject(tiers.InvalidRegex, "heartbeat", "compile the subscription pattern of member %q: %w", h.Member, err)
		}
	}
	if next.size() > maxMemberBytes {
		return about{}, g.reject(tiers.GroupFull, "heartbeat", "member %q has %d bytes of metadata, the limit is %d; subscribe with a pattern instead of listing topics", h.Member, next.size(), maxMemberBytes)
	}
	size += next.size()
	if h.Full && size > g.bytes {
		return about{}, g.reject(tiers.GroupFull, "heartbeat", "the memory limit for group members is reached (groups.max_bytes)")
	}
	if g.limits.MaxBytes > 0 && size > max(g.limits.MaxBytes, g.bytes) {
		return about{}, g.reject(tiers.GroupFull, "heartbeat", "member metadata of %d bytes exceeds the limit of %d", size, g.limits.MaxBytes)
	}
	return next, nil
}

const (
	// maxID is the maximum length of a member or instance ID in bytes. The Java client's have 22
	// and at most 249 bytes, respectively.
	maxID = 512
	// maxMemberBytes limits a member's metadata, enough for 40,000 topics. It is rewritten on every
	// group change.
	maxMemberBytes = 2 << 20
)

// pattern compiles a subscription pattern, or reuses another member's.
func (g *Group) pattern(text string) (*pattern, error) {
	for _, m := range g.members {
		if m.about.pattern.String() == text {
			return m.about.pattern, nil
		}
	}
	p, err := newPattern(text)
	if p != nil {
		err = p.compare(g.topics, maxSteps)
	}
	return p, err
}

// update stores a member's metadata. Changes that do not affect the target are persisted with the
// next one that does.
func (g *Group) update(m *member, next about) {
	g.stale = g.stale || m.pattern != next.pattern || m.assignor != next.assignor || !m.lists(next.names)
	g.bytes += next.size() - m.about.size()
	m.about = next
}

// leave removes a member, or records that a static member has left temporarily.
func (g *Group) leave(now time.Time, h *Heartbeat) error {
	const op = "leave"
	m, err := g.find(op, h.Identity)
	switch {
	case err != nil:
		return err
	case h.Epoch == Leave:
		g.remove(m)
	case m.Instance == "":
		return g.reject(tiers.InvalidRequest, op, "member %q has no group.instance.id: only static members can leave temporarily", m.Member)
	default:
		m.epoch, m.previous, m.revokeBy = Away, Away, time.Time{}
		m.deadline = now.Add(g.limits.Session)
		for id, p := range m.held {
			if p.revoked {
				g.free(m, id)
			}
		}
		g.unsaved = true
	}
	return nil
}
