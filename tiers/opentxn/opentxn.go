// Package opentxn determines what a partition's remote segments show about its open transactions.
//
// A segment's producer snapshot describes the end of that segment in its uploader's log, and records how each open
// transaction ended there. An unclean election can discard that end, or those markers. The new leader then aborts the
// transactions, so a discarded commit must not expose their records if the segment with the abort is lost. A discarded
// abort still holds, because no leader commits an aborted transaction.
package opentxn

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// Log is the part of a partition's history that a bucket has.
type Log struct {
	Bucket remote.Bucket
	Meta   func(context.Context, tiers.RemoteSegment) (*remote.SegmentMeta, error)
	// Find returns the piece that serves an offset. Its End is that of its segment's served part.
	Find    func(tiers.Offset) (remoteindex.Piece, bool)
	Lineage tiers.Lineage // if it is unknown, only discarded records show that a marker is discarded
}

// Indexed returns the Log that t selects from an index. ProducersAt also needs its Bucket and Meta.
func Indexed(x *remoteindex.Index, t remoteindex.Truth) Log {
	return Log{Lineage: t.Lineage, Find: func(o tiers.Offset) (remoteindex.Piece, bool) {
		p, where := x.Find(o, t)
		return p, where == remoteindex.Covered
	}}
}

// Cached is Indexed for the bucket of a cache.
func Cached(c *remote.Cache, x *remoteindex.Index, t remoteindex.Truth) Log {
	l := Indexed(x, t)
	l.Bucket, l.Meta = c.Bucket(), c.Meta
	return l
}

// Recorded returns the producer snapshot of seg without the commits that an election has discarded.
func (l Log) Recorded(seg tiers.RemoteSegment, snapshot []byte) []byte {
	from, discarded := plan.DiscardedAfter(seg, l.Lineage, l.Find)
	if !discarded {
		return snapshot
	}
	producers := load(snapshot)
	if !undecide(producers, func(o local.Outcome) bool { return o.Commit && o.Marker >= from }) {
		return snapshot
	}
	return producers.Snapshot()
}

// ProducersAt returns the producer snapshot at an offset. It is nil if no segment serves the offset before it, or the
// objects of that segment are lost. Inside a segment, this reads the records before the offset.
func (l Log) ProducersAt(ctx context.Context, at tiers.Offset) (snapshot []byte, err error) {
	switch p, ok := l.Find(at - 1); {
	case !ok:
		return nil, nil
	case p.Segment.End != at:
		snapshot, err = l.replay(ctx, p, at)
	default:
		var meta *remote.SegmentMeta
		if meta, err = l.Meta(ctx, p.Segment); err == nil {
			snapshot = l.Recorded(p.Segment, meta.Producers)
		}
	}
	if fault.InObject(err) {
		return nil, nil
	}
	return snapshot, err
}

var errReplayed = errors.New("the replay has ended")

// replay applies the batches of p's segment that precede an offset to the state at its base.
func (l Log) replay(ctx context.Context, p remoteindex.Piece, at tiers.Offset) ([]byte, error) {
	seg, decoder := p.Segment, batch.NewDecoder(0)
	before, err := l.ProducersAt(ctx, seg.Base)
	if err != nil {
		return nil, err
	}
	producers := load(before)
	// Lost offsets may have had a marker, so the next one could end a later transaction.
	forget := func(lost local.Range) error {
		if lost.From >= at {
			return errReplayed
		}
		producers = load(nil)
		return nil
	}
	apply := func(h batch.Header, b []byte) error {
		switch {
		case h.BaseOffset >= at:
			return errReplayed
		case h.Count == 0 && h.MaxTimestamp < 0: // an accepted loss
			return forget(local.Range{From: h.BaseOffset})
		}
		_, err := producers.Replay(decoder, h, b, nil)
		return err
	}
	offsets := local.Range{From: seg.Base, To: seg.End}
	err = local.Salvage(scanner.Open(ctx, l.Bucket, seg), seg.Size, offsets, apply, forget)
	if err != nil && !errors.Is(err, errReplayed) {
		return nil, err
	}
	// A marker that the replay has not met was removed by compaction, or belongs to the discarded end.
	undecide(producers, func(o local.Outcome) bool { return o.Marker < at || p.End == at })
	return producers.Snapshot(), nil
}

// load returns the state in a snapshot, or an empty one if that is corrupt.
func load(snapshot []byte) *local.Producers {
	p, err := local.LoadProducers("", snapshot, time.Time{})
	if err != nil {
		return load(nil)
	}
	return p
}

// undecide removes the selected outcomes, and reports whether there were any.
func undecide(p *local.Producers, selected func(local.Outcome) bool) bool {
	outcomes := slices.DeleteFunc(p.Outcomes(), func(o local.Outcome) bool { return !selected(o) })
	p.Undecide(outcomes)
	return len(outcomes) > 0
}
