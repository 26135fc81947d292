package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/diskgate"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

// Options configure the replica fetchers.
type Options struct {
	Broker *broker.Broker
	// Dial connects to a leader. Its context is canceled when the connection is no longer needed.
	Dial func(ctx context.Context, n control.NodeInfo) (Leader, error)
	Log  hclog.Logger
	// MaxBytes is the limit per partition and response, like replica.fetch.max.bytes. Zero means
	// 4 MiB, because a follower syncs once for each response.
	MaxBytes int
	// Wait is how long a leader may wait for new data, like replica.fetch.wait.max.ms. Zero means
	// 500 ms.
	Wait time.Duration
	// Space delays fetched records while disk space is low. It may be nil.
	Space *diskgate.Gate
}

const (
	scanEvery        = 20 * time.Millisecond // minimum interval between scans of the partitions
	minBackoff       = 50 * time.Millisecond // after a partition or a leader fails
	maxBackoff       = time.Second
	applyConcurrency = 64 // partitions that apply responses concurrently, so that their syncs overlap

	// maxSilence is how long a leader may send nothing, beyond its wait for new data. A response that keeps
	// arriving can take any time.
	maxSilence = 10 * time.Second

	// spaceWait is how long the records of a response wait for disk space before they are discarded.
	spaceWait = 250 * time.Millisecond

	// A new leader needs a moment to open its partitions, so a follower retries often at first.
	electionRetries = 20
	electionBackoff = 100 * time.Millisecond
)

// Replicas runs a node's replica fetchers until Close.
type Replicas struct {
	o       Options
	life    context.Context //nolint:containedctx // of all fetchers: ends with Close
	end     context.CancelFunc
	tasks   sync.WaitGroup
	mu      sync.Mutex
	running map[tiers.NodeID]*assignment

	moves    reassignments
	throttle throttle
}

// New starts the replica fetchers.
func New(o Options) *Replicas {
	if o.MaxBytes <= 0 {
		o.MaxBytes = 4 << 20
	}
	if o.Wait <= 0 {
		o.Wait = 500 * time.Millisecond
	}
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	r := &Replicas{o: o, moves: o.Broker, running: map[tiers.NodeID]*assignment{}}
	r.life, r.end = context.WithCancel(context.Background())
	r.tasks.Go(r.refresh)
	return r
}

// Close ends all fetches.
func (r *Replicas) Close() {
	r.end()
	r.tasks.Wait()
}

// assignment is the partitions that are fetched from one leader.
type assignment struct {
	owners []*partition.Owner
	life   context.Context //nolint:containedctx // ends when the assignment changes
	end    context.CancelFunc
}

// refresh keeps one fetcher for every node that leads a partition of this node.
func (r *Replicas) refresh() {
	for r.life.Err() == nil {
		changed := r.o.Broker.OwnersChanged()
		r.assign(r.o.Broker.Following())
		pause.For(r.life, scanEvery)
		select {
		case <-changed:
		case <-r.life.Done():
		}
	}
}

// assign updates the partitions of each fetcher. It interrupts a waiting fetch that lacks a new
// partition, because the producers of that partition would wait too.
func (r *Replicas) assign(following map[tiers.NodeID][]*partition.Owner) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for leader := range following {
		if r.running[leader] == nil {
			r.running[leader] = &assignment{end: func() {}}
			r.tasks.Go(func() { r.fetchFrom(leader) })
		}
	}
	for leader, old := range r.running {
		if next := (&assignment{owners: following[leader]}); !slices.Equal(old.owners, next.owners) {
			next.life, next.end = context.WithCancel(r.life) //nolint:fatcontext // each derives from r.life, so they do not nest
			r.running[leader] = next
			old.end()
		}
	}
}

// assigned returns what to fetch from a leader, or nil if its fetcher must end.
func (r *Replicas) assigned(leader tiers.NodeID) *assignment {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.running[leader]
	if len(a.owners) == 0 || r.life.Err() != nil {
		a.end()
		delete(r.running, leader)
		return nil
	}
	return a
}

// fetcher fetches from one leader.
type fetcher struct {
	*Replicas
	assignment *assignment
	leader     tiers.NodeID
	wire       Leader
	backoffs   map[tiers.PartitionID]backoff
	delayed    map[tiers.PartitionID]time.Time // since when records have waited for disk space
	turn       int                             // selects the first partition of a request

	// pending holds the fetches that the leader's session has not answered. It is nil without a session.
	pending map[tiers.PartitionID]request
	// due holds the replicas that have changed, and those that should have a pending fetch but do not.
	due     queue[*partition.Owner]
	unwatch []func()

	overlap overlap
}

// backoff is a partition's backoff after consecutive failures.
type backoff struct {
	failures int
	until    time.Time
}

func (r backoff) next(now time.Time) backoff {
	d := maxBackoff
	if r.failures < 8 {
		d = min(minBackoff<<r.failures, maxBackoff)
	}
	return backoff{r.failures + 1, now.Add(d)}
}

// fetchFrom fetches from a leader until this node follows none of its partitions.
func (r *Replicas) fetchFrom(leader tiers.NodeID) {
	f := &fetcher{Replicas: r, leader: leader, backoffs: map[tiers.PartitionID]backoff{}}
	defer f.disconnect()
	defer f.watch(nil)
	var retry backoff
	for a := r.assigned(leader); a != nil; a = r.assigned(leader) {
		if a != f.assignment {
			f.disconnect()
			f.assignment = a
			f.watch(a.owners)
			clear(f.backoffs)
			f.delayed = map[tiers.PartitionID]time.Time{}
		}
		err := f.round(a.owners)
		if err == nil || a.life.Err() != nil {
			retry = backoff{}
			continue
		}
		f.disconnect()
		if retry.failures == 0 {
			r.o.Log.Warn("replica fetch failed and will be retried", "leader", leader, "partitions", len(a.owners), "err", err)
		}
		retry = retry.next(time.Now())
		pause.For(a.life, time.Until(retry.until))
	}
}

// watch replaces the replicas whose changes make them due.
func (f *fetcher) watch(owners []*partition.Owner) {
	for _, stop := range f.unwatch {
		stop()
	}
	f.unwatch = nil
	for _, o := range owners {
		f.unwatch = append(f.unwatch, o.Watch(func() { f.due.add(o) }))
	}
}

func (f *fetcher) disconnect() {
	f.pending = nil
	if f.wire != nil {
		_ = f.wire.Close() // the connection is discarded either way
		f.wire = nil
	}
	f.finishAll()
}

func (f *fetcher) connect() error {
	if f.wire != nil {
		return nil
	}
	for _, n := range f.o.Broker.Nodes() {
		if n.ID == f.leader {
			var err error
			f.wire, err = f.o.Dial(f.assignment.life, n)
			if leader, ok := f.wire.(OverlappingLeader); ok && err == nil {
				leader.RequestOverlap()
			}
			return err
		}
	}
	return tiers.Unlabeled(tiers.NotLeader, tiers.E(tiers.Other, "follow", "", "the leader, node %d, is not a known node of the cluster", f.leader))
}

// delivery is a response on its way to the replicas. Its slices are indexed alike.
type delivery struct {
	owners  []*partition.Owner
	fetches []Fetch
	answers []Answer
	since   []time.Time // since when the partition has waited for disk space, or else when the response arrived

	// The results of deliver.
	errs       []error
	waitsSince []time.Time // since, if the records were discarded for lack of space
}

func (f *fetcher) newDelivery(owners []*partition.Owner, fs []Fetch, answers []Answer) *delivery {
	d, now := &delivery{owners: owners, fetches: fs, answers: answers, since: make([]time.Time, len(fs))}, time.Now()
	for i := range fs {
		d.since[i] = cmp.Or(f.delayed[fs[i].Partition], now)
	}
	return d
}

// apply delivers a response and waits for the replicas.
func (f *fetcher) apply(d *delivery) {
	f.deliver(d)
	f.noteResults(d)
}

// deliver passes the answers to the owners, several at a time. It uses no state of a fetcher.
func (r *Replicas) deliver(d *delivery) {
	d.errs, d.waitsSince = make([]error, len(d.owners)), make([]time.Time, len(d.owners))
	var g errgroup.Group
	g.SetLimit(applyConcurrency)
	patience, cancel := context.WithTimeout(r.life, spaceWait)
	defer cancel()
	for i, o := range d.owners {
		if !d.answers[i].News(d.fetches[i]) {
			continue
		}
		g.Go(func() error {
			a := d.answers[i]
			if r.o.Space.AdmitReplica(patience, len(a.Records), d.since[i]) != nil {
				a.Records, d.waitsSince[i] = nil, d.since[i] // eviction still needs the high watermark
			}
			defer r.o.Space.Done(len(a.Records))
			d.errs[i] = applyResponse(r.life, o, d.fetches[i], a)
			return nil
		})
	}
	_ = g.Wait() // the errors are in d.errs
}

// noteResults updates the partitions' delays and backoffs after a delivery.
func (f *fetcher) noteResults(d *delivery) {
	owners, fs, responses := d.owners, d.fetches, d.answers
	f.noteDelays(fs, responses, d.waitsSince)
	stale := false
	for i, err := range d.errs {
		if len(responses[i].Records) > 0 {
			f.turn++
		}
		id := fs[i].Partition
		switch kind := tiers.KindOf(err); {
		case err == nil:
			delete(f.backoffs, id)
			continue
		case kind == tiers.StaleFence || kind == tiers.HistoryChanged: // the replica's position changed meanwhile
			continue
		case catalogsDiffer(kind):
			if stale = true; f.backoffs[id].failures < electionRetries {
				f.backoffs[id] = backoff{f.backoffs[id].failures + 1, time.Now().Add(electionBackoff)}
				continue
			}
		case f.backoffs[id].failures == 0:
			f.o.Log.Warn("failed to replicate partition; retrying", "partition", owners[i].Identity().Name.String(), "leader", f.leader, "err", err)
		}
		f.backoffs[id] = f.backoffs[id].next(time.Now())
	}
	if stale && f.o.Broker.Cluster() == nil { // a cluster member is notified of new leaders
		if err := f.o.Broker.Refresh(f.life); err != nil && !errors.Is(err, context.Canceled) {
			f.o.Log.Debug("failed to refresh partition leaders", "err", err)
		}
	}
}

// catalogsDiffer reports whether a fetch may have failed only because one of the two nodes has not seen an
// election, or the creation or deletion of a topic.
func catalogsDiffer(kind tiers.Kind) bool {
	return slices.Contains([]tiers.Kind{
		tiers.FencedLeaderEpoch, tiers.NotLeader, tiers.UnknownLeaderEpoch, tiers.Closed,
		tiers.UnknownTopicOrPartition, tiers.UnknownTopicID,
	}, kind)
}

// noteDelays remembers the partitions whose records were discarded. A response may have no room for a
// partition that still has records to fetch.
func (f *fetcher) noteDelays(fs []Fetch, responses []Answer, since []time.Time) {
	for i, a := range responses {
		switch {
		case !since[i].IsZero():
			f.delayed[fs[i].Partition] = since[i]
		case !a.empty():
			delete(f.delayed, fs[i].Partition)
		}
	}
}

// applyResponse passes one response to its owner.
func applyResponse(ctx context.Context, o *partition.Owner, f Fetch, a Answer) error {
	switch {
	case a.Beyond != nil:
		_, err := o.Restart(ctx, f.At, *a.Beyond)
		return err
	case a.Err != nil:
		return a.Err
	}
	_, err := o.Follow(ctx, f.At, a.Followed)
	return err
}
