// Package storedlog reads the records of topics directly from a bucket, without a partition, a claim or a
// cache. Restores use it.
package storedlog

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"sort"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Topic is what a restore needs to know about a topic.
type Topic struct {
	ID        tiers.TopicID
	Name      string
	CreatedAt time.Time
	Overrides map[string]string // the topic's own settings
	Defaults  map[string]string // those of its node that decide what is deleted; empty if unknown
	Logs      []*Log            // by partition
	Offsets   []control.OffsetCommit
	// Erasures has the IDs of the topic's erase requests, and whether each has ended.
	Erasures map[string]bool
	// Doubt is why the settings may be wrong, or "".
	Doubt string
	// Deleted means that the topic remains only until its records are in the trash.
	Deleted bool
}

// Log is the history of one partition. It is safe for concurrent use.
type Log struct {
	Bucket remote.Bucket
	ID     tiers.PartitionID
	Gen    tiers.HistoryGen
	Index  *remoteindex.Index
	Chosen []remoteindex.Piece // in order; they replace a nil Index
	// History is the log from which Chosen were taken. Without its lineage, no transaction marker counts as discarded.
	History remoteindex.Truth
	// Truth selects the parts of the segments that belong to the log. Its Bound is the log end.
	Truth remoteindex.Truth
	Gaps  []seal.Range // offsets whose records are missing, which Read skips

	WAL      *wal.Recovery // nil for a classic partition
	WALStart tiers.Offset
	// Aborted has the transactions that count as aborted although no segment has their marker.
	Aborted []local.AbortedTxn

	mu       sync.Mutex
	markers  aborts // of all segments; nil until a transactional batch is read
	leftOpen aborts // nil until abortedAtEnd is needed
	searched *Log   // nil until withMarkers is needed
}

// Visitor receives a batch, which is valid only during the call. committed is false for markers and for
// records of aborted or unfinished transactions.
type Visitor func(b batch.Batch, committed bool) error

// Pieces yields the parts of segments that hold offsets in [from, to), in order.
func (l *Log) Pieces(from, to tiers.Offset) iter.Seq[remoteindex.Piece] {
	return func(yield func(remoteindex.Piece) bool) {
		for at := max(from, l.Truth.Start); at < to; {
			p, found := l.pieceFrom(at)
			p.From, p.End = max(p.From, at), min(p.End, to)
			if !found || p.From >= to || !yield(p) {
				return
			}
			at = p.End
		}
	}
}

// pieceAt returns the piece that has an offset.
func (l *Log) pieceAt(at tiers.Offset) (remoteindex.Piece, bool) {
	p, found := l.pieceFrom(at)
	return p, found && p.From <= at
}

// pieceFrom returns the piece that has an offset, or else the next one.
func (l *Log) pieceFrom(at tiers.Offset) (p remoteindex.Piece, found bool) {
	if l.Index != nil {
		if p, where := l.Index.Find(at, l.Truth); where == remoteindex.Covered {
			return p, true
		}
		return l.Index.Next(at, l.Truth)
	}
	i := sort.Search(len(l.Chosen), func(i int) bool { return l.Chosen[i].End > at })
	if i == len(l.Chosen) {
		return p, false
	}
	return l.Chosen[i], true
}

// segmentsEnd returns the offset from which records are read from the WAL.
func (l *Log) segmentsEnd() tiers.Offset {
	if l.WAL == nil {
		return l.Truth.Bound
	}
	return l.WALStart
}

// Read calls f in order for the batches that overlap [from, to), after verifying their checksums. The error
// wraps remote.ErrNotFound if an object was deleted, and remote.ErrChecksum if one is corrupt.
func (l *Log) Read(ctx context.Context, from, to tiers.Offset, f Visitor) error {
	from, to = max(from, l.Truth.Start), min(to, l.Truth.Bound)
	visit := func(b batch.Batch, own aborts) error {
		if b.Next() <= from || b.BaseOffset >= to {
			return nil
		}
		from = b.Next()
		if !b.Transactional() || b.Control() {
			return f(b, !b.Control())
		}
		all, err := l.aborts(ctx)
		if err != nil {
			return err
		}
		return f(b, !own.has(b.Header) && !all.has(b.Header))
	}
	for p := range l.Pieces(from, min(to, l.segmentsEnd())) {
		if err := l.readPiece(ctx, p, visit); err != nil {
			return err
		}
	}
	for at := max(from, l.segmentsEnd()); at < to; {
		data, next, err := l.WAL.Read(ctx, l.Bucket, l.ID, at)
		if err != nil {
			return err
		}
		for b, err := range batch.Split(data) {
			if err == nil {
				err = visit(b, nil)
			}
			if err != nil {
				return err
			}
		}
		at = next
	}
	return nil
}

var errFound = errors.New("the search has ended")

// OffsetAt returns the offset of the first committed record whose timestamp is at least ts, or the log end.
func (l *Log) OffsetAt(ctx context.Context, ts int64) (tiers.Offset, error) {
	from, found := l.segmentsEnd(), l.Truth.Bound
	for p := range l.Pieces(0, from) {
		if p.Segment.MaxTimestamp >= ts {
			from = p.From
			break
		}
	}
	decoder := batch.NewDecoder(math.MaxInt32)
	err := l.Read(ctx, from, found, func(b batch.Batch, committed bool) error {
		if !committed || b.Count == 0 || b.MaxTimestamp < ts {
			return nil
		}
		var end error
		err := decoder.Records(b.Bytes, func(r batch.Record) bool {
			if r.Timestamp >= ts && r.Offset >= l.Truth.Start {
				found, end = r.Offset, errFound
			}
			return end == nil
		})
		return cmp.Or(err, end)
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return found, err
}
