package replication

import (
	"context"
	"fmt"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Check parses the response to a fetch of offset next in a leader epoch. It verifies each batch's
// checksum to detect corruption in transit.
func Check(records []byte, next, logStart tiers.Offset, epoch tiers.LeaderEpoch, place string) ([]batch.Header, error) {
	var hs []batch.Header
	if len(records) >= batch.HeaderSize {
		if h, err := batch.Parse(records); err == nil && h.BaseOffset < min(next, logStart) && next <= h.Last() {
			next = h.BaseOffset // the leader's log starts inside this batch
		}
	}
	for left := records; len(left) > 0; {
		h, err := batch.Parse(left)
		switch {
		case err != nil:
			return nil, tiers.E(tiers.CorruptMessage, "follow", place, "the leader's response has an invalid batch header at byte %d: %w", len(records)-len(left), err)
		case h.Size() > int64(len(left)):
			return nil, tiers.E(tiers.CorruptMessage, "follow", place, "the leader's response has an incomplete batch at byte %d", len(records)-len(left))
		case !batch.VerifyCRC(left[:h.Size()]):
			return nil, tiers.E(tiers.CorruptMessage, "follow", place, "the batch at offset %d has a wrong checksum", h.BaseOffset)
		case h.BaseOffset < next:
			return nil, tiers.E(tiers.Conflict, "follow", place, "the leader's response has a batch at offset %d, below the next expected offset %d", h.BaseOffset, next)
		case h.LeaderEpoch > epoch:
			return nil, tiers.E(tiers.Conflict, "follow", place, "the leader's response has a batch of leader epoch %d at offset %d, newer than the fetch request's leader epoch %d", h.LeaderEpoch, h.BaseOffset, epoch)
		}
		hs, next, left = append(hs, h), h.Next(), left[h.Size():]
	}
	return hs, nil
}

// StartAfterRemote returns the state of a log that begins after a remote segment, at the end of the
// offsets that the segment shares with the leader's log (B4). latest is the follower's log, and load
// reads the current remote segments.
func StartAfterRemote(ctx context.Context, latest view.Source, cache *remote.Cache, b Beyond, load func() (*remoteindex.Index, error)) (local.Start, error) {
	later := func(format string, args ...any) (local.Start, error) {
		cause := tiers.Unlabeled(tiers.RemoteUnavailable, fmt.Errorf("the local log is unchanged: "+format, args...))
		return local.Start{}, tiers.E(tiers.Other, "reset replica log", latest().Place, "%w", cause)
	}
	if cache == nil {
		return later("the leader's log below offset %d is in a bucket, but this node has no bucket configured: start it with --bucket", b.LocalLogStart)
	}
	x, err := load()
	if err != nil {
		return later("load remote segment metadata: %w", err)
	}
	seg, ok := x.ByEpochOffset(b.Epoch, b.LocalLogStart-1)
	if !ok {
		return later("no remote segment holds offset %d of epoch %d, which precedes the leader's local log; if "+
			"`strandline status` shows that offset as unreadable, follow its advice", b.LocalLogStart-1, b.Epoch)
	}
	meta, err := cache.Meta(ctx, seg)
	if err != nil {
		return later("read the metadata object of segment [%d,%d): %w", seg.Base, seg.End, err)
	}
	v := latest()                         // this node may have the last copy of records that the bucket has lost
	end := min(v.LogEnd, b.LocalLogStart) // the leader's disk has the later offsets
	if at, ok := onlyCopy(v, x, meta.Lineage, b.LogStart, end); ok {
		return later("the local log has offset %d, which the leader and the bucket have lost: run `strandline verify` on the leader", at)
	}
	truth := v.Whole()
	if err := upload.CheckRange(ctx, cache, x, max(v.LocalLogStart, b.LogStart), end, truth); err != nil {
		return later("the local log is kept because verifying its remote copies failed: %w", err)
	}
	resume := plan.ResumeInEpoch(seg, meta.Lineage, b.LogStart, b.Epoch, b.EpochEnd)
	start := StartAfter(resume, seg, meta)
	// Inside a segment, it must still know the open transactions, or its index would lack their aborts.
	switch log := opentxn.Cached(cache, x, resume.Truth()); {
	case resume.UsesProducersOf(seg):
	case seg.HasAborted || local.HasTransactions(meta.Producers):
		start.Producers, err = log.SnapshotAt(ctx, resume.At)
	case seg.Epochs.EpochFor(resume.At) == b.Epoch: // the snapshot describes discarded records, and so proves little
		var state *opentxn.State
		if state, err = log.ProducersAt(ctx, resume.At); err == nil {
			start.Producers = state.Snapshot()
		}
	}
	if err != nil {
		return later("read the open transactions in segment [%d,%d): %w; if it is damaged, run `strandline verify`",
			seg.Base, seg.End, err)
	}
	return start, nil
}

// onlyCopy returns an offset of a follower's log, below end, that the leader has evicted without a
// remote copy.
func onlyCopy(v *view.View, x *remoteindex.Index, leader tiers.Lineage, logStart, end tiers.Offset) (tiers.Offset, bool) {
	at := x.Coverage(remoteindex.Truth{Lineage: leader, Start: max(v.LocalLogStart, logStart), Bound: end})
	return at, at < end && leader.EpochFor(at) == v.LocalLineage.EpochFor(at)
}

// StartAfter returns the initial state of a local log that resumes after seg.
func StartAfter(r plan.Resume, seg tiers.RemoteSegment, meta *remote.SegmentMeta) local.Start {
	start := local.Start{LogStart: r.LogStart, At: r.At, Lineage: r.Lineage()}
	if r.UsesProducersOf(seg) {
		start.Producers = meta.Producers
	}
	return start
}
