package read

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Aborted returns the aborted transactions that overlap [from, end) (R16). It reads the
// transaction indexes of the remote segments from that offset on, until an entry's last stable
// offset reaches end, and then those on disk and in the WAL. It skips segments whose row shows no aborted
// transactions.
//
// A segment that holds the range also has the outcomes of the transactions that are open at its
// end. They keep its aborted records hidden if the segment with the markers is lost.
func (rd *Reader) Aborted(ctx context.Context, v *view.View, from, end tiers.Offset) ([]local.AbortedTxn, error) {
	return (&lookup{Reader: rd, v: v, from: from, end: end}).run(ctx)
}

// AbortedToRemove is Aborted for a rewrite, which cannot be corrected later. See opentxn.Log.Removing.
func (rd *Reader) AbortedToRemove(
	ctx context.Context, v *view.View, from, end tiers.Offset,
) ([]local.AbortedTxn, error) {
	return (&lookup{Reader: rd, v: v, from: from, end: end, removing: true}).run(ctx)
}

func (l *lookup) run(ctx context.Context) ([]local.AbortedTxn, error) {
	rd, v, from, end := l.Reader, l.v, l.from, l.end
	l.markers = map[beginning]tiers.Offset{}
	for p := range v.Index.Pieces(from, v.LocalReadStart(), v.Readable()) {
		if err := l.addUnmarked(ctx, p); err != nil {
			return nil, err
		}
		served := servedEnd(v, p)
		if !p.Segment.HasAborted && p.From >= end {
			l.pass(p, served)
			continue
		}
		s, err := rd.OpenSegment(ctx, p.Segment)
		if err != nil {
			rd.Damage.NoteRemoteRead(rd.Latest, p, err)
			if p.From < end || !fault.InObject(err) {
				return nil, err
			}
			if err := l.checkOutcomes(ctx, err); err != nil {
				return nil, err
			}
			return mergeAborted(l.found), nil
		}
		l.pass(p, served)
		txns, complete, err := abortedIn(s.meta.TxnIndex, from, end, served)
		if err != nil {
			err = tiers.E(tiers.CorruptMessage, "read", remote.MetaKey(p.Segment), "%w", err)
			rd.Damage.NoteRemoteRead(rd.Latest, p, err)
			return nil, err
		}
		var snapshot []byte
		if p.From < end {
			l.holders, snapshot = append(l.holders, s), s.meta.Producers
		}
		if err := l.add(ctx, p, txns, snapshot); err != nil {
			return nil, err
		}
		if complete {
			return mergeAborted(l.found), nil
		}
	}
	if err := l.checkDecided(ctx); err != nil {
		return nil, err
	}
	inTail, err := rd.abortedInTail(v, from, end)
	if err != nil {
		return nil, err
	}
	for _, t := range inTail {
		l.note(t, t.Last)
	}
	return mergeAborted(l.found), nil
}

// servedEnd returns the offset from which an election has discarded the records of p's segment, or else its end.
func servedEnd(v *view.View, p remoteindex.Piece) tiers.Offset {
	if p.End == p.Segment.End {
		return p.End
	}
	_, end := remoteindex.SafeRange(p.Segment, v.Whole())
	return end
}

// abortedInTail returns the aborted transactions whose markers are on disk or in the WAL.
func (rd *Reader) abortedInTail(v *view.View, from, end tiers.Offset) (found []local.AbortedTxn, _ error) {
	if v.WAL != nil {
		inWAL, err := v.WAL.Aborted(from, end, v.LocalLogEnd)
		if errors.Is(err, wal.ErrPruned) || err != nil && v.LogEnd > v.LocalLogEnd {
			return nil, tiers.E(tiers.Other, "read", rd.Place, "%w", err)
		}
		found = inWAL
	}
	onDisk, err := v.Files.Aborted(from, end)
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, "read", rd.Place, "list aborted transactions from offset %d: %w", from, err)
	}
	return mergeAborted(append(found, onDisk...)), nil
}

// txnEntry is the size of an entry of a .txnindex file: version, producer id,
// first offset, last offset, last stable offset.
const txnEntry = 2 + 4*8

// abortedIn returns the entries of a transaction index that overlap [from, end). complete reports
// that no later index can have an overlapping entry. No marker from served on shows that, since it is discarded.
func abortedIn(ix []byte, from, end, served tiers.Offset) (txns []local.AbortedTxn, complete bool, err error) {
	if len(ix)%txnEntry != 0 {
		return nil, false, tiers.E(tiers.CorruptMessage, "read transaction index", "", "the index size of %d bytes is not a multiple of the entry size", len(ix))
	}
	for ; len(ix) > 0; ix = ix[txnEntry:] {
		if version := binary.BigEndian.Uint16(ix); version != 0 {
			return nil, false, tiers.E(tiers.UnsupportedVersion, "read transaction index", "", "an entry has version %d, expected 0", version)
		}
		at := func(i int) int64 { return int64(binary.BigEndian.Uint64(ix[2+8*i:])) }
		t := local.AbortedTxn{ProducerID: at(0), First: tiers.Offset(at(1)), Last: tiers.Offset(at(2)), LastStable: tiers.Offset(at(3))}
		if t.Last >= from && t.First < end {
			txns = append(txns, t)
		}
		if t.LastStable >= end && t.Last < served {
			return txns, true, nil
		}
	}
	return txns, false, nil
}

func compareAborted(a, b local.AbortedTxn) int {
	return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.ProducerID, b.ProducerID),
		cmp.Compare(b.LastStable, a.LastStable)) // an entry of an index precedes the outcome in a snapshot
}

// mergeAborted orders the aborted transactions of all tiers by first offset, and removes duplicates
// (R16). Two tiers can disagree on one end of a transaction: a log that was restarted inside it has a
// later first offset, and a restored marker has another offset.
func mergeAborted(all []local.AbortedTxn) []local.AbortedTxn {
	slices.SortFunc(all, compareAborted)
	type key struct{ producer, offset int64 }
	firsts, lasts := map[key]bool{}, map[key]bool{}
	return slices.DeleteFunc(all, func(t local.AbortedTxn) bool {
		first, last := key{t.ProducerID, int64(t.First)}, key{t.ProducerID, int64(t.Last)}
		seen := firsts[first] || lasts[last]
		firsts[first], lasts[last] = true, true
		return seen
	})
}
