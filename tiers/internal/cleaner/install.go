package cleaner

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
)

// apply installs a round.
//
// If a rewrite is lost before its replacement is published, a rebuild falls back to its sources.
// That is harmless while every record that it removed is still superseded. Replacements are
// therefore published before a tombstone expires, and before a policy drops survivors or replaces
// records. The Host publishes the policy's own rewrites after the pass.
func (p *Pass) apply(ctx context.Context, round *Round) error {
	erases := round.Records[PolicyDropped] > 0 || round.redacts()
	if round.Replaced > 0 || erases && p.Rules.Uncompacted {
		if err := p.Host.MarkRewritten(ctx); err != nil {
			return err
		}
	}
	if round.Replaced > 0 {
		policy, err := p.Policy(ctx)
		if err != nil {
			return err
		}
		defer policy.Close()
		round.log.Policy = round.log.restricted(policy)
		p.ranking.giveTo(policy)
	}
	if erases || round.Records[Expired] > 0 {
		// The values that a tombstone supersedes were removed by the pass that stamped it.
		since := p.Result.At.Add(-time.Duration(p.Rules.DeleteRetention) * time.Millisecond)
		if p.hasPolicy() {
			since = p.Result.At
		}
		if err := p.Host.Publish(ctx, since); err != nil {
			return err
		}
	}
	if err := p.rewrite(ctx, round); err != nil {
		return err
	}
	if len(round.Excisable) > 0 {
		p.exciseRound(ctx, round)
	}
	round.applied = true
	return nil
}

// redacts reports whether the round replaces records, or removes aborted ones in place of that.
func (r *Round) redacts() bool {
	return r.Replaced > 0 || r.log.DropAborted && r.Records[Unreadable] > 0
}

// Redacted reports whether the pass has applied a round that redacts.
func (p *Pass) Redacted() bool {
	r := &p.Result
	return !r.Probation && (r.PolicyReplaced > 0 || p.Rules.Uncompacted && r.Unreadable > 0)
}

// rewrite installs the groups of a round in offset order.
func (p *Pass) rewrite(ctx context.Context, round *Round) error {
	p.Progress.Phase.Store("rewriting")
	for _, g := range round.Groups(p.SegmentBytes, p.Window.Milliseconds()) {
		if err := p.rewriteGroup(ctx, round, g, p.units[g.First:g.Next]); err != nil {
			return err
		}
		round.installed = g.Next
	}
	return nil
}

func (p *Pass) rewriteGroup(ctx context.Context, round *Round, g Group, units []Unit) error {
	var size int64
	for i := g.First; i < g.Next; i++ {
		size += round.sizeAfter(i)
	}
	return p.replace(ctx, units, size, func(write func([]byte) error) ([]local.AbortedTxn, error) {
		return round.Rewrite(g, write)
	})
}

// batchSource passes the batches of a new segment to write, and returns the aborted transactions that end in it.
type batchSource func(write func([]byte) error) ([]local.AbortedTxn, error)

// replace installs one segment of about the given size in the place of units.
func (p *Pass) replace(ctx context.Context, units []Unit, size int64, fill batchSource) error {
	release, err := p.Host.ReserveDisk(ctx, size)
	if err != nil {
		return err
	}
	defer release()
	out, err := p.Host.NewCleaned(ctx, units[0].Base, units[len(units)-1].End)
	if err != nil {
		return err
	}
	defer out.Close()
	open := opentxn.Unended{}
	aborted, err := fill(func(b []byte) error {
		h, _ := batch.Parse(b) // Append reports the error
		open.Add(h)
		return cmp.Or(out.Append(b), p.Host.Pace(ctx, len(b)))
	})
	if err != nil {
		return err
	}
	f, err := out.Finish(aborted)
	if err != nil {
		return err
	}
	var old []tiers.SegmentID
	for _, u := range units {
		for _, row := range u.rows {
			old = append(old, row.ID)
		}
	}
	if last := units[len(units)-1].pieces; len(old) > 0 {
		if f.Producers, err = p.Reader.ProducersAfter(ctx, last[len(last)-1]); err != nil {
			return err
		}
		// If a recovery has made that snapshot after a gap, it lacks the transactions of the earlier sources (R26).
		f.Producers = open.AddTo(f.Producers)
	}
	if err := p.Host.Install(ctx, out, f, old); err != nil {
		return err
	}
	for _, u := range units {
		p.Result.BytesBefore += u.Size
	}
	p.Result.BytesAfter += f.Segment.Size
	p.Result.Replaced += len(units)
	p.Result.Written++
	return nil
}

// exciseRound removes the records of round.Excisable from all replicas. After a failure they count as
// deferred, and the pass continues to remove superseded records.
func (p *Pass) exciseRound(ctx context.Context, round *Round) {
	slices.Sort(round.Excisable)
	if p.ExcisionErr = p.Host.Excise(ctx, round.Excisable, round.End); p.ExcisionErr != nil {
		round.Defer()
	}
}

// RemoveExcised rewrites the segments below limit for an excision of offsets, which lie below end. It
// removes the other records of their keys to prepare the excision, and otherwise those records.
func (p *Pass) RemoveExcised(ctx context.Context, offsets []tiers.Offset, end, limit tiers.Offset, prepare bool) error {
	log, err := p.open(ctx, limit, false)
	var round *Round
	switch {
	case err != nil || log.Start >= end:
		return err
	case len(log.Segments) == 0 || log.End() < end:
		return tiers.E(tiers.CorruptMessage, "compact", p.Reader.Place, "a local segment below offset %d is corrupt or missing", end)
	case prepare:
		round, err = log.Superseded(offsets, end)
	default:
		round, err = log.Excise(offsets)
	}
	if err != nil {
		return err
	}
	return p.rewrite(ctx, round)
}
