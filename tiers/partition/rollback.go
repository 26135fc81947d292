package partition

// After a rollback of the control database and the bucket that nobody has noticed, the cluster assigns offsets and
// leader epochs again. A lineage then no longer identifies records, so a replica whose disk is from before the
// rollback compares its last batch with the log that has continued. It does so once for each rollback, and before it
// appends anything, because later batches would match.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"sync"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Rollbacks identifies the last rollbacks of the control database that a node has found. Later ones have higher
// numbers, and 0 means none.
type Rollbacks struct {
	Possible int64 // at least Certain
	Certain  int64
}

// likeness is the result of comparing two logs at an offset.
type likeness int

const (
	undecided likeness = iota
	sameRecords
	otherRecords
)

// maxProbes limits the batches that a comparison tries, if the last ones prove nothing.
const maxProbes = 64

// compareBatches compares two batches with a common offset. If either may be rewritten, it ignores what compaction
// and erasure can change.
func compareBatches(own, other batch.Header, rewritten bool) likeness {
	switch {
	case own.Count == 0 || other.Count == 0: // compacted away, or an accepted loss
		return undecided
	case own.BaseOffset != other.BaseOffset || own.Next() != other.Next() || own.LeaderEpoch != other.LeaderEpoch,
		own.ProducerID != other.ProducerID || own.Control() != other.Control():
		return otherRecords
	case own.Control(): // a repair rebuilds a marker
		return undecided
	case own.ProducerEpoch != other.ProducerEpoch || own.BaseSequence != other.BaseSequence,
		own.Count == other.Count && own.MaxTimestamp != other.MaxTimestamp,
		own.Count == other.Count && own.ProducerID < 0 && !rewritten && own.CRC != other.CRC:
		return otherRecords
	}
	return sameRecords
}

// batchSource returns the header of the batch that has an offset, or the zero value.
type batchSource func(tiers.Offset) (batch.Header, error)

// localTail is the part of a local log whose last batches are compared with another copy.
type localTail struct {
	files     *view.Files
	offsets   local.Range
	logEnd    tiers.Offset
	epoch     tiers.LeaderEpoch // unless it is NoEpoch, batches of other epochs prove nothing
	rewritten bool
	anyBatch  bool // an earlier common batch counts even if the other copy lacks the last records
}

// compare also returns the offset that decided. If none did, it returns the last one that is unproven, or NoOffset.
func (t localTail) compare(source batchSource) (_ likeness, last tiers.Offset, _ error) {
	end, unmatched := t.offsets.To, tiers.NoOffset
	for range maxProbes {
		own, unreadable := t.lastBatch(end)
		if unreadable != nil {
			unmatched = max(unmatched, end-1)
			break
		}
		if own.Length == 0 || t.epoch != tiers.NoEpoch && own.LeaderEpoch != t.epoch {
			break
		}
		at := min(end, own.Next()) - 1
		other, err := source(at)
		if err != nil {
			return undecided, at, err
		}
		switch found := compareBatches(own, other, t.rewritten); {
		case found == sameRecords && unmatched != tiers.NoOffset && !t.anyBatch: // the logs can part after this batch
			return undecided, unmatched, nil
		case found != undecided:
			return found, at, nil
		case !own.Control(), other.Count == 0 && !t.rewritten: // only compaction removes a marker
			unmatched = max(unmatched, at)
		}
		end = own.BaseOffset
	}
	return undecided, unmatched, nil
}

// lastBatch returns the header of the last batch with records that begins below end, or the zero value.
func (t localTail) lastBatch(end tiers.Offset) (h batch.Header, err error) {
	from := max(t.offsets.From, t.files.Start())
	firstFrom := func(at tiers.Offset) batch.Header {
		records, failed := t.files.Read(at, t.logEnd, 1, true, nil)
		err = cmp.Or(err, failed)
		if h, invalid := batch.Parse(records); invalid == nil && h.BaseOffset < end {
			return h
		}
		return batch.Header{}
	}
	for ; end > from; end = h.BaseOffset {
		if h = firstFrom(end - 1); h.Length == 0 && err == nil { // compaction has left a gap
			n := sort.Search(int(end-from), func(i int) bool { return firstFrom(from+tiers.Offset(i)).Length == 0 })
			h = firstFrom(from + tiers.Offset(max(n-1, 0)))
		}
		if err != nil || h.Length == 0 || h.Count > 0 {
			return h, err
		}
	}
	return batch.Header{}, nil
}

// batchAt returns the header of the first batch if it has an offset, or else the zero value.
func batchAt(records []byte, at tiers.Offset) batch.Header {
	if h, err := batch.Parse(records); err == nil && h.BaseOffset <= at && at < h.Next() {
		return h
	}
	return batch.Header{}
}

// bucketBatch is the batchSource of the WAL and the remote segments. A lost or corrupt object has no batches.
func (s *state) bucketBatch(o opening, at tiers.Offset) (h batch.Header, err error) {
	if status := s.wal.log.Status(); at >= status.Start {
		var records []byte
		request := wal.ReadRequest{From: at, End: status.Published, MaxBytes: 1, MinOne: true}
		o.outside(func() { records, err = s.wal.log.Read(o.ctx, request) })
		if slices.ContainsFunc(s.wal.log.Damage(), func(d wal.Damage) bool { return d.From <= at && at < d.End }) {
			err = nil
		}
		if !errors.Is(err, wal.ErrPruned) {
			return batchAt(records, at), err
		}
	}
	if err := s.readRows(o.ctx); err != nil { // a leader uploads before it prunes
		return h, err
	}
	o.outside(func() { h, err = uploadedBatch(o.ctx, o.deps.Cache, s.place, s.index(), s.authority().Whole(), at) })
	return h, err
}

func uploadedBatch(
	ctx context.Context, cache *remote.Cache, place string, index *remoteindex.Index, truth remoteindex.Truth,
	at tiers.Offset,
) (batch.Header, error) {
	piece, where := index.Find(at, truth)
	if where != remoteindex.Covered || cache == nil {
		return batch.Header{}, nil
	}
	h, err := read.HeaderAt(ctx, cache, place, piece.Segment, at)
	if fault.InObject(err) {
		return batch.Header{}, nil
	}
	return h, err
}

// doubt is what a classic follower knows about records from before a rollback. Truncating them by leader epochs could
// leave other records at the leader's offsets, and would delete their only copy. While it has a doubt, the follower
// therefore fetches without a position. That acknowledges nothing, and its leader answers with the bounds of its log.
type doubt int

const (
	noDoubt  doubt = iota
	unproven       // the log has not been compared with the leader's
	refuted        // it differs, and is set aside once the replica has left the ISR
)

// maxSilentAnswers is how often a running leader may return no local records before the log counts as different.
const maxSilentAnswers = 3

var errSilentReplica = errors.New("the other replica did not return its records")

// uncomparedRollback reports whether a classic log has neither led nor matched a leader since the last rollback.
func (s *state) uncomparedRollback(o opening) (bool, error) {
	if o.deps.Rollbacks.Certain == 0 || s.id.alone() {
		return false, nil
	}
	err := s.local.ContinuationCheckpoint(&s.continued)
	return s.id.Leader >= 0 && s.continued.Followed < o.deps.Rollbacks.Certain, err
}

// noteFollowed records that the log belongs to the history that has continued after a rollback.
func (s *state) noteFollowed(rollback int64) error {
	s.continued.Followed, s.continued.Unproven = rollback, 0
	return s.local.SetContinuationCheckpoint(s.continued)
}

// doubtLog makes an opening follower compare its records with the leader's before it fetches any.
func (s *state) doubtLog(o opening) error {
	if s.local.LogEnd() <= max(s.local.LocalLogStart(), s.id.LogStart) {
		return s.noteFollowed(o.deps.Rollbacks.Certain)
	}
	s.doubt = unproven
	if !s.id.inSync() { // its records must neither be served nor evicted
		s.committed = s.local.LocalLogStart()
	}
	return nil
}

// settleDoubt sets the log of a follower aside unless its leader, which b describes, has the same last batch. After
// an error, the next fetch repeats it.
func (o *Owner) settleDoubt(ctx context.Context, sent Position, b Beyond) error {
	const op = "compare the local log with the leader's"
	found, err := o.compareWithLeader(ctx, b)
	if err != nil && !errors.Is(err, errSilentReplica) {
		return tiers.E(tiers.Other, op, o.place, "%w", err)
	}
	inSync := o.id.inSync() && (o.deps.InSync == nil || o.deps.InSync())
	return o.try(ctx, op, func(s *state) error {
		if closed := s.checkOpen(); closed != nil || s.doubt == noDoubt || sent.tokens != s.tokens() {
			return closed
		}
		if err != nil { // an outage must not keep this log from an election
			s.silentAnswers++
			if s.silentAnswers < maxSilentAnswers {
				return tiers.E(tiers.Conflict, op, s.place, "%w", err)
			}
		}
		if found != sameRecords {
			if inSync {
				s.doubt = refuted
				return tiers.E(tiers.Conflict, op, s.place, "the logs differ after a rollback, so this replica leaves the ISR")
			}
			if err := s.setAsideFrom(0); err != nil {
				return s.diskFailed("set records aside", err)
			}
			s.committed, s.blank = s.local.LocalLogStart(), s.isBlank()
		}
		if err := s.noteFollowed(o.deps.Rollbacks.Certain); err != nil {
			return s.diskFailed("write checkpoint", err)
		}
		s.doubt = noDoubt
		return nil
	})
}

func (o *Owner) compareWithLeader(ctx context.Context, b Beyond) (likeness, error) {
	v, drop := o.pinned()
	defer drop()
	if v.Err != nil {
		return undecided, v.Err
	}
	if v.doubt == refuted || v.LocalLogEnd > b.LogEnd { // the rest of a longer log may be its only copy
		return otherRecords, nil
	}
	rows := sync.OnceValues(func() (*remoteindex.Index, error) { // the leader may just have uploaded
		return catalog.Read(ctx, o.deps.Registry, o.id.ID, o.id.Gen)
	})
	tail := localTail{
		files: v.log.Files, offsets: local.Range{From: b.LogStart, To: v.LocalLogEnd},
		logEnd: v.LocalLogEnd, epoch: tiers.NoEpoch, rewritten: v.log.Compacted,
	}
	found, _, err := tail.compare(func(at tiers.Offset) (batch.Header, error) {
		if at < b.LocalLogStart {
			index, err := rows()
			if err != nil {
				return batch.Header{}, err
			}
			return uploadedBatch(ctx, o.deps.Cache, o.place, index, v.log.Whole(), at)
		}
		return o.deps.leaderBatch(ctx, o.id, local.Range{From: at, To: b.LogEnd})
	})
	return found, err
}

// leaderBatch returns the header of the first batch that the leader's disk has of a range.
func (d Deps) leaderBatch(ctx context.Context, id Identity, want local.Range) (batch.Header, error) {
	if d.ReadReplica == nil {
		return batch.Header{}, errSilentReplica
	}
	return firstBatch(ctx, d.disk(id.Leader, id), want)
}

func firstBatch(ctx context.Context, disk repair.Source, want local.Range) (batch.Header, error) {
	page, err := disk(ctx, want)
	if err == nil && page.Segment == (local.Range{}) {
		err = errSilentReplica
	}
	return batchAt(page.Records, want.From), err
}

// withheld reports whether a repair must not use this log yet, because it may be from before a rollback.
func (o *Owner) withheld(v *View) (bool, error) {
	rollback := o.deps.Rollbacks.Certain
	uncompared := o.id.Seal.Sealed() && v.compared < rollback
	if o.id.Leader < 0 && (uncompared || v.followed < rollback) { // the next leader epoch compares it
		return true, tiers.E(tiers.Conflict, "", o.place, "the replica awaits an election after a rollback; try again")
	}
	return uncompared || v.doubt != noDoubt, nil
}
