package erase

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/tiers"
)

const (
	// The delay between the rounds of unfinished requests doubles from firstDelay to lastDelay.
	firstDelay = 50 * time.Millisecond
	lastDelay  = 5 * time.Second
	// idleDelay is how soon a request is found if the call that announces it was lost.
	idleDelay = time.Minute

	// patience is how long a step may fail before the request counts as blocked.
	patience = time.Minute
	// abandonAfter is how long a request may stay in preparation.
	abandonAfter = time.Hour
	// tidyEvery is how often ended requests and the keys of interrupted dry runs are deleted.
	tidyEvery = 24 * time.Hour

	maxReasons = 20 // of each kind in a status
	maxRounds  = 8  // requests that are worked on at once, each with its keys in memory
)

// Run advances the requests until ctx ends. In a cluster, the controller calls it.
func (s *Service) Run(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	rounds := semaphore.NewWeighted(maxRounds)
	started, tidied := map[string]bool{}, time.Now().Add(time.Hour-tidyEvery)
	for {
		all, err := s.requests(ctx)
		wait := idleDelay
		if err != nil && ctx.Err() == nil {
			s.o.Log.Warn("reading the erase requests failed and will be retried", "err", err)
			wait = lastDelay
		}
		for _, r := range all {
			preparing := r.Status.State == client.ErasePreparing && time.Since(r.Status.RequestedAt) < abandonAfter
			switch id := r.Selector.ID; {
			case r.ended():
				delete(started, id)
			case !started[id] && !preparing:
				started[id] = true
				jobs.Go(func() { (&job{Service: s, turn: make(chan struct{}, 1)}).run(ctx, id, rounds) })
			}
		}
		if err == nil && time.Since(tidied) > tidyEvery && s.tidy(ctx, all) == nil {
			tidied = time.Now()
		}
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-time.After(wait):
		}
	}
}

// run repeats rounds until the stored request has ended. Each begins with the stored state, so that
// a failed write has no effect.
func (j *job) run(ctx context.Context, id string, rounds *semaphore.Weighted) {
	for delay := firstDelay; rounds.Acquire(ctx, 1) == nil; delay = min(2*delay, lastDelay) {
		d, err := j.o.Documents.Store.Document(ctx, documentKind, id)
		if j.request = new(request); err == nil && (json.Unmarshal(d.Body, j.request) != nil || j.request.ended()) {
			rounds.Release(1)
			return
		}
		if err == nil {
			j.round(ctx)
		}
		rounds.Release(1)
		select {
		case <-ctx.Done():
		case <-time.After(delay):
		}
	}
}

func (s *Service) tidy(ctx context.Context, all []*request) error {
	sets, err := s.o.Sets.List(ctx, setPrefix)
	for _, set := range sets {
		needed := slices.ContainsFunc(all, func(r *request) bool { return setPrefix+r.Selector.ID == set.ID && !r.ended() })
		if !needed && time.Since(set.StoredAt) > tidyEvery {
			err = errors.Join(err, s.o.Sets.Delete(ctx, set.ID))
		}
	}
	for _, r := range all[:max(0, len(all)-keptRequests)] {
		if r.ended() {
			remove := func([]byte) ([]byte, error) { return nil, nil }
			err = errors.Join(err, s.o.Documents.Update(ctx, documentKind, r.Selector.ID, remove))
		}
	}
	return err
}

// job is an unfinished request, with what this process has learned about it.
type job struct {
	*Service
	request *request

	objectsGone map[int32]bool // by partition
	walSearched bool
	walObjects  []string // that held a matching record, and may still exist
	failingFrom time.Time

	// The findings of the current round.
	turn             chan struct{} // guards them and request while partitions are rewritten
	waiting, blocked []string
	failed           []string // unexpected errors, which count as blocking after patience
}

// waiting returns the error of a step that is making normal progress.
func waiting(format string, args ...any) error {
	return tiers.Unlabeled(tiers.OffsetNotAvailable, fmt.Errorf(format, args...))
}

// note records why a step has not completed, and reports whether it has.
func (j *job) note(err error) (done bool) {
	if err == nil {
		return true
	}
	list := &j.failed
	switch tiers.KindOf(err) {
	case tiers.OffsetNotAvailable:
		list = &j.waiting
	case tiers.InvalidConfig, tiers.PolicyViolation:
		list = &j.blocked
	default:
	}
	if text := strings.ReplaceAll(err.Error(), op+" ", ""); len(*list) < maxReasons && !slices.Contains(*list, text) {
		*list = append(*list, text)
	}
	return false
}

// round takes a request as far as it can go now, and stores why it can go no further.
func (j *job) round(ctx context.Context) {
	j.waiting, j.blocked, j.failed = nil, nil, nil
	st := &j.request.Status
	if j.note(j.advance(ctx)) && j.request.ended() || ctx.Err() != nil {
		return
	}
	switch {
	case len(j.failed) == 0:
		j.failingFrom = time.Time{}
	case j.failingFrom.IsZero():
		j.failingFrom = time.Now()
	case time.Since(j.failingFrom) > patience:
		j.blocked, j.failed = append(j.blocked, j.failed...), nil
	}
	if len(j.blocked) > 0 && !slices.Equal(j.blocked, st.Blocked) {
		j.o.Log.Warn("erase request is blocked", "topic", st.Topic, "request", st.ID, "reasons", strings.Join(j.blocked, "; "))
	}
	if j.request.ended() { // the last state was not stored, and the next round reads the previous one
		return
	}
	st.Waiting, st.Blocked = slices.Concat(j.waiting, j.failed), j.blocked
	if err := j.save(ctx, j.request); err != nil && ctx.Err() == nil {
		j.o.Log.Warn("storing the state of an erase request failed and will be retried", "request", st.ID, "err", err)
	}
}

func (j *job) advance(ctx context.Context) error {
	r, b := j.request, j.o.Broker
	switch r.Status.State {
	case client.ErasePreparing:
		return j.end(ctx, r, "the node that received it failed before it had stored the keys")
	case client.EraseFinishing:
		return j.finish(ctx)
	}
	t, ok := b.Catalog().TopicByID(r.TopicID)
	if !ok || len(t.Partitions) < len(r.Bounds) { // another node may have just created them
		if err := b.Refresh(ctx); err != nil {
			return err
		}
		if t, ok = b.Catalog().TopicByID(r.TopicID); !ok || len(t.Partitions) < len(r.Bounds) {
			return j.end(ctx, r, "the topic was deleted, which deletes its records")
		}
	}
	if err := j.check(t); err != nil {
		return err
	}
	keys, err := j.load(ctx, r.Selector)
	if errors.Is(err, dataset.ErrNotFound) || tiers.KindOf(err) == tiers.CorruptMessage {
		return j.end(ctx, r, "its stored keys are missing or corrupt; submit the request again")
	}
	if err != nil {
		return err
	}
	online := j.checkNodes()
	if !j.rewrite(ctx, t) || !j.clean(ctx, t, keys, online) {
		return nil
	}
	r.Status.State, r.Status.Waiting, r.Status.Blocked = client.EraseFinishing, nil, nil
	if err := j.save(ctx, r); err != nil {
		return err
	}
	return j.finish(ctx)
}

func (j *job) finish(ctx context.Context) error {
	if err := j.o.Broker.Snapshot(ctx); err != nil {
		return err
	}
	return j.end(ctx, j.request, "")
}

// checkNodes returns the nodes that are online. The others block the request, because any node can
// have a former replica or cached segments.
func (j *job) checkNodes() (online []tiers.NodeID) {
	b := j.o.Broker
	if b.Cluster() == nil {
		return []tiers.NodeID{b.Node().ID}
	}
	for _, n := range b.Nodes() {
		if n.Away() {
			j.blocked = append(j.blocked, fmt.Sprintf("node %d is offline and may hold copies: "+
				"start it, with an empty disk if its own is lost", n.ID))
		} else {
			online = append(online, n.ID)
		}
	}
	return online
}

// rewrite runs the first stage on the partitions that need it, and reports whether all have had it.
// The leaders work in parallel, each on one partition at a time.
func (j *job) rewrite(ctx context.Context, t control.Topic) bool {
	r, st := j.request, &j.request.Status
	byLeader := map[tiers.NodeID][]target{}
	for i, x := range r.targets(t) {
		if !st.Partitions[i].Rewritten {
			byLeader[x.Node] = append(byLeader[x.Node], x)
		}
	}
	if len(byLeader) == 0 {
		st.State = client.EraseCleaning
		return true
	}
	st.State, st.Interrupted, r.Writing = client.EraseRewriting, st.Interrupted || r.Writing, true
	if !j.note(j.save(ctx, r)) {
		return false
	}
	var leaders sync.WaitGroup
	for _, targets := range byLeader {
		leaders.Go(func() {
			for _, x := range targets {
				result, err := j.calls.rewrite.Call(ctx, x.Node, x)
				j.record(ctx, x.Partition.Index, result, err)
			}
		})
	}
	leaders.Wait()
	r.Writing = false
	if slices.ContainsFunc(st.Partitions, func(p client.ErasePartition) bool { return !p.Rewritten }) {
		return false
	}
	st.State, st.Waiting = client.EraseCleaning, nil
	return j.note(j.save(ctx, r))
}

// record stores the result of rewriting one partition.
func (j *job) record(ctx context.Context, index int32, result rewritten, err error) {
	j.turn <- struct{}{}
	defer func() { <-j.turn }()
	st := &j.request.Status
	p := &st.Partitions[index]
	p.Records, st.Records = p.Records+result.Records, st.Records+result.Records
	if p.Rewritten = j.note(err); p.Rewritten {
		j.request.Bounds[index].RewrittenBelow = result.End
	} else if !slices.Contains([]tiers.Kind{tiers.OffsetNotAvailable, tiers.InvalidConfig, tiers.PolicyViolation}, tiers.KindOf(err)) {
		st.Interrupted = true // a rewrite may have taken effect without a response
	}
	if p.Rewritten || result.Records > 0 {
		j.note(j.save(ctx, j.request))
	}
}
