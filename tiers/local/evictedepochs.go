package local

// The leader epoch checkpoint has no checksum, and no batch confirms its entries for evicted offsets. A copy of those
// in the integrity checkpoint tells a corrupt entry from one that discards a segment in the bucket.

import (
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// recordEvicted copies the leader epochs below the new start of the local log, if they have changed. A full disk must
// still evict, so a failure is only logged.
func (l *Log) recordEvicted(start tiers.Offset) {
	epochs := l.lineage.TruncateEnd(start)
	recorded, _ := decodeEpochs([]byte(l.integrity.Evicted))
	if start <= l.LogStart() || len(epochs) == 0 || recorded.EpochFor(start-1) == epochs.Last() {
		return
	}
	next := l.integrity
	next.Evicted = string(encodeEpochs(epochs))
	if err := l.writeState(integrityFile, next); err != nil {
		l.o.Log.Warn("failed to record the leader epochs of evicted segments", "err", err)
		return
	}
	l.integrity = next
}

// EvictedEpochs returns the leader epochs that a history had below its local log at the last eviction. The last one may
// have ended since. There are none if the checkpoint is missing or corrupt, or is from release 0.6.0.
func EvictedEpochs(files fsys.FS, dir string, gen tiers.HistoryGen) (tiers.Lineage, error) {
	var in integrity
	err := logDir{fs: files, dir: genDir(dir, gen)}.readState(integrityFile, &in)
	if isNotExist(err) || errors.Is(err, errStateFile) {
		return nil, nil
	}
	epochs, _ := decodeEpochs([]byte(in.Evicted))
	return epochs, err
}
