package partition

// The owner's part of the switch. Each phase has its own owner, which succeeds the previous one.
// The owner only reports through Proposal that it is ready; the broker stores the next phase.

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// maxAppendHold is how long an append waits for a pending switch.
const maxAppendHold = 10 * time.Second

// errPending returns the error with which a pending partition rejects changes. The owner of phase 1
// can have the same leader epoch, so the control database could not fence a change that was still in
// flight.
func errPending(op, place string) error {
	return tiers.E(tiers.NotLeader, op, place, "the partition is being switched to object-first storage: retry")
}

// manages reports whether this owner uploads, expires and deletes the partition's segments.
func (s *state) manages() bool { return s.id.Leads() && s.id.Seal.Phase != seal.Pending }

// freeze ends the classic log of a pending leader. It rolls, so that the log is durable and no
// segment spans the seal (SEAL-P6). A partition becomes pending only while no transaction lists it,
// so any transaction that is still open has lost its marker.
func (s *state) freeze() error {
	for _, p := range s.local.Producers().Open() {
		if err := s.endOrphan(p); err != nil {
			return err
		}
	}
	return s.local.Roll()
}

// Proposal returns the next phase of a switch once the leader is ready for it: phase 1 when all
// in-sync replicas have the whole classic log, and phase 2 when the bucket has it.
func (o *Owner) Proposal() (p seal.Proposal, ready bool) {
	v := o.View()
	if v.Err != nil || !o.id.Leads() {
		return p, false
	}
	p = seal.Proposal{LeaderEpoch: v.Epoch, Start: v.LogStart} // a leading gap stays reported (SEAL-L12)
	switch o.id.Seal.Phase {
	case seal.Pending:
		p.To, p.Offset, ready = seal.Phase1, v.LogEnd, v.HighWatermark == v.LogEnd && v.log.IndexComplete
	case seal.Phase1:
		p.To, p.Offset, ready = seal.Phase2, o.id.Seal.Offset, v.RemoteEnd >= o.id.Seal.Offset
	default:
	}
	p.Lineage = v.Lineage.TruncateEnd(p.Offset)
	return p, ready
}

// EndsBatchAt reports whether the local log could be truncated to exactly this offset.
func (o *Owner) EndsBatchAt(offset tiers.Offset) bool {
	v, drop := o.pinned()
	defer drop()
	if v.Err != nil || offset < v.LocalLogStart || offset >= v.LocalLogEnd {
		return v.Err == nil && offset == v.LocalLogEnd
	}
	records, _ := v.log.Files.Read(offset, v.LocalLogEnd, 0, true, nil) // a failure leaves nothing to parse
	h, err := batch.Parse(records)
	return err == nil && h.BaseOffset == offset
}

// beginSwitchHandoff completes the queued appends and holds later ones for the successor, so that
// producers see neither errors nor reordering. The caller must call finish with the successor, or
// with nil if there is none.
func (o *Owner) beginSwitchHandoff(ctx context.Context) (finish func(*Owner)) {
	if o.appendBudget.Acquire(ctx, o.appendBudgetSize) == nil {
		defer o.appendBudget.Release(o.appendBudgetSize)
	}
	if o.switching.Swap(true) {
		return func(*Owner) {}
	}
	return func(next *Owner) {
		o.next = next
		close(o.replaced)
	}
}

// holdsAppends reports whether appends wait for the successor of o.
func (o *Owner) holdsAppends() bool {
	return o.id.Leads() && (o.id.Seal.Phase == seal.Pending || o.switching.Load())
}

// awaitSuccessor returns the owner that replaces o during a switch, or nil if none does in time.
func (o *Owner) awaitSuccessor(ctx context.Context, deadline time.Time) *Owner {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for fence := o.fence; ; fence = nil {
		select {
		case <-o.replaced:
			return o.next
		case <-fence:
			if o.switching.Load() {
				continue // fenced by the handoff; otherwise no successor will come
			}
		case <-o.closing:
		case <-ctx.Done():
		}
		return nil
	}
}

// heldForFollowers returns the offset from which a phase-1 leader keeps its local segments, so that
// lagging followers can still fetch them. Config.SwitchHoldBytes limits what is kept.
func (s *state) heldForFollowers() tiers.Offset {
	from := noLimit
	for _, r := range s.isr.followers() {
		if s.id.Seal.Phase == seal.Phase1 && !r.InSync && r.Next < s.id.Seal.Offset {
			from = min(from, r.Next)
		}
	}
	if from == noLimit {
		return from
	}
	var bytes int64
	for _, seg := range s.local.Segments() {
		if seg.Next > from {
			bytes += seg.Size
		}
	}
	if bytes > s.config.SwitchHoldBytes {
		return noLimit
	}
	return max(from, s.wal.start)
}
