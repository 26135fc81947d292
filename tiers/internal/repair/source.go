package repair

// Replicas roll at different offsets, but store the same batches. A repair therefore asks each other
// copy for a range of offsets, and never for a segment.

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// pageBytes limits Page.Records, except for its last batch.
const pageBytes = 4 << 20

// Page is the beginning of what one copy has of a range. It travels between nodes as JSON.
type Page struct {
	Records   []byte             // the first intact batches in the range, from one segment; may be empty
	Aborted   []local.AbortedTxn // includes the transactions whose markers are in Records
	Segment   local.Range        // the segment that was read, or zero if the copy has nothing in the range
	Producers []byte             // for an empty range: the producer snapshot at its offset, if known

	LogEnd  tiers.Offset `json:",omitempty"` // of a disk, or 0 if it is unknown
	Doubt   Doubt        `json:",omitempty"`
	Offline bool         `json:"-"` // the page is empty because the replica's node or log is offline
	// Withheld means that the page is empty although the replica's node runs, and its disk may have the records.
	Withheld bool `json:",omitempty"`

	// ForgottenBelow is set while a follower has not compared the records below it with its leader's. They may be
	// discarded ones, and so may a transaction that begins there.
	ForgottenBelow tiers.Offset `json:",omitempty"`

	Epochs *Epochs `json:",omitempty"` // for an empty range, from a replica whose log is open
}

// Epochs is the lineage of a replica's log, from the first offset whose leader epoch it knows.
type Epochs struct {
	Lineage   tiers.Lineage
	Committed tiers.Offset // the high watermark that the replica last knew
	End       tiers.Offset

	LocalStart   tiers.Offset
	Unconfirmed  bool `json:",omitempty"` // see local.Log.ForgottenBelow
	Transactions bool `json:",omitempty"` // the producer state had some when the log opened
}

// Doubt qualifies a page from a disk that may be from before a rollback.
type Doubt string

// The doubts about a disk whose comparison with the other copies has not ended.
const (
	NoDoubt     Doubt = ""
	OnlyIndexed Doubt = "indexed"   // the WAL's index agrees with it
	Unrefuted   Doubt = "unrefuted" // nothing proves it, and no running replica has other records
	Uncompared  Doubt = "uncompared"
)

// Unproven reports whether nothing shows that the records belong to the log.
func (g Page) Unproven() bool { return g.Doubt != NoDoubt && g.Doubt != OnlyIndexed }

// Source reads one copy of the log. An error means that it is unknown what the copy has.
type Source func(ctx context.Context, want local.Range) (Page, error)

// Disk returns the local log of v as a Source. The caller must hold the files of v.
func Disk(v *view.View) Source {
	return func(_ context.Context, want local.Range) (out Page, err error) {
		out.LogEnd = v.LocalLogEnd
		from, end := max(want.From, v.Files.Start()), min(want.To, v.LocalLogEnd)
		if want.From == want.To && from == end {
			out.Producers, _ = v.Files.Producers(end) // another copy may have it
		}
		if from >= end {
			return out, nil
		}
		seg, file := v.Files.Holding(from)
		out.Segment, want = local.Range{From: seg.Base, To: seg.Next}, local.Range{From: from, To: min(end, seg.Next)}
		if out.Records, err = v.Files.Read(want.From, want.To, pageBytes, true, nil); err != nil {
			if out.Records, _, err = scanPage(file, seg.Size, out.Segment, want); err != nil {
				return out, err
			}
		}
		out.Aborted, err = v.Files.Aborted(want.From, want.To)
		return out, err
	}
}

var errPageFull = errors.New("the page is full")

// scanPage returns the first intact batches of want in a segment that may be corrupt. Later offsets
// begin at or after the returned position.
func scanPage(r io.ReaderAt, size int64, offsets, want local.Range) (records []byte, pos int64, err error) {
	err = local.Salvage(r, size, offsets, func(h batch.Header, b []byte) error {
		if h.Next() > want.To || len(records) >= pageBytes {
			return errPageFull
		}
		pos += h.Size()
		if h.BaseOffset >= want.From {
			records = append(records, b...)
		}
		return nil
	}, func(local.Range) error { return nil })
	if errors.Is(err, errPageFull) {
		err = nil
	}
	return records, pos, err
}

// Bucket returns the remote segments of v as a Source. cache may be nil.
func Bucket(v *view.View, cache *remote.Cache) Source {
	var last struct { // where the previous page ended
		id   tiers.SegmentID
		next tiers.Offset
		pos  int64
	}
	return func(ctx context.Context, want local.Range) (out Page, err error) {
		piece, where := v.Index.Find(max(want.From, v.LogStart), v.Whole()) // a follower's high watermark lags
		if where != remoteindex.Covered || cache == nil {
			return out, nil
		}
		row := piece.Segment
		if last.id != row.ID || last.next != want.From {
			last.id, last.pos = row.ID, 0
		}
		var read int64
		rest := io.NewSectionReader(scanner.Open(ctx, cache.Bucket(), row), last.pos, row.Size-last.pos)
		out.Segment, want.To = local.Range{From: row.Base, To: row.End}, min(want.To, piece.End)
		if out.Aborted, err = abortedIn(ctx, cache, row); err == nil {
			out.Records, read, err = scanPage(rest, rest.Size(), out.Segment, want)
		}
		if err != nil && fault.InObject(err) {
			return Page{}, nil
		}
		last.pos += read
		for h := range out.batches {
			last.next = h.Next()
		}
		return out, err
	}
}

// abortedIn reads the transaction index of a remote segment.
func abortedIn(ctx context.Context, cache *remote.Cache, row tiers.RemoteSegment) ([]local.AbortedTxn, error) {
	if !row.HasAborted {
		return nil, nil
	}
	meta, err := cache.Meta(ctx, row)
	if err != nil {
		return nil, err
	}
	return local.DecodeTxnIndex(meta.TxnIndex)
}

// batches yields the batches of the page, up to the first invalid one.
func (g Page) batches(yield func(batch.Header, []byte) bool) {
	for rest := g.Records; len(rest) > 0; {
		h, err := batch.Parse(rest)
		if err != nil || h.Size() > int64(len(rest)) || !batch.VerifyCRC(rest[:h.Size()]) {
			return
		}
		if !yield(h, rest[:h.Size()]) {
			return
		}
		rest = rest[h.Size():]
	}
}

// borrow passes the next batches of want to keep, from the first of r.others that has them, and adds
// their abort markers to out. It returns the offset that follows them. If no copy has want.From,
// found is false, and next is the first offset that a copy may have.
func (r segmentRecords) borrow(
	ctx context.Context, want local.Range, out *salvaged, keep func(batch.Header, []byte) error,
) (next tiers.Offset, found bool, err error) {
	resume, unknown := want.To, error(nil)
	for _, source := range r.others {
		page, err := source(ctx, want)
		if err != nil {
			unknown = cmp.Or(unknown, err)
			continue
		}
		next = want.From
		for h, b := range page.batches {
			if h.Next() > want.To || h.BaseOffset < next || !r.inLineage(h) {
				break
			}
			if h.BaseOffset > next && !r.sparse {
				resume = min(resume, h.BaseOffset)
				break
			}
			if err := keep(h, b); err != nil {
				return 0, false, err
			}
			next = h.Next()
		}
		if next > want.From {
			doubtful := func(a local.AbortedTxn) bool { return r.replayed && a.First < page.ForgottenBelow }
			taken := abortedWithin(page.Aborted, local.Range{From: want.From, To: next})
			out.aborted = append(out.aborted, slices.DeleteFunc(taken, doubtful)...)
			out.unconfirmed = out.unconfirmed || page.ForgottenBelow > 0
			return next, true, nil
		}
		if end := cmp.Or(r.foreignEnd(page), page.Segment.To); end > want.From {
			resume = min(resume, end)
		}
	}
	return resume, false, unknown
}

// foreignEnd returns the end of the batches of another history with which a page begins, or 0. Those of this log can
// follow them, if the replica had diverged below a log start (R23).
func (r segmentRecords) foreignEnd(page Page) (end tiers.Offset) {
	for h := range page.batches {
		if r.inLineage(h) {
			break
		}
		end = h.Next()
	}
	return end
}

// inLineage reports whether a batch of another copy belongs to this log. A replica that missed an
// election can have other records at the same offsets, but not in the same leader epoch.
func (r segmentRecords) inLineage(h batch.Header) bool {
	return h.Next() <= r.start || r.lineage.EpochFor(h.Last()) == h.LeaderEpoch
}
