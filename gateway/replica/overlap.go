package replica

// A follower fetches while it syncs. Otherwise a record that arrives during the sync of another partition would wait
// for that sync, for a round trip, and often for the disk's next sync, before its own could begin.
//
// A response is therefore delivered in the background, and the fetcher continues without its partitions. They return
// to the session once they are synced, so a fetch offset never acknowledges an unsynced record, and a handoff finds
// none. By then a request may be waiting at the leader, to which the fetcher adds them with an amendment. Leaders up
// to 0.6.0 accept no amendments, so their responses are applied before the next request.

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	// quickDelivery is how long the next request waits for a delivery. A fast disk thus needs no amendments.
	quickDelivery = time.Millisecond

	// The fetcher pauses while this many responses, or bytes of them, are being delivered.
	maxDeliveries    = 8
	maxDeliveryBytes = 16 << 20
)

// overlap is a fetcher's state of the deliveries in the background. The zero value has none.
type overlap struct {
	deliveries, bytes int
	busy              map[*partition.Owner]bool // their replicas, which have no pending fetch
	done              chan *delivery            // has room for all of them
}

func (d *delivery) size() (bytes int) {
	for _, a := range d.answers {
		bytes += a.size()
	}
	return bytes
}

// applyOverlapped delivers the records of a response in the background. The other answers need no sync, so their
// partitions are back in the next request.
func (f *fetcher) applyOverlapped(leader OverlappingLeader, d *delivery) {
	var records, others delivery
	for i, a := range d.answers {
		part := &others
		if len(a.Records) > 0 {
			part = &records
		}
		part.owners, part.fetches = append(part.owners, d.owners[i]), append(part.fetches, d.fetches[i])
		part.answers, part.since = append(part.answers, a), append(part.since, d.since[i])
	}
	if len(records.owners) == 0 {
		f.apply(d)
		return
	}
	f.startDelivery(&records, leader.KeepRecords())
	f.apply(&others)
	f.awaitDelivery(quickDelivery)
}

// startDelivery delivers d in the background, and then calls release.
func (f *fetcher) startDelivery(d *delivery, release func()) {
	ov := &f.overlap
	if ov.done == nil {
		ov.done, ov.busy = make(chan *delivery, maxDeliveries), map[*partition.Owner]bool{}
	}
	ov.deliveries++
	ov.bytes += d.size()
	for _, o := range d.owners {
		ov.busy[o] = true
	}
	go func() {
		f.deliver(d)
		release()
		ov.done <- d
	}()
}

// finish makes the replicas of a completed delivery due.
func (f *fetcher) finish(d *delivery) {
	ov := &f.overlap
	ov.deliveries--
	ov.bytes -= d.size()
	for _, o := range d.owners {
		delete(ov.busy, o)
		f.due.add(o)
	}
	f.noteResults(d)
}

// awaitDelivery waits until any delivery has completed, or for the given time.
func (f *fetcher) awaitDelivery(limit time.Duration) {
	over := time.NewTimer(limit)
	defer over.Stop()
	select {
	case d := <-f.overlap.done:
		f.finish(d)
	case <-over.C:
	case <-f.life.Done():
	}
}

// finishSome finishes the completed deliveries, and waits for as many others as the next request requires.
func (f *fetcher) finishSome() {
	if f.pending == nil { // a new session cannot be amended before its first response
		f.finishAll()
	}
	for ov := &f.overlap; len(ov.done) > 0 || ov.deliveries >= maxDeliveries || ov.bytes >= maxDeliveryBytes; {
		f.finish(<-ov.done)
	}
}

func (f *fetcher) finishAll() {
	for f.overlap.deliveries > 0 {
		f.finish(<-f.overlap.done)
	}
}

// exchange sends p and returns the response. Meanwhile it amends the session whenever a delivery completes.
func (f *fetcher) exchange(
	ctx context.Context, leader SessionLeader, p roundPlan, first bool,
) (reports []Report, kept bool, err error) {
	amendable, ok := leader.(OverlappingLeader)
	if !ok || f.overlap.deliveries == 0 {
		return leader.FetchInSession(ctx, p.fetches, first, p.wait)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		// The wait is short, because a delivery can end in a backoff, which only the next round resumes.
		reports, kept, err = leader.FetchInSession(ctx, p.fetches, first, min(p.wait, minBackoff))
	}()
	for {
		select {
		case <-answered:
			return reports, kept, err
		case d := <-f.overlap.done:
			f.finish(d)
			if failed := f.amend(ctx, amendable, d.owners); failed != nil {
				cancel()
				<-answered
				return nil, false, failed
			}
		}
	}
}

// amend sends the fetches of replicas that have none pending. Throttled ones are left to the next round.
func (f *fetcher) amend(ctx context.Context, leader OverlappingLeader, owners []*partition.Owner) error {
	p := f.plan(owners, f.moves.Throttle())
	if len(p.fetches) == 0 || len(p.throttled) > 0 {
		return nil
	}
	f.notePending(p)
	return leader.Amend(ctx, p.fetches)
}
