package kafka

import (
	"cmp"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/fetchplan"
	"github.com/strandline-io/strandline/tiers"
)

// fetchTurns is what a connection keeps between fetches to be fair to its partitions. The handler owns it.
type fetchTurns struct {
	line fetchplan.Line[wantedKey]
	late []wantedKey   // the partitions of the late reads
	done chan lateRead // has room for every late read; nil before the first remote read
}

// lateRead is the outcome of a remote read that outlasted its fetch. Its records are in the cache. They
// are not kept here, because they could be deleted or replaced before the next fetch.
type lateRead struct {
	key  wantedKey
	from tiers.Offset
	err  error
}

// lineUp orders the partitions for reading. The response keeps the order of the request.
func (f *fetching) lineUp() {
	for len(f.turns.done) > 0 {
		f.endLate(<-f.turns.done)
	}
	f.order = f.pulls
	if !f.turns.line.Begin() {
		return
	}
	for _, p := range f.pulls {
		p.rank = f.turns.line.Rank(p.want.key())
	}
	f.order = slices.Clone(f.pulls)
	slices.SortStableFunc(f.order, func(a, b *pull) int { return cmp.Compare(a.rank, b.rank) })
}

// endLate makes a partition readable again. It reports a failure of the bucket, which another read might
// again take too long to discover.
func (f *fetching) endLate(r lateRead) {
	at := slices.Index(f.turns.late, r.key)
	f.turns.late = slices.Delete(f.turns.late, at, at+1)
	if r.err == nil {
		f.turns.line.Missed(r.key)
		return
	}
	f.turns.line.Leave(r.key)
	kind := tiers.KindOf(r.err)
	failed := kind == tiers.RemoteUnavailable || kind == tiers.StorageFailed
	for _, p := range f.pulls {
		if p.finished() || p.want.key() != r.key || p.at != r.from {
			continue
		}
		if failed {
			f.fail(p, r.err)
		}
		if i := slices.Index(f.order, p); i >= 0 { // the next partition gets the free slot
			f.order = slices.Concat(f.order[:i], f.order[i+1:], []*pull{p})
		}
	}
}

// sweep offers the rest of the response to every partition that may have something new.
func (f *fetching) sweep() {
	now, held, passed := time.Now(), 0, false
	for _, p := range f.order {
		if p.finished() || p.running {
			continue
		}
		if v := p.log.View(); p.view != v {
			f.otherHistory(p, v)
			p.view, p.due = v, true
		}
		if !p.due {
			continue
		}
		part := f.partitionState(p)
		f.quota.needsBucket = f.quota.needsBucket || part.Remote
		f.quota.needsDisk = f.quota.needsDisk || !part.Remote && part.Backlog
		switch g := fetchplan.Decide(f.state(now, held), part); {
		case g.Action == fetchplan.Skip:
			passed = true
		case g.Action == fetchplan.Wait:
			held += g.Bytes
		case part.Remote:
			f.goCold(p, g)
		default:
			f.readHot(p, g)
		}
	}
	// Waiting for min_bytes would delay records that the next fetch can read.
	f.ready = f.ready || passed && f.size > 0 && f.colds == 0 || f.quota.needsBucket && f.quota.bucketBytes == 0
}

func (f *fetching) state(now time.Time, held int) fetchplan.Fetch {
	patient := now.Before(f.patientUntil)
	return fetchplan.Fetch{
		MinBytes: f.minBytes, MaxBytes: f.maxBytes, Size: f.size,
		MaxRemoteBytes: f.quota.bucketBytes, RemoteSize: f.quota.bucketRead,
		Running: f.colds, Late: len(f.turns.late), Reserved: f.promised + held,
		Withheld: f.quota.withheld, FirstTaken: f.first, Wasted: f.wasted,
		Patient: patient, Closing: !patient && !f.patientUntil.IsZero() && f.responseDue(),
	}
}

func (f *fetching) partitionState(p *pull) fetchplan.Partition {
	remote := p.inBucketOnly()
	return fetchplan.Partition{
		MaxBytes: max(p.want.maxBytes-p.size, 0), Backlog: p.at < f.readable(p), Oversized: p.oversized,
		Remote: remote, Late: remote && slices.Contains(f.turns.late, p.want.key()),
	}
}

// displace empties the response for an oversized first batch from the bucket. The other partitions keep
// their turns.
func (f *fetching) displace() {
	for _, p := range f.pulls {
		if p.size > 0 {
			f.discard(p)
		}
	}
	f.ready = true
}

// endTurns updates the line for the next fetch, and lets the running reads continue as late ones.
func (f *fetching) endTurns() {
	for _, p := range f.order {
		key := p.want.key()
		if p.finished() || p.at >= f.readable(p) || p.size > 0 && p.hadTurn {
			f.turns.line.Leave(key)
		} else {
			f.turns.line.Join(key)
		}
		if p.running {
			f.turns.late = append(f.turns.late, key)
		}
	}
	close(f.left)
}
