package simulation

// One consumer group with the classic protocol, and its part of the checker.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	groupName      = "readers"
	sessionTimeout = 6 * time.Second
	offsetsDelay   = 5 * time.Second // until a commit is in the bucket
)

// group is the ledger of the consumer group. A rebuild begins a new era, in which generations may
// repeat.
type group struct {
	w          *world
	partitions []*partition

	mu         sync.Mutex
	era        int
	generation int32            // the highest that a member has joined
	leaders    map[int32]string // by generation
	commits    []*commit
	stored     map[*partition]*commit // the newest acknowledged commit
	durable    map[*partition]*commit // the oldest commit that a rebuild may restore
	beforeLoss map[*partition]*commit // the newest acknowledged commit before the last rebuild
}

// commit is an offset commit. Its metadata is its index in group.commits.
type commit struct {
	id         int
	p          *partition
	offset     int64
	era        int
	generation int32
	answered   bool // with success or a rejection, so that it cannot take effect later
	rejected   bool
	acked      time.Time
}

// before reports whether c was sent in an earlier generation than d, or earlier in the same one.
func (c *commit) before(d *commit) bool {
	return cmp.Or(cmp.Compare(c.era, d.era), cmp.Compare(c.generation, d.generation), cmp.Compare(c.id, d.id)) < 0
}

func (g *group) locked(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f()
}

// rebuilt notes that the control database was restored from the bucket.
func (g *group) rebuilt() {
	g.locked(func() {
		g.era, g.generation = g.era+1, 0
		clear(g.leaders)
		g.beforeLoss, g.stored = g.stored, maps.Clone(g.durable)
		if g.w.upgraded { // at format level 1, offsets revert to the last snapshot
			clear(g.beforeLoss)
			clear(g.stored)
		}
		if len(g.stored) > 0 {
			g.w.saw("offsets had to survive a rebuild")
		}
	})
}

// wasHealthy notes that no fault was active for the given time, in which commits reached the bucket.
func (g *group) wasHealthy(d time.Duration) {
	g.locked(func() {
		for _, c := range g.commits {
			old := g.durable[c.p]
			if d >= offsetsDelay && !c.acked.IsZero() && time.Since(c.acked) >= offsetsDelay && c.era == g.era &&
				(old == nil || old.before(c)) {
				g.durable[c.p] = c
			}
		}
	})
}

// joined checks that a generation is announced with only one leader.
func (g *group) joined(era int, generation int32, leader string) {
	g.locked(func() {
		if era != g.era {
			return
		}
		if other, ok := g.leaders[generation]; ok && other != leader {
			g.w.fail("generation %d of the group has two leaders: %s and %s", generation, other, leader)
		}
		g.leaders[generation], g.generation = leader, max(g.generation, generation)
	})
}

// checkFetched checks a committed offset, given the newest acknowledged commit before the request,
// and the offset up to which records may have been deleted.
func (g *group) checkFetched(p *partition, floor *commit, offset, deletable int64, metadata string) {
	id, err := strconv.Atoi(metadata)
	switch {
	case offset < 0 && floor == nil:
	case offset < 0:
		p.fail("the group's committed offset %d is lost", floor.offset)
	case err != nil || id >= len(g.commits) || g.commits[id].p != p:
		p.fail("the group has offset %d with metadata %q, which it never committed", offset, metadata)
	default:
		c := g.commits[id]
		// A rebuild moves offsets into the log. An unanswered commit may arrive late.
		changed := offset != c.offset && (c.era == g.era || offset > max(c.offset, deletable))
		if last := g.beforeLoss[p]; p.topic.objectFirst() && last != nil && c.answered && c.before(last) &&
			offset > max(last.offset, deletable) {
			p.fail("the group skips to offset %d from commit %+v, although %+v had moved it back", offset, *c, *last)
		}
		late := floor != nil && !c.answered && c.era == floor.era && c.generation == floor.generation
		if changed || c.rejected || floor != nil && c.before(floor) && !late {
			p.fail("the group has offset %d from commit %+v, after commit %+v was acknowledged", offset, *c, floor)
		}
	}
}

// member is a consumer in the group. It belongs to one goroutine.
type member struct {
	*client
	g           *group
	coordinator int32 // 0: unknown
	id          string
	era         int
	generation  int32
	positions   map[*partition]int64 // nil: it must join; -1: the committed offset must be fetched
}

func (m *member) step() {
	err := m.findCoordinator()
	switch {
	case err != nil:
	case m.positions == nil:
		err = m.join()
	default:
		err = m.consume()
	}
	switch {
	case err == nil:
	case errors.Is(err, kerr.UnknownMemberID):
		m.id, m.positions = "", nil
	case errors.Is(err, kerr.RebalanceInProgress), errors.Is(err, kerr.IllegalGeneration):
		m.positions = nil
	default:
		m.coordinator = 0
	}
}

var groupErrors = []*kerr.Error{kerr.UnknownMemberID, kerr.RebalanceInProgress, kerr.IllegalGeneration}

func (m *member) findCoordinator() error {
	if m.coordinator > 0 {
		return nil
	}
	req := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: groupName}
	resp, err := send[*kmsg.FindCoordinatorResponse](m.client, m.anyNode(), time.Second, req)
	if err != nil {
		return err
	}
	m.coordinator = resp.NodeID
	return m.judge("FindCoordinator", resp.ErrorCode)
}

func (m *member) join() error {
	m.g.locked(func() {
		if m.era != m.g.era {
			m.id, m.era = "", m.g.era
		}
	})
	subscription := kmsg.ConsumerMemberMetadata{}
	for _, p := range m.g.partitions {
		subscription.Topics = append(subscription.Topics, p.topic.name)
	}
	timeout := int32(sessionTimeout.Milliseconds())
	joined, err := send[*kmsg.JoinGroupResponse](m.client, m.coordinator, 2*sessionTimeout, &kmsg.JoinGroupRequest{
		Version: 6, Group: groupName, MemberID: m.id, SessionTimeoutMillis: timeout, RebalanceTimeoutMillis: timeout,
		ProtocolType: "consumer",
		Protocols:    []kmsg.JoinGroupRequestProtocol{{Name: "roundrobin", Metadata: subscription.AppendTo(nil)}},
	})
	if err != nil {
		return err
	}
	if joined.ErrorCode == kerr.MemberIDRequired.Code {
		m.id = joined.MemberID
		return nil
	}
	if err := m.judge("JoinGroup", joined.ErrorCode, groupErrors...); err != nil {
		return err
	}
	m.generation = joined.Generation
	m.g.joined(m.era, m.generation, joined.LeaderID)
	return m.sync(joined.Members)
}

// sync obtains the member's partitions. Only the leader has members to assign them to.
func (m *member) sync(members []kmsg.JoinGroupResponseMember) error {
	req := &kmsg.SyncGroupRequest{Version: 4, Group: groupName, MemberID: m.id, Generation: m.generation}
	for i, other := range members {
		var share kmsg.ConsumerMemberAssignment
		for k := i; k < len(m.g.partitions); k += len(members) {
			p := m.g.partitions[k]
			share.Topics = append(share.Topics,
				kmsg.ConsumerMemberAssignmentTopic{Topic: p.topic.name, Partitions: []int32{p.index}})
		}
		req.GroupAssignment = append(req.GroupAssignment,
			kmsg.SyncGroupRequestGroupAssignment{MemberID: other.MemberID, MemberAssignment: share.AppendTo(nil)})
	}
	resp, err := send[*kmsg.SyncGroupResponse](m.client, m.coordinator, 2*sessionTimeout, req)
	if err != nil {
		return err
	}
	if err := m.judge("SyncGroup", resp.ErrorCode, groupErrors...); err != nil {
		return err
	}
	var share kmsg.ConsumerMemberAssignment
	if err := share.ReadFrom(resp.MemberAssignment); err != nil {
		m.w.fail("member %s received the assignment %x: %w", m.id, resp.MemberAssignment, err)
	}
	m.w.saw("group rebalanced")
	m.positions = map[*partition]int64{}
	for _, t := range share.Topics {
		i := slices.IndexFunc(m.g.partitions, func(p *partition) bool {
			return p.topic.name == t.Topic && p.index == t.Partitions[0]
		})
		m.positions[m.g.partitions[i]] = -1
	}
	return nil
}

// consume sends a heartbeat, then reads and commits one of the member's partitions.
func (m *member) consume() error {
	req := &kmsg.HeartbeatRequest{Version: 4, Group: groupName, MemberID: m.id, Generation: m.generation}
	resp, err := send[*kmsg.HeartbeatResponse](m.client, m.coordinator, requestTimeout, req)
	if err == nil {
		err = m.judge("Heartbeat", resp.ErrorCode, groupErrors...)
	}
	p := pick(m.dice, m.g.partitions)
	position, assigned := m.positions[p]
	if err != nil || !assigned || m.neglects(p) {
		return err
	}
	committed, err := m.fetchOffset(p)
	if err != nil {
		return err
	}
	if position < 0 {
		position = max(0, committed)
	}
	for range 4 { // a fetch ends with its segment, so one alone would hardly outpace the producers
		m.positions[p], _ = m.fetch(p, position, 1<<20, 200*time.Millisecond) // after an error, the position stays
		if m.positions[p] == position || m.positions[p] >= p.view().end {
			break
		}
		position = m.positions[p]
	}
	if m.dice.oneIn(25) {
		m.w.sleep(m.dice.between(0, 3*sessionTimeout)) // the member may be expelled before it commits
	}
	if m.generation > 1 && m.dice.oneIn(10) {
		_ = m.commit(p, m.generation-1) // an asynchronous commit that a rebalance has overtaken
	}
	return m.commit(p, m.generation)
}

// neglects makes the group lag once by more than the retention of the topics that wait for it.
func (m *member) neglects(p *partition) bool {
	elapsed := time.Since(m.w.began)
	return p.topic.protected() && retention/2 < elapsed && elapsed < 3*retention
}

func (m *member) fetchOffset(p *partition) (int64, error) {
	var floor *commit
	var era int
	m.g.locked(func() { floor, era = m.g.stored[p], m.g.era })
	resp, err := send[*kmsg.OffsetFetchResponse](m.client, m.coordinator, requestTimeout, &kmsg.OffsetFetchRequest{
		Version: 7, Group: groupName,
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: p.topic.name, Partitions: []int32{p.index}}},
	})
	if err == nil {
		err = m.judge("OffsetFetch", resp.ErrorCode)
	}
	if err != nil {
		return 0, err
	}
	result := resp.Topics[0].Partitions[0]
	if err := m.judge("OffsetFetch", result.ErrorCode); err != nil {
		return 0, err
	}
	var metadata string
	if result.Metadata != nil {
		metadata = *result.Metadata
	}
	var deletable int64
	p.locked(func() {
		if deletable = p.trimTo; p.topic.protected() {
			deletable = max(deletable, p.consumed)
		}
	})
	m.g.locked(func() {
		if era != m.g.era { // a rebuild has intervened
			floor = nil
		}
		m.g.checkFetched(p, floor, result.Offset, deletable, metadata)
	})
	return result.Offset, nil
}

func (m *member) commit(p *partition, generation int32) error {
	g := m.g
	c := &commit{p: p, offset: m.positions[p], era: m.era, generation: generation}
	var outdated bool
	g.locked(func() {
		c.id, g.commits = len(g.commits), append(g.commits, c)
		outdated = c.era == g.era && c.generation < g.generation
	})
	p.locked(func() { p.consumed = max(p.consumed, c.offset) })
	parts := []kmsg.OffsetCommitRequestTopicPartition{
		{Partition: p.index, Offset: c.offset, LeaderEpoch: -1, Metadata: new(fmt.Sprint(c.id))},
	}
	resp, err := send[*kmsg.OffsetCommitResponse](m.client, m.coordinator, requestTimeout, &kmsg.OffsetCommitRequest{
		Version: 8, Group: groupName, MemberID: m.id, Generation: generation,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: p.topic.name, Partitions: parts}},
	})
	if err != nil {
		return err
	}
	err = m.judge("OffsetCommit", resp.Topics[0].Partitions[0].ErrorCode, groupErrors...)
	g.locked(func() {
		c.rejected = err != nil && !kerr.IsRetriable(err)
		c.answered = err == nil || c.rejected
		switch {
		case outdated && err == nil:
			p.fail("generation %d of the group committed an offset after a later one had begun", c.generation)
		case outdated && c.rejected:
			g.w.saw("outdated commit rejected")
		case err == nil && c.era == g.era && (g.stored[p] == nil || g.stored[p].before(c)):
			if g.stored[p], c.acked = c, time.Now(); p.topic.objectFirst() && g.durable[p] == nil {
				g.durable[p] = c // the first commit waits for the bucket
			}
			g.w.saw("offset committed")
		}
	})
	return err
}
