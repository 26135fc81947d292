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
	return Answer{HighWatermark: f.At.HighWatermark, LogStart: f.At.LogStart}
}

// Leader serves replica fetches.
type Leader interface {
	// Fetch returns one response per partition, in order. It blocks for up to wait if none has
	// new data. The records are valid until the next call.
	Fetch(ctx context.Context, fs []Fetch, wait time.Duration) ([]Answer, error)
	Close() error
}

// Report is a leader's answer for one partition.
type Report struct {
	Partition tiers.PartitionID
	Answer
}

// SessionLeader is a Leader that may keep a Session for the connection. Fetch ends that session.
type SessionLeader interface {
	Leader
	// FetchInSession sends the fetches fs, which with first set begin a new session, and returns the answers
	// that have news. If kept is false, the leader has no session, and no fetch remains pending.
	FetchInSession(ctx context.Context, fs []Fetch, first bool, wait time.Duration) (_ []Report, kept bool, _ error)
}

// OverlappingLeader is a SessionLeader that may let the syncs of replicas overlap (overlap.go).
type OverlappingLeader interface {
	SessionLeader
	// RequestOverlap makes later requests ask for unsynced records, and for a session that can be amended.
	RequestOverlap()
	// Amendable reports whether the leader has announced such a session in its last response.
	Amendable() bool
	// Amend adds fetches of partitions that have no pending one to an amendable session. It gets no response
	// of its own, and is the only method that may be called during FetchInSession.
	Amend(ctx context.Context, fs []Fetch) error
	// KeepRecords keeps the answers of the last response valid until release is called, from any goroutine.
	KeepRecords() (release func())
}

// Request is a follower's fetch of several partitions.
type Request struct {
	From     partition.Member
	Fetches  []Fetch
	MaxBytes int // limit on records and producer state; one batch, or one partition's producer state, may exceed it
	Wait     time.Duration
	Alloc    func(n int) []byte // memory for records; nil: allocate
	Unsynced bool               // the follower accepts records that the leader is still syncing
}

// Serve handles a follower's request on the leader b, without a session, and returns the responses in order.
func Serve(ctx context.Context, b *broker.Broker, r Request) []Answer {
	s := NewSession(b)
	defer s.Close()
	for _, f := range r.Fetches {
		s.add(f)
	}
	s.await(ctx, r, r.MaxBytes)
	answers := make([]Answer, len(r.Fetches))
	for i, f := range r.Fetches {
		answers[i] = s.followed[f.Partition].answer
	}
	return answers
}

// respond evaluates one fetch within the bytes that are left. With minOne, its answer may exceed them.
func (r Request) respond(o *partition.Owner, f Fetch, left int, minOne bool) (_ Answer, noRoom bool) {
	res, err := o.ReadReplica(partition.ReplicaRequest{
		Member: r.From, From: f.At.Next, CurrentEpoch: f.At.Epoch, FetchedEpoch: f.At.FetchedEpoch, MaxBytes: min(f.MaxBytes, left), MinOne: minOne,
		Erasure: f.At.Erasure, LastBatch: f.At.LastBatch, Alloc: r.Alloc, Unsynced: r.Unsynced,
	})
	if err != nil {
		if a := (Answer{Beyond: res.Beyond, Err: err}); minOne || a.size() <= left {
			return a, false
		}
		return f.NothingNew(), true
	}
	a := Answer{
		Records: res.Records, Diverging: res.Diverging, HighWatermark: res.View.HighWatermark, LogStart: res.View.LogStart,
		Unsynced: res.Unsynced,
	}
	end := res.View.LogEnd
	if seal := o.Identity().Seal; seal.Sealed() { // followers read later records from the WAL
		end = min(end, seal.Offset)
	} else if !r.Unsynced {
		end = res.View.DurableEnd
	}
	return a, !minOne && a.empty() && f.At.Next < end
}
