package replica

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// rechecksPerLag is how often within cluster.replica_lag the fetches of unchanged partitions are
// evaluated. That records their follower as caught up, or the next record would find it lagging.
const rechecksPerLag = 10

// maxRecheckInterval bounds the delay of an answer that changes without a new View, as when it becomes a
// follower's turn to discard its log.
const maxRecheckInterval = 3 * time.Second

// Session is a leader's state for one connection of a follower. Only Amend is safe for concurrent use.
//
// A fetch stays pending, across requests, until a response reports its partition or the follower replaces
// it. A request therefore names only the partitions that were reported or have moved, and the leader reads
// only those and the ones that have changed. A follower that backs off simply does not repeat its fetch.
//
// A pending fetch is just a fetch that waits for longer. Each evaluation checks the lease and the leader
// epoch, and takes place during a request, so that a silent follower is never recorded as caught up.
type Session struct {
	broker    *broker.Broker
	followed  map[tiers.PartitionID]*followed
	changed   queue[*followed]
	amended   queue[Fetch]
	deferred  []*followed // the last response had no room for these, so they come first in the next
	recheckAt time.Time
	catchUp   catchUp
}

// followed is one partition of a Session.
type followed struct {
	Fetch
	pending bool             // the fetch has not been answered
	owner   *partition.Owner // nil if the node has none
	unwatch func()

	evaluation // in the current request
}

type evaluation struct {
	evaluated bool
	answer    Answer
	noRoom    bool // the answer may be empty only because of the size limits
}

// NewSession returns an empty session on the leader b. The caller closes it.
func NewSession(b *broker.Broker) *Session {
	s := &Session{broker: b, followed: map[tiers.PartitionID]*followed{}}
	s.changed.wake = make(chan struct{}, 1)
	s.amended.wake = s.changed.wake
	return s
}

// Close stops watching the session's partitions.
func (s *Session) Close() {
	for _, p := range s.followed {
		p.unwatch()
	}
}

// Serve adds the fetches of r to the pending ones, and returns the answers that have news. It waits as
// Leader.Fetch does.
func (s *Session) Serve(ctx context.Context, r Request) []Report {
	s.addAmended() // first, because r may replace them
	for _, f := range r.Fetches {
		s.add(f)
	}
	s.recheck(time.Now())
	var reports []Report
	evaluated, used := s.await(ctx, r, s.catchUp.allowance(time.Now()))
	s.catchUp.responded(time.Now(), used)
	for _, p := range evaluated {
		// A throttled replica probes during a pause. Deferring it would give it a batch with the next response.
		answersProbe := p.MaxBytes == probeBytes && p.answer.News(p.Fetch)
		switch {
		case p.noRoom && !answersProbe:
			s.deferred = append(s.deferred, p)
		case p.answer.News(p.Fetch):
			reports = append(reports, Report{p.Partition, p.answer})
			p.pending = false
		}
		if p.answer.Err != nil { // the next fetch may be for another owner
			p.unwatch()
			delete(s.followed, p.Partition)
		}
		p.evaluation = evaluation{}
	}
	return reports
}

// Amend adds fetches to the request that is being served, or else to the next one. It does not block.
func (s *Session) Amend(fs []Fetch) {
	for _, f := range fs {
		s.amended.add(f)
	}
}

func (s *Session) addAmended() {
	for _, f := range s.amended.take() {
		s.add(f)
	}
}

// add makes f the pending fetch of its partition.
func (s *Session) add(f Fetch) {
	p := s.followed[f.Partition]
	if p == nil {
		p = &followed{unwatch: func() {}}
		s.followed[f.Partition] = p
	}
	p.Fetch, p.pending = f, true
	// A fetch is bound to the owner that it finds now. It must not count as progress for a later one.
	owner, err := s.broker.ReplicaByID(f.Partition.Topic, f.Partition.Index)
	p.answer.Err = err
	if err == nil && owner != p.owner {
		p.unwatch()
		p.owner, p.unwatch = owner, owner.Watch(func() { s.changed.add(p) })
	}
	s.changed.add(p)
}

// recheck queues all partitions if that is due, or if the lease has expired, which publishes no View.
func (s *Session) recheck(now time.Time) {
	if now.Before(s.recheckAt) && s.broker.FencedForReads() == nil {
		return
	}
	for _, p := range s.followed {
		s.changed.add(p)
		if p.owner != nil {
			s.recheckAt = now.Add(min(p.owner.ReplicaLag()/rechecksPerLag, maxRecheckInterval))
		}
	}
}

// await evaluates the fetches of the partitions that change (T10), until an answer must be sent or the wait
// is over. It returns the partitions that it has evaluated, and how much of the allowance it has used for the
// replicas that are not in sync.
func (s *Session) await(ctx context.Context, r Request, allowance int) (evaluated []*followed, used int) {
	over := time.NewTimer(r.Wait)
	defer over.Stop()
	due := s.deferred
	s.deferred = nil
	left, something := r.MaxBytes, false
	for {
		s.addAmended()
		for _, p := range append(due, s.changed.take()...) {
			if !p.pending || p.evaluated && !p.answer.empty() { // a deferred partition may also have changed
				continue
			}
			if !p.evaluated {
				p.evaluated = true
				evaluated = append(evaluated, p)
			}
			room := left
			behind := !s.inSync(p.Partition, r.From.Node)
			if behind {
				room = min(left, max(allowance-used, 0))
			}
			if p.answer.Err == nil { // otherwise add has found no owner
				p.answer, p.noRoom = r.respond(p.owner, p.Fetch, room, !something)
			}
			if p.answer.empty() && !p.noRoom { // the rechecks of an idle partition need not read the disk again
				p.At.LastBatch = ""
			}
			if behind {
				used += p.answer.size()
			}
			left = max(left-p.answer.size(), 0)
			something = something || !p.answer.empty()
		}
		if something {
			return evaluated, used
		}
		due = nil
		select {
		case <-s.changed.wake:
		case <-over.C:
			return evaluated, used
		case <-ctx.Done():
			return evaluated, used
		}
	}
}

// inSync reports whether the producers of a partition wait for a node's replica.
func (s *Session) inSync(id tiers.PartitionID, node tiers.NodeID) bool {
	t, _ := s.broker.Catalog().WithDeleted().TopicByID(id.Topic)
	return id.Index >= 0 && int(id.Index) < len(t.Partitions) && slices.Contains(t.Partitions[id.Index].InSync, node)
}
