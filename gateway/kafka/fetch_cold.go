package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/fetchplan"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// lateTimeout is how long a remote read may outlast the wait of its fetch. Its partition then moves to the
// end of the line, so that unreadable objects do not block the others.
const lateTimeout = 10 * time.Second

// coldRead is a completed read from the bucket.
type coldRead struct {
	p     *pull
	from  tiers.Offset
	grant fetchplan.Grant
	r     readOutcome
}

// goCold reads a partition from the bucket on a separate goroutine.
func (f *fetching) goCold(p *pull, g fetchplan.Grant) {
	if f.patientUntil.IsZero() || !f.responseDue() {
		f.bePatient(f.turns.line.Patience(p.want.key()))
	}
	if f.turns.done == nil {
		f.turns.done = make(chan lateRead, fetchplan.MaxRemote)
	}
	p.running = true
	f.colds++
	f.promised += g.Bytes
	f.first = f.first || g.First
	log, want, req := p.log, p.want, f.request(p, g)
	go func() {
		r := f.readAside(log, want, req)
		select {
		case f.coldDone <- coldRead{p, req.From, g, r}:
		case <-f.left:
			for _, b := range r.buffers {
				f.srv.buffers.put(b)
			}
			f.srv.responses.free(r.reserved, f.slow)
			f.turns.done <- lateRead{want.key(), req.From, r.err}
		}
	}()
}

// bePatient makes the fetch wait for its remote reads for at least d, or until just after its deadline.
func (f *fetching) bePatient(d time.Duration) {
	d = min(d, max(time.Until(f.deadline), 0)+fetchplan.Grace)
	if until := time.Now().Add(d); until.After(f.patientUntil) {
		f.patientUntil = until
	}
}

// readAside reserves memory and reads, outside the handler goroutine. A panic becomes the partition's error.
//
// Remote reads together hold at most half of the memory for responses, and of the share of slow clients,
// so that an unresponsive bucket cannot block reads from local disk.
func (f *fetching) readAside(log fetchedLog, w wanted, req partition.ReadRequest) (out readOutcome) {
	ctx, cancel := context.WithTimeout(f.gone, max(time.Until(f.deadline), 0)+lateTimeout)
	defer cancel()
	weight := 1
	if f.slow {
		weight = 2
	}
	n := min(req.MaxBytes, f.srv.lim.InFlightResponseBytes/2/weight)
	if !f.srv.waiting.TryAcquire(int64(n * weight)) {
		n = min(n, maxAwaitedBytes)
		if err := f.srv.waiting.Acquire(ctx, int64(n*weight)); err != nil {
			return readOutcome{err: tiers.Unlabeled(tiers.TimedOut, err)}
		}
	}
	defer f.srv.waiting.Release(int64(n * weight))
	if !f.srv.responses.try(int64(n), f.slow) {
		n = min(n, maxAwaitedBytes)
		if err := f.srv.responses.take(ctx, int64(n), f.slow); err != nil {
			return readOutcome{err: tiers.Unlabeled(tiers.TimedOut, err)}
		}
	}
	defer f.srv.recoverPartition(w.name, w.index, func() {
		out = readOutcome{reserved: int64(n), err: errors.New("the read failed; see the server log")}
	})
	req.MaxBytes = n
	return f.read(ctx, log, req)
}

// warmed adds a completed remote read to the response.
func (f *fetching) warmed(c coldRead) {
	if !f.responseDue() { // reads that began together tend to finish together
		f.bePatient(fetchplan.Grace)
	}
	c.p.running = false
	f.colds--
	f.promised -= c.grant.Bytes
	f.first = f.first && !c.grant.First
	c.r.res.Remote = true // a relayed read does not report its source
	if c.from != c.p.at { // the records before these were displaced
		c.r.res, c.r.err = partition.ReadResult{}, nil
	}
	f.bring(c.p, c.grant, c.r)
	f.wasted = f.wasted || c.p.oversized
}

// The bounds on the number of waiting partitions for which one fetch starts a prefetch.
const (
	minPrefetched = 2 * fetchplan.MaxRemote
	maxPrefetched = 128
)

// prefetcher is a log that can load remote records in advance.
type prefetcher interface {
	Prefetch(from tiers.Offset)
	RemoteBytes() int64
}

// prefetch overlaps the first requests of the partitions that wait for their turn. Otherwise each
// would pay two round trips to the bucket in sequence, however few records it has. It covers only this
// response and the next, whose size follows the consumer's quota and speed.
func (f *fetching) prefetch() {
	if !f.quota.needsBucket || f.quota.withheld || f.quota.bucketBytes == 0 {
		return
	}
	count, left := 0, 2*float64(min(f.maxBytes, f.quota.bucketBytes))
	for _, p := range f.order {
		log, ok := p.log.(prefetcher)
		if !ok || p.finished() || p.running || !p.due || !p.inBucketOnly() {
			continue
		}
		if count == maxPrefetched || count >= minPrefetched && left <= 0 {
			return
		}
		log.Prefetch(p.at)
		unread := float64(max(p.view.RemoteEnd-p.at, 0)) / float64(max(p.view.RemoteEnd-p.view.LogStart, 1))
		left -= min(float64(p.want.maxBytes), unread*float64(log.RemoteBytes()))
		count++
	}
}
