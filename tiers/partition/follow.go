package partition

// A follower fetches with its log end offset and last epoch (T1), and applies a response only if
// its position is unchanged (T5). It truncates any diverging tail (T3), then appends batches with
// the leader's offsets and epochs.

import (
	"context"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/replication"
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
	Erasure                 int64 // the level that the follower has reached in excisions
	// LastBatch is the start of the follower's last batch while the leader has yet to compare it, or else empty.
	LastBatch string
	tokens    tokens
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
	case v.cannotLead: // a fetch would take it into the ISR, and an election would then take the partition offline
		return Position{}, tiers.E(tiers.Conflict, "follow", o.place, "the local log may be from before a rollback")
	}
	p := Position{
		Leader: o.id.Leader, Epoch: v.Epoch, Next: v.LogEnd, FetchedEpoch: v.log.LocalLineage.TruncateEnd(v.LogEnd).EpochFor(v.LogEnd - 1),
		HighWatermark: v.HighWatermark, LogStart: v.LogStart, Erasure: v.excisions.Reached, tokens: v.log.Tokens,
	}
	if o.id.Seal.Sealed() {
		p.Next = o.id.replicated(v.LocalLogEnd)
		p.FetchedEpoch = v.log.LocalLineage.EpochFor(p.Next - 1)
	}
	if v.blank {
		p.Next = tiers.NoOffset
	}
	if v.awaitsProof || v.unchecked { // so that even an idle leader responds
		p.HighWatermark = 0
	}
	if v.doubt != noDoubt || v.unaligned {
		p.Next, p.FetchedEpoch = tiers.NoOffset, tiers.NoEpoch
	}
	if v.lastBatch != "" && p.Next != tiers.NoOffset && (o.id.inSync() || !o.electable()) { // until it has joined
		p.LastBatch = v.lastBatch
	}
	return p, nil
}

// Followed is a leader's response to a replica fetch.
type Followed struct {
	Records       []byte // whole batches; Follow does not keep them
	Diverging     *EpochEnd
	HighWatermark tiers.Offset
	LogStart      tiers.Offset
	// Unsynced means that the leader was still syncing its log, so it may yet lose Records. That happens only
	// with ReplicaRequest.Unsynced.
	Unsynced bool
}

// Follow applies a fetch response and returns the new position. StaleFence means that the
// position changed since the request: fetch again. Conflict means that the response allows no
// progress (T4).
func (o *Owner) Follow(ctx context.Context, sent Position, f Followed) (Position, error) {
	headers, err := replication.Check(f.Records, sent.Next, f.LogStart, sent.Epoch, o.place)
	if err != nil {
		return sent, err
	}
	if err := o.try(ctx, "follow", func(s *state) error { return s.onFollow(sent, f, headers) }); err != nil {
		return sent, err
	}
	return o.Position()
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
	if s.doubtMatchedLog(f.LogStart) {
		return nil
	}
	s.lastBatch = ""
	// The leader has no epochs below its log start, so it accepts any there (T12). Discarded records would remain in
	// the producer state, and in the first segment, from which a rollback of the log start would serve them.
	if s.unchecked() && s.local.LogEnd() == f.LogStart {
		s.blank = true
		return nil
	}
	s.checked = true
	s.leaderHighWatermark = max(s.leaderHighWatermark, f.HighWatermark) // a full disk needs it for eviction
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
		if !f.Unsynced {
			s.matched = s.local.LogEnd()
		}
	}
	return s.onLeaderStart(f.LogStart)
}

// unchecked reports whether a classic follower has records that this epoch's leader has yet to accept as its own.
func (s *state) unchecked() bool {
	return !s.checked && !s.id.Leads() && !s.sealed() && s.local.LogStart() < s.local.LogEnd()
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
	if s.savesFrom(to) && s.compactedAgainst(to) { // what is left would lack the earlier records of those keys
		s.doubt = refuted
		return nil
	}
	if err := s.saveBeforeCut(to); err != nil {
		return s.diskFailed("set records aside", err)
	}
	if err := s.local.TruncateTo(to); err != nil {
		return s.diskFailed("truncate", err)
	}
	s.offerLastBatch()
	end := s.local.LogEnd()
	s.matched = min(s.matched, end)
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
// segments, or that missed an excision.
type Beyond = replication.Beyond

// Restart moves a follower into the leader's offset range. A follower that is ahead truncates to
// the leader's end (T7). One that is behind or missed an excision restarts after the remote segment
// preceding the leader's local log (KIP-405), or at the log start if the leader has everything
// locally. Nothing is truncated until the new position is known.
func (o *Owner) Restart(ctx context.Context, sent Position, b Beyond) (Position, error) {
	// A diverged log may be waiting for its leader, whose repair cannot use it while it has a doubt.
	if v := o.View(); v.unaligned && (!v.diverged || v.doubt == noDoubt) {
		if err := o.alignWithLeader(ctx, sent, b); err != nil {
			return sent, err
		}
		return o.Position()
	}
	if o.View().doubt != noDoubt {
		if err := o.settleDoubt(ctx, sent, b); err != nil {
			return sent, err
		}
		return o.Position()
	}
	if refutes(b, sent) {
		if err := o.try(ctx, "follow", func(s *state) error { return s.onRefuted(sent) }); err != nil {
			return sent, err
		}
		return o.Position()
	}
	if o.View().awaitsProof && sent.Next < b.LocalLogStart {
		if err := o.try(ctx, "follow", func(s *state) error { return s.onBehindUnproven(sent, b) }); err != nil {
			return sent, err
		}
		return o.Position()
	}
	start, err := o.startFor(ctx, sent, b)
	if err != nil {
		return sent, err
	}
	if err := o.try(ctx, "reset replica log", func(s *state) error { return s.onRestart(sent, b, start) }); err != nil {
		return sent, err
	}
	return o.Position()
}

// startFor returns the initial state of the log after a reset.
func (o *Owner) startFor(ctx context.Context, sent Position, b Beyond) (local.Start, error) {
	if !o.id.Seal.Sealed() && b.Epoch != tiers.NoEpoch && (sent.Next < b.LocalLogStart || sent.Erasure < b.Erasure) {
		return replication.StartAfterRemote(ctx, o.latest, o.deps.Cache, b, func() (*remoteindex.Index, error) {
			return catalog.Read(ctx, o.deps.Registry, o.id.ID, o.id.Gen)
		})
	}
	return local.Start{LogStart: b.LogStart, At: b.LogStart, Producers: b.Producers}, nil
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
	case sent.Erasure != s.excisions.Reached:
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
	s.waiveProof()
	s.incarnation++
	s.lastBatch = ""
	s.blank = false
	s.history = newHistory(s.newID())
	s.committed, s.leaderHighWatermark = start.At, start.At // the bucket has only committed records
	s.catalog.Invalidate()
	return s.storeExcisions(excisionState{excisionLevels: excisionLevels{b.Erasure, b.Erasure}})
}
