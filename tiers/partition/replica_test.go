package partition

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/local"
)

// cluster is nodes that have one partition, over one bucket and control database. Its
// nodes are driven: nothing happens but what the test does.
type cluster struct {
	t     testing.TB
	first *world
	nodes map[tiers.NodeID]*member
	epoch tiers.LeaderEpoch
	leads tiers.NodeID

	unassigned tiers.NodeID // is not a replica, but keeps its disk
}

// member is a node, with a disk of its own.
type member struct {
	*driven
	w *world
}

// newCluster has n nodes, of which the first leads.
func newCluster(t testing.TB, n int) *cluster {
	t.Helper()
	return newClusterWith(t, n, func(*world) {})
}

func newClusterWith(t testing.TB, n int, tweak func(*world)) *cluster {
	t.Helper()
	c := newLeaderless(t, n, tweak)
	c.elect(1)
	return c
}

func newLeaderless(t testing.TB, n int, tweak func(*world)) *cluster {
	t.Helper()
	c := &cluster{t: t, first: newWorld(t), nodes: map[tiers.NodeID]*member{}}
	for i := range tiers.NodeID(n) {
		w := c.first
		if i > 0 {
			w = newWorld(t)
			w.bucket, w.rows = c.first.bucket, c.first.rows
			w.cache.Close()
			w.startOn(w.disk)
		}
		w.id.Node = i + 1
		tweak(w)
		c.nodes[i+1] = &member{w: w}
		w.rows.lives[i+1] = 1
	}
	return c
}

func (c *cluster) replicas() (all []tiers.NodeID) {
	for i := range len(c.nodes) {
		if n := tiers.NodeID(i + 1); n != c.unassigned {
			all = append(all, n)
		}
	}
	return all
}

// identity returns the identity that the control database gives to a node.
func (c *cluster) identity(n tiers.NodeID) Identity {
	id := c.first.id
	id.Node, id.Epoch, id.LogStart = n, c.epoch, c.first.rows.start
	id.Replication = Replication{Leader: c.leads, Replicas: c.replicas(), InSync: c.first.rows.inSync}
	return id
}

// elect begins a leader epoch. Nodes that are down learn of it when they start.
func (c *cluster) elect(leader tiers.NodeID) {
	c.t.Helper()
	c.epoch++
	c.leads = leader
	if c.first.rows.inSync == nil {
		c.first.rows.inSync = c.replicas()
	}
	c.first.rows.epoch = c.epoch
	for _, n := range c.replicas() {
		c.assume(n)
	}
}

// assume has a node take its role in the epoch.
func (c *cluster) assume(n tiers.NodeID) {
	c.t.Helper()
	m := c.nodes[n]
	m.w.id = c.identity(n)
	if m.driven != nil && m.s.id.Gen != m.w.id.Gen { // it was purged: a new history has a log of its own
		m.fence()
		m.end()
		m.driven = nil
	}
	if m.driven == nil {
		m.driven = m.w.drive()
		return
	}
	log := make(chan inherited, 1)
	m.Fence(tiers.E(tiers.FencedLeaderEpoch, "take over", "", "epoch %d has begun", c.epoch))
	m.s.onFence(m.fencedErr("own"))
	m.s.onHandoff(log)
	m.s.onEnd(true)
	m.publish(m.s)
	deps := m.w.deps(nil)
	s, err := inherit(c.t.Context(), m.w.id, m.w.config, deps, <-log)
	if err != nil {
		c.t.Fatal(err)
	}
	m.driven = m.w.driveState(s, deps)
}

// crash leaves what a node's disk has after f, and starts it again.
func (c *cluster) crash(n tiers.NodeID, f func(*mem.FS) *mem.FS) {
	c.t.Helper()
	m := c.nodes[n]
	m.w.cache.Close()
	m.w.fs = f(m.w.fs)
	m.w.files = m.w.fs
	m.driven = nil
	epoch := c.first.rows.epoch
	c.first.rows.lives[n]++
	m.w.start()
	c.first.rows.epoch = epoch
	c.assume(n)
}

// reply is the leader's response to a replica, in transit.
type reply struct {
	asked Position
	f     Followed
	err   error
	b     *Beyond
}

// sendFetch sends a replica's fetch to the leader that it knows.
func (c *cluster) sendFetch(n tiers.NodeID, size int) reply {
	c.t.Helper()
	at, err := c.nodes[n].Position()
	if err != nil {
		c.t.Fatal(err)
	}
	leader := c.nodes[at.Leader]
	res, err := leader.fetchedBy(n, at, size)
	r := reply{asked: at, err: err, b: res.Beyond}
	if err == nil {
		r.f = Followed{Records: res.Records, HighWatermark: res.View.HighWatermark, LogStart: res.View.LogStart}
		r.f.Diverging = res.Diverging
	}
	return r
}

// fetchedBy serves a fetch and applies the follower's progress immediately, because a driven owner
// has no loop.
func (d *driven) fetchedBy(n tiers.NodeID, at Position, size int) (ReadResult, error) {
	req := ReplicaRequest{
		Node: n, Epoch: d.life(n), From: at.Next, CurrentEpoch: at.Epoch, FetchedEpoch: at.FetchedEpoch,
		Erasure: at.Erasure, MaxBytes: size, MinOne: true,
	}
	req.LastBatch = at.LastBatch
	res, proven, err := d.serveReplica(req)
	if proven {
		d.progress.Update(replication.Progress{
			Member: req.Member, Next: req.From, End: d.id.replicated(res.View.LogEnd), At: d.s.now(), Excision: req.Erasure,
		})
	}
	d.step(func(s *state) { s.isr.collectProgress(s) })
	return res, err
}

// life is the node epoch with which a node fetches.
func (d *driven) life(n tiers.NodeID) int64 { return d.deps.Registry.(*rows).lives[n] } //nolint:forcetypeassert // it is the rig's

// take gives a reply to the replica, and returns why it was not taken.
func (c *cluster) take(n tiers.NodeID, r reply) error {
	c.t.Helper()
	m := c.nodes[n]
	if r.b != nil {
		start, err := m.startFor(c.t.Context(), r.asked, *r.b)
		if err != nil {
			return err
		}
		m.step(func(s *state) { err = s.onRestart(r.asked, *r.b, start) })
		return err
	}
	if r.err != nil {
		return r.err
	}
	hs, err := replication.Check(r.f.Records, r.asked.Next, r.f.LogStart, r.asked.Epoch, place)
	if err != nil {
		return err
	}
	m.step(func(s *state) { err = s.onFollow(r.asked, r.f, hs) })
	return err
}

// round performs a fetch and delivers its response.
func (c *cluster) round(n tiers.NodeID) {
	c.t.Helper()
	if err := c.take(n, c.sendFetch(n, 1<<20)); err != nil {
		c.t.Fatalf("node %d: %v", n, err)
	}
}

// sync has replicas come up with the leader, which learns of it, and they of that.
func (c *cluster) sync(ns ...tiers.NodeID) {
	c.t.Helper()
	for range 3 {
		for _, n := range ns {
			c.round(n)
		}
	}
}

// end closes all nodes that run.
func (c *cluster) end() {
	for _, m := range c.nodes {
		if m.driven != nil {
			m.end()
		}
	}
}

// log describes a replica's log as text, for comparison.
func (m *member) log() string {
	v := m.View()
	return fmt.Sprintf("%s [%d,%d) HW %d", v.Lineage.TruncateEnd(v.LogEnd), v.LogStart, v.LogEnd, v.HighWatermark)
}

func (c *cluster) want(n tiers.NodeID, log string) {
	c.t.Helper()
	if got := c.nodes[n].log(); got != log {
		c.t.Fatalf("node %d has %s, want %s", n, got, log)
	}
}

// TestReplicasOfAnEmptyLogStayInSync: the replicas of an idle partition stay in sync. Otherwise
// acks=all would be rejected, and no record would arrive that lets them rejoin.
func TestReplicasOfAnEmptyLogStayInSync(t *testing.T) {
	c := newCluster(t, 3)
	defer c.end()
	now := time.Now()
	for _, m := range c.nodes {
		m.s.now = func() time.Time { return now }
	}
	for range 5 {
		now = now.Add(replicaLag / 2)
		c.sync(2, 3)
		c.nodes[1].step(func(*state) {}) // its clock woke it
		c.nodes[1].runAll()
	}
	if got := fmt.Sprint(c.first.rows.inSync); got != "[1 2 3]" {
		t.Errorf("in sync: %s", got)
	}
}

// TestHighWatermarkIsWhatAllInSyncHave: a lagging replica does not block the high watermark
// indefinitely.
func TestHighWatermarkIsWhatAllInSyncHave(t *testing.T) {
	c := newCluster(t, 3)
	defer c.end()
	now := time.Now()
	for _, m := range c.nodes {
		m.s.now = func() time.Time { return now }
	}
	l := c.nodes[1]
	l.fill(4)
	c.want(1, "{1:0} [0,4) HW 0")
	c.round(2)
	c.round(3)
	c.want(1, "{1:0} [0,4) HW 0") // the followers have the records but have not reported that yet
	c.round(2)
	c.want(1, "{1:0} [0,4) HW 0")
	c.round(3)
	c.want(1, "{1:0} [0,4) HW 4")
	c.round(2)
	c.want(2, "{1:0} [0,4) HW 4")
	if got := l.append(one("x"))[0]; got.err != nil {
		t.Fatal(got.err)
	}
	c.round(2)
	c.round(2)
	c.want(1, "{1:0} [0,5) HW 4")
	now = now.Add(replicaLag + time.Second)
	l.step(func(*state) {}) // its clock woke it
	l.run("insync.change")
	c.want(1, "{1:0} [0,5) HW 5")
	if got := fmt.Sprint(c.first.rows.inSync); got != "[1 2]" {
		t.Errorf("in sync: %s", got)
	}
	c.round(3) // comes back with everything that is committed
	c.round(3)
	l.run("insync.change")
	if got := fmt.Sprint(c.first.rows.inSync); got != "[1 2 3]" {
		t.Errorf("in sync: %s", got)
	}
}

// TestAppendWaitsForReplicas: acks=all and min.insync.replicas.
func TestAppendWaitsForReplicas(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	l := c.nodes[1]
	l.s.config.MinInSync = 3
	call := &appendCall{data: one("x"), all: true, done: make(chan struct{})}
	var err error
	if call.header, err = l.rules().Check(t.Context(), l.w.disk, &call.data, false, l.w.now()); err != nil {
		t.Fatal(err)
	}
	l.step(func(s *state) {
		// The minimum is limited to the replication factor, so add a replica that is out of sync.
		replicas := s.id.Replicas
		s.id.Replicas = []tiers.NodeID{1, 2, 3}
		s.onAppend([]*appendCall{call}, l.commitOverlapped)
		s.id.Replicas = replicas
	})
	wantKind(t, call.err, tiers.NotEnoughReplicas)
	l.fill(1) // an append without acks=all is not rejected
	done := make(chan error, 1)
	go func() { done <- l.awaitReplicas(t.Context(), 1) }()
	c.round(2)
	select {
	case err := <-done:
		t.Fatalf("acknowledged before the replica has said that it has it: %v", err)
	default:
	}
	c.round(2)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	old := l.Owner
	go func() { done <- old.awaitReplicas(t.Context(), 9) }()
	c.elect(2)
	wantKind(t, <-done, tiers.NotLeader) // a producer names no epoch, and some take 74 as final
}

// TestTooFewInSyncAfterTheAppend: a record that was taken in while two were in sync,
// and is agreed on once one has left, is on one disk only: it is not acknowledged.
func TestTooFewInSyncAfterTheAppend(t *testing.T) {
	c := newClusterWith(t, 2, func(w *world) { w.config.MinInSync = 2 })
	defer c.end()
	l := c.nodes[1]
	now := time.Now()
	l.s.now = func() time.Time { return now }
	l.fill(1)
	done := make(chan error, 1)
	go func() { done <- l.awaitReplicas(t.Context(), 1) }()
	now = now.Add(replicaLag + time.Second)
	l.step(func(*state) {})
	l.run("insync.change")
	c.want(1, "{1:0} [0,1) HW 1")
	wantKind(t, <-done, tiers.ReplicasTimedOut)
}

// TestReplicaOfAnEmptyLogIsInSync: there is nothing that it could lack, and nothing by
// which it could prove that. With acks=all and two wanted there would never be.
func TestReplicaOfAnEmptyLogIsInSync(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	now := time.Now()
	late := func() {
		for _, m := range c.nodes {
			m.s.now = func() time.Time { return now }
		}
		now = now.Add(replicaLag + time.Second)
		c.nodes[1].step(func(*state) {})
	}
	late()
	c.nodes[1].run("insync.change")
	c.round(2)
	c.nodes[1].run("insync.change")
	if got := fmt.Sprint(c.first.rows.inSync); got != "[1 2]" {
		t.Errorf("in sync of a new log: %s", got)
	}
	c.nodes[1].fill(3)
	c.sync(2)
	for _, m := range c.nodes {
		m.step(func(s *state) {
			if err := s.local.RaiseLogStart(3); err != nil {
				t.Fatal(err)
			}
		})
	}
	c.elect(1) // which knows nothing of the others yet
	c.round(2)
	late()
	if got := fmt.Sprint(c.first.rows.inSync, slices.Contains(c.nodes[1].points(), "insync.change")); got != "[1 2] false" {
		t.Errorf("in sync of a log that was emptied: %s", got)
	}
}

// TestNewLeaderDoesNotKnowTheEndYet (KIP-207): the log end that a new leader would report may be
// below the one that the previous leader exposed.
func TestNewLeaderDoesNotKnowTheEndYet(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	c.nodes[1].fill(4)
	c.round(2)
	c.round(2)
	c.want(2, "{1:0} [0,4) HW 0") // the last leader has shown 4
	c.elect(2)
	for _, ts := range []int64{Latest, 1 << 40} {
		_, err := c.nodes[2].ListOffset(t.Context(), ts, ReadUncommitted, tiers.NoEpoch)
		wantKind(t, err, tiers.OffsetNotAvailable)
	}
	if at, err := c.nodes[2].ListOffset(t.Context(), Earliest, ReadUncommitted, tiers.NoEpoch); err != nil || at.Offset != 0 {
		t.Errorf("the start: %+v, %v", at, err)
	}
	c.sync(1)
	if at, err := c.nodes[2].ListOffset(t.Context(), Latest, ReadUncommitted, tiers.NoEpoch); err != nil || at.Offset != 4 {
		t.Errorf("the end: %+v, %v", at, err)
	}
}

// The incident of KAFKA-10487. C has records that were never committed. The new leader's
// response names the epoch and its end, and one truncation is enough.
func TestDivergingReplicaIsCutOnce(t *testing.T) {
	c := newCluster(t, 3)
	defer c.end()
	c.nodes[1].fill(8)
	c.sync(2, 3)
	c.elect(3) // C leads epoch 2 and writes records that are never replicated
	c.nodes[3].fill(2)
	c.want(3, "{1:0, 2:8} [0,10) HW 8")
	c.elect(2)
	c.nodes[2].fill(4)
	c.want(2, "{1:0, 3:8} [0,12) HW 8")
	r := c.sendFetch(3, 1<<20)
	if r.f.Diverging == nil || *r.f.Diverging != (EpochEnd{Epoch: 1, End: 8}) || len(r.f.Records) > 0 {
		t.Fatalf("response %+v", r)
	}
	if c.nodes[2].s.isr.Others[1].Known {
		t.Error("T9: a fetch that diverges was credited")
	}
	if err := c.take(3, r); err != nil {
		t.Fatal(err)
	}
	c.want(3, "{1:0} [0,8) HW 8")
	c.round(3)
	c.want(3, "{1:0, 3:8} [0,12) HW 8")
}

// T5: a response that arrives after the next election, or after the log has changed, is
// discarded.
func TestLateResponseIsDiscarded(t *testing.T) {
	c := newCluster(t, 3)
	defer c.end()
	c.nodes[1].fill(4)
	late := c.sendFetch(2, 1<<20)
	c.elect(3)
	wantKind(t, c.take(2, late), tiers.StaleFence)
	c.want(2, "{} [0,0) HW 0")
	c.nodes[3].fill(1)
	twice := c.sendFetch(2, 1<<20)
	if err := c.take(2, twice); err != nil {
		t.Fatal(err)
	}
	wantKind(t, c.take(2, twice), tiers.StaleFence)
	c.want(2, "{2:0} [0,1) HW 0")
	_, err := c.nodes[1].ReadReplica(ReplicaRequest{Node: 2, CurrentEpoch: 1, FetchedEpoch: tiers.NoEpoch})
	wantKind(t, err, tiers.FencedLeaderEpoch)
}

// Positions outside of the leader's log, and a follower without
// records: it gets them and has proven nothing.
func TestOutsideOfTheLog(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	l := c.nodes[1]
	l.fill(12)
	r := c.sendFetch(2, 1<<20)
	if r.err != nil || len(values(t, r.f.Records)) != 12 || l.s.isr.Others[0].Known {
		t.Errorf("an empty follower: %+v, credited %v", r.err, l.s.isr.Others[0].Known)
	}
	res, err := l.fetchedBy(2, Position{Epoch: 1, Next: 13, FetchedEpoch: tiers.NoEpoch}, 1)
	wantKind(t, err, tiers.OffsetOutOfRange)
	if res.Beyond == nil || res.Beyond.LogEnd != 12 {
		t.Errorf("the response lacks the log's position: %+v", res.Beyond)
	}
	if err := c.take(2, r); err != nil {
		t.Fatal(err)
	}
	c.sync(2)
	l.step(func(s *state) {
		if err := s.local.RaiseLogStart(12); err != nil {
			t.Fatal(err)
		}
	})
	c.crash(2, func(*mem.FS) *mem.FS { return mem.New() })
	l.fill(1)
	r = c.sendFetch(2, 1<<20)
	wantKind(t, r.err, tiers.OffsetOutOfRange)
	if err := c.take(2, r); err != nil {
		t.Fatal(err)
	}
	c.round(2)
	c.want(2, "{1:12} [12,13) HW 12")
}

// TestLogStartsInsideABatch: DeleteRecords may leave part of a batch, and a new follower starts
// there.
func TestLogStartsInsideABatch(t *testing.T) {
	c := newClusterWith(t, 2, func(w *world) { w.config.Remote = false })
	defer c.end()
	c.nodes[1].append(many("a", "b", "c"), one("d"))
	c.sync(2)
	c.nodes[1].step(func(s *state) { s.logStart.deleteRecords(s, 1, make(chan logStartResult, 1)) })
	c.nodes[1].runAll()
	c.crash(2, func(*mem.FS) *mem.FS { return mem.New() })
	c.sync(2)
	c.want(1, "{1:1} [1,4) HW 4")
	c.want(2, "{1:1} [1,4) HW 4")
}

// TestFollowerStartsBehindTheBucket (OFFSET_MOVED_TO_TIERED_STORAGE): a replica whose position was
// evicted from the leader's disk continues at the end of the remote log, with its lineage and
// producers. It fetches no uploaded record from the leader.
func TestFollowerStartsBehindTheBucket(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	l := c.nodes[1]
	l.fill(6)
	c.sync(2)
	l.roll()
	l.runAll() // copied
	c.crash(2, func(*mem.FS) *mem.FS { return mem.New() })
	f := c.nodes[2]
	f.step(func(s *state) { // like a replica that has been offline since before the first upload
		if err := s.local.Restart(local.Start{}); err != nil {
			t.Fatal(err)
		}
		s.committed = 0
	})
	l.step(func(s *state) { s.evictor.evictTo(s, 6) })
	l.runAll()
	r := c.sendFetch(2, 1<<20)
	wantKind(t, r.err, tiers.OffsetMoved)
	l.fill(2)
	was := f.View().History
	if err := c.take(2, r); err != nil {
		t.Fatal(err)
	}
	if f.View().History == was {
		t.Error("H12: the history goes on although the log was replaced")
	}
	f.runAll()
	c.sync(2)
	c.round(2)
	c.want(2, "{1:0} [0,8) HW 8")
	if v := f.View(); v.LocalLogStart != 6 || v.RemoteEnd != 6 {
		t.Errorf("%+v", v.Watermarks)
	}
	want := readAll(t, l.Owner, ReadUncommitted)
	c.elect(2)
	if got := readAll(t, c.nodes[2].Owner, ReadUncommitted); !maps.Equal(got, want) {
		t.Errorf("as a leader it serves %v, want %v", got, want)
	}
}

// TestUncleanElectionIsReported: a replica that must truncate committed records begins a new history,
// and readers of the old records get an error (T7, H12).
func TestUncleanElectionIsReported(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	c.nodes[1].fill(4)
	c.sync(2)
	c.round(2)
	c.crash(2, func(*mem.FS) *mem.FS { return mem.New() })
	c.elect(2)
	c.nodes[2].fill(1)
	was := c.nodes[1].View().History
	r := c.sendFetch(1, 1<<20)
	if r.f.Diverging == nil {
		t.Fatalf("response %+v", r)
	}
	if err := c.take(1, r); err != nil {
		t.Fatal(err)
	}
	c.round(1)
	c.want(1, "{2:0} [0,1) HW 0")
	if c.nodes[1].View().History == was {
		t.Error("the history goes on although committed offsets are reused")
	}
}
