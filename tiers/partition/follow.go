package partition

// A follower fetches with its log end offset and last epoch (T1), and applies a response only if
// its position is unchanged (T5). It truncates any diverging tail (T3), then appends batches with
// the leader's offsets and epochs.

import (
	"context"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Position is a follower's next fetch position.
type Position struct {
	Leader       tiers.NodeID
	Epoch        tiers.LeaderEpoch // current leader epoch
	Next         tiers.Offset      // log end offset; NoOffset requests a starting point
	FetchedEpoch tiers.LeaderEpoch // of the record before Next; NoEpoch if there is none
	// The leader's offsets as last received. An empty response with the same values need not be
	// applied.
	HighWatermark, LogStart tiers.Offset
	Erasure                 int64 // the level that the follower has reached in erasures
	tokens                  tokens
}

// Position returns the next fetch position, or an error if the replica is not following.
func (o *Owner) Position() (Position, error) {
	v := o.View()
	switch err := o.fencedErr("follow"); {
	case err != nil:
		return Position{}, err
	case v.Err != nil:
		return Position{}, tiers.E(tiers.Other, "follow", o.place, "%w", v.Err)
	case o.id.Leads():
		return Position{}, tiers.E(tiers.Conflict, "follow", o.place, "this node cannot fetch as a follower because it leads the partition in epoch %d", v.Epoch)
	}
	p := Position{
		Leader: o.id.Leader, Epoch: v.Epoch, Next: v.LogEnd, FetchedEpoch: v.localLineage.TruncateEnd(v.LogEnd).EpochFor(v.LogEnd - 1),
		HighWatermark: v.HighWatermark, LogStart: v.LogStart, Erasure: v.erasures.Reached, tokens: v.tokens,
	}
	if o.id.Seal.Sealed() {
		p.Next = o.id.replicated(v.LocalLogEnd)
		p.FetchedEpoch = v.localLineage.EpochFor(p.Next - 1)
	}
	if v.blank {
		p.Next = tiers.NoOffset
	}
	return p, nil
}

// Followed is a leader's response to a replica fetch.
type Followed struct {
	Records       []byte // whole batches; Follow does not keep them
	Diverging     *EpochEnd
	HighWatermark tiers.Offset
	LogStart      tiers.Offset
}

// Follow applies a fetch response and returns the new position. StaleFence means that the
// position changed since the request: fetch again. Conflict means that the response allows no
// progress (T4).
func (o *Owner) Follow(ctx context.Context, sent Position, f Followed) (Position, error) {
	headers, err := checkFollowed(f, sent, o.place)
	if err != nil {
		return sent, err
	}
	var failed error
	if err := o.do(ctx, "follow", func(s *state) { failed = s.onFollow(sent, f, headers) }); err != nil {
		return sent, err
	}
	if failed != nil {
		return sent, failed
	}
	return o.Position()
}

// checkFollowed verifies each batch's checksum to detect corruption in transit.
func checkFollowed(f Followed, sent Position, place string) ([]batch.Header, error) {
	var hs []batch.Header
	next := sent.Next
	if len(f.Records) >= batch.HeaderSize {
		if h, err := batch.Parse(f.Records); err == nil && h.BaseOffset < min(next, f.LogStart) && next <= h.Last() {
			next = h.BaseOffset // the leader's log starts inside this batch
		}
	}
	for left := f.Records; len(left) > 0; {
		h, err := batch.Parse(left)
		switch {
		case err != nil:
			return nil, tiers.E(tiers.CorruptMessage, "follow", place, "the leader's response has an invalid batch header at byte %d: %w", len(f.Records)-len(left), err)
		case h.Size() > int64(len(left)):
			return nil, tiers.E(tiers.CorruptMessage, "follow", place, "the leader's response has an incomplete batch at byte %d", len(f.Records)-len(left))
		case !batch.VerifyCRC(left[:h.Size()]):
			return nil, tiers.E(tiers.CorruptMessage, "follow", place, "the batch at offset %d has a wrong checksum", h.BaseOffset)
		case h.BaseOffset < next:
			return nil, tiers.E(tiers.Conflict, "follow", place, "the leader's response has a batch at offset %d, below the next expected offset %d", h.BaseOffset, next)
		case h.LeaderEpoch > sent.Epoch:
			return nil, tiers.E(tiers.Conflict, "follow", place, "the leader's response has a batch of leader epoch %d at offset %d, newer than the fetch request's leader epoch %d", h.LeaderEpoch, h.BaseOffset, sent.Epoch)
		}
		hs, next, left = append(hs, h), h.Next(), left[h.Size():]
	}
	return hs, nil
}

func (s *state) onFollow(sent Position, f Followed, hs []batch.Header) error {
	const op = "follow"
	if err := s.checkOpen(); err != nil {
		return err
	}
	if err := s.moved(op, sent); err != nil {
		return err
	}
	if f.Diverging != nil {
		to, err := plan.Cut(s.local.Lineage().TruncateEnd(sent.Next), sent.Next, plan.Divergence(*f.Diverging))
		if err != nil {
			return tiers.E(tiers.Other, op, s.place, "%w", err)
		}
		return s.onCut(to)
	}
	if len(hs) > 0 {
		if first := hs[0].BaseOffset; first < sent.Next { // the leader's log starts inside this batch
			if err := s.local.BeginAt(first); err != nil {
				return s.diskFailed("begin", err)
			}
		}
		if err := s.appendFollowed(f.Records, hs); err != nil {
			return s.diskFailed("append", err)
		}
		if err := s.onWritten(); err != nil {
			return err
		}
	}
	s.leaderHighWatermark = max(s.leaderHighWatermark, f.HighWatermark)
	return s.onLeaderStart(f.LogStart)
}

// appendFollowed appends the leader's batches and rolls segments by the leader's rules, because
// retention, eviction and compaction apply only to closed segments.
func (s *state) appendFollowed(data []byte, hs []batch.Header) error {
	for len(hs) > 0 {
		if s.rollBefore(&gathered{next: hs[0].BaseOffset}, hs[0]) {
			if err := s.local.Roll(); err != nil {
				return err
			}
		}
		if err := s.fillCompacted(hs[0]); err != nil {
			return err
		}
		n, size := 1, hs[0].Size()
		for ; n < len(hs) && !s.rollBefore(&gathered{data: data[:size], next: hs[n].BaseOffset}, hs[n]); n++ {
			size += hs[n].Size()
		}
		if err := s.local.Append(data[:size], hs[:n]); err != nil {
			return err
		}
		data, hs = data[size:], hs[n:]
	}
	return nil
}

// fillCompacted appends an empty batch for the offsets before next that the leader has compacted
// away. The cleaner keeps the first batch of every leader epoch, so no epoch starts among them.
func (s *state) fillCompacted(next batch.Header) error {
	end := s.local.LogEnd()
	if next.BaseOffset <= end {
		return nil
	}
	epoch := s.local.Lineage().EpochFor(end - 1)
	if epoch == tiers.NoEpoch {
		epoch = next.LeaderEpoch
	}
	gap := batch.Gap(end, next.BaseOffset, epoch)
	h, err := batch.Parse(gap)
	if err != nil {
		return err
	}
	return s.local.Append(gap, []batch.Header{h})
}

// moved returns an error if the response to a fetch from sent is stale (T5). An equal log end is
// not enough, because the log may have been truncated in between.
func (s *state) moved(op string, sent Position) error {
	if sent.tokens == s.tokens() && (sent.Next == s.id.replicated(s.local.LogEnd()) || s.blank && sent.Next == tiers.NoOffset) {
		return nil
	}
	return tiers.E(tiers.StaleFence, op, s.place, "the fetch response is outdated because the replica log changed after the request: it now ends at offset %d in leader epoch %d, and the request was for offset %d in epoch %d", s.local.LogEnd(), s.id.Epoch, sent.Next, sent.Epoch)
}

// onCut truncates a follower's log (T8). Committed records are truncated only after an unclean
// election. Their offsets are then reused, so reads of the old records fail (T7, H12).
func (s *state) onCut(to tiers.Offset) error {
	was := s.committed
	if err := s.local.TruncateTo(to); err != nil {
		return s.diskFailed("truncate", err)
	}
	end := s.local.LogEnd()
	s.committed, s.leaderHighWatermark, s.blank = min(was, end), min(s.leaderHighWatermark, end), s.isBlank()
	if end < was {
		s.history = newHistory(s.newID())
		s.log.Error("truncating committed records after an unclean leader election", "from_offset", end, "end_offset", was)
	} else {
		s.log.Info("truncated the log to match the leader", "log_end", end)
	}
	return nil
}

// onLeaderStart moves the log start to the leader's, as far as this log reaches.
func (s *state) onLeaderStart(start tiers.Offset) error {
	s.raiseCrossTierStart(start)
	to := min(start, s.local.LogEnd())
	if to <= s.local.LogStart() {
		return nil
	}
	if err := s.local.RaiseLogStart(to); err != nil {
		return s.diskFailed("raise log start", err)
	}
	s.evictor.refresh(s)
	return nil
}

// Beyond describes the leader's log to a follower whose position is outside the leader's local
// segments, or that missed an Erasure.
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

// beyond describes the log of v to a follower.
func (v *View) beyond() *Beyond {
	b := &Beyond{LogStart: v.LogStart, LocalLogStart: v.LocalLogStart, LogEnd: v.LogEnd, Epoch: tiers.NoEpoch, EpochEnd: tiers.NoOffset, Erasure: v.erasures.Required}
	if v.LocalLogStart > v.LogStart {
		b.Epoch, b.EpochEnd, _ = v.Lineage.EndFor(v.Lineage.EpochFor(v.LocalLogStart-1), v.LogEnd)
	}
	return b
}

// Restart moves a follower into the leader's offset range. A follower that is ahead truncates to
// the leader's end (T7). One that is behind or missed an erasure restarts after the remote segment
// preceding the leader's local log (KIP-405), or at the log start if the leader has everything
// locally. Nothing is truncated until the new position is known.
func (o *Owner) Restart(ctx context.Context, sent Position, b Beyond) (Position, error) {
	start, err := o.startFor(ctx, sent, b)
	if err != nil {
		return sent, err
	}
	var failed error
	if err := o.do(ctx, "reset replica log", func(s *state) { failed = s.onRestart(sent, b, start) }); err != nil {
		return sent, err
	}
	if failed != nil {
		return sent, failed
	}
	return o.Position()
}

// startFor returns the initial state of the log after a reset.
func (o *Owner) startFor(ctx context.Context, sent Position, b Beyond) (local.Start, error) {
	if !o.id.Seal.Sealed() && b.Epoch != tiers.NoEpoch && (sent.Next < b.LocalLogStart || sent.Erasure < b.Erasure) {
		return o.startAfterRemote(ctx, b)
	}
	return local.Start{LogStart: b.LogStart, At: b.LogStart, Producers: b.Producers}, nil
}

// startAfterRemote returns the state of a log that begins after a remote segment, at the end of the
// offsets that the segment shares with the leader's log (B4).
func (o *Owner) startAfterRemote(ctx context.Context, b Beyond) (local.Start, error) {
	later := func(format string, args ...any) (local.Start, error) {
		return local.Start{}, tiers.E(tiers.RemoteUnavailable, "reset replica log", o.place, "the local log is unchanged: "+format, args...)
	}
	if o.deps.Cache == nil {
		return later("the leader's log below offset %d is in a bucket, but this node has no bucket configured: start it with --bucket", b.LocalLogStart)
	}
	rows, err := o.deps.Registry.Segments(ctx, o.id.ID, o.id.Gen)
	if err != nil {
		return later("load remote segment metadata: %w", err)
	}
	x, err := remoteindex.New(o.id.ID, o.id.Gen, rows)
	if err != nil {
		return later("%w", err)
	}
	seg, ok := x.ByEpochOffset(b.Epoch, b.LocalLogStart-1)
	if !ok {
		return later("no remote segment holds offset %d of epoch %d, which precedes the leader's local log", b.LocalLogStart-1, b.Epoch)
	}
	meta, err := o.deps.Cache.Meta(ctx, seg)
	if err != nil {
		return later("read the metadata object of segment [%d,%d): %w", seg.Base, seg.End, err)
	}
	v := o.View()                         // this node may have the last copy of records that the bucket has lost
	end := min(v.LogEnd, b.LocalLogStart) // the leader's disk has the later offsets
	if at, ok := v.onlyCopy(x, meta.Lineage, b.LogStart, end); ok {
		return later("the local log has offset %d, which the leader and the bucket have lost: run `strandline verify` on the leader", at)
	}
	truth := v.authority.whole()
	if err := verifyCopies(ctx, o.deps.Cache, x, max(v.LocalLogStart, b.LogStart), end, truth); err != nil {
		return later("the local log is kept because verifying its remote copies failed: %w", err)
	}
	return localStart(plan.ResumeInEpoch(seg, meta.Lineage, b.LogStart, b.Epoch, b.EpochEnd), seg, meta), nil
}

func (s *state) onRestart(sent Position, b Beyond, start local.Start) error {
	const op = "reset replica log"
	if err := s.checkOpen(); err != nil {
		return err
	}
	if err := s.moved(op, sent); err != nil {
		return err
	}
	end, reason := s.local.LogEnd(), "reset the replica log to the leader's offset range"
	switch {
	case s.sealed():
		return s.restartSealed(b)
	case s.blank:
	case sent.Erasure != s.cleaner.erasures.Reached:
		return tiers.E(tiers.StaleFence, op, s.place, "the fetch response is outdated, because compaction changed the replica log after the request")
	case sent.Erasure < b.Erasure:
		reason = "discarded the replica log, because it may hold keys that compaction has deleted; copying the leader's log again"
	case end > b.LogEnd:
		return s.onCut(b.LogEnd)
	case end >= b.LocalLogStart:
		return tiers.E(tiers.Conflict, op, s.place, "the leader rejected a replica fetch as out of range although its log, offsets [%d,%d), contains the requested offset %d", b.LocalLogStart, b.LogEnd, end)
	}
	if !s.blank {
		s.log.Warn(reason, "old_log_end", end, "log_end", start.At, "log_start", start.LogStart)
	}
	if err := s.local.Restart(start); err != nil {
		return s.diskFailed("restart", err)
	}
	s.incarnation++
	s.blank = false
	s.history = newHistory(s.newID())
	s.committed, s.leaderHighWatermark = start.At, start.At // the bucket has only committed records
	s.reloader.stale = true
	return s.storeErasures(erasureState{erasureLevels: erasureLevels{b.Erasure, b.Erasure}})
}
