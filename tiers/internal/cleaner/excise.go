package cleaner

// The replicas of a log remove the last record of a key in two steps, so that no replica loses it
// while another one still has an older record. Round.Excisable lists the offsets of those records.

import (
	"math"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Superseded returns a decided round that removes the records below end which are superseded by
// the records at offsets. offsets must be sorted.
func (l *Log) Superseded(offsets []tiers.Offset, end tiers.Offset) (*Round, error) {
	keys := NewKeyMap(math.MaxInt32, int64(len(offsets)), Survivor{})
	r := l.newRound(keys, l.Start)
	err := r.markIf(holdsAny(offsets), func(rec *batch.Record, hash keyHash) bool {
		if _, found := slices.BinarySearch(offsets, rec.Offset); found {
			keys.offer(hash, rec.Offset, 0, true)
		}
		return false
	})
	if err != nil || keys.used == 0 {
		return r, err
	}
	return r, r.markIf(func(from, _ tiers.Offset) bool { return from < end }, func(rec *batch.Record, hash keyHash) bool {
		last := keys.find(hash)
		return last != nil && (rec.Offset < last.offset() || l.Survivor.ranked() && last.offset() < rec.Offset && rec.Offset < end)
	})
}

// Excise returns a decided round that removes the records at offsets, which must be sorted.
func (l *Log) Excise(offsets []tiers.Offset) (*Round, error) {
	r := l.newRound(NewKeyMap(0, 0, Survivor{}), l.Start)
	return r, r.markIf(holdsAny(offsets), func(rec *batch.Record, _ keyHash) bool {
		_, found := slices.BinarySearch(offsets, rec.Offset)
		return found
	})
}

// Defer counts the Excisable records as Unreplicated, because the caller did not remove them.
func (r *Round) Defer() {
	r.Records[Unreplicated] += int64(len(r.Excisable))
	r.Records[Expired], r.Records[PolicyDropped], r.Excisable = 0, 0, nil
}

func holdsAny(offsets []tiers.Offset) func(from, end tiers.Offset) bool {
	return func(from, end tiers.Offset) bool {
		i, _ := slices.BinarySearch(offsets, from)
		return i < len(offsets) && offsets[i] < end
	}
}

// markIf replaces the round's marks. It calls drop for each keyed record of the batches whose offset
// range is selected, and reads only the segments that have such a batch.
func (r *Round) markIf(selected func(from, end tiers.Offset) bool, drop func(*batch.Record, keyHash) bool) error {
	return r.markRecords(selected, func(rec *batch.Record, hash keyHash) (bool, error) {
		return rec.Key != nil && drop(rec, hash), nil
	})
}

// markRecords is markIf for all records, with a function that can fail.
func (r *Round) markRecords(
	selected func(from, end tiers.Offset) bool, drop func(*batch.Record, keyHash) (bool, error),
) error {
	r.marks = make([]marks, len(r.log.Segments))
	for i, seg := range r.log.Segments {
		m := &r.marks[i]
		if m.unread = !selected(seg.Base, seg.End); m.unread {
			continue
		}
		err := seg.Read(func(b batch.Batch) (err error) {
			position, dropped := m.records, 0
			m.records, m.digest = m.records+int(b.Count), addToDigest(m.digest, b.Header)
			if !b.Control() && selected(b.BaseOffset, b.Next()) {
				err = r.eachRecord(b, func(rec *batch.Record, hash keyHash) error {
					drops, err := drop(rec, hash)
					if drops {
						m.drop.set(position)
						dropped++
					}
					position++
					return err
				})
			}
			if dropped < int(b.Count) {
				m.keptBytes += b.Size()
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
