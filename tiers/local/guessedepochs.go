package local

// The leader epochs that Options.EarlierThan has guessed stay in memory until the caller has compared them with the
// other replicas. No file has them meanwhile, so a restart cannot take them for the log's own knowledge.

import "github.com/strandline-io/strandline/tiers"

// GuessedBelow returns the offset below which the leader epochs await SettleEpochs, or 0.
func (l *Log) GuessedBelow() tiers.Offset { return l.guessedBelow }

// SettleEpochs stores a lineage in place of a guessed one. It may differ from the batches only where the caller is
// about to replace them.
func (l *Log) SettleEpochs(lineage tiers.Lineage) error { return l.replaceEpochs(lineage, 0) }

// AmendEpochs is SettleEpochs for a change that leaves the guess as doubtful as it was.
func (l *Log) AmendEpochs(lineage tiers.Lineage) error {
	return l.replaceEpochs(lineage, l.guessedBelow)
}

func (l *Log) replaceEpochs(lineage tiers.Lineage, guessedBelow tiers.Offset) error {
	const op = "settle leader epochs"
	if err := l.usable(op); err != nil {
		return err
	}
	if err := lineage.Valid(); err != nil {
		return tiers.E(tiers.InvalidRequest, op, l.place, "%w", err)
	}
	before := l.guessedBelow
	l.guessedBelow = guessedBelow
	// A full disk must open, because only then can it delete anything.
	err := l.o.Disk.ForDeletion(func() error { return l.setLineage(lineage.TruncateStart(l.LogStart())) })
	if err != nil {
		l.guessedBelow = before
		return err
	}
	l.recordEvicted(l.LocalLogStart())
	return nil
}

// withoutGuess returns the part of a lineage that may be stored.
func (l *Log) withoutGuess(lineage tiers.Lineage) tiers.Lineage {
	return lineage.TruncateStart(l.guessedBelow)
}

// askEarlier returns the lineage below the first offset whose epoch the log knows, and notes if it is a guess.
func (p *opening) askEarlier(first tiers.EpochStart) (tiers.Lineage, error) {
	earlier, guessed, err := p.o.EarlierThan(first.Start, first.Epoch)
	p.guessedBelow = 0
	if guessed && first.Start > p.saved.start {
		p.guessedBelow = first.Start
	}
	return earlier, err
}
