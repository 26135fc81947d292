package relay

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// firstWait is how long a fetch waits for its leaders' first answers before it reads the other
	// partitions. Without that wait, busy local partitions would always end the fetch first.
	firstWait = 250 * time.Millisecond
	// confirmTimeout limits the confirmation of the records.
	confirmTimeout = 5 * time.Second
)

// ErrRewritten means that the records of a fetch may be outdated, and must be fetched again.
var ErrRewritten = errors.New("the partition was rewritten during the fetch")

var errSilent = errors.New("the leader did not respond in time")

// Fetch holds the partitions of one client fetch that other nodes lead. One goroutine calls Add,
// Start, Close and Confirm, in that order.
type Fetch struct {
	relay     *Relay
	isolation partition.Isolation
	byLeader  map[tiers.NodeID][]*Log
	stop      context.CancelFunc
}

// NewFetch returns a Fetch without partitions.
func (r *Relay) NewFetch(isolation partition.Isolation) *Fetch {
	return &Fetch{relay: r, isolation: isolation, byLeader: map[tiers.NodeID][]*Log{}, stop: func() {}}
}

// Target is a client's position in a partition that another node leads.
type Target struct {
	ID               tiers.PartitionID
	From             tiers.Offset
	Current, Fetched tiers.LeaderEpoch
	Leader           tiers.NodeID
	SameRack         bool // the leader's records cost less than the bucket's
}

// Add adds a partition.
func (f *Fetch) Add(t Target) *Log {
	l := &Log{fetch: f, Target: t}
	l.nearby = sync.OnceValue(func() *partition.NearbyReader { return f.relay.node.NearbyReader(t.ID) })
	f.byLeader[t.Leader] = append(f.byLeader[t.Leader], l)
	return l
}

// Start locates the partitions, and keeps their locations current until the deadline.
func (f *Fetch) Start(ctx context.Context, deadline time.Time) {
	ctx, f.stop = context.WithCancel(ctx)
	answered := make(chan struct{}, len(f.byLeader))
	for leader := range f.byLeader {
		go f.watch(ctx, leader, deadline, answered)
	}
	timer := time.NewTimer(firstWait)
	defer timer.Stop()
	for range f.byLeader {
		select {
		case <-answered:
		case <-timer.C:
			return
		}
	}
}

func (f *Fetch) watch(ctx context.Context, leader tiers.NodeID, deadline time.Time, answered chan<- struct{}) {
	logs := f.byLeader[leader]
	req := &request{isolation: f.isolation, localOnly: true}
	for _, l := range logs {
		req.queries = append(req.queries, query{id: l.ID, from: l.From, current: l.Current, fetched: l.Fetched})
	}
	for first := true; first || req.wait > 0; first, req.wait = false, time.Until(deadline) {
		answers, _, err := f.relay.call(ctx, leader, locatePath, req, nil)
		if err != nil && ctx.Err() == nil {
			for i := range logs {
				answers = append(answers, unreachable(i, err))
			}
		}
		for i := range answers {
			a := &answers[i]
			req.queries[a.query].seen = a.version
			logs[a.query].update(a)
			err = errors.Join(err, a.err())
		}
		for _, a := range answers { // only now, so that the fetch finds all partitions of one commit
			logs[a.query].wake()
		}
		if first {
			answered <- struct{}{}
		}
		// An error or a record usually ends the fetch, so another request would be wasted.
		if err != nil || !f.awaitIdle(ctx, answers) {
			return
		}
	}
}

// awaitIdle gives a fetch that has records a moment to end. It reports whether the fetch goes on.
func (f *Fetch) awaitIdle(ctx context.Context, answers []answer) bool {
	for _, a := range answers {
		if a.From < visibleEnd(a.Watermarks, f.isolation) {
			pause.For(ctx, idlePause)
			break
		}
	}
	return ctx.Err() == nil
}

// idlePause also limits how often a fetch that waits for min_bytes asks a busy leader.
const idlePause = 5 * time.Millisecond

func visibleEnd(w tiers.Watermarks, isolation partition.Isolation) tiers.Offset {
	if isolation == partition.ReadCommitted {
		return w.LastStable
	}
	return w.HighWatermark
}

// Confirm asks the leaders whether the records that were read are still valid. Log.Stands has the
// results.
func (f *Fetch) Confirm(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	var calls sync.WaitGroup
	defer calls.Wait()
	for leader, all := range f.byLeader {
		var logs []*Log
		req := &request{localOnly: true}
		for _, l := range all {
			if l.hasRead() {
				q := query{id: l.ID, from: l.From, current: l.Current, fetched: tiers.NoEpoch}
				logs, req.queries = append(logs, l), append(req.queries, q)
			}
		}
		if len(logs) == 0 {
			continue
		}
		calls.Go(func() {
			answers, _, _ := f.relay.call(ctx, leader, locatePath, req, nil) // Stands reports a missing answer
			for i, a := range answers {
				logs[a.query].confirmed = &answers[i]
			}
		})
	}
}

// Close ends the wait for changes.
func (f *Fetch) Close() { f.stop() }
