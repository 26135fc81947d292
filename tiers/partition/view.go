package partition

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/wal"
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

	CompactionErr error // why the last compaction pass failed, or nil

	// LocalLogEnd is the end of the local log. In a sealed partition it can be below LogEnd.
	LocalLogEnd tiers.Offset
	WAL         WALView // zero unless the partition is sealed

	wal           *wal.Log // nil unless the partition is sealed
	indexComplete bool

	authority    authority     // state.authority when the View was made
	localLineage tiers.Lineage // of the local log
	outdatedEnd  tiers.Offset  // local records below it missed a compaction
	erasures     erasureLevels
	recopying    bool           // see state.recopying
	electable    []tiers.NodeID // the followers that are in the ISR or joining it

	tokens tokens             // of the state that the View reflects
	files  *files             // of the local tier; nil once Err is set
	index  *remoteindex.Index // of the remote tier; never changed
	tiered bool               // uploads are enabled
	lagged bool               // remote storage is enabled, even if uploads are paused
	blank  bool               // see state.blank
	lag    Lag
}

// CopyTrouble describes ongoing upload failures. It is absent from a View while uploads succeed
// or none is needed.
type CopyTrouble struct {
	Since time.Time // time of the first failure
	Err   error     // the first failure
}

// files counts the Views and readers that use one local.Snapshot. A reader that has just loaded a
// View holds no reference yet, and the loop may release the last one concurrently. The reader
// therefore increments only a nonzero count, and otherwise reloads the View: the count reaches
// zero only after a newer one is stored.
type files struct {
	*local.Snapshot
	shares atomic.Int64
}

// newFiles takes ownership of the caller's reference to snap.
func newFiles(snap *local.Snapshot) *files {
	f := &files{Snapshot: snap}
	f.shares.Store(1)
	return f
}

// share takes a reference. It returns false if the last reference was already released.
func (f *files) share() bool {
	for {
		n := f.shares.Load()
		if n == 0 {
			return false
		}
		if f.shares.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// drop releases a reference. The last one releases the snapshot.
func (f *files) drop() {
	switch n := f.shares.Add(-1); {
	case n == 0:
		f.Release()
	case n < 0:
		panic("partition: a segment snapshot was released more often than it was retained")
	}
}

// pinned returns the latest View with a reference to its files, which the caller releases with
// drop. A View without files has Err set.
func (o *Owner) pinned() (v *View, drop func()) {
	for {
		v := o.view.Load()
		if v.files == nil {
			return v, func() {}
		}
		if v.files.share() {
			return v, v.files.drop
		}
	}
}

// LocalBytes returns the size on disk, or zero while offline, without waiting for the loop.
func (o *Owner) LocalBytes() int64 {
	v, drop := o.pinned()
	defer drop()
	if v.files == nil {
		return 0
	}
	return v.files.Bytes()
}

// RemoteBytes returns the readable size in the bucket without waiting for the loop.
func (o *Owner) RemoteBytes() int64 {
	v := o.View()
	if v.index == nil {
		return 0
	}
	_, n := v.index.Readable()
	return n
}

// onView builds a View of the current state, or returns nil if it would equal the last one. The
// caller stores the View and then calls onPublished.
func (s *state) onView() *View {
	v := &View{History: s.history, Epoch: s.id.Epoch, Err: s.offline(), Copying: s.uploader.trouble, Gone: s.evictor.gone, Hold: s.policy.hold}
	if v.Err == nil {
		v.Watermarks, v.index = s.marks(), s.index
		v.CompactionErr = s.cleaner.last.Err
		v.authority = s.authority()
		v.Lineage, v.localLineage = v.authority.lineage, s.local.Lineage()
		v.files, v.tiered, v.tokens, v.blank = s.onFiles(), s.tiered(), s.tokens(), s.blank
		v.LocalLogEnd, v.wal, v.indexComplete = s.local.LogEnd(), s.wal.log, s.indexErr == nil
		v.outdatedEnd, v.erasures = s.outdatedEndFor(v), s.cleaner.erasures.erasureLevels
		v.electable, v.recopying = s.isr.electable(), s.recopying(v.LogStart)
		v.WAL = WALView{s.wal.status.Start, s.wal.status.Bytes, cmp.Or(s.consolidator.err, s.pruner.err)}
		v.lag, v.InSync = s.onLag(v), s.isr.inSync()
		if v.lag.Segments == 0 || !v.tiered {
			s.uploader.clearStall(s)
			v.Copying = nil
		}
		if h := s.retention.held; h != nil && h.Next > v.LogStart {
			v.Held = h
		}
		s.local.SetHighWatermark(min(v.HighWatermark, v.LocalLogEnd))
	} else if s.view != nil {
		v.Watermarks, v.Lineage, v.index = s.view.Watermarks, s.view.Lineage, s.view.index
		v.authority, v.localLineage = s.view.authority, s.view.localLineage
		if s.ended == nil {
			v.lag = s.view.lag // uploads have stopped, but the backlog remains
		}
	}
	if s.view != nil && s.view.same(v) {
		return nil
	}
	return v
}

// onFiles returns the files of the last View, or those of a new snapshot if the
// log has changed its segments.
func (s *state) onFiles() *files {
	snap := s.local.Snapshot()
	if s.view != nil && s.view.files != nil && s.view.files.Snapshot == snap {
		snap.Release() // the loop already holds a reference
		return s.view.files
	}
	return newFiles(snap)
}

// onPublished records that v is published and releases the loop's reference to files that only
// the previous View used.
func (s *state) onPublished(v *View) {
	old := s.view
	s.view = v
	s.metrics.lag(&s.lagGauge, v.lag.Bytes)
	if old != nil && old.files != nil && old.files != v.files {
		old.files.drop()
	}
}

// same reports whether v and w are indistinguishable to a reader.
func (v *View) same(w *View) bool {
	return v.Watermarks == w.Watermarks && v.tokens == w.tokens && v.History == w.History && v.Epoch == w.Epoch && errors.Is(v.Err, w.Err) &&
		v.LocalLogEnd == w.LocalLogEnd && v.WAL == w.WAL && v.erasures == w.erasures && v.recopying == w.recopying && slices.Equal(v.electable, w.electable) &&
		errors.Is(v.CompactionErr, w.CompactionErr) &&
		v.files == w.files && v.Copying == w.Copying && v.Held == w.Held && v.Gone == w.Gone && v.Hold == w.Hold && v.InSync == w.InSync && v.tiered == w.tiered && v.blank == w.blank && v.lag == w.lag && v.index == w.index &&
		v.authority.equal(w.authority) && slices.Equal(v.localLineage, w.localLineage)
}

// wakes reports whether the change from v to w must wake waiting fetches.
func (v *View) wakes(w *View) bool {
	return w.HighWatermark != v.HighWatermark || w.LastStable != v.LastStable || w.LogStart != v.LogStart ||
		w.Epoch != v.Epoch || w.History != v.History || (w.Err != nil && v.Err == nil)
}

// subscribers are the channels of waiting fetches.
type subscribers struct {
	mu   sync.Mutex
	next uint64
	byID map[uint64]chan<- struct{}
}

// Subscribe sends to c, without blocking, when records are committed, the epoch changes or the
// partition closes. The returned function unsubscribes.
func (o *Owner) Subscribe(c chan<- struct{}) (cancel func()) {
	s := &o.subs
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = make(map[uint64]chan<- struct{})
	}
	id := s.next
	s.next++
	s.byID[id] = c
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.byID, id)
	}
}

// wake notifies every subscriber without blocking.
func (s *subscribers) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.byID {
		select {
		case c <- struct{}{}:
		default: // a notification is already pending
		}
	}
}
