package partition

// The steps of an erase request that concern one replica. gateway/internal/erase coordinates them.
// Each can be repeated, and fails with OffsetNotAvailable while it has to wait.

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/view"
)

type (
	// EraseBound separates the records that were written before an erase request from later ones.
	EraseBound = cleaner.EraseBound
	// Erased selects the records of an erase request.
	Erased = cleaner.Erased
)

const opErase = "erase from"

type eraseCall struct {
	Erased
	result chan eraseResult // has capacity 1, and gets exactly one result
}

type eraseResult struct {
	records int64
	err     error
}

// ErrUncounted is wrapped by an error of EraseKeys if it may have removed more records than it reports.
var ErrUncounted = errors.New("its last rewrite may have taken effect")

// EraseBound returns the bound of an erase request that begins now.
func (o *Owner) EraseBound(ctx context.Context) (EraseBound, error) {
	if err := o.syncLogEnd(ctx, opErase); err != nil {
		return EraseBound{}, err
	}
	return query(ctx, o, opErase, func(s *state) (EraseBound, error) {
		bound := EraseBound{Gen: s.id.Gen, Epoch: o.reader.RecordEpoch(s.id.Epoch), End: s.marks().LogEnd}
		// Without its lease, this node may not know that another leader has acknowledged later records.
		return bound, cmp.Or(s.checkLeader(opErase), o.admit(opErase, &s.view.log, tiers.NoEpoch))
	})
}

// EraseEnd returns the end of the records of the log that precede b.
func (o *Owner) EraseEnd(b EraseBound) tiers.Offset { return b.EndIn(o.latest(), o.id.Gen) }

// CountKeys counts the records whose key matches, in every tier.
//
// Deprecated: Use CountErased.
func (o *Owner) CountKeys(ctx context.Context, match func(key []byte) bool) (int64, error) {
	return o.CountErased(ctx, Erased{Match: match})
}

// CountErased is CountKeys for any selection. It ignores the bound.
func (o *Owner) CountErased(ctx context.Context, e Erased) (int64, error) {
	if err := o.syncLogEnd(ctx, opErase); err != nil {
		return 0, err
	}
	differing, err := query(ctx, o, opErase, func(s *state) (tiers.Offset, error) {
		if err := s.checkOpen(); err != nil {
			return 0, err
		}
		return view.DifferingEnd(&s.view.log, s.local.Segments()), nil
	})
	if err != nil {
		return 0, err
	}
	p := newCleanPass(o, nil)
	p.Reader = o.reader.FromBucketBelow(differing) // as the rewrite does
	p.setRules(*o.config.Load(), o.deps.Now())
	e.Gen = o.id.Gen
	return p.CountErased(ctx, o.id.ID, e, o.mapBudget(ctx, o.cleanerQueue.NewJob(o.id.Name.Topic, jobs.Erase)))
}

func (o *Owner) mapBudget(ctx context.Context, job *jobs.CleanerJob) cleaner.Budget {
	reserve := func(bytes int64) (func(), error) { return job.Reserve(ctx, jobs.Memory, bytes, o.mapBytes()) }
	return cleaner.Budget{Bytes: o.mapBytes(), Reserve: reserve}
}

// extendTo appends an empty batch if the log ends below end, and waits until it is replicated.
func (o *Owner) extendTo(ctx context.Context, end tiers.Offset) (err error) {
	from := o.latest().LogEnd
	if from >= end {
		return nil
	}
	p := &PendingAppend{owner: o, began: o.deps.Now()}
	c := &p.call
	c.data, c.all, c.done = batch.Gap(from, end, o.id.Epoch), true, make(chan struct{})
	c.header, err = batch.Parse(c.data)
	if err = cmp.Or(err, o.suspended()); err != nil {
		return err
	}
	if err = p.start(ctx); err == nil {
		_, err = p.Wait(ctx)
	}
	return err
}

// UploadThrough closes the segments below end. In a tiered partition it also uploads them, and
// releases them from the WAL. It uploads before it rolls, so that retries during an outage create
// no segments.
func (o *Owner) UploadThrough(ctx context.Context, end tiers.Offset) error {
	upload := func() error {
		if !o.config.Load().Remote {
			return nil
		}
		return o.copyAndPrune(ctx)
	}
	if err := upload(); err != nil {
		return err
	}
	err := o.try(ctx, "roll", func(s *state) error {
		if min(s.local.Active().Base, s.rewritableEnd()) >= end {
			return nil
		}
		return s.onRoll()
	})
	if err != nil {
		return err
	}
	return upload()
}

// EraseKeys removes the selected records from the segments that serve the log, and returns how many
// it removed, also with an error. The work continues if ctx ends.
func (o *Owner) EraseKeys(ctx context.Context, e Erased) (int64, error) {
	if e.Gen != o.id.Gen {
		return 0, nil // the partition was purged
	}
	end, err := query(ctx, o, opErase, func(s *state) (tiers.Offset, error) {
		v := &s.view.log
		end := e.EndIn(v, s.id.Gen)
		switch err := s.cleaner.obstacle(s, opErase); {
		case err != nil:
			return 0, err
		case s.untieredReplica():
			return 0, cleaner.ErrUntiered(s.place, "erase records")
		case v.LastStable < end:
			return 0, cleaner.Waiting(s.id.Name,
				"the records from offset %d on belong to an open transaction (see `strandline transaction list`) "+
					"or are not replicated yet", v.LastStable)
		case s.sealed(): // the WAL releases whole extents, which may not end where a segment does
			end = v.LogEnd
		}
		end = max(end, min(v.LogStart+1, v.LogEnd)) // the first segment has bytes below the log start
		return cleaner.RewriteEnd(v, end), nil
	})
	if err == nil {
		err = o.extendTo(ctx, end)
	}
	if err == nil {
		err = o.UploadThrough(ctx, end)
	}
	call := &eraseCall{e, make(chan eraseResult, 1)}
	if err == nil {
		err = o.try(context.WithoutCancel(ctx), opErase, func(s *state) error {
			err := s.checkLeader(opErase)
			if err == nil {
				s.cleaner.erases = append(s.cleaner.erases, call)
			}
			return err
		})
	}
	if err != nil {
		return 0, err
	}
	select {
	case r := <-call.result:
		return r.records, r.err
	case <-ctx.Done():
		return 0, tiers.E(tiers.TimedOut, opErase, o.place, "%w, and %w", context.Cause(ctx), ErrUncounted)
	}
}

// erased returns the result of a pass for an erase request.
func (p *cleanPass) erased() eraseResult {
	o, err := p.owner, cmp.Or(p.Result.Err, p.afterCommit)
	if closed := o.checkOpen(opErase); err != nil && closed != nil {
		err = closed
	} else if errors.Is(err, jobs.ErrYielded) {
		err = cleaner.Waiting(o.id.Name, "the rewrite starts again, because the partition or its settings changed")
	}
	if err != nil && p.uncertain {
		err = fmt.Errorf("%w, and %w", err, ErrUncounted)
	}
	return eraseResult{p.Result.PolicyDropped, err}
}

// EraseProgress describes what a call of EraseKeys is doing or waiting for.
func (o *Owner) EraseProgress(ctx context.Context) (text string, bytesRead int64, _ error) {
	status, err := query(ctx, o, opErase, func(s *state) (CompactionStatus, error) {
		switch cl := &s.cleaner; {
		case cl.running != nil && cl.running.erase != nil && len(cl.erases) > 0:
			return CompactionStatus{Waiting: "rewriting segments for one erase request after another"}, nil
		case cl.running != nil && cl.running.erase != nil:
			return cl.status(s), nil
		case cl.running != nil && len(cl.erases) > 0:
			return CompactionStatus{Waiting: "waiting for a compaction pass to stop"}, nil
		case len(cl.erases) > 0:
			return CompactionStatus{Waiting: "reading the list of remote segments from the control database"}, nil
		}
		return CompactionStatus{Waiting: "uploading the newest records"}, nil
	})
	return cmp.Or(status.Waiting, "rewriting segments"), status.BytesRead, err
}

func (p *cleanPass) eraseKeys(ctx context.Context, e Erased) error {
	if err := p.owner.cleaning.Acquire(ctx, 1); err != nil {
		return err
	}
	defer p.owner.cleaning.Release(1)
	p.onRequest = opErase
	var end tiers.Offset
	err := p.callLoop(ctx, func(s *state) error {
		end = e.EndIn(&s.view.log, s.id.Gen)
		return p.begin(s)
	})
	if err != nil {
		return err
	}
	return p.EraseKeys(ctx, e, end, p.owner.mapBudget(ctx, p.job))
}

// ServesErased reports whether EraseKeys must run again, because a later leader has uploaded a selected record
// from below the log start. Once DropErasedSegments has succeeded, this replica has no other such segment.
func (o *Owner) ServesErased(ctx context.Context, e Erased) (bool, error) {
	if err := o.reader.Admit(opErase, o.latest(), tiers.NoEpoch); err != nil || o.deps.Cache == nil {
		return false, err
	}
	p := newCleanPass(o, &cleaner.Progress{})
	p.setRules(*o.config.Load(), o.deps.Now())
	return p.ServesErased(ctx, e)
}

// DropErasedObjects starts to delete the objects that hold a selected record and no longer serve
// the log. It returns nil once there is none. scanned remembers which objects were read, and starts
// empty.
func (o *Owner) DropErasedObjects(ctx context.Context, e Erased, scanned map[tiers.SegmentID]tiers.Offset) error {
	if err := o.reader.Admit(opErase, o.latest(), tiers.NoEpoch); err != nil || o.deps.Cache == nil {
		return err
	}
	p := newCleanPass(o, &cleaner.Progress{})
	p.setRules(*o.config.Load(), o.deps.Now())
	found, err := p.FindLeftovers(ctx, o.id.ID, e, scanned)
	if err != nil || len(found) == 0 {
		return err
	}
	return o.try(ctx, opErase, func(s *state) error {
		if s.config.Retention.LegalHold {
			return s.heldErr(opErase)
		}
		// An object that is being written serves no reader yet, and may hold an undecodable record that stays.
		base := s.uploader.currentBase()
		if s.catalog.Complete() && !s.catalog.Writing(catalog.Cleaner) && (base == tiers.NoOffset || base >= e.End) {
			rows, err := cleaner.Deletable(&s.view.log, s.id.Gen, found)
			for _, row := range rows {
				s.catalog.CondemnNow(row, catalog.ReasonErased)
			}
			if err != nil {
				return err
			}
		}
		return cleaner.Waiting(s.id.Name, "old segments are deleted from the bucket after file.delete.delay.ms (%s), "+
			"once no upload or rewrite is running; %d left", s.config.Retention.Delay, len(found))
	})
}

// ReloadSegments waits until this replica has read the remote segment rows again. A follower then
// no longer serves the local segments that the leader has rewritten.
func (o *Owner) ReloadSegments(ctx context.Context) error {
	if o.deps.Cache == nil {
		return nil
	}
	return o.await(ctx, "read the remote segments of", "", func(s *state, response chan<- error) {
		s.cleaner.addReload(s, response)
	})
}

func (cl *logCleaner) addReload(s *state, response chan<- error) {
	if err := s.checkOpen(); err != nil {
		response <- err
		return
	}
	cl.reloads = append(cl.reloads, response)
	s.catalog.Invalidate()
	s.catalog.RetryNow()
}

// DropErasedSegments starts to evict the local segments that may hold a record which EraseKeys has
// removed below end, and returns nil once there is none. logStart is the leader's. Eviction may have
// to wait until the leader has uploaded the offsets below the returned one.
func (o *Owner) DropErasedSegments(ctx context.Context, logStart, end tiers.Offset) (upload tiers.Offset, err error) {
	if err := o.ReloadSegments(ctx); err != nil {
		return 0, err
	}
	var pending error
	upload, err = query(ctx, o, opErase, func(s *state) (tiers.Offset, error) {
		if err := s.checkOpen(); err != nil {
			return 0, err
		}
		v := &s.view.log
		stale := view.StaleEnd(v, s.local.Segments(), logStart, end)
		switch {
		case stale > 0:
			pending = cleaner.Waiting(s.id.Name, "the local segments below offset %d are being evicted", stale)
		case v.LocalLogEnd < end: // a fetch in flight could still bring an old segment's records
			pending = cleaner.Waiting(s.id.Name, "the replica is catching up to offset %d", end)
		default:
			pending = s.local.CheckSegmentFiles()
		}
		return stale, s.evictBelow(stale)
	})
	if err != nil {
		return 0, err
	}
	return upload, pending
}

// evictBelow closes the local segments below end, and evicts those that the log no longer needs.
func (s *state) evictBelow(end tiers.Offset) error {
	if s.local.Active().Base < end {
		if err := s.onRoll(); err != nil {
			return err
		}
	}
	s.evictUploaded(end)
	s.evictor.refresh(s)
	return nil
}
