package wal

import (
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// StoredLog is what a Store's index has about the WAL of a partition.
type StoredLog struct {
	seal.Range
	Gen  tiers.HistoryGen
	Seal seal.State
}

// StoredLogs returns the open logs of a Store's index. The arguments are the result of reading the whole Store.
func StoredLogs(checkpoint []byte, entries [][]byte) (map[tiers.PartitionID]StoredLog, error) {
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
	logs := map[tiers.PartitionID]StoredLog{}
	for id, l := range x.logs {
		if !l.closed {
			logs[id] = StoredLog{seal.Range{From: l.start, End: l.end}, l.Gen, l.Seal}
		}
	}
	return logs, nil
}
