package read

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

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
	var found []local.AbortedTxn
	var last tiers.RemoteSegment
	var holders [][]byte // the producer snapshots of the segments that hold the range; nil for an unknown one
	for p := range v.Index.Pieces(from, v.LocalReadStart(), v.Readable()) {
		last = p.Segment
		if !p.Segment.HasAborted && p.From >= end {
			continue
		}
		s, err := rd.OpenSegment(ctx, p.Segment)
		if err != nil {
			rd.Damage.NoteRemoteRead(rd.Latest, p, err)
			if p.From < end || !fault.InObject(err) {
				return nil, err
			}
			if err := rd.checkOutcomes(holders, end, err); err != nil {
				return nil, err
			}
			return mergeAborted(found), nil
		}
		txns, complete, err := abortedIn(s.meta.TxnIndex, from, end)
		if err != nil {
			err = tiers.E(tiers.CorruptMessage, "read", remote.MetaKey(p.Segment), "%w", err)
			rd.Damage.NoteRemoteRead(rd.Latest, p, err)
			return nil, err
		}
		found = append(found, txns...)
		if p.From < end {
			holders = append(holders, nil)
			if p.End == p.Segment.End { // otherwise the snapshot includes discarded markers
				holders[len(holders)-1] = s.meta.Producers
			}
			startsLater := func(t local.AbortedTxn) bool { return t.First >= end }
			found = append(found, slices.DeleteFunc(local.AbortedLater(s.meta.Producers), startsLater)...)
		}
		if complete {
			return mergeAborted(found), nil
		}
	}
	if err := rd.checkDecided(ctx, v, last, end); err != nil {
		return nil, err
	}
	return rd.abortedInTail(v, found, from, end)
}

// undecidedError means that the outcome of a transaction is unknown. The records before it can still be read.
type undecidedError struct {
	error
	from tiers.Offset
}

func (e undecidedError) Unwrap() error { return e.error }

// checkOutcomes returns nil if the snapshots have the outcome of every transaction that begins below end, so that the
// index of a later segment is not needed. Otherwise it returns cause, which is an undecidedError if earlier records
// can be read.
func (rd *Reader) checkOutcomes(snapshots [][]byte, end tiers.Offset, cause error) error {
	first := end
	for _, snapshot := range snapshots {
		producers, err := local.LoadProducers(rd.Place, snapshot, time.Time{})
		if err != nil || len(snapshot) == 0 {
			return cause
		}
		for _, p := range producers.Undecided() {
			first = min(first, p.OpenFrom)
		}
	}
	if first < end {
		return undecidedError{cause, first}
	}
	return nil
}

// checkDecided fails if a transaction that begins below end is open at the end of seg, and a hole follows that may
// have its marker. Only a segment that a recovery or a repair has made can lack such an outcome.
func (rd *Reader) checkDecided(ctx context.Context, v *view.View, seg tiers.RemoteSegment, end tiers.Offset) error {
	if seg.End == 0 || !slices.ContainsFunc(v.Holes(), func(h local.Range) bool { return h.From == seg.End }) {
		return nil
	}
	s, err := rd.OpenSegment(ctx, seg)
	if err != nil {
		return err
	}
	producers, err := local.LoadProducers(rd.Place, s.meta.Producers, time.Time{})
	if err != nil {
		return tiers.E(tiers.CorruptMessage, "read", remote.MetaKey(seg), "%w", err)
	}
	for _, p := range producers.Undecided() {
		if p.OpenFrom < end {
			return undecidedError{tiers.E(tiers.StorageFailed, "read", rd.Place, "the outcome of the transaction at offset "+
				"%d is unknown, because the records from offset %d on are missing: see `strandline status`",
				p.OpenFrom, seg.End), p.OpenFrom}
		}
	}
	return nil
}

// abortedInTail adds the aborted transactions whose markers are on disk or in the WAL to found.
func (rd *Reader) abortedInTail(
	v *view.View, found []local.AbortedTxn, from, end tiers.Offset,
) ([]local.AbortedTxn, error) {
	if v.WAL != nil {
		inWAL, err := v.WAL.Aborted(from, end, v.LocalLogEnd)
		if errors.Is(err, wal.ErrPruned) || err != nil && v.LogEnd > v.LocalLogEnd {
			return nil, tiers.E(tiers.Other, "read", rd.Place, "%w", err)
		}
		found = append(found, inWAL...)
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
// that no later index can have an overlapping entry.
func abortedIn(ix []byte, from, end tiers.Offset) (txns []local.AbortedTxn, complete bool, err error) {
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
		if t.LastStable >= end {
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
