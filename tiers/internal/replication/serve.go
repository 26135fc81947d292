package replication

import (
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Request is a follower's fetch request.
type Request struct {
	Member
	From         tiers.Offset      // the follower's log end offset
	CurrentEpoch tiers.LeaderEpoch // required
	FetchedEpoch tiers.LeaderEpoch // of the follower's record before From (T1), or NoEpoch
	Erasure      int64             // Position.Erasure
	LastBatch    string            // Position.LastBatch
	MaxBytes     int
	MinOne       bool
	Unsynced     bool               // the follower accepts records that the leader is still syncing
	Alloc        func(n int) []byte // nil: allocate
}

// Beyond describes the leader's log to a follower whose position is outside the leader's local
// segments, or that missed an excision.
type Beyond struct {
	LogStart      tiers.Offset
	LocalLogStart tiers.Offset // offsets in [LogStart, LocalLogStart) are only in the bucket
	LogEnd        tiers.Offset
	Epoch         tiers.LeaderEpoch // of the record before LocalLogStart; NoEpoch if there is none
	EpochEnd      tiers.Offset      // where that epoch ends
	// Producers is the producer snapshot at LogStart. It is empty if remote segment metadata
	// provides one.
	Producers []byte
	Erasure   int64 // the level of a new copy; if it is above Position.Erasure, the follower must discard its log
}

// Valid checks that the fields are consistent.
func (b Beyond) Valid() bool {
	return 0 <= b.LogStart && b.LogStart <= b.LocalLogStart && b.LocalLogStart <= b.LogEnd &&
		(b.Epoch == tiers.NoEpoch || b.Epoch >= 0 && b.LocalLogStart <= b.EpochEnd && b.EpochEnd <= b.LogEnd)
}

// describe describes the log of v to a follower.
func describe(v *view.View, level int64) *Beyond {
	b := &Beyond{LogStart: v.LogStart, LocalLogStart: v.LocalLogStart, LogEnd: v.LogEnd, Epoch: tiers.NoEpoch, EpochEnd: tiers.NoOffset, Erasure: level}
	if v.LocalLogStart > v.LogStart {
		b.Epoch, b.EpochEnd, _ = v.Lineage.EndFor(v.Lineage.EpochFor(v.LocalLogStart-1), v.LogEnd)
	}
	return b
}

// Replicated caps an offset at the seal. Followers fetch only the classic prefix from the leader,
// so their position and lag are measured against the seal.
func Replicated(s seal.State, o tiers.Offset) tiers.Offset {
	if s.Sealed() {
		return min(o, s.Offset)
	}
	return o
}

// Serve serves r from the records of v below end, without checking that v is still current. level is the
// excision level of a new copy. If discard is set, the response makes the follower discard its log. differs means that
// v has other records than r.LastBatch, which matters only where the leader epochs agree.
func Serve(
	rd *read.Reader, v *view.View, r Request, end tiers.Offset, level int64, discard, differs bool,
) (res read.Result, beyond *Beyond, err error) {
	res.View = v
	if rd.Seal.Sealed() && rd.Seal.Validates(v.LogStart, r.From, r.FetchedEpoch) {
		return res, beyond, nil // the follower reads the rest from the WAL (SEAL-P4)
	}
	req := plan.FetchAsk{Offset: r.From, LeaderEpoch: r.CurrentEpoch, LastEpoch: r.FetchedEpoch, Replica: true}
	p, err := plan.Fetch(read.Facts(v), req)
	end = Replicated(rd.Seal, min(end, p.End))
	if differs && err == nil && p.Source != plan.Diverging && p.Source != plan.Moved {
		err = tiers.E(tiers.OffsetOutOfRange, "", "", "node %d has other records in the same leader epoch", r.Node)
	}
	if discard {
		err = tiers.E(tiers.OffsetOutOfRange, "", "", "node %d must discard its log and copy the leader's, because it missed a compaction and could restore deleted keys", r.Node)
	}
	switch {
	case err != nil:
		beyond = describe(v, level)
		if !discard { // a higher level would make the follower discard its log
			beyond.Erasure = min(beyond.Erasure, r.Erasure)
		}
		if (r.From < v.LogStart || discard) && v.LogStart == v.LocalLogStart && v.LogStart <= v.LocalLogEnd {
			var failed error
			if beyond.Producers, failed = v.Files.Producers(v.LogStart); failed != nil {
				return res, nil, tiers.E(tiers.StorageFailed, "read for a replica", v.Place, "read the producer state at the log start offset: %w", failed)
			}
		}
		return res, beyond, tiers.E(tiers.Other, "read for a replica", v.Place, "%w", err)
	case p.Source == plan.Diverging:
		res.Diverging = &read.EpochEnd{Epoch: p.Epoch, End: p.End}
	case p.Source == plan.Moved:
		beyond = describe(v, level)
		return res, beyond, tiers.E(tiers.OffsetMoved, "read for a replica", v.Place, "offset %d is only in the bucket: the local log starts at offset %d", r.From, v.LocalLogStart)
	case p.Source == plan.Local && p.From < end:
		request := read.Request{From: r.From, MaxBytes: r.MaxBytes, MinOne: r.MinOne, Alloc: r.Alloc}
		res, err = rd.ReadLocal(v, request, p.From, end)
		trimGap(res.Records, r.From)
		return res, beyond, err
	}
	return res, beyond, nil
}

// trimGap makes a leading empty batch start at from. A batch from fillCompacted can span several
// original batches, so another replica's log may end inside it.
func trimGap(records []byte, from tiers.Offset) {
	if h, err := batch.Parse(records); err == nil && h.Size() == batch.HeaderSize && h.ProducerID < 0 && h.BaseOffset < from {
		copy(records, batch.Gap(from, h.Next(), h.LeaderEpoch))
	}
}
