package partition

// Open loads the remote segment rows, opens the local log and reconciles them. The remote tier
// wins where the disk lost data; the disk wins where the remote tier holds discarded records.

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// defaultQueue is the default of Deps.QueueBytes.
const defaultQueue = 32 << 20

// newOwner returns the owner of s, without starting its loop.
func newOwner(s *state, d Deps) *Owner {
	size := cmp.Or(max(d.QueueBytes, 0), defaultQueue)
	o := &Owner{
		id: s.id, deps: d, place: s.place, metrics: s.metrics, damage: s.damage, progress: s.progress, wal: s.wal.log,
		transactions: s.transactions, cleanerQueue: s.cleaner.scheduler(),
		keptStart: s.keptStart(), keptEpochs: s.keptEpochs(), hadTransactions: s.local.Producers().HasTransactions(),
		appendBudget: semaphore.NewWeighted(size), appendBudgetSize: size, cleaning: semaphore.NewWeighted(1),
		appends: make(chan *appendCall, appendQueueLength), mail: make(chan loopRequest), successors: make(chan successor), outcomes: make(chan finished, maxJobs()),
		fence: make(chan struct{}), closing: make(chan struct{}), done: make(chan struct{}), replaced: make(chan struct{}),
	}
	o.reader = read.New(read.Partition{
		Latest: o.latest, Admit: o.admit, SyncEnd: o.syncLogEnd, Place: s.place, Seal: s.id.Seal, Validated: s.validatedFrom(),
		Cache: d.Cache, Disk: d.Disk, Damage: s.damage, Metrics: s.metrics, Log: d.Log, Now: d.Now,
		Replicated: d.replicated(s.id), Suspended: o.suspended,
	})
	config := s.config
	o.config.Store(&config)
	return o
}

// openState performs all of Open except starting the loop.
func openState(ctx context.Context, id Identity, c Config, d Deps) (*state, error) {
	s := newState(id, c, d)
	if err := cmp.Or(c.check(s.place), s.checkWAL(d.WAL)); err != nil {
		return nil, err
	}
	if err := s.readRows(ctx); err != nil {
		return nil, err
	}
	opening := opening{ctx: ctx, deps: d, epoch: tiers.NoEpoch}
	if err := s.openLocal(&opening); err != nil {
		return nil, err
	}
	if err := s.reconcile(opening); err != nil {
		return nil, errors.Join(err, s.local.Close())
	}
	return s, nil
}

// readRows loads the remote segment rows from the control database.
func (s *state) readRows(ctx context.Context) error {
	if err := s.catalog.LoadNow(ctx); err != nil {
		return tiers.E(tiers.Other, "open", s.place, "load remote segment metadata: %w", err)
	}
	return nil
}

// checkAcknowledged rejects a log that lost records which this process acknowledged. If the loss
// is accepted, the log skips their offsets: consumers could not detect reuse within the same
// leader epoch.
func (s *state) checkAcknowledged(o opening) error {
	acked := o.deps.Acknowledged
	end := s.local.LogEnd()
	if end >= acked {
		return nil
	}
	accepted := o.deps.accepts(lostRecords(end, acked))
	if !accepted && acked == s.lostUploadEnd(o) && !s.id.alone() {
		const remedy = "start all replicas with their own disks and run `strandline topic reopen TOPIC`"
		return &LostUploadError{o.deps.LostUpload, s.lostUnless(remedy, end, acked)}
	}
	if !accepted {
		return s.lost(end, acked)
	}
	if err := s.giveUpTail(o, acked); err != nil {
		return tiers.E(cmp.Or(tiers.KindOf(err), tiers.StorageFailed), "open", s.place, "skip to offset %d: %w", acked, err)
	}
	// The log starts after a gap that no records precede. An earlier hole is another loss, which a replica may repair.
	start := s.authority().Start
	if resumes, missing := s.hole(start); missing && (start >= end || s.id.alone()) {
		return s.raiseTo(resumes)
	}
	return nil
}

func (s *state) lost(end, acked tiers.Offset) error {
	return s.lostUnless("restore the disk from a backup", end, acked)
}

func (s *state) lostUnless(remedy string, end, acked tiers.Offset) error {
	return refuse(tiers.E(tiers.StorageFailed, "open", s.place,
		"acknowledged records are lost: the log ends at offset %d, but offsets below %d were acknowledged; %s, "+
			"or run `strandline topic reopen TOPIC --accept-loss` to continue at offset %d without "+
			"offsets [%d,%d); any later records are lost too, and their offsets are assigned again",
		end, acked, remedy, acked, end, acked), lostRecords(end, acked))
}

// short implements local.Options.Short. Durable records may have been acknowledged, by this process
// or an earlier one. They are lost unless the bucket has them.
func (s *state) short(o *opening, end, durable tiers.Offset) error {
	o.deps.Acknowledged = max(o.deps.Acknowledged, durable)
	if err := s.finishUploadsAfter(*o, plan.LocalLog{End: end, Epoch: tiers.NoEpoch}); err != nil {
		return err
	}
	bucket := s.uploads(*o)
	tail, _ := bucket.Tail()
	if bucket.err != nil {
		return bucket.err
	}
	end = max(end, tail.End, s.id.LogStart)
	if end >= o.deps.Acknowledged || o.deps.accepts(lostRecords(end, o.deps.Acknowledged)) {
		return nil
	}
	return s.lost(end, o.deps.Acknowledged)
}

// opening holds the state that is needed only while the partition opens.
type opening struct {
	ctx   context.Context
	deps  Deps
	epoch tiers.LeaderEpoch // local.Recovery.Epoch

	lineage tiers.Lineage // local.Recovery.Recorded

	wasInSync bool // the previous owner of the open log was in sync with a leader

	continuations continuations // of a sealed partition
	dispensable   bool          // each of its local records is known to be in the bucket, or was set aside
}

// outside runs a call that waits for the bucket.
func (o opening) outside(call func()) {
	if o.deps.Outside == nil {
		call()
		return
	}
	o.deps.Outside(call)
}

func newState(id Identity, c Config, d Deps) *state {
	s := &state{config: c, history: newHistory(d.NewID()), incarnation: 1, setAside: d.SetAside}
	s.environment = environment{
		id: id, place: id.Name.String(), opened: d.Now(), cluster: d.Cluster, bucket: d.Cache != nil,
		now: d.Now, newID: d.NewID, jitter: d.Jitter, log: d.Log.With("partition", id.Name.String()), metrics: d.Metrics.collectors(),
		full: d.Disk.Full, policies: d.Policies, buffers: &d.Disk.Buffers, progress: replication.NewTracker(),
		transactions: new(openTransactions), timeBounds: d.timeBounds,
	}
	if s.jitter == nil {
		s.jitter = jobs.Jitter
	}
	s.damage, s.registered = repair.NewLog(s.log), s.list()
	s.catalog = catalog.New(catalog.Options{
		Fence: s.fence(), Place: s.place, Leads: id.Leads(), Rows: d.Registry, Rewrites: d.Cleaner.Rewrites,
		Now: s.now, Jitter: s.jitter, Log: s.log,
	})
	s.catalog.SetDelay(c.Retention.Delay)
	for _, a := range s.registered {
		a.prepare(s, d)
	}
	return s
}

// newHistory returns a token that this process has not used before (H7). It is derived from a fresh
// segment ID, and segment IDs are never reused.
func newHistory(id tiers.SegmentID) tiers.HistoryID {
	return tiers.HistoryID(binary.BigEndian.Uint64(id[:8]) ^ binary.BigEndian.Uint64(id[8:]))
}

// openLocal opens the local log. An empty log starts at the end of the remote segments.
func (s *state) openLocal(o *opening) error {
	empty, err := local.HasNoSegments(o.deps.FS, o.deps.Dir, s.id.Gen)
	if err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "%w", err)
	}
	start := local.Start{LogStart: s.id.LogStart, At: s.id.LogStart}
	if empty && !s.sealed() {
		if start, err = s.startFromRemote(*o, start); err != nil {
			return err
		}
	}
	var onlyCopy tiers.Offset
	if s.id.inSync() {
		onlyCopy = s.id.replicated(noLimit)
	}
	setAside := s.setAside
	if s.id.alone() { // a single node's recovery sees its disk, and repeats the purge
		setAside = nil
	}
	var rejected error
	options := local.Options{
		FS: o.deps.FS, Dir: o.deps.Dir, ID: s.id.ID, Name: s.id.Name, Gen: s.id.Gen, Config: s.config.Local,
		Disk: o.deps.Disk, Empty: start, Now: s.now, Log: s.log, OnlyCopyBelow: onlyCopy,
		KeepEpochs: !s.id.alone() && !s.sealed(), SetAside: setAside, FirstEpoch: s.id.FirstEpoch,

		EarlierThan: func(first tiers.Offset, epoch tiers.LeaderEpoch) (tiers.Lineage, bool, error) {
			if rejected != nil { // by Hides, so the checkpoint must not be replaced
				return nil, false, rejected
			}
			return s.earlier(*o, tiers.EpochStart{Epoch: epoch, Start: first})
		},
		RepeatedPurge: func() (bool, error) {
			if o.deps.RepeatedPurge == nil {
				return false, nil
			}
			return o.deps.RepeatedPurge(o.ctx)
		},
		Known: s.known,
		Hides: func(l tiers.Lineage, first tiers.Offset) (hides bool) {
			hides, rejected = s.hidesRemote(o.deps, l, first)
			return hides || rejected != nil
		},
		Short: func(end, durable tiers.Offset) (willCatchUp bool, err error) {
			if rejected = s.checkComplete(end, durable); rejected != nil || s.sealed() || !s.id.Leads() {
				return false, rejected // the bucket or the leader restores the tail
			}
			rejected = s.short(o, end, durable)
			return true, rejected // checkAcknowledged ensures that the log reaches the durable offset
		},
	}
	if s.sealed() { // the seal has all epochs
		options.EarlierThan = nil
		options.Earlier = func(first tiers.Offset) (tiers.Lineage, error) {
			return s.id.Seal.FullLineage().Slice(s.id.LogStart, first), nil
		}
	}
	log, found, err := local.Open(options)
	if rejected != nil {
		return rejected
	}
	if err != nil {
		return tiers.E(cmp.Or(tiers.KindOf(err), tiers.StorageFailed), "open", s.place, "%w", err)
	}
	s.local, o.epoch, o.lineage = log, found.Epoch, found.Recorded
	s.logRecovery(found)
	return nil
}

func (s *state) logRecovery(r local.Recovery) {
	for _, d := range r.Damage {
		s.damage.AddLocal(d.Offsets, fmt.Sprintf("the local segment at offset %d is corrupt: %s", d.Segment, d.Why))
	}
	switch {
	case r.TruncatedAt != tiers.NoOffset:
		s.log.Warn("truncated a torn or corrupt tail of the local log", "offset", r.TruncatedAt, "bytes", r.TruncatedBytes, "lost_segments", r.LostSegments)
	case !r.Clean:
		s.log.Info("recovered the local log after an unclean shutdown", "segments", r.Scanned, "bytes", r.Bytes, "rebuilt_indexes", r.RebuiltIndexes)
	}
}

// startFromRemote returns the initial state of an empty local log. It starts at the end of the
// remote segments, so that their offsets are not reused.
func (s *state) startFromRemote(o opening, start local.Start) (local.Start, error) {
	if err := s.finishUploadsAfter(o, plan.LocalLog{Epoch: tiers.NoEpoch}); err != nil {
		return start, err
	}
	bucket := s.uploads(o)
	tail, ok := bucket.Tail()
	if bucket.err != nil {
		return start, bucket.err
	}
	if !ok || tail.End <= start.LogStart {
		return s.startWithKeptProducers(o, start)
	}
	meta, err := s.resumeMeta(o, bucket, tail, "cannot determine the next offset of an empty local log")
	if err != nil && o.deps.Unelected && o.gone(tail, err) != nil {
		return start, nil //nolint:nilerr // another replica may have the records, or this one catches up as the leader
	}
	if err != nil {
		return start, err
	}
	resume := plan.ResumeAt(meta.Lineage, start.LogStart, tail.End)
	if c := s.index().Coverage(resume.Truth()); c < tail.End {
		if s.catalog.Invalid() != nil {
			return start, s.catalog.Invalid()
		}
		s.log.Error("a range of offsets is missing from the bucket; consumers stop there until it is restored or skipped with `strandline topic reopen TOPIC --accept-loss`", "from_offset", c)
	}
	s.log.Info("local log is empty; starting it at the end offset of the segments in the bucket", "log_start", start.LogStart, "log_end", tail.End)
	return replication.StartAfter(resume, tail, meta), nil
}

// known implements local.Options.Known. It returns the control database's log start offset, and the
// base of the first finished segment that ends above it.
func (s *state) known() (start, kept tiers.Offset) {
	kept = tiers.NoOffset
	for row := range s.index().All() {
		if row.State == tiers.CopyFinished && row.End > s.id.LogStart && (kept == tiers.NoOffset || row.Base < kept) {
			kept = row.Base
		}
	}
	return s.id.LogStart, kept
}

// tailMeta reads the metadata object of tail. why describes, for the error, the consequence of a
// failure.
func (s *state) tailMeta(o opening, tail tiers.RemoteSegment, why string) (*remote.SegmentMeta, error) {
	if o.deps.Cache == nil {
		return nil, tiers.E(tiers.RemoteUnavailable, "open", s.place,
			"records up to offset %d are in a bucket, but this node was started without one: configure the bucket setting and restart it", tail.End)
	}
	var meta *remote.SegmentMeta
	var err error
	o.outside(func() { meta, err = o.deps.Cache.Meta(o.ctx, tail) })
	if errors.Is(err, remote.ErrNotFound) && !s.id.Leads() && s.deletedMeanwhile(o, tail) {
		return nil, tiers.E(tiers.TimedOut, "open", s.place,
			"the leader has deleted segment [%d,%d) while this replica was opening", tail.Base, tail.End)
	}
	if err != nil {
		return nil, tiers.E(fault.ReadKind(err), "open", s.place, "%s: the metadata object of segment [%d,%d) cannot be read: %w", why, tail.Base, tail.End, err)
	}
	return meta, nil
}

// deletedMeanwhile reports whether the deletion of a segment has begun since the rows were read.
func (s *state) deletedMeanwhile(o opening, row tiers.RemoteSegment) bool {
	rows, err := o.deps.Registry.Segments(o.ctx, s.id.ID, s.id.Gen)
	return err == nil && !slices.ContainsFunc(rows, func(now tiers.RemoteSegment) bool {
		return now.ID == row.ID && now.State == row.State
	})
}

// checkCovered checks that the bucket has the whole range. A gap is data loss that only an
// operator may accept. Expired records lie below the range, because the partition's row stores
// the log start (R8).
func (s *state) checkCovered(truth remoteindex.Truth) error {
	if c := s.index().Coverage(truth); c < truth.Bound {
		if s.catalog.Invalid() != nil {
			return s.catalog.Invalid()
		}
		next, _ := s.index().Next(c, truth)
		return tiers.E(tiers.StorageFailed, "open", s.place,
			"neither the local log nor the bucket has a segment for offsets [%d,%d): restore the local log or the "+
				"objects, then stop all nodes and run `strandline recover`, which reports any gap that is left",
			c, next.From)
	}
	return nil
}

// lead reconciles the local log with the control database's partition and segment rows, and records
// the new leader epoch. uncompared is the result of uncomparedRollback.
func (s *state) lead(o opening, uncompared bool) error {
	if err := s.catchUp(o); err != nil {
		return err
	}
	if err := s.settleEpochs(o, uncompared); err != nil {
		return err
	}
	if s.damagedUpload.End > o.deps.LostUpload.End {
		o.deps.LostUpload = LostUpload{End: s.damagedUpload.End, Epoch: s.damagedUpload.Epochs.Last()}
	}
	o.deps.Acknowledged = max(o.deps.Acknowledged, s.lostUploadEnd(o))
	if err := s.verifyLocalSegments(o); err != nil {
		return err
	}
	if err := s.checkRows(); err != nil {
		return err
	}
	if err := s.finishUploadsWithin(o, true); err != nil {
		return err
	}
	if err := s.raiseStart(); err != nil {
		return err
	}
	if err := s.checkAcknowledged(o); err != nil {
		return err
	}
	if err := s.checkNotNewer(o, uncompared); err != nil {
		return err
	}
	if err := s.adoptOutcomes(o); err != nil {
		return err
	}
	if err := s.local.Assign(s.id.Epoch, s.local.LogEnd()); err != nil { // T6
		return tiers.E(tiers.StorageFailed, "open", s.place, "add leader epoch %d to the leader epoch checkpoint: %w", s.id.Epoch, err)
	}
	if err := s.restoreMarkers(); err != nil {
		return err
	}
	if s.id.Seal.Phase == seal.Pending {
		if err := s.freeze(); err != nil {
			return tiers.E(tiers.StorageFailed, "seal", s.place, "%w", err)
		}
	}
	s.committed = s.local.LogEnd() // recovery has synced the whole log
	if !s.id.alone() {
		s.committed = s.agreedBefore() // the followers may lack part of the log
		s.isr.begin(s.id, s.local.LogEnd(), s.now())
	}
	return nil
}

// catchUp resets a local log that lost its tail to the remote end offset, so that acknowledged
// offsets are not reused.
func (s *state) catchUp(o opening) error {
	end := s.local.LogEnd()
	own := plan.LocalLog{
		Start: s.local.LogStart(), End: end, Lineage: s.local.Lineage(), Epoch: o.epoch, Alone: s.id.alone(),
		GaveUp: s.continued.GaveUp,
	}
	if err := s.finishUploadsAfter(o, own); err != nil {
		return err
	}
	bucket := s.uploads(o)
	standing, tail := bucket.Compare(own)
	if bucket.err != nil || standing == plan.Current {
		return bucket.err
	}
	if err := s.checkRemoteKept("the local log is behind the bucket", tail.End); err != nil {
		return err
	}
	meta, err := s.resumeMeta(o, bucket, tail,
		"cannot determine the next offset because the local log is behind the bucket")
	if err != nil {
		return err
	}
	logStart := max(s.authority().Start, s.id.LogStart)
	resume := plan.ResumeAt(meta.Lineage, logStart, tail.End)
	truth, from, parted := resume.Truth(), max(logStart, s.local.LocalLogStart()), end
	agreed := resume.Shared(own, from)
	if standing == plan.Superseded { // the other copy may never have had the last records of this one
		parted = agreed
	}
	if !o.deps.AcceptLoss { // otherwise a gap after the local records is given up once the partition is open
		after := remoteindex.Truth{Lineage: truth.Lineage, Start: max(from, parted), Bound: truth.Bound}
		if err := s.checkCovered(after); err != nil {
			return err
		}
	}
	copies, err := s.findLostCopies(o, truth, parted)
	if err != nil {
		return tiers.E(tiers.KindOf(err), "open", s.place,
			"the local log (end offset %d) is behind the remote log (end offset %d), but cannot be replaced by it, because verifying the remote copies of the local segments failed: %w", end, tail.End, err)
	}
	message := "local log lost its tail; resetting it to the remote end offset"
	if standing == plan.Superseded {
		message = "remote log has a newer leader epoch, written from another copy of this disk; resetting the local log to the remote end offset"
	} else if len(copies) > 0 {
		if lost := s.lostUploads(o, truth, end); len(lost) > 0 {
			return s.continueBefore(o, lost, truth)
		}
		parted = agreed // discarded records must not replace a lost segment
		copies = slices.DeleteFunc(copies, func(c lostCopy) bool { return c.From >= parted })
	}
	if parted < end {
		if err := s.yieldFrom(parted); err != nil {
			return err
		}
	}
	if err := s.storeOnlyCopies(o, truth, copies); err != nil {
		return tiers.E(cmp.Or(tiers.KindOf(err), tiers.StorageFailed), "open", s.place, "%w", err)
	}
	s.log.Warn(message, "log_end", end, "remote_end", tail.End, "log_start", logStart)
	s.incarnation++
	err = s.local.Restart(replication.StartAfter(resume, tail, meta))
	if err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "%w", err)
	}
	return nil
}

// raiseStart advances the log start offset to the control database's value. It never infers expiry
// from a missing segment (R15), because that value is raised before any deletion (R8).
func (s *state) raiseStart() error {
	start := max(s.authority().Start, s.id.LogStart)
	if s.id.Leads() {
		s.logStart.report(s, s.authority().Start, start, catalog.ReasonBelow)
	}
	if start > s.local.LogEnd() && s.id.LogStart <= s.local.LogEnd() {
		return tiers.E(tiers.StorageFailed, "open", s.place,
			"the log-start-offset-checkpoint file is corrupt: it has log start offset %d, above the log end offset %d; remove the partition's line from the file", start, s.local.LogEnd())
	}
	if start > s.local.LogEnd() {
		s.log.Warn("log start offset is above the local log end; resetting the local log to the start offset", "log_start", start, "log_end", s.local.LogEnd())
		s.incarnation++
		if err := s.local.Restart(local.Start{LogStart: start, At: start}); err != nil {
			return tiers.E(tiers.StorageFailed, "open", s.place, "%w", err)
		}
		return nil
	}
	switch end, missing := s.hole(start); {
	case missing && s.catalog.Invalid() != nil:
		return tiers.E(tiers.StorageFailed, "open", s.place, "offset %d cannot be read from the local disk or the bucket: %w", start, s.catalog.Invalid())
	case missing:
		s.log.Error("records at the start of the log are missing from both the local disk and the remote segment index; "+
			"run `strandline verify` to copy them from another replica, or else stop all nodes and run `strandline recover` "+
			"to get back any that are still in the bucket, or `strandline topic trim` to skip the gap",
			"from_offset", start, "end_offset", end)
	}
	return s.raiseTo(start)
}

func (s *state) raiseTo(start tiers.Offset) error {
	if start <= s.local.LogStart() {
		return nil
	}
	if err := s.local.RaiseLogStart(start); err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "%w", err)
	}
	return nil
}

// hole reports whether the offsets from start on are missing from every tier, and where the log
// resumes.
func (s *state) hole(start tiers.Offset) (end tiers.Offset, missing bool) {
	end = s.local.LocalLogStart()
	truth := s.authority().Between(start, noLimit)
	if start >= end {
		return end, false
	}
	if _, where := s.index().Find(start, truth); where == remoteindex.Covered {
		return end, false
	}
	if first, ok := s.index().Next(start, truth); ok {
		end = min(end, first.From)
	}
	return end, true
}
