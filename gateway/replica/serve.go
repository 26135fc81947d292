package replica

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Fetch is a replica's request for one partition.
type Fetch struct {
	Partition tiers.PartitionID
	At        partition.Position
	MaxBytes  int
}

// Answer is the leader's response to a Fetch.
type Answer struct {
	partition.Followed
	Beyond *partition.Beyond // if not nil, the follower must reset its log
	Err    error             // any other failure
}

// empty reports whether the response holds only watermarks.
func (a Answer) empty() bool {
	return a.Err == nil && a.Beyond == nil && a.Diverging == nil && len(a.Records) == 0
}

// News reports whether the response has anything new for the replica that sent f.
func (a Answer) News(f Fetch) bool {
	return !a.empty() || a.HighWatermark > f.At.HighWatermark || a.LogStart > f.At.LogStart
}

// size returns the bytes that count against the request's limit.
func (a Answer) size() int {
	if a.Beyond != nil {
		return len(a.Beyond.Producers)
	}
	return len(a.Records)
}

// NothingNew returns an empty response that repeats the state in f.
func (f Fetch) NothingNew() Answer {
	return Answer{Followed: partition.Followed{HighWatermark: f.At.HighWatermark, LogStart: f.At.LogStart}}
}

// Leader serves replica fetches.
type Leader interface {
	// Fetch returns one response per partition, in order. It blocks for up to wait if none has
	// new data. The records are valid until the next call.
	Fetch(ctx context.Context, fs []Fetch, wait time.Duration) ([]Answer, error)
	Close() error
}

// Request is a follower's fetch of several partitions.
type Request struct {
	From     partition.Member
	Fetches  []Fetch
	MaxBytes int // limit on records and producer state; one batch, or one partition's producer state, may exceed it
	Wait     time.Duration
	Alloc    func(n int) []byte // memory for records; nil: allocate
}

// Serve handles a follower's request on the leader b and returns the responses in order.
func Serve(ctx context.Context, b *broker.Broker, r Request) []Answer {
	s := serving{Request: r, owners: make([]*partition.Owner, len(r.Fetches)), out: make([]Answer, len(r.Fetches)), seen: make([]*partition.View, len(r.Fetches))}
	for i, f := range r.Fetches {
		s.owners[i], s.out[i].Err = b.ReplicaByID(f.Partition.Topic, f.Partition.Index)
	}
	if s.sweep() {
		return s.out
	}
	news := make(chan struct{}, 1)
	for _, o := range s.owners {
		defer o.Subscribe(news)() // no owner is nil, or sweep would have reported its error
	}
	over := time.NewTimer(r.Wait)
	defer over.Stop()
	for !s.sweep() {
		select {
		case <-news:
		case <-over.C:
			return s.out
		case <-ctx.Done():
			return s.out
		}
	}
	return s.out
}

// serving is a Request in progress.
type serving struct {
	Request
	owners []*partition.Owner
	out    []Answer
	seen   []*partition.View // the View from which each response was built
}

// sweep updates the responses of the partitions that have changed, and reports whether any of them
// must be sent now.
func (s *serving) sweep() (something bool) {
	left := s.MaxBytes
	for i, o := range s.owners {
		if o != nil && o.View() != s.seen[i] {
			s.seen[i] = o.View()
			s.out[i] = s.respond(o, s.Fetches[i], left, !something)
		}
		left = max(left-s.out[i].size(), 0)
		something = something || !s.out[i].empty()
	}
	return something
}

func (r Request) respond(o *partition.Owner, f Fetch, left int, minOne bool) Answer {
	res, err := o.ReadReplica(partition.ReplicaRequest{
		Member: r.From, From: f.At.Next, CurrentEpoch: f.At.Epoch, FetchedEpoch: f.At.FetchedEpoch, MaxBytes: min(f.MaxBytes, left), MinOne: minOne,
		Erasure: f.At.Erasure, Alloc: r.Alloc,
	})
	if err != nil {
		if a := (Answer{Beyond: res.Beyond, Err: err}); minOne || a.size() <= left {
			return a
		}
		return f.NothingNew() // the follower repeats the fetch
	}
	return Answer{Followed: partition.Followed{
		Records: res.Records, Diverging: res.Diverging, HighWatermark: res.View.HighWatermark, LogStart: res.View.LogStart,
	}}
}
