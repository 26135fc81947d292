package partition

// A rollback of the control database can undo an election. The database then skips that epoch (N13), but not while the
// cluster runs nodes of release 0.6.0, so two leaders can write in it. Their logs have the same lineage and different
// records. A follower that has crashed before such a restart of the database therefore needs the proof of rollback.go.
//
// An election can still make its log the leader's before that, and a disk that 0.6.0 has written shows no restart.
// Two cheap checks therefore need no such evidence. They act on a difference that no compaction or repair explains.
//
//   - A follower outside of the ISR sends its last batch with its position, and the leader compares it with its own.
//   - After any possible rollback, a log that may have missed commits is compared with the bucket.

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// awaitsProof reports whether a classic log is yet to be compared, although its follower may have no doubt yet.
func (s *state) awaitsProof() bool {
	return !s.sealed() && (s.continued.Later || s.continued.Followed < s.comparer.known().Unskipped)
}

// doubtMatchedLog reports whether a follower must prove its log before it extends or discards it. Its leader has found
// no tail to truncate, so that of an ordinary crash is gone, and is not set aside.
func (s *state) doubtMatchedLog(logStart tiers.Offset) bool {
	if !s.awaitsProof() {
		return false
	}
	if s.local.LogEnd() <= logStart {
		s.waiveProof()
		return false
	}
	s.doubt = unproven
	return true
}

// onBehindUnproven makes a log that ends before its leader's disk seek proof in the bucket, before it begins again.
func (s *state) onBehindUnproven(sent Position, b Beyond) error {
	if err := s.checkOpen(); err != nil {
		return err
	}
	if err := s.moved("follow", sent); err != nil {
		return err
	}
	s.doubtMatchedLog(b.LogStart)
	return nil
}

// waiveProof records that the log needs no such proof, because it leads or has none of those records left.
func (s *state) waiveProof() {
	if s.awaitsProof() {
		_ = s.noteFollowed(s.comparer.known()) // a failure only causes a comparison
	}
}

// noteInSync ends continuationState.LedUnproven once every replica has been compared, or has copied the log.
func (s *state) noteInSync(replicas int) {
	if s.continued.LedUnproven > 0 && s.id.Leader >= 0 && replicas >= len(s.id.Replicas) {
		s.continued.LedUnproven = 0
		_ = s.local.SetContinuationCheckpoint(s.continued) // the next leader epoch repeats it
	}
}

// offerLastBatch makes the fetches of a classic follower carry its last batch, until it applies a response or joins
// the ISR. A node that starts leaves the ISR, unless its log is the one that continues.
func (s *state) offerLastBatch() {
	s.lastBatch = ""
	if s.sealed() || slices.Contains(s.id.InSync, s.id.Node) {
		return
	}
	own := s.wholeLog(opening{})
	defer own.files.Drop()
	if last, err := own.lastBatch(own.logEnd); err == nil { // a scan reports the damage
		s.lastBatch = last.start
	}
}

// differsFrom reports whether a leader's disk has other records in place of a follower's last batch, or may have had.
func (v *View) differsFrom(lastBatch string) bool {
	theirs := sampleOf([]byte(lastBatch))
	at := theirs.Last()
	if theirs.Length == 0 || at < v.LocalLogStart || at >= v.LocalLogEnd {
		return false
	}
	log := v.wholeLog()
	records, err := log.read(at)
	own := probeOf(records, at).sample
	found := compareBatches(own, theirs, log.mayBeRewritten(own))
	// This log began to lead without proof, so a batch that it has compacted away may have been another.
	unproven := own.Count == 0 && at < v.ledUnproven
	return err == nil && (found == plan.OtherRecords || unproven)
}

// refutes reports whether a leader has rejected a position for its last batch, since no other reason applies.
func refutes(b Beyond, sent Position) bool {
	return sent.LastBatch != "" && b.LocalLogStart < sent.Next && sent.Next <= b.LogEnd && b.Erasure <= sent.Erasure
}

// onRefuted makes the next fetch set the log aside; see settleDoubt.
func (s *state) onRefuted(sent Position) error {
	if err := s.checkOpen(); err != nil {
		return err
	}
	if err := s.moved("follow", sent); err != nil {
		return err
	}
	s.doubt = refuted
	return nil
}

// maxBucketWait limits how long a precautionary comparison delays an opening log.
const maxBucketWait = 10 * time.Second

// compareUploads sets a classic log aside if the bucket has other records in one of its epochs.
func (s *state) compareUploads(o opening) error {
	// Only committed records are uploaded, so a log that has stayed in the ISR has them.
	stayed := s.id.Leader >= 0 && s.id.inSync() && (!s.id.Leads() || len(s.id.InSync) > 1 || o.wasInSync)
	if stayed || s.continued.Classic >= o.deps.Rollbacks.Possible || s.id.alone() {
		return nil
	}
	if uploaded, _ := s.index().Readable(); uploaded == 0 || s.local.LocalLogStart() == s.local.LogEnd() {
		return nil
	}
	ctx, cancel := context.WithTimeout(o.ctx, maxBucketWait)
	defer cancel()
	tail := s.wholeLog(o)
	tail.offsets = local.Range{From: max(s.local.LogStart(), s.id.LogStart), To: tail.logEnd}
	bucket, index := o.deps.bucketCopy(ctx, s.id, s.authority(), nil, tail), s.index()
	bucket.rows = func() (*remoteindex.Index, error) { return index, nil }
	bucket.mayBeOlder = true
	c, err := tail.compare(ctx, bucket.probe)
	tail.files.Drop()
	return s.applyPrecaution(o, c.found, err)
}

// applyPrecaution sets the log aside if a comparison of its classic records has found others. An outage of the bucket
// must not keep a log closed, so the next leader epoch repeats a comparison that has failed.
func (s *state) applyPrecaution(o opening, found plan.Likeness, failure error) error {
	switch {
	case found == plan.OtherRecords:
		if err := s.setAsideFrom(0); err != nil {
			return tiers.E(tiers.StorageFailed, "open", s.place, "set the log aside: %w", err)
		}
	case o.ctx.Err() != nil:
		return o.ctx.Err()
	case failure != nil:
		s.log.Warn("failed to compare the local log with the bucket after a possible rollback", "err", failure)
		if s.sealed() || !s.id.Leads() { // a classic leader is about to acknowledge records, which must then stay
			return nil
		}
	}
	s.continued.Classic = o.deps.Rollbacks.Possible
	if err := s.local.SetContinuationCheckpoint(s.continued); err != nil { // a log on a full disk must open
		s.log.Warn("failed to record the comparison of the local log with the bucket", "err", err)
	}
	return nil
}
