package local

// A rollback of the control database can lower the log start again. The leader epoch checkpoint then lacks the epochs
// of the offsets that return, and the restored bucket may lack them too. Without those epochs, no copy of the records
// can be told from a discarded one, so the integrity checkpoint keeps them.

import "github.com/strandline-io/strandline/tiers"

// maxTrimmedEpochs limits the size of the integrity checkpoint, which keeps the newest ones.
const maxTrimmedEpochs = 1000

// trimmedEpochs has the leader epochs of the offsets below End, which the log start has passed.
type trimmedEpochs struct {
	Epochs string       `json:"epochs"` // the text of a leader epoch checkpoint
	End    tiers.Offset `json:"end"`
}

// before returns l preceded by the epochs of the earlier offsets, if they are known. start is where an empty l begins.
func (t trimmedEpochs) before(l tiers.Lineage, start tiers.Offset) tiers.Lineage {
	if len(l) > 0 {
		start = l[0].Start
	}
	earlier, corrupt := decodeEpochs([]byte(t.Epochs))
	if corrupt != nil || t.End < start {
		return l
	}
	joined := earlier.TruncateEnd(start)
	if len(l) > 0 && l[0].Epoch < joined.Last() { // they are from another history
		return l
	}
	return joinEpochs(joined, l)
}

// joinEpochs continues a lineage with a later one, which prevails where they overlap.
func joinEpochs(earlier, later tiers.Lineage) tiers.Lineage {
	for _, e := range later {
		earlier = earlier.Assign(e.Epoch, e.Start)
	}
	return earlier
}

// recordTrimmed precedes a rise of the log start. A full disk must still trim, so a failure is only logged.
func (l *Log) recordTrimmed(start tiers.Offset) {
	epochs := l.integrity.Trimmed.before(l.withoutGuess(l.lineage), l.LogStart()).TruncateEnd(start)
	next := l.integrity
	next.Trimmed = trimmedEpochs{string(encodeEpochs(epochs[max(len(epochs)-maxTrimmedEpochs, 0):])), start}
	if err := l.o.Disk.ForDeletion(func() error { return l.writeState(integrityFile, next) }); err != nil {
		l.o.Log.Warn("failed to record the leader epochs below the log start offset", "err", err)
		return
	}
	l.integrity = next
}

// withTrimmed extends the lineage of a checkpoint back to the log start, if that has fallen. first is the base of the
// first segment.
func (p *opening) withTrimmed(l tiers.Lineage, first tiers.Offset) (tiers.Lineage, error) {
	began := first
	if len(l) > 0 {
		began = l[0].Start
	}
	if p.saved.start == tiers.NoOffset || p.saved.start >= began {
		return l, nil
	}
	in, err := p.readIntegrity()
	return in.Trimmed.before(l, began).TruncateStart(p.saved.start), err
}

// RememberedLineage returns the lineage with the epochs below the log start, or nil if those are not confirmed.
func (l *Log) RememberedLineage() tiers.Lineage {
	if l.integrity.Forgotten > 0 || l.guessedBelow > 0 {
		return nil
	}
	return l.integrity.Trimmed.before(l.lineage, l.LogStart())
}

// ForgottenBelow returns the offset below which the log has undone a trim whose leader epochs it had not kept, until
// ConfirmEpochs. Its own batches there can be discarded ones (R23). The result is 0 if there are no such offsets.
func (l *Log) ForgottenBelow() tiers.Offset {
	if l.integrity.Forgotten <= l.LogStart() {
		return 0
	}
	return l.integrity.Forgotten
}

// ConfirmEpochs records that the lineage is that of a leader, which has compared it with the other copies.
func (l *Log) ConfirmEpochs() {
	if l.integrity.Forgotten > 0 {
		l.setForgotten(0)
	}
}

// noteForgotten must precede the checkpoint of a fallen log start, after which no file would show the trim.
func (p *opening) noteForgotten() {
	below := p.fellFrom
	if kept := p.integrity.Trimmed.before(nil, below); len(kept) > 0 {
		below = kept[0].Start
	}
	if below > max(p.LogStart(), p.integrity.Forgotten) {
		p.setForgotten(below)
	}
}

// setForgotten only logs a failure, because a full disk must open. The file's next write makes up for it.
func (l *Log) setForgotten(below tiers.Offset) {
	l.integrity.Forgotten = below
	if err := l.o.Disk.ForDeletion(func() error { return l.writeState(integrityFile, l.integrity) }); err != nil {
		l.o.Log.Warn("failed to record which leader epochs await the other replicas", "err", err)
	}
}

// KeepsTrim reports whether the log starts above an offset, and has no batch below its start. Open cannot tell that a
// rollback has undone such a trim.
func (l *Log) KeepsTrim(start tiers.Offset) bool {
	return start < l.LogStart() && l.LogStart() <= l.segs[0].base
}

// LowerLogStart undoes a trim for which KeepsTrim holds. lineage replaces that of the log, and must reach start.
func (l *Log) LowerLogStart(start tiers.Offset, lineage tiers.Lineage) error {
	const op = "lower log start offset"
	if err := l.usable(op); err != nil {
		return err
	}
	if !l.KeepsTrim(start) || lineage.Valid() != nil || lineage.EpochFor(start) == tiers.NoEpoch {
		return tiers.E(tiers.InvalidRequest, op, l.place, "cannot start at offset %d with the epochs %s", start, lineage)
	}
	// The epochs come first, because Open drops those below the log start, but would have to guess missing ones.
	if err := l.o.Disk.ForDeletion(func() error { return l.setLineage(lineage.TruncateStart(start)) }); err != nil {
		return err
	}
	err := l.o.Disk.lower(l, diskEntry{point: tiers.NoOffset, start: start, high: tiers.NoOffset}, func() error {
		l.logStart.Store(int64(start))
		return nil
	})
	if err != nil {
		return l.fail(op, err)
	}
	l.recordEvicted(l.LocalLogStart())
	return nil
}
