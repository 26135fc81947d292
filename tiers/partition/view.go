package partition

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// View is an immutable snapshot of a partition's state.
type View struct {
	tiers.Watermarks
	History tiers.HistoryID
	Epoch   tiers.LeaderEpoch
	Lineage tiers.Lineage
	Err     error // why the partition is offline or closed, or nil
	Copying *CopyTrouble
	InSync  int          // ISR size, on the leader
	Hold    *Hold        // policy failure that suspends expiration, if any
	Held    *plan.Future // segment retained only by a future timestamp, if any
	Gone    *Gone        // last remote segment found missing, if any

	CompactionErr error     // why the last compaction pass failed, or nil
	PolicyDue     time.Time // when rules or a compaction policy become overdue, or zero

	// LocalLogEnd is the end of the local log. In a sealed partition it can be below LogEnd.
	LocalLogEnd tiers.Offset
	WAL         WALView // zero unless the partition is sealed

	// DurableEnd is the end of the local records that are as durable as the ack mode requires. Other replicas
	// may rely on this one to have them. It is below LocalLogEnd only while a leader syncs, and keeps its last
	// value once Err is set.
	DurableEnd tiers.Offset

	log view.View // what the packages that work outside the loop see

	excisions   excisionLevels
	recopying   bool           // see state.recopying
	electable   []tiers.NodeID // the followers that are in the ISR or joining it
	lagged      bool           // remote storage is enabled, even if uploads are paused
	rescuing    bool           // see state.rescuing
	blank       bool           // see state.blank
	doubt       doubt
	awaitsProof bool          // see state.awaitsProof
	ledUnproven tiers.Offset  // see continuationState
	followed    int64         // see continuationState.Followed
	lastBatch   string        // see Position.LastBatch
	givenUp     []local.Range // see state.givenUp
	cannotLead  bool          // its object-first records are unproven, or beyond the WAL
	late        plan.LateVerdict
	certain     bool // see state.certainRollback
	lag         Lag

	guessedBelow   tiers.Offset // see local.Log.GuessedBelow
	hidden         tiers.Offset // see state.hidden
	unchecked      bool         // see state.unchecked
	unaligned      bool         // see state.unaligned
	diverged       bool         // see state.diverged
	forgottenBelow tiers.Offset // see local.Log.ForgottenBelow
}

// KnownLineage is Lineage without the epochs that a follower has only guessed.
func (v *View) KnownLineage() tiers.Lineage {
	return v.Lineage.TruncateStart(v.guessedBelow)
}

// CopyTrouble describes ongoing upload failures. It is absent from a View while uploads succeed
// or none is needed.
type CopyTrouble struct {
	Since time.Time // time of the first failure
	Err   error     // the first failure
}

// latest is the view.Source of the partition.
func (o *Owner) latest() *view.View { return &o.View().log }

// pinned returns the latest View with a reference to its files, which the caller releases with drop.
func (o *Owner) pinned() (v *View, drop func()) {
	log, drop := view.Source(o.latest).Pin()
	return outer(log), drop
}

// outer returns the View that contains log.
func outer(log *view.View) *View {
	v, _ := log.Outer.(*View)
	return v
}

// LocalBytes returns the size on disk, or zero while offline, without waiting for the loop.
func (o *Owner) LocalBytes() int64 {
	v, drop := o.pinned()
	defer drop()
	if v.log.Files == nil {
		return 0
	}
	return v.log.Files.Bytes()
}

// RemoteBytes returns the readable size in the bucket without waiting for the loop.
func (o *Owner) RemoteBytes() int64 {
	v := o.View()
	if v.log.Index == nil {
		return 0
	}
	_, n := v.log.Index.Readable()
	return n
}

// onView builds a View of the current state, or returns nil if it would equal the last one. The
// caller stores the View and then calls onPublished.
func (s *state) onView() *View {
	v := &View{History: s.history, Epoch: s.id.Epoch, Err: s.offline(), Copying: s.uploader.stall(), Gone: s.evictor.lastGone(), Hold: s.policy.failure()}
	log := &v.log
	if v.Err == nil {
		*log = view.View{
			Watermarks: s.marks(), Tokens: s.tokens(), Compacted: s.compacted(),
			Files: s.onFiles(), LocalLineage: s.local.Lineage(), LocalLogEnd: s.local.LogEnd(),
			Index: s.index(), IndexComplete: s.catalog.Invalid() == nil, Tiered: s.tiered(), Leads: s.id.Leads(),
		}
		log.Authority, log.WAL, log.WALStart = s.authority(), s.wal.log, s.wal.status.Start // after marks, which updates them
		log.OutdatedEnd, log.Gaps = s.outdatedFor(log)
		log.Settled = s.settled
		v.Watermarks, v.LocalLogEnd, v.blank = log.Watermarks, log.LocalLogEnd, s.blank
		v.doubt, v.followed, v.lastBatch = s.doubt, s.continued.Followed, s.lastBatch
		v.awaitsProof, v.ledUnproven = s.awaitsProof(), s.continued.LedUnproven
		v.guessedBelow, v.hidden, v.diverged = s.local.GuessedBelow(), s.hidden, s.diverged
		v.unchecked, v.unaligned, v.forgottenBelow = s.unchecked(), s.unaligned, s.local.ForgottenBelow()
		v.late, v.certain, v.givenUp = s.comparer.standing(), s.certainRollback(), s.givenUp
		v.excisions, v.electable, v.recopying = s.excisions.excisionLevels, s.isr.Electable(), s.recopying(v.LogStart)
		v.cannotLead = s.comparer.pending() || s.continued.Ahead && s.sealed()
		blocked := cmp.Or(s.comparer.failure(), s.aheadError(), s.consolidator.failure(), s.pruner.failure())
		v.WAL = WALView{log.WALStart, s.wal.status.Bytes, blocked}
		v.CompactionErr = s.cleaner.failure()
		v.PolicyDue = s.cleaner.due(s)
		v.lag, v.InSync, v.Held = s.onLag(v), s.isr.InSync(), s.retention.heldAbove(v.LogStart)
		v.rescuing = s.rescuing(log)
		if v.lag.Segments == 0 || !log.Tiered && !v.rescuing {
			s.uploader.clearStall(s)
			v.Copying = nil
		}
		s.local.SetHighWatermark(min(v.HighWatermark, v.LocalLogEnd))
		if s.unsynced { // if the sync fails, the reopened log drops these records
			v.DurableEnd = s.view.DurableEnd
		} else {
			v.DurableEnd = v.LocalLogEnd
			s.local.Expose()
		}
	} else if old := s.view; old != nil {
		*log = view.View{Watermarks: old.Watermarks, Authority: old.log.Authority, LocalLineage: old.log.LocalLineage, Index: old.log.Index}
		v.Watermarks, v.DurableEnd = old.Watermarks, old.DurableEnd
		if s.ended == nil {
			v.lag = old.lag // uploads have stopped, but the backlog remains
		}
	}
	v.Lineage = log.Lineage
	log.Outer, log.Place, log.Epoch, log.Leads, log.Err = v, s.place, v.Epoch, s.id.Leads(), v.Err
	if s.view != nil && s.view.same(v) {
		return nil
	}
	return v
}

// compacted reports whether the copies of the log can differ, because records may have been removed from some.
func (s *state) compacted() bool { return s.config.Compaction.On || s.config.Rewritten }

// onFiles returns the files of the last View, or those of a new snapshot if the
// log has changed its segments.
func (s *state) onFiles() *view.Files {
	snap := s.local.Snapshot()
	if s.view != nil && s.view.log.Files != nil && s.view.log.Files.Snapshot == snap {
		snap.Release() // the loop already holds a reference
		return s.view.log.Files
	}
	return view.NewFiles(snap)
}

// onPublished records that v is published and releases the loop's reference to files that only
// the previous View used.
func (s *state) onPublished(v *View) {
	old := s.view
	s.view = v
	s.lagGauge.Set(s.metrics.CopyLag, v.lag.Bytes)
	if old == nil {
		return
	}
	v.log.Assert(&old.log)
	if old.log.Files != nil && old.log.Files != v.log.Files {
		old.log.Files.Drop()
	}
}

// same reports whether v and w are indistinguishable to a reader.
func (v *View) same(w *View) bool {
	return v.Watermarks == w.Watermarks && v.log.Tokens == w.log.Tokens && v.History == w.History && v.Epoch == w.Epoch && errors.Is(v.Err, w.Err) &&
		v.LocalLogEnd == w.LocalLogEnd && v.DurableEnd == w.DurableEnd && v.WAL == w.WAL && v.excisions == w.excisions &&
		v.recopying == w.recopying && v.doubt == w.doubt && v.followed == w.followed && v.late == w.late &&
		v.awaitsProof == w.awaitsProof && v.rescuing == w.rescuing && v.guessedBelow == w.guessedBelow &&
		v.unchecked == w.unchecked && v.unaligned == w.unaligned && v.forgottenBelow == w.forgottenBelow &&
		v.diverged == w.diverged && v.lastBatch == w.lastBatch && v.cannotLead == w.cannotLead &&
		slices.Equal(v.electable, w.electable) &&
		errors.Is(v.CompactionErr, w.CompactionErr) && v.PolicyDue.Equal(w.PolicyDue) &&
		v.log.Files == w.log.Files && v.Copying == w.Copying && v.Held == w.Held && v.Gone == w.Gone && v.Hold == w.Hold && v.InSync == w.InSync && v.log.Tiered == w.log.Tiered && v.blank == w.blank && v.lag == w.lag && v.log.Index == w.log.Index &&
		v.log.Compacted == w.log.Compacted && v.log.Equal(w.log.Authority) && slices.Equal(v.log.LocalLineage, w.log.LocalLineage)
}

// wakes reports whether the change from v to w must wake waiting fetches.
func (v *View) wakes(w *View) bool {
	return w.HighWatermark != v.HighWatermark || w.LastStable != v.LastStable || w.LogStart != v.LogStart ||
		w.Epoch != v.Epoch || w.History != v.History || (w.Err != nil && v.Err == nil)
}

// Subscribe sends to c, without blocking, when records are committed, the epoch changes or the
// partition closes. The returned function unsubscribes.
func (o *Owner) Subscribe(c chan<- struct{}) (cancel func()) {
	return o.subs.Add(func() {
		select {
		case c <- struct{}{}:
		default: // a notification is already pending
		}
	})
}

// Watch calls changed after each new View, until cancel is called. Unlike a channel that many partitions
// share, it can tell which of them has changed. It runs on the partition's loop, so it must neither block
// nor call the Owner.
func (o *Owner) Watch(changed func()) (cancel func()) { return o.watchers.Add(changed) }
