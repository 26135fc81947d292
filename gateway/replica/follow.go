package replica

import (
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
	"github.com/strandline-io/strandline/tiers/partition"
)

// Options configure the replica fetchers.
type Options struct {
	Broker *broker.Broker
	// Dial connects to a leader. Its context is canceled when the connection is no longer needed.
	Dial func(ctx context.Context, n control.NodeInfo) (Leader, error)
	Log  hclog.Logger
	// MaxBytes is the limit per partition and response, like replica.fetch.max.bytes. Zero means
	// 1 MiB.
	MaxBytes int
	// Wait is how long a leader may wait for something new; 0: 500 ms, as
	// replica.fetch.wait.max.ms.
	Wait time.Duration
}

const (
	scanEvery  = 20 * time.Millisecond // minimum interval between scans of the partitions
	firstRest  = 50 * time.Millisecond // of a partition or a leader that failed
	lastRest   = time.Second
	applyAtOne = 16 // partitions that apply responses concurrently
)

// Replicas runs a node's replica fetchers until Close.
type Replicas struct {
	o       Options
	life    context.Context //nolint:containedctx // of all fetchers: ends with Close
	end     context.CancelFunc
	tasks   sync.WaitGroup
	mu      sync.Mutex
	running map[tiers.NodeID]*assignment
}

// New starts the replica fetchers.
func New(o Options) *Replicas {
	if o.MaxBytes <= 0 {
		o.MaxBytes = 1 << 20
	}
	if o.Wait <= 0 {
		o.Wait = 500 * time.Millisecond
	}
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	r := &Replicas{o: o, running: map[tiers.NodeID]*assignment{}}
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
		sleep(r.life, scanEvery)
		select {
		case <-changed:
		case <-r.life.Done():
		}
	}
}

// assign interrupts the fetches that wait without a new partition, whose producers would wait too.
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

// fetcher asks one leader.
type fetcher struct {
	*Replicas
	assignment *assignment
	leader     tiers.NodeID
	wire       Leader
	rests      map[tiers.PartitionID]rest
	turn       int // of the partition that is asked for first
}

// rest is a partition's backoff after consecutive failures.
type rest struct {
	failures int
	until    time.Time
}

func (r rest) next(now time.Time) rest {
	d := lastRest
	if r.failures < 8 {
		d = min(firstRest<<r.failures, lastRest)
	}
	return rest{r.failures + 1, now.Add(d)}
}

// fetchFrom asks a leader until nothing of it is followed any more.
func (r *Replicas) fetchFrom(leader tiers.NodeID) {
	f := &fetcher{Replicas: r, leader: leader, rests: map[tiers.PartitionID]rest{}}
	defer f.hangUp()
	var pause rest
	for a := r.assigned(leader); a != nil; a = r.assigned(leader) {
		if a != f.assignment {
			f.hangUp()
			f.assignment = a
			clear(f.rests)
		}
		err := f.round(a.owners)
		if err == nil || a.life.Err() != nil {
			pause = rest{}
			continue
		}
		f.hangUp()
		if pause.failures == 0 {
			r.o.Log.Warn("replica fetch failed and will be retried", "leader", leader, "partitions", len(a.owners), "err", err)
		}
		pause = pause.next(time.Now())
		sleep(a.life, time.Until(pause.until))
	}
}

func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

func (f *fetcher) hangUp() {
	if f.wire != nil {
		_ = f.wire.Close() // it is of no use any more
		f.wire = nil
	}
}

// round fetches once for all partitions that are not backing off.
func (f *fetcher) round(owners []*partition.Owner) error {
	now, wait := time.Now(), f.o.Wait
	asked, fs := make([]*partition.Owner, 0, len(owners)), make([]Fetch, 0, len(owners))
	first := f.turn % len(owners) // an answer has room for some of them only
	for _, o := range slices.Concat(owners[first:], owners[:first]) {
		id := o.Identity().ID
		if f.rests[id].until.After(now) {
			wait = min(wait, f.rests[id].until.Sub(now)+time.Millisecond)
			continue
		}
		if at, err := o.Position(); err == nil {
			asked, fs = append(asked, o), append(fs, Fetch{id, at, f.o.MaxBytes})
		}
	}
	if len(fs) == 0 {
		sleep(f.life, firstRest)
		return nil
	}
	if err := f.connect(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(f.assignment.life, f.o.Wait+10*time.Second)
	defer cancel()
	answers, err := f.wire.Fetch(ctx, fs, wait)
	if err != nil {
		return err
	}
	f.apply(asked, fs, answers)
	return nil
}

func (f *fetcher) connect() error {
	if f.wire != nil {
		return nil
	}
	for _, n := range f.o.Broker.Nodes() {
		if n.ID == f.leader {
			var err error
			f.wire, err = f.o.Dial(f.assignment.life, n)
			return err
		}
	}
	return tiers.E(tiers.NotLeader, "follow", "", "unknown node %d", f.leader)
}

// apply gives the answers to the owners, several at a time.
func (f *fetcher) apply(owners []*partition.Owner, fs []Fetch, answers []Answer) {
	errs := make([]error, len(owners))
	var g errgroup.Group
	g.SetLimit(applyAtOne)
	for i, o := range owners {
		if !answers[i].News(fs[i]) {
			continue
		}
		g.Go(func() error {
			errs[i] = take(f.life, o, fs[i], answers[i])
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	stale := false
	for i, err := range errs {
		if len(answers[i].Records) > 0 {
			f.turn++
		}
		id := fs[i].Partition
		switch kind := tiers.KindOf(err); {
		case err == nil:
			delete(f.rests, id)
			continue
		case kind == tiers.StaleFence || kind == tiers.HistoryChanged: // it has moved on meanwhile
			continue
		case kind == tiers.FencedLeaderEpoch || kind == tiers.NotLeader || kind == tiers.UnknownLeaderEpoch || kind == tiers.Closed:
			stale = true
		case f.rests[id].failures == 0:
			f.o.Log.Warn("failed to replicate partition; retrying", "partition", owners[i].Identity().Name.String(), "leader", f.leader, "err", err)
		}
		f.rests[id] = f.rests[id].next(time.Now())
	}
	if stale && f.o.Broker.Cluster() == nil { // a cluster member is notified of new leaders
		if err := f.o.Broker.Refresh(f.life); err != nil && !errors.Is(err, context.Canceled) {
			f.o.Log.Debug("failed to refresh partition leaders", "err", err)
		}
	}
}

// take has an owner take an answer over.
func take(ctx context.Context, o *partition.Owner, f Fetch, a Answer) error {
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
