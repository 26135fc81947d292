package local

// The leader epoch checkpoint has no checksum, and no batch confirms its entries for evicted offsets. A copy of those
// in the integrity checkpoint tells a corrupt entry from one that discards a segment in the bucket.

import (
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// recordEvicted stores the leader epochs and the evictedTimes below the start of the local log. A full disk must still
// evict, so a failure is only logged, and the next eviction or start makes up for it.
func (l *Log) recordEvicted(start tiers.Offset) {
	l.times = l.currentTimes()
	next := l.integrity
	next.Evicted, next.EvictedEnd, next.Times = "", 0, l.times
	if epochs := l.withoutGuess(l.lineage).TruncateEnd(start); start > l.LogStart() && len(epochs) > 0 {
		next.Evicted, next.EvictedEnd = string(encodeEpochs(epochs)), start
	}
	if next.Evicted == l.integrity.Evicted && next.EvictedEnd == l.integrity.EvictedEnd && l.times == l.integrity.Times {
		return
	}
	if err := l.writeState(integrityFile, next); err != nil {
		l.o.Log.Warn("failed to record the leader epochs and timestamps of evicted segments", "err", err)
		return
	}
	l.integrity = next
}

// EvictedEpoch returns the leader epoch that a history had at an offset when it evicted that. It is NoEpoch if the
// checkpoint is missing or corrupt, or does not reach that far, as after release 0.6.0.
func EvictedEpoch(files fsys.FS, dir string, gen tiers.HistoryGen, at tiers.Offset) (tiers.LeaderEpoch, error) {
	var in integrity
	err := logDir{fs: files, dir: genDir(dir, gen)}.readState(integrityFile, &in)
	if err != nil && !isNotExist(err) && !errors.Is(err, errStateFile) {
		return tiers.NoEpoch, err
	}
	epochs, corrupt := decodeEpochs([]byte(in.Evicted))
	if corrupt != nil || at >= in.EvictedEnd {
		return tiers.NoEpoch, nil //nolint:nilerr // no evidence
	}
	return epochs.EpochFor(at), nil
}
