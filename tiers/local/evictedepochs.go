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

// EvictedEpoch returns the leader epoch that a history had at an offset when it evicted or trimmed that. It is NoEpoch
// if the checkpoint is missing or corrupt, or does not reach that far, as after release 0.6.0.
func EvictedEpoch(files fsys.FS, dir string, gen tiers.HistoryGen, at tiers.Offset) (tiers.LeaderEpoch, error) {
	in, err := logDir{fs: files, dir: genDir(dir, gen)}.readIntegrity()
	epochs, end := in.copiedEpochs()
	if at >= end {
		return tiers.NoEpoch, err
	}
	return epochs.EpochFor(at), err
}

// readIntegrity returns the integrity checkpoint, which is empty if it is missing or corrupt.
func (f logDir) readIntegrity() (in integrity, _ error) {
	err := f.readState(integrityFile, &in)
	if isNotExist(err) || errors.Is(err, errStateFile) {
		return integrity{}, nil
	}
	return in, err
}

// copiedEpochs returns the leader epochs of the trimmed and evicted offsets, and the end of those.
func (in integrity) copiedEpochs() (_ tiers.Lineage, end tiers.Offset) {
	evicted, corrupt := decodeEpochs([]byte(in.Evicted))
	if corrupt != nil || in.EvictedEnd <= in.Trimmed.End {
		return in.Trimmed.before(nil, in.Trimmed.End), in.Trimmed.End
	}
	return in.Trimmed.before(evicted, in.EvictedEnd), in.EvictedEnd
}

// copiedLineage returns the lineage below first for a log that has lost its checkpoint, or nil if the copy does not
// reach that far. The bucket cannot replace it, because it may have lost the uploads of the last leaders.
func (p *opening) copiedLineage(first tiers.Offset) (tiers.Lineage, error) {
	in, err := p.readIntegrity()
	copied, end := in.copiedEpochs()
	if p.saved.start == first && end == first { // an election ranks an empty log by the epoch of its last record
		return copied, err
	}
	copied = copied.TruncateEnd(first).TruncateStart(p.saved.start)
	if err != nil || end < first || len(copied) == 0 || p.saved.start == tiers.NoOffset || p.saved.start >= first ||
		p.o.Hides != nil && p.o.Hides(copied, first) {
		return nil, err
	}
	if p.reaches(copied, first) {
		return copied, nil
	}
	earlier, err := p.askEarlier(copied[0])
	return joinEpochs(earlier, copied), err
}
