package wal

import (
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// StoredBounds returns the offsets that a Store's index has in the WAL, by partition. The arguments are the result of
// reading the whole Store.
func StoredBounds(checkpoint []byte, entries [][]byte) (map[tiers.PartitionID]seal.Range, error) {
	x := newIndex()
	if len(checkpoint) > 0 {
		var err error
		if x, err = decodeCheckpoint(checkpoint); err != nil {
			return nil, unreadable(err)
		}
	}
	for _, raw := range entries {
		e, err := decodeEntry(raw)
		if err != nil {
			return nil, unreadable(err)
		}
		x.apply(e, time.Time{})
	}
	bounds := map[tiers.PartitionID]seal.Range{}
	for id, l := range x.logs {
		if !l.closed {
			bounds[id] = seal.Range{From: l.start, End: l.end}
		}
	}
	return bounds, nil
}
