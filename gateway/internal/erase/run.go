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
	"github.com/strandline-io/strandline/gateway/internal/runner"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// The delay between the rounds of unfinished requests doubles from firstDelay to lastDelay.
	firstDelay = 50 * time.Millisecond
	lastDelay  = 5 * time.Second
	// idleDelay is how soon a request is found if the call that announces it was lost.
	idleDelay = time.Minute

	// abandonAfter is how long a request may stay in preparation.
	abandonAfter = time.Hour
	// tidyEvery is how often ended requests and the keys of interrupted dry runs are deleted.
	tidyEvery = 24 * time.Hour

	maxRounds = 8 // requests that are worked on at once, each with its keys in memory
)

// Run advances the requests until ctx ends. In a cluster, the controller calls it.
func (s *Service) Run(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	jobs.Go(func() { s.tidyDaily(ctx) })
	rounds := semaphore.NewWeighted(maxRounds)
	list := func(ctx context.Context, running func(string) bool) (out []runner.Request, _ error) {
		all, err := s.read(ctx)
		parts, requests := all.due(running)
		for id, j := range s.newJobs(all, parts) {
			out = append(out, runner.Request{ID: cleanTask + id, Attempt: func(ctx context.Context) bool {
				again := j.round(ctx, id, rounds)
				if !again {
					j.walScan.leave(j.part.TopicID)
				}
				return !again
			}})
		}
		for _, g := range requests {
			out = append(out, runner.Request{ID: finishTask + g.ID, Attempt: s.finisher(g)})
		}
		return out, err
	}
	s.runner.Run(ctx, runner.Kind{
		Name: "erase requests", List: list, Poll: idleDelay, FirstRetry: firstDelay, LastRetry: lastDelay, Log: s.o.Log,
	})
}

// These begin the IDs for the runner, because a single request has the ID of its part.
const (
	cleanTask  = "clean "
	finishTask = "finish "
)

// due returns the parts to clean and the requests to finish, unless that is running.
func (all stored) due(running func(string) bool) (parts []string, requests []*request) {
	for _, r := range all.parts {
		if !r.cleaned() && !running(cleanTask+r.Selector.ID) {
			parts = append(parts, r.Selector.ID)
		}
	}
	for _, g := range all.requests {
		if !g.ended() && g.cleaned() && !running(finishTask+g.ID) {
			requests = append(requests, g)
		}
	}
	return parts, requests
}

// newJobs returns the jobs for the parts with the given IDs.
func (s *Service) newJobs(all stored, ids []string) map[string]*job {
	byRequest := map[string][]*part{}
	for _, p := range all.parts {
		if slices.Contains(ids, p.Selector.ID) {
			byRequest[p.Status.ID] = append(byRequest[p.Status.ID], p)
		}
	}
	jobs := map[string]*job{}
	for _, parts := range byRequest {
		scan := s.newWALScan(parts)
		for _, p := range parts {
			jobs[p.Selector.ID] = &job{
				Service: s, part: p, walScan: scan, turn: make(chan struct{}, 1),
				checkedIn: map[int32]tiers.LeaderEpoch{}, objectsGone: map[int32]bool{},
			}
		}
	}
	return jobs
}

// tidyDaily begins an hour after the start, and repeats a failure sooner.
func (s *Service) tidyDaily(ctx context.Context) {
	for wait := time.Hour; pause.For(ctx, wait); {
		wait = idleDelay
		if all, err := s.read(ctx); err == nil && s.tidy(ctx, all) == nil {
			wait = tidyEvery
		}
	}
}

// tidy deletes the oldest ended requests, and what interrupted calls have left behind.
func (s *Service) tidy(ctx context.Context, all stored) error {
	sets, err := s.listSets(ctx, setPrefix)
	for _, set := range sets {
		owner, _, _ := strings.Cut(strings.TrimPrefix(set.ID, setPrefix), ".")
		needed := slices.ContainsFunc(all.parts, func(r *part) bool { return r.Status.ID == owner && !r.ended() })
		if !needed && time.Since(set.StoredAt) > tidyEvery {
			err = errors.Join(err, s.deleteSet(ctx, set.ID))
		}
	}
	if reverted, unread := s.reverted(ctx); unread != nil || len(reverted) > 0 { // those need their documents
		return errors.Join(err, unread)
	}
	requests, parts := all.obsolete(time.Now())
	remove := func([]byte) ([]byte, error) { return nil, nil }
	for _, id := range requests {
		if failed := s.o.Documents.Update(ctx, groupKind, id, remove); failed != nil {
			return errors.Join(err, failed) // a group must not outlast its parts
		}
	}
	for _, r := range parts {
		err = errors.Join(err, s.o.Documents.Update(ctx, documentKind, r.Selector.ID, remove))
	}
	return err
}

// obsolete returns the documents to delete.
func (all stored) obsolete(now time.Time) (requests []string, parts []*part) {
	newer := 0
	for _, r := range slices.Backward(all.parts) {
		if r.Selector.Group != "" {
			continue
		}
		newer++
		if newer > keptRequests && r.ended() {
			parts = append(parts, r)
		}
	}
	newer = 0
	for _, g := range slices.Backward(all.requests) {
		if g.single {
			continue
		}
		newer += g.Parts
		if newer > keptParts && g.ended() {
			requests, parts = append(requests, g.ID), append(parts, g.parts...)
		}
	}
	for _, r := range all.unowned {
		if r.ended() || now.Sub(r.Status.RequestedAt) > tidyEvery {
			parts = append(parts, r)
		}
	}
	return requests, parts
}

// job is an unfinished part, with what this process has learned about it.
type job struct {
	*Service
	part *part

	checkedIn   map[int32]tiers.LeaderEpoch // by partition: no upload up to this epoch serves a selected record
	objectsGone map[int32]bool              // by partition
	awaitsNodes bool                        // one has been offline, and the bucket was not searched since its return
	trashStage  trashStage
	removals    map[trash.Range]bool // from the part's topic, when it reached trashStage
	inFlight    []trash.Range        // the removals that awaitRemovals still waits for
	inFlightAt  time.Time            // when it first listed them; zero since searchBucketAgain
	walScan     *walScan
	walSearched bool
	walObjects  []string // that held a matching record, and may still exist
	log         roundLog

	turn  chan struct{} // guards shown, the writes of the part, and part while partitions are rewritten
	shown reasons       // of the stored status
}

// round takes a part as far as it can go now, and stores why it can go no further. It begins with
// the stored state, so that a failed write has no effect. It reports whether another round is needed.
func (j *job) round(ctx context.Context, id string, rounds *semaphore.Weighted) (again bool) {
	d, err := j.o.Documents.Store.Document(ctx, documentKind, id)
	if err != nil {
		return true
	}
	j.part = new(part)
	if json.Unmarshal(d.Body, j.part) != nil || j.part.cleaned() {
		return false
	}
	st := &j.part.Status
	before := reasons{st.Waiting, st.Blocked}
	j.shown = before
	j.log.begin()
	stopReporting := j.report(ctx, id)
	queued := j.log.doing(fmt.Sprintf("waiting for other erase requests, of which %d run at once", maxRounds))
	err = rounds.Acquire(ctx, 1)
	queued()
	if err == nil {
		err = j.advance(ctx)
		rounds.Release(1)
	}
	stopReporting()
	if j.log.note(err) && j.part.cleaned() || ctx.Err() != nil {
		return false
	}
	_, offline := j.nodes()
	now := j.log.summary(offline, true)
	if len(now.blocked) > 0 {
		j.walScan.leave(j.part.TopicID)
	}
	if len(now.blocked) > 0 && !slices.Equal(now.blocked, before.blocked) {
		j.o.Log.Warn("erase request is blocked",
			"topic", st.Topic, "request", id, "reasons", strings.Join(now.blocked, "; "))
	}
	if j.part.cleaned() { // the last state was not stored, and the next round reads the previous one
		err = j.show(ctx, id, now)
	} else {
		j.shown = now
		err = j.store(ctx)
	}
	if err != nil && ctx.Err() == nil {
		j.o.Log.Warn("storing the state of an erase request failed and will be retried", "request", id, "err", err)
	}
	return true
}

func (j *job) advance(ctx context.Context) error {
	r, b := j.part, j.o.Broker
	if r.Status.State == client.ErasePreparing {
		if err := j.awaitKeys(ctx); err != nil || r.ended() {
			return err
		}
	}
	t, ok := b.Catalog().TopicByID(r.TopicID)
	if !ok || len(t.Partitions) < len(r.Bounds) { // another node may have just created them
		if err := b.Refresh(ctx); err != nil {
			return err
		}
		t, ok = b.Catalog().TopicByID(r.TopicID)
	}
	if !ok || len(t.Partitions) < len(r.Bounds) {
		if err := j.coverOwnTrash(ctx); err != nil {
			return err
		}
		if ok || len(r.Trash) == 0 {
			return j.abandon(ctx, r, "the topic was deleted, which deletes its records")
		}
		r.coverOwn()
		t = control.Topic{ID: r.TopicID, Name: r.Status.Topic}
	}
	if err := j.check(t); err != nil {
		return err
	}
	loaded := j.log.doing("loading the keys")
	keys, err := j.load(ctx, r.Selector)
	if err == nil {
		_, err = j.loadVariants(ctx, r.Selector, r.Search)
	}
	loaded()
	if errors.Is(err, dataset.ErrNotFound) || tiers.KindOf(err) == tiers.CorruptMessage {
		return j.abandon(ctx, r, "its stored keys are missing or corrupt; submit the request again")
	}
	if err != nil {
		return err
	}
	j.log.forgetFailure() // the bucket works, and other failures show at once
	return j.runSteps(ctx, t, keys)
}

// runSteps removes the copies in the order that results.next decides.
func (j *job) runSteps(ctx context.Context, t control.Topic, keys Keys) error {
	var done results
	var online, offline []tiers.NodeID
	for {
		switch next := done.next(len(offline)); next {
		case rewriteLog:
			done[next] = j.rewrite(ctx, t)
			if now, ok := j.o.Broker.Catalog().TopicByID(t.ID); ok { // the leaders may have changed meanwhile
				t = now
			}
			online, offline = j.nodes()
		case removeFiles:
			done[next] = j.dropAllFiles(ctx, t, online)
			j.searchBucketAfterReturns(len(offline) > 0, done[next])
		case removeObjects:
			done[next] = j.log.result(j.eraseTrash(ctx, t, keys, online))
			if done[next] == removed { // the leaders delete whole objects, which the trash needs until it is rewritten
				done[next] = j.dropAllObjects(ctx, t)
			}
		case removeWAL:
			done[next] = j.log.result(j.dropWALObjects(ctx, t, keys, online))
		case clearCaches:
			done[next] = j.dropAllCaches(ctx, online)
		case retryLater:
			return nil
		case finishPart:
			return j.finishPart(ctx)
		}
	}
}

// awaitKeys resolves a request of release 0.3.0, which records it before it stores the keys.
func (j *job) awaitKeys(ctx context.Context) error {
	r := j.part
	_, err := j.o.Sets.Stat(ctx, setPrefix+r.Selector.ID)
	switch deadline := r.Status.RequestedAt.Add(abandonAfter); {
	case err == nil:
		return j.enter(ctx, client.EraseRewriting)
	case !errors.Is(err, dataset.ErrNotFound):
		return err
	case time.Now().Before(deadline):
		return waiting("the keys are not stored yet; if the command that made the request has failed, "+
			"repeat it, and this request will be abandoned at %s", deadline.Format(time.RFC3339))
	}
	return j.abandon(ctx, r, "the node that received it failed before it had stored the keys")
}

const finishing = "recording the result in a metadata snapshot, and deleting the keys"

func (j *job) nodes() (online, offline []tiers.NodeID) {
	b := j.o.Broker
	if b.Cluster() == nil {
		return []tiers.NodeID{b.Node().ID}, nil
	}
	for _, n := range b.Nodes() {
		if n.Away() {
			offline = append(offline, n.ID)
		} else {
			online = append(online, n.ID)
		}
	}
	return online, offline
}
