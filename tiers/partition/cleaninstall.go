package partition

// A rewritten segment is installed in the bucket first and on disk second (CMP-K7, CMP-K10):
//
//	temporary files -> row CopyStarted -> objects, read back -> ReplaceSegments
//	                -> index and local swap, in one View -> old objects deleted after Retention.Delay
//
// The disk can therefore lag behind the bucket. That is safe as long as no later local segment is
// swapped, which could remove the tombstone of a value that the outdated segment still has.

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/plan"
)

// NewCleaned implements cleaner.Host.
func (p *cleanPass) NewCleaned(ctx context.Context, from, end tiers.Offset) (out *local.Cleaned, err error) {
	err = p.ifValid(ctx, func(s *state) error {
		out, err = s.view.log.Files.NewCleaned(from, end, s.newID())
		return err
	})
	return out, err
}

func (s *state) swap(c *local.Cleaned) error { return s.swapResult(s.local.Swap(c)) }

func (s *state) swapResult(err error) error {
	if err != nil && tiers.KindOf(err) != tiers.Conflict {
		return s.diskFailed("swap segments", err)
	}
	return err
}

// Install implements cleaner.Host. If it fails after its first row write, abandonRewrite must follow.
func (p *cleanPass) Install(
	ctx context.Context, out *local.Cleaned, f *local.SegmentFiles, old []tiers.SegmentID,
) (err error) {
	defer func() {
		p.uncertain = p.uncertain && err != nil
		if err != nil && p.onRequest == opErase { // the pass continues if the segment has expired
			_ = p.callLoop(ctx, func(s *state) error { s.cleaner.abandonRewrite(s); return nil })
		}
	}()
	if len(old) == 0 {
		return p.ifValid(ctx, func(s *state) error {
			p.uncertain = true
			return s.swap(out)
		})
	}
	a, err := p.uploadRewrite(ctx, f)
	if err != nil {
		return err
	}
	committing := make(chan struct{})
	defer close(committing)
	if err := p.ifValid(ctx, func(s *state) error { s.cleaner.committing = committing; return nil }); err != nil {
		return err
	}
	p.uncertain = true
	if err := p.commit(ctx, a, old); err != nil {
		return err
	}
	err = p.callLoop(ctx, func(s *state) error {
		began := s.now()
		defer func() { p.Stalled += s.now().Sub(began) }()
		s.cleaner.rewrites = s.cleaner.queue.Snapshots.Ticket()
		if err := s.outdated(p.tokens); err != nil {
			return err
		}
		if err := s.catalog.Add(a.Row, old...); err != nil {
			return err
		}
		s.catalog.End(catalog.Cleaner)
		// The offsets of a discarded tail can cross the seal, which no local segment may (SEAL-P6).
		if a.Row.Base < p.Rules.Seal && p.Rules.Seal < a.Row.End {
			s.evictOutdated()
			return nil
		}
		if s.outdatedEnd(a.Row.Base) == 0 {
			if err := s.swap(out); tiers.KindOf(err) != tiers.Conflict {
				return err
			}
		}
		s.evictOutdated()
		return nil
	})
	if err != nil && p.onRequest == opErase && p.owner.checkOpen(opErase) != nil {
		// The rewrite is committed and the next owner serves it, so the request must count its records.
		p.afterCommit = err
		return nil
	}
	return err
}

// eraseCommitGrace is how long a closing partition waits for the outcome of an erase request's commit.
const eraseCommitGrace = 2 * time.Second

// commit replaces the rows of old. Only this pass knows how many records an erase request's rewrite
// removes, so it waits for the outcome although the leader epoch has ended.
func (p *cleanPass) commit(ctx context.Context, a attempt, old []tiers.SegmentID) error {
	if p.onRequest == opErase {
		patient, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(ctx, func() {
			pause.For(patient, eraseCommitGrace)
			cancel()
		})()
		ctx = patient
	}
	return p.owner.deps.Cleaner.Rewrites.ReplaceSegments(ctx, a.fence, a.Row, old)
}

// uploadRewrite stores f in the bucket under a CopyStarted row.
func (p *cleanPass) uploadRewrite(ctx context.Context, f *local.SegmentFiles) (a attempt, err error) {
	t := p.owner.tools()
	// A rebuild may adopt the objects, so writing them needs the bucket claim as a deletion does.
	if err := t.mayDelete(ctx); err != nil {
		return a, err
	}
	if p.owner.wal != nil { // a rebuild must not restore the WAL below the rewrite
		if err := p.owner.deps.WAL.Publish(ctx); err != nil {
			return a, err
		}
	}
	if before := p.owner.deps.Cleaner.BeforeUpload; before != nil {
		if err := before(ctx); err != nil {
			return a, err
		}
	}
	if err := p.whenSettled(ctx, func(s *state) { a = s.cleaner.beginRewrite(s, f.Segment) }); err != nil {
		return a, err
	}
	if m := p.Merged; m != nil {
		a.Row.CreatedAt, a.Validated = m.Uploaded, m.Validated
	}
	if err = t.rows.CopyStarted(ctx, a.fence, a.Row); err == nil {
		err = a.Put(ctx, t.cache.Bucket(), f)
	}
	return a, err
}

// whenSettled runs step once no reload is due. A pass with many groups would otherwise overtake
// every reload, and uploads would wait until it ends.
func (p *cleanPass) whenSettled(ctx context.Context, step func(*state)) (err error) {
	for err == nil {
		var reloaded chan error
		err = p.ifValid(ctx, func(s *state) error {
			if s.catalog.Settled() {
				step(s)
			} else {
				reloaded = make(chan error, 1)
				s.cleaner.reloads = append(s.cleaner.reloads, reloaded)
			}
			return nil
		})
		if reloaded == nil {
			return err
		}
		select {
		case err = <-reloaded:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func (cl *logCleaner) beginRewrite(s *state, seg local.Segment) attempt {
	s.catalog.Begin(catalog.Cleaner)
	for row := range s.index().All() {
		cl.generation = max(cl.generation, row.Generation)
	}
	cl.generation++
	lineage := s.authority().Lineage
	like := tiers.RemoteSegment{Base: seg.Base, End: seg.Next, Epochs: plan.SegmentLineage(lineage, seg.Base, seg.Next), MaxTimestamp: seg.MaxTimestamp}
	a := attempt{Segment: s.newSegment(like, lineage), fence: s.fence()}
	a.Row.Generation = cl.generation
	return a
}

// abandonRewrite ends a rewrite that is not in the index, and schedules a reload. It reports whether there was one.
func (cl *logCleaner) abandonRewrite(s *state) (unknown bool) {
	if unknown = s.catalog.Writing(catalog.Cleaner); unknown {
		s.catalog.Unknown(catalog.Cleaner)
		cl.rewrites = 0
	}
	return unknown
}
