package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// request is the fetch of one replica.
type request struct {
	Fetch
	owner *partition.Owner
}

// roundPlan is what one round sends.
type roundPlan struct {
	owners    []*partition.Owner
	fetches   []Fetch            // indexed like owners
	throttled []*partition.Owner // those whose fetch is sent or pending
	rate      int64              // of the throttle, in bytes per second
	wait      time.Duration
	// withdraws is set if a pending fetch must not be answered, which takes a new session.
	withdraws bool
}

// round fetches once for all partitions that are neither backing off nor applying a response.
func (f *fetcher) round(owners []*partition.Owner) error {
	f.finishSome()
	due := f.due.take()
	if f.pending == nil {
		first := f.turn % len(owners) // a response may not have space for all partitions
		due = slices.Concat(owners[first:], owners[:first])
	}
	p := f.plan(due, f.moves.Throttle())
	if p.withdraws {
		f.pending = nil // the next round names all partitions
		return nil
	}
	if len(p.fetches)+len(f.pending) == 0 {
		f.awaitDelivery(minBackoff)
		return nil
	}
	if err := f.connect(); err != nil {
		return err
	}
	ctx, cancel := stall.After(f.assignment.life, f.o.Wait+maxSilence)
	defer cancel()
	if leader, ok := f.wire.(SessionLeader); ok {
		return f.fetchInSession(ctx, leader, p)
	}
	responses, err := f.wire.Fetch(ctx, p.fetches, p.wait)
	if err != nil {
		return err
	}
	f.apply(f.newDelivery(p.owners, p.fetches, responses))
	f.charge(p, p.owners, responses)
	return nil
}

// charge counts the answers for p's throttled replicas against the throttle. answers is indexed like owners.
func (f *fetcher) charge(p roundPlan, owners []*partition.Owner, answers []Answer) {
	if len(p.throttled) == 0 {
		return
	}
	answerOf := make(map[*partition.Owner]Answer, len(owners))
	for i, o := range owners {
		answerOf[o] = answers[i]
	}
	for _, o := range p.throttled {
		a := answerOf[o] // empty if the fetch is still pending
		f.throttle.pause(time.Now(), p.rate, a.size())
		f.throttle.setBehind(o.Identity().ID, o.View().LogEnd < a.HighWatermark)
	}
}

// plan returns the fetches of the due replicas, except those that the leader already has.
func (f *fetcher) plan(due []*partition.Owner, rate int64) roundPlan {
	now := time.Now()
	p := roundPlan{wait: f.o.Wait, rate: rate}
	delay := f.throttle.pause(now, rate, 0)
	for _, o := range due {
		if f.overlap.busy[o] { // finish makes it due again
			continue
		}
		id := o.Identity().ID
		if until := f.backoffs[id].until; until.After(now) {
			p.wait = min(p.wait, until.Sub(now)+time.Millisecond)
			f.due.add(o)
			continue
		}
		sent, isPending := f.pending[id]
		at, err := o.Position()
		if err != nil {
			// The leader must not go on counting a replica that has failed as caught up.
			p.withdraws = p.withdraws || isPending
			continue
		}
		limit := f.o.MaxBytes
		if rate > 0 && f.moves.Throttles(id) {
			f.due.add(o) // its limit changes with the time
			if limit = int(min(int64(limit), f.throttle.limit(id, rate, delay > 0))); limit == 0 {
				p.withdraws = p.withdraws || isPending // that fetch would be answered during the pause
				p.wait = min(p.wait, delay+time.Millisecond)
				continue
			}
			p.throttled = append(p.throttled, o)
		}
		if isPending && sent.At == at && sent.MaxBytes == limit {
			continue
		}
		p.owners = append(p.owners, o)
		p.fetches = append(p.fetches, Fetch{id, at, limit})
	}
	return p
}

// fetchInSession sends p, and applies each answer at the position of the fetch that was pending (T5).
func (f *fetcher) fetchInSession(ctx context.Context, leader SessionLeader, p roundPlan) error {
	first := f.pending == nil
	if first {
		f.pending = make(map[tiers.PartitionID]request, len(p.fetches))
	}
	f.notePending(p)
	reports, kept, err := f.exchange(ctx, leader, p, first)
	if err != nil {
		return err
	}
	owners := make([]*partition.Owner, len(reports))
	fetches := make([]Fetch, len(reports))
	answers := make([]Answer, len(reports))
	for i, r := range reports {
		sent, ok := f.pending[r.Partition]
		if !ok {
			return fmt.Errorf("the fetch response lists partition %s, which has no pending fetch", r.Partition)
		}
		delete(f.pending, r.Partition)
		f.due.add(sent.owner)
		owners[i], fetches[i], answers[i] = sent.owner, sent.Fetch, r.Answer
	}
	for _, fetch := range p.fetches {
		if _, ok := f.pending[fetch.Partition]; ok { // an error would have been reported
			delete(f.backoffs, fetch.Partition)
		}
	}
	if !kept {
		f.pending = nil
	}
	d := f.newDelivery(owners, fetches, answers)
	// The throttle is charged before the next request, and needs the result.
	if l, ok := leader.(OverlappingLeader); ok && l.Amendable() && len(p.throttled) == 0 {
		f.applyOverlapped(l, d)
		return nil
	}
	f.apply(d)
	f.charge(p, owners, answers)
	return nil
}

// notePending records the fetches of p, which are about to be sent.
func (f *fetcher) notePending(p roundPlan) {
	for i, fetch := range p.fetches {
		f.pending[fetch.Partition] = request{fetch, p.owners[i]}
	}
}
