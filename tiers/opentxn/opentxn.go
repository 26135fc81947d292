// Package opentxn determines what a partition's remote segments show about its open transactions (R26).
//
// A segment's producer snapshot describes the end of that segment in its uploader's log, and records how each open
// transaction ended there. An unclean election can discard that end, or those markers, and the surviving history then
// has markers of its own. A discarded commit must not expose the records if the abort that replaced it is lost. A
// discarded abort must neither cover the producer's later transactions, nor outweigh a commit that has returned.
package opentxn

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// Log is the part of a partition's history that a bucket has.
type Log struct {
	Bucket remote.Bucket
	Meta   func(context.Context, tiers.RemoteSegment) (*remote.SegmentMeta, error)
	// Find returns the piece that serves an offset. Its End is that of its segment's served part.
	Find  func(tiers.Offset) (remoteindex.Piece, bool)
	Truth remoteindex.Truth // without a lineage, only discarded records show that a marker is discarded
	// Scan visits the batches that overlap some offsets, in any tier, up to the first gap. Only Aborts needs it.
	Scan func(ctx context.Context, offsets local.Range, visit func(batch.Batch) error) error
}

// Indexed returns the Log that t selects from an index. Only the methods without a context work until Bucket and Meta
// are set.
func Indexed(x *remoteindex.Index, t remoteindex.Truth) Log {
	return Log{Truth: t, Find: func(o tiers.Offset) (remoteindex.Piece, bool) {
		p, where := x.Find(o, t)
		return p, where == remoteindex.Covered
	}}
}

// Cached is Indexed for the bucket of a cache. Without a cache, it has no segments.
func Cached(c *remote.Cache, x *remoteindex.Index, t remoteindex.Truth) Log {
	if c == nil {
		return Log{Truth: t, Find: func(tiers.Offset) (none remoteindex.Piece, _ bool) { return none, false }}
	}
	l := Indexed(x, t)
	l.Bucket, l.Meta = c.Bucket(), c.Meta
	return l
}

// ProducersAt returns the producer snapshot at an offset, or nil if no segment serves the offset before it. Inside a
// segment, this reads the records before the offset.
func (l Log) ProducersAt(ctx context.Context, at tiers.Offset) ([]byte, error) {
	return l.producersAt(ctx, local.Range{From: at, To: math.MaxInt64})
}

// BeforeGap is ProducersAt for the start of some missing offsets. The undecided transactions are those whose markers
// may be among them. The snapshot is also nil if the segment before them is damaged.
func (l Log) BeforeGap(ctx context.Context, gap local.Range) ([]byte, error) {
	snapshot, err := l.producersAt(ctx, gap)
	if err == nil {
		_, err = local.LoadProducers("", snapshot, time.Time{})
	}
	if fault.InObject(err) {
		return nil, nil
	}
	return snapshot, err
}

func (l Log) producersAt(ctx context.Context, next local.Range) ([]byte, error) {
	p, ok := l.Find(next.From - 1)
	if !ok {
		return nil, nil
	}
	if p.Segment.End != next.From {
		return l.replay(ctx, p, next)
	}
	meta, err := l.Meta(ctx, p.Segment)
	if err != nil {
		return nil, err
	}
	return l.recorded(p.Segment, meta.Producers, next.To), nil
}

var errReplayed = errors.New("the replay has ended")

// replay applies the batches of p's segment that precede next to the state at its base. A transaction whose marker was
// lost or compacted away stays open, which hides records instead of exposing them.
func (l Log) replay(ctx context.Context, p remoteindex.Piece, next local.Range) ([]byte, error) {
	before, err := l.BeforeGap(ctx, local.Range{From: p.Segment.Base, To: next.To})
	if err != nil {
		return nil, err
	}
	producers, decoder := load(before), batch.NewDecoder(0)
	err = scanner.Open(ctx, l.Bucket, p.Segment).Batches(func(b batch.Batch) error {
		if b.BaseOffset >= next.From {
			return errReplayed
		}
		_, err := producers.Replay(decoder, b.Header, b.Bytes, nil)
		return err
	})
	if err != nil && !errors.Is(err, errReplayed) {
		return nil, err
	}
	// A recorded marker that the replay should have met is gone, and one after a discarded end is discarded too.
	undecide(producers, func(o local.Outcome) bool { return o.Marker < next.From || p.End == next.From })
	return producers.Snapshot(), nil
}
