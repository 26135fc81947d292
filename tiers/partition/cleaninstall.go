package partition

// A rewritten segment is installed in the bucket first and on disk second (CMP-K7, CMP-K10):
//
//	temporary files -> row CopyStarted -> objects, read back -> ReplaceSegments
//	                -> index and local swap, in one View -> old objects deleted after Retention.Delay
//
// The disk can therefore lag behind the bucket. That is safe as long as no later local segment is
// swapped, which could remove the tombstone of a value that the outdated segment still has.

import (
	"cmp"
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// apply installs a round.
//
// If a rewrite is lost before its replacement is published, a rebuild falls back to its sources.
// That is harmless while every record that it removed is still superseded. Replacements are
// therefore published before a tombstone expires, and before and after a policy drops survivors.
func (p *cleanPass) apply(ctx context.Context, round *cleaner.Round) error {
	c, erases := p.config.Compaction, round.Records[cleaner.PolicyDropped] > 0
	if erases || round.Records[cleaner.Expired] > 0 {
		// The values that a tombstone supersedes were removed by the pass that stamped it.
		since := p.result.At.Add(-c.DeleteRetention)
		if c.hasPolicy() {
			since = p.result.At
		}
		if err := p.publish(ctx, since); err != nil {
			return err
		}
	}
	if err := p.rewrite(ctx, round); err != nil {
		return err
	}
	if len(round.Erasable) > 0 {
		p.eraseRound(ctx, round)
	}
	if erases || p.retry && c.hasPolicy() {
		return p.publish(ctx, p.result.At)
	}
	return nil
}

// publish calls CleanerDeps.Publish, unless no replaced segment is left in the bucket or a pass
// that began after since has called it.
func (p *cleanPass) publish(ctx context.Context, since time.Time) error {
	publish, needed := p.owner.deps.Cleaner.Publish, false
	err := p.callLoop(ctx, func(s *state) error {
		for row := range s.index.All() {
			needed = needed || row.State == tiers.DeleteStarted && !s.cleaner.publishedAt.After(since)
		}
		return nil
	})
	if err != nil || !needed || publish == nil {
		return err
	}
	if err := p.owner.tools().mayDelete(ctx); err != nil {
		return err
	}
	if err := publish(ctx); err != nil {
		return err
	}
	return p.callLoop(ctx, func(s *state) error { s.cleaner.publishedAt = p.result.At; return nil })
}

// rewrite installs the groups of a round in offset order.
func (p *cleanPass) rewrite(ctx context.Context, round *cleaner.Round) error {
	p.progress.phase.Store("rewriting")
	var window time.Duration
	if r := p.config.Retention; r.Policy != (Policy{}) {
		window = p.config.Local.SegmentAge
	} else if r.On {
		window = r.Total.Age / 4
	}
	for _, g := range round.Groups(p.config.Local.SegmentBytes, window.Milliseconds()) {
		if err := p.rewriteGroup(ctx, round, g); err != nil {
			return err
		}
	}
	return nil
}

func (p *cleanPass) rewriteGroup(ctx context.Context, round *cleaner.Round, g cleaner.Group) error {
	units := p.units[g.First:g.Next]
	var out *local.Cleaned
	err := p.ifValid(ctx, func(s *state) (err error) {
		out, err = s.view.files.NewCleaned(units[0].Base, units[len(units)-1].End, s.newID())
		return err
	})
	if err != nil {
		return err
	}
	defer out.Close()
	aborted, err := round.Rewrite(g, func(b []byte) error { return cmp.Or(out.Append(b), p.throttle(ctx, len(b))) })
	if err != nil {
		return err
	}
	f, err := out.Finish(aborted)
	if err != nil {
		return err
	}
	if len(units[0].rows) == 0 {
		err = p.ifValid(ctx, func(s *state) error { return s.swap(out) })
	} else {
		err = p.replaceRemote(ctx, units, out, f)
	}
	if err != nil {
		return err
	}
	for _, u := range units {
		p.result.BytesBefore += u.Size
	}
	p.result.BytesAfter += f.Segment.Size
	p.result.Replaced += len(units)
	p.result.Written++
	return nil
}

func (s *state) swap(c *local.Cleaned) error {
	err := s.local.Swap(c)
	if err != nil && tiers.KindOf(err) != tiers.Conflict {
		return s.diskFailed("swap segments", err)
	}
	return err
}

func (p *cleanPass) replaceRemote(ctx context.Context, units []cleanUnit, out *local.Cleaned, f *local.SegmentFiles) error {
	a, err := p.uploadRewrite(ctx, units[len(units)-1], f)
	if err != nil {
		return err
	}
	var old []tiers.SegmentID
	for _, u := range units {
		for _, row := range u.rows {
			old = append(old, row.ID)
		}
	}
	committing := make(chan struct{})
	defer close(committing)
	if err := p.ifValid(ctx, func(s *state) error { s.cleaner.committing = committing; return nil }); err != nil {
		return err
	}
	if err := p.owner.deps.Cleaner.Rewrites.ReplaceSegments(ctx, a.fence, a.seg, old); err != nil {
		return err
	}
	return p.callLoop(ctx, func(s *state) error {
		if err := s.outdated(p.tokens); err != nil {
			return err
		}
		if err := s.onReplaced(a.seg, old); err != nil {
			return err
		}
		p.unresolved = false
		if s.outdatedEnd(a.seg.Base) == 0 {
			if err := s.swap(out); tiers.KindOf(err) != tiers.Conflict {
				return err
			}
		}
		s.evictOutdated()
		return nil
	})
}

// uploadRewrite stores f in the bucket under a CopyStarted row. last is the group's last unit.
func (p *cleanPass) uploadRewrite(ctx context.Context, last cleanUnit, f *local.SegmentFiles) (a attempt, err error) {
	t := p.owner.tools()
	source, err := p.owner.openSegment(ctx, last.pieces[len(last.pieces)-1].Segment)
	if err != nil {
		return a, err
	}
	f.Producers = source.meta.Producers
	// A rebuild may adopt the objects, so writing them needs the bucket claim as a deletion does.
	if err := t.mayDelete(ctx); err != nil {
		return a, err
	}
	if before := p.owner.deps.Cleaner.BeforeUpload; before != nil {
		if err := before(ctx); err != nil {
			return a, err
		}
	}
	if err := p.ifValid(ctx, func(s *state) error { a = s.cleaner.newRewrite(s, f.Segment); return nil }); err != nil {
		return a, err
	}
	p.unresolved = true
	if err := t.registry.CopyStarted(ctx, a.fence, a.seg); err != nil {
		return a, err
	}
	err = a.uploadFiles(ctx, t.cache.Bucket(), f)
	return a, err
}

func (cl *logCleaner) newRewrite(s *state, seg local.Segment) attempt {
	for row := range s.index.All() {
		cl.generation = max(cl.generation, row.Generation)
	}
	cl.generation++
	lineage := s.authority().lineage
	return attempt{fence: s.fence(), lineage: lineage.TruncateEnd(seg.Next), cluster: s.cluster, name: s.id.Name, seg: tiers.RemoteSegment{
		ID: s.newID(), Partition: s.id.ID, Gen: s.id.Gen, Base: seg.Base, End: seg.Next, Epochs: plan.SegmentLineage(lineage, seg.Base, seg.Next),
		State: tiers.CopyStarted, MaxTimestamp: seg.MaxTimestamp, Generation: cl.generation, CopierEpoch: s.id.Epoch, Copier: s.id.Node, CreatedAt: s.now().UTC(),
	}}
}

// onReplaced applies a committed replacement to the index, which a reload may have done already.
func (s *state) onReplaced(seg tiers.RemoteSegment, old []tiers.SegmentID) (err error) {
	before, x := s.index, s.index
	if _, known := x.Get(seg.ID); !known {
		if x, err = x.Apply(seg); err != nil {
			return err
		}
	}
	seg.State = tiers.CopyFinished
	if x, err = x.Apply(seg); err != nil {
		return err
	}
	s.index, _ = x.MoveAll(old, tiers.DeleteStarted)
	s.reloader.overtaken = s.reloader.busy
	for _, id := range old {
		if row, ok := s.index.Get(id); ok {
			s.deleter.put(obsoleteSegment{seg: row, reason: reasonCompacted})
			s.deleter.adoptMarked(s, row, before)
		}
	}
	return nil
}
