package cleaner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// mergeLoads is how many small sources a merge downloads at once.
const mergeLoads = 8

// Merged describes the segment that a merge is writing.
type Merged struct {
	Base tiers.Offset
	// Uploaded is the upload time of the newest source. The merged segment keeps it, because records
	// without a reliable timestamp age from it.
	Uploaded  time.Time
	Validated bool // see remote.SegmentMeta.Validated
}

// errAcceptedLoss keeps a salvaged segment out of merges. The lost offsets may have had transaction
// markers, whose outcomes only the producer snapshot of the preceding segment still has.
var errAcceptedLoss = errors.New("the segment contains an accepted loss")

// errOnlyOutcome keeps a segment out of merges if readers need its producer snapshot to learn that a transaction is
// aborted, or may be. A recovery leaves one where it has indexed the marker without the start of the transaction.
var errOnlyOutcome = errors.New("only the segment's producer snapshot shows that a transaction may be aborted")

// errArchived ends only the current run, because newer segments may still be readable.
var errArchived = errors.New("a segment was not merged because it is archived or access is denied")

// sourceError means that the content of a segment prevents its merge.
type sourceError struct {
	row tiers.RemoteSegment
	err error
}

func (e *sourceError) Unwrap() error { return e.err }

func (e *sourceError) Error() string {
	return fmt.Sprintf("segment [%d,%d) was not merged: %v; run `strandline verify --deep` to repair it",
		e.row.Base, e.row.End, e.err)
}

// Merge replaces each run of the plan by one segment with the same batches. It adds the segments
// that it cannot use to plan.Skip and merges around them, and then fails if one was damaged. In the
// background it ends early once it has held up appends, and the Merger continues later.
func (p *Pass) Merge(ctx context.Context, plan MergePlan) error {
	units, err := p.Host.Describe(ctx, new(p.Rules), view.NoLimit, true)
	if err != nil {
		return err
	}
	// The job may have waited for a long time, and the clock may have been corrected meanwhile.
	plan.Now, plan.Start = p.Rules.Now, p.Reader.Latest().LogStart
	plan.Bytes = min(plan.Bytes, p.SegmentBytes)
	var damage error
	for runs := plan.Runs(units); len(runs) > 0 && (plan.Requested || p.Stalled < maxStall); {
		run := runs[0]
		runs = runs[1:]
		err := p.mergeRun(ctx, run)
		switch bad, inSource := errors.AsType[*sourceError](err); {
		case inSource:
			plan.Skip[bad.row.ID] = true
			runs = append(plan.Runs(run), runs...)
		case err != nil && !errors.Is(err, errArchived):
			return err
		}
		if !errors.Is(err, errAcceptedLoss) && !errors.Is(err, errOnlyOutcome) {
			damage = cmp.Or(damage, err)
		}
	}
	p.Merged = nil
	return damage
}

func (p *Pass) mergeRun(ctx context.Context, run []Unit) error {
	p.Merged = &Merged{Base: run[0].Base, Validated: true}
	var pieces []remoteindex.Piece
	for _, u := range run {
		pieces = append(pieces, u.pieces...)
		if at := u.uploadedAt(); at.After(p.Merged.Uploaded) {
			p.Merged.Uploaded = at
		}
	}
	return p.replace(ctx, run, sizeOf(run), func(write func([]byte) error) (aborted []local.AbortedTxn, _ error) {
		recorded := map[local.AbortedTxn]tiers.RemoteSegment{} // by the snapshots of the sources
		var kept []local.AbortedTxn                            // by the last one, which the merged segment takes
		for rest := pieces; len(rest) > 0; {
			sources := p.loadSources(ctx, rest)
			rest = rest[len(sources):]
			for _, s := range sources {
				txns, err := p.copySource(ctx, s, write)
				if err != nil {
					return nil, p.blame(s.Piece, err)
				}
				later, known, err := p.Reader.AbortedLater(ctx, s.Piece, s.opened)
				if err != nil {
					return nil, err
				}
				if !known {
					return nil, &sourceError{s.Segment, errOnlyOutcome}
				}
				aborted, kept = append(aborted, txns...), later
				for _, t := range kept {
					recorded[t] = s.Segment
				}
			}
		}
		return aborted, checkAborts(recorded, slices.Concat(aborted, kept))
	})
}

// checkAborts returns a sourceError if a source has recorded an abort that the merged segment does not name.
func checkAborts(recorded map[local.AbortedTxn]tiers.RemoteSegment, named []local.AbortedTxn) error {
	byProducer := map[int64][]local.AbortedTxn{}
	for _, t := range named {
		byProducer[t.ProducerID] = append(byProducer[t.ProducerID], t)
	}
	for t, source := range recorded {
		covers := func(n local.AbortedTxn) bool { return n.First <= t.First && t.Last <= n.Last }
		if !slices.ContainsFunc(byProducer[t.ProducerID], covers) {
			return &sourceError{source, errOnlyOutcome}
		}
	}
	return nil
}

// blame returns a sourceError if err is due to the content of a piece that is still part of the log.
func (p *Pass) blame(piece remoteindex.Piece, err error) error {
	switch {
	case errors.Is(err, errAcceptedLoss):
	case scanner.IsDamage(err) && p.Reader.Latest().Serves(piece.Segment.ID):
		p.Reader.Damage.NoteRemoteRead(p.Reader.Latest, piece, err)
	case errors.Is(err, remote.ErrDenied):
		return fmt.Errorf("%w: %w", errArchived, err)
	default:
		return err
	}
	return &sourceError{piece.Segment, err}
}

// mergeSource is a piece whose metadata is loaded, unless err is set.
type mergeSource struct {
	remoteindex.Piece
	opened  read.Segment
	records []byte // nil if the segment is too large to load at once
	err     error
}

// loadSources loads at least one of the first pieces. Small segments cost a round trip each, so it
// loads them concurrently.
func (p *Pass) loadSources(ctx context.Context, pieces []remoteindex.Piece) []*mergeSource {
	var sources []*mergeSource
	var loads sync.WaitGroup
	var size int64
	for i := 0; i < min(len(pieces), mergeLoads) && size < scanWindow; i++ {
		s := &mergeSource{Piece: pieces[i]}
		sources, size = append(sources, s), size+s.Segment.Size
		loads.Go(func() {
			s.opened, s.err = p.Reader.OpenSegment(ctx, s.Segment)
			if s.err != nil || s.Segment.Size > scanWindow {
				return
			}
			s.records = make([]byte, s.Segment.Size)
			if !p.loadLocal(s.Segment, s.records) {
				s.err = s.opened.ReadDirect(ctx, s.records, 0)
			}
		})
	}
	loads.Wait()
	return sources
}

// loadLocal reads the records of row from local disk, and reports whether it has an intact copy.
func (p *Pass) loadLocal(row tiers.RemoteSegment, dst []byte) bool {
	v, drop := p.Reader.Latest.Pin()
	defer drop()
	if v.Files == nil {
		return false
	}
	seg, r, ok := v.Files.Closed(row.Base)
	if !ok || !view.SameRecords(seg, row) {
		return false
	}
	n, _ := r.ReadAt(dst, 0) // the bucket has another copy
	return n == len(dst) && remote.CRC32C(dst) == row.CRC32C
}

// copySource writes the batches of a source, and returns the aborted transactions that end in it.
func (p *Pass) copySource(ctx context.Context, s *mergeSource, write func([]byte) error) ([]local.AbortedTxn, error) {
	if s.err != nil {
		return nil, s.err
	}
	p.Merged.Validated = p.Merged.Validated && s.opened.Validated()
	fill := func(dst []byte, pos int64) error {
		if s.records != nil {
			copy(dst, s.records[pos:])
		} else if err := s.opened.ReadDirect(ctx, dst, pos); err != nil {
			return err
		}
		return p.countRead(ctx, len(dst))
	}
	err := p.scanner.Scan(fill, s.Segment.Size, s.Segment.Base, s.Segment.End, func(b batch.Batch) error {
		switch {
		case b.Next() <= s.From || b.BaseOffset >= s.End:
			return nil
		case b.IsGap():
			return errAcceptedLoss
		}
		return write(b.Bytes)
	})
	if err != nil {
		return nil, err
	}
	return s.opened.AbortedIn(s.From, s.End)
}
