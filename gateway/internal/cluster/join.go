package cluster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
)

// Disk describes the data directory with which a node joins.
type Disk struct {
	ID      string // random, and stored in the directory
	Dir     string // for messages
	Known   bool   // the directory has been used by this node of this cluster
	HasData bool   // it has partition directories
	// Adopt is called before the directory is first recorded as this node's, and after a rollback of the database. It
	// must store ID. outdated means that the topics may lack a reassignment.
	Adopt func(topics []control.Topic, outdated bool) error

	Stamp    int64 // with Witness, the last value given to SetStamp
	Witness  Witness
	SetStamp func(int64, Witness) error // stores them durably in the directory
	// SetAside renames a replica's directory, if there is one, so that the replica is copied again.
	SetAside func(tiers.PartitionID) error
	// LastPurge is local.LastPurge of a replica's directory, and may be nil.
	LastPurge func(tiers.PartitionID) (Purge, bool, error)
	// CreatedAt is local.CreatedAt of a replica's directory, and may be nil.
	CreatedAt func(tiers.PartitionID, tiers.HistoryGen) (time.Time, error)
	// MarkAdded is partition.MarkAdded of a replica's directory. It is set if CreatedAt is.
	MarkAdded func(tiers.PartitionID, tiers.HistoryGen) error
	// SetNewerAside renames the directories that the node would delete although their leader epochs are later than the
	// database's, less the skipped ones. It precedes the Witness that covers those gaps, and may be nil.
	SetNewerAside func(ctx context.Context, skipped tiers.LeaderEpoch) error

	Claim    *compare.Claim             // under which the directory last ran, or nil
	SetClaim func(*compare.Claim) error // stores it durably, and may be nil
}

// Join registers the process as a node that is still offline, and starts its background tasks. It
// returns once View is available. The caller must call Leave.
func Join(ctx context.Context, o Options, disk Disk) (*Member, error) {
	m := &Member{o: o, process: newProcessID(), updates: make(chan struct{}, 1), failed: make(chan error, 1), isr: make(chan *isrChange)}
	m.policyLock = make(chan struct{}, 1)
	m.stamp.wake = make(chan struct{}, 1)
	m.life, m.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	m.state.Store(&State{})
	m.applied.Store(&Progress{})
	m.lease.grant.Store(&grant{})
	m.lease.status.Store(Offline)
	if err := m.join(ctx, disk); err != nil {
		_ = m.Leave(context.WithoutCancel(ctx)) // the lease expires by itself
		return nil, err
	}
	return m, nil
}

func (m *Member) join(ctx context.Context, disk Disk) error {
	s, err := m.insist(ctx, func(*State) error { return nil })
	if err == nil && s.Claim.Generation > 0 && !m.o.Unchecked {
		err = checkClaim(ctx, m.o.Bucket, s.Claim) // before the bucket serves as evidence
	}
	if err != nil {
		return err
	}
	m.loop("renew lease", m.o.Store.Changed, m.renew)
	if store, ok := m.o.Store.(restartable); ok {
		store.Trust(s.record.Incarnation) // unused until it is verified
		m.loop("verify control database", m.Changed, (&verifier{Member: m, store: store}).step)
	}
	if err := m.await(ctx, func(s *State) bool { return s.Verified == s.record.Incarnation }); err != nil {
		return err
	}
	topics := &mirror{Member: m}
	if !m.o.Unchecked {
		err = m.registerWithBucket(ctx, disk)
	} else if err = m.register(ctx, disk, nil); err == nil {
		topics.published, err = m.borrowPublished(ctx)
	}
	if err != nil {
		return err
	}
	if err := m.openFormatGate(ctx); err != nil {
		return err
	}
	m.loop("publish journal", m.Changed, (&publisher{Member: m}).step)
	if m.o.TakeOver { // with a current snapshot, the bucket no longer looks outdated to later starts
		if err := m.Snapshot(ctx); err != nil {
			return err
		}
	}
	if err := m.openSession(ctx, disk); err != nil {
		return err
	}
	m.rememberMarks(disk)
	if err := m.awaitSilentNodes(ctx); err != nil {
		return err
	}
	m.loop("read topics", m.Changed, topics.step)
	m.loop("report progress", m.Changed, m.reportProgress)
	m.loop("elect leaders", m.Changed, (&controller{Member: m}).step)
	m.loop("place replicas", m.Changed, m.tendPlacement)
	m.tasks.Go(m.isrLoop)
	return m.await(ctx, func(*State) bool { return m.View() != nil })
}

func (m *Member) registerWithBucket(ctx context.Context, disk Disk) error {
	if err := takeClaim(ctx, m.o.Store, m.o.Bucket, m.o.Node); err != nil {
		return err
	}
	claim, err := m.State().nextClaim(ctx, m.o.Bucket, disk)
	if err != nil {
		return err
	}
	first := !m.State().anyRunning()
	if err := m.register(ctx, disk, claim); err != nil {
		return err
	}
	if err := m.checkBucket(ctx, m.o.Bucket); err != nil {
		return err
	}
	if first || m.State().Claim.marks().IsEmpty() { // release 0.6.0 may have run, and recovered, without them
		if err := m.recordStart(ctx); err != nil {
			return err
		}
	}
	return m.recordClaim(disk, claim)
}

// awaitHeartbeats waits until each selected node has renewed or lost its lease, so that a node
// that has just died is not taken for a live one.
func (m *Member) awaitHeartbeats(ctx context.Context, selected func(Node) bool) error {
	began, err := m.insist(ctx, func(s *State) error { s.RollCall = s.record.Now; return nil })
	if err != nil {
		return err
	}
	return m.await(ctx, func(s *State) bool {
		return !slices.ContainsFunc(s.Nodes, func(n Node) bool { return selected(n) && s.leased(&n) && !n.Renewed.After(began.record.Now) })
	})
}

// awaitSilentNodes waits until every node has a lease or is marked as offline, so that this node is
// not ready while a dead one still holds partitions and coordinator slots. The elections do not depend
// on it (N11), so it gives up if stalls of the database or a peer's longer lease draw that out.
func (m *Member) awaitSilentNodes(ctx context.Context) error {
	silent := func(s *State) nodeIDs { return only(s.rotation(0), s.silent) }
	if ids := silent(m.State()); len(ids) > 0 {
		m.o.Log.Info("waiting one lease for other nodes to reconnect", "nodes", ids)
	}
	waiting, cancel := context.WithTimeout(ctx, 2*m.o.Lease)
	defer cancel()
	err := m.await(waiting, func(s *State) bool { return len(silent(s)) == 0 })
	if ctx.Err() == nil && waiting.Err() != nil {
		return nil
	}
	return err
}

// admit checks that a process with disk may take over the entry n.
func (s *State) admit(n *Node, disk Disk, process string) error {
	const op = "join cluster"
	switch {
	case s.leased(n) && !disk.isCurrent(n) && n.Process != process:
		return tiers.E(tiers.InvalidConfig, op, "", "node %d is already running (%s): give each node its own node.id", n.ID, cmp.Or(n.Kafka, "starting"))
	case s.EmptyDisks && n.Disk == "" && disk.HasData:
		return tiers.E(tiers.InvalidConfig, op, "", "the control database was rebuilt without --in-place, and this data directory has records from before the rebuild: start with an empty data directory")
	}
	return nil
}

// register takes over the node's entry. The lock on the data directory proves that a previous
// process on the same disk has ended. A process on another disk must first lose its lease. claim is the
// result of nextClaim.
func (m *Member) register(ctx context.Context, disk Disk, claim *compare.Claim) error {
	if err := m.checkLostPurges(ctx, disk); err != nil {
		return err
	}
	elsewhere := func(n Node) bool { return n.ID == m.o.Node && !disk.isCurrent(&n) }
	if err := m.awaitHeartbeats(ctx, elsewhere); err != nil {
		return err
	}
	_, err := m.insist(ctx, func(s *State) error {
		if s.Node(m.o.Node) == nil {
			s.Nodes = append(s.Nodes, Node{ID: m.o.Node, Newcomer: s.record.Rev > 0})
			slices.SortFunc(s.Nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
		}
		n := s.Node(m.o.Node)
		if err := s.admit(n, disk, m.process); err != nil {
			return err
		}
		s.noteMissed(*n, disk, claim)
		n.Process, n.Rack, n.Version, n.Applied = m.process, m.o.Rack, m.o.Version, Progress{}
		n.IdleSince = cmp.Or(n.IdleSince, n.Renewed)
		n.Renewed, n.Lease, n.Confirmed = s.record.Now, m.o.Lease, s.Verified
		n.Bucket, n.Unchecked = stale.Location(m.o.Bucket), m.o.Unchecked
		s.setStatus(n, Offline)
		if len(m.o.Awaited) > 0 { // see awaitReplicas
			s.Claim.Follows, s.AwaitedSince = nil, time.Time{}
		}
		return nil
	})
	return err
}

// openSession fences the node's previous process, and withdraws the node from the in-sync replicas.
func (m *Member) openSession(ctx context.Context, disk Disk) (err error) {
	// Producer IDs follow the clock, so that a rebuilt database does not repeat any.
	if err := m.o.Store.Surpass(ctx, 0, time.Now().UnixNano()); err != nil {
		return err
	}
	if m.session, err = m.o.Store.OpenSession(ctx, m.o.Node); err != nil {
		return err
	}
	var previous Node
	if err := m.updateSelf(ctx, func(_ *State, n *Node) { n.Epoch, previous = m.session.Epoch, *n }); err != nil {
		return err
	}
	if err := m.awaitHeartbeats(ctx, func(n Node) bool { return n.Status == Online }); err != nil {
		return err
	}
	if err := m.repeatPurges(ctx, disk, previous); err != nil {
		return err
	}
	diskLost := !disk.isCurrent(&previous) && (previous.Disk != "" || !disk.Known && !m.State().EmptyDisks)
	if diskLost { // first, because it describes every partition that then waits with Placement.DiskLost
		if err := m.updateSelf(ctx, func(_ *State, n *Node) { n.DiskLostSince = n.IdleSince }); err != nil {
			return err
		}
	}
	var topics []control.Topic
	_, err = m.edit(ctx, nil, func(s *State, all []control.Topic) error {
		flushed := cmp.Or(m.self(s), &Node{}).Flushed
		for _, t := range all {
			rules := m.policyOf(s, t)
			for i, p := range t.Partitions {
				p = s.rejoin(p, m.o.Node, diskLost, flushed, rules)
				if Recoverable(t, p) && slices.Contains(m.o.Awaited, p.Leader) {
					p = awaitReplicas(p)
				}
				t.Partitions[i] = p
			}
		}
		topics = all
		return nil
	})
	if err != nil {
		return err
	}
	var rolledBack bool
	m.found, rolledBack = m.State().examine(disk, previous)
	if rolledBack {
		m.o.Log.Error("the control database is older than this node's data directory; logs that do not fit it are " +
			"set aside, and `strandline status` shows them")
	}
	if until, outdated := m.State().assignedUntil(disk, previous, rolledBack); outdated {
		if err := m.awaitNewerLogs(ctx, disk, previous, topics, rolledBack); err != nil {
			return err
		}
		if topics, err = m.addMovedLogs(ctx, disk, topics, until, disk.returnsTo(previous)); err != nil {
			return err
		}
	}
	if previous.Disk != disk.ID || rolledBack {
		outdated := rolledBack || disk.returnsTo(previous) || previous.Disk == "" && m.State().rebuilt()
		if err := disk.Adopt(topics, outdated); err != nil {
			return err
		}
	}
	if disk.SetNewerAside != nil {
		if err := disk.SetNewerAside(ctx, m.State().skippedSince(disk.Witness.Skipped)); err != nil {
			return err
		}
	}
	switch {
	case previous.Disk == "":
	case disk.returnsTo(previous):
		m.o.Log.Warn("node has returned to an earlier data directory; its replicas are out of sync until they catch " +
			"up, and keep a copy of what they truncate")
	case previous.Disk != disk.ID:
		m.o.Log.Warn("node has a new data directory; its replicas are out of sync until they catch up")
	case diskLost:
		m.o.Log.Warn("node has an outdated copy of its data directory; its replicas are out of sync until they catch up")
		if err := m.recopyCompacted(disk, topics); err != nil {
			return err
		}
	}
	return m.recordDisk(ctx, disk, previous)
}

// Serve announces the node's addresses and brings it online, once its lease allows it to serve.
func (m *Member) Serve(ctx context.Context, at control.NodeInfo) error {
	if err := m.await(ctx, func(*State) bool { return m.Err() == nil }); err != nil {
		return err
	}
	return m.updateSelf(ctx, func(s *State, n *Node) {
		n.Kafka, n.Peer, n.Listeners, n.Flushed = at.Kafka, at.Peer, at.Listeners, false
		n.IdleSince = time.Time{}
		m.lease.status.Store(Online)
		s.setStatus(n, Online)
	})
}

// HandOver moves the node's leaderships to other nodes before it stops.
func (m *Member) HandOver(ctx context.Context) error {
	m.lease.status.Store(Stopping)
	if err := m.Err(); err != nil {
		return err // the other nodes take over when the lease expires
	}
	if err := m.updateSelf(ctx, func(s *State, n *Node) { s.setStatus(n, Stopping) }); err != nil {
		return err
	}
	return m.reconcileNow(ctx)
}

// LogsClosed records that the node has flushed and closed all of its logs. Call it before Leave.
func (m *Member) LogsClosed() { m.flushed.Store(true) }

// Leave stops the background tasks and releases the lease.
func (m *Member) Leave(ctx context.Context) error {
	m.stop(tiers.E(tiers.Closed, "", "", "the node is stopping"))
	m.tasks.Wait()
	stamping, stop := context.WithTimeout(ctx, m.o.Lease/stampsPerLease)
	defer stop()
	m.stamp.advance(stamping, 0, m.State(), false)
	ctx, cancel := context.WithTimeout(ctx, m.o.Lease/2)
	defer cancel()
	s, err := update(ctx, m.o.Store, func(s *State) error {
		if n := m.self(s); n != nil {
			s.setStatus(n, Offline)
			n.Lease, n.Flushed = 0, n.Flushed || m.flushed.Load()
			if s.confirmedBy(n) {
				n.Stamp = max(n.Stamp, m.stamp.stored.Load())
			}
		}
		return nil
	})
	if err == nil && s.confirmedBy(m.self(s)) {
		m.stamp.advance(stamping, 0, s, true)
	}
	return err
}
