package local

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// SkipTo advances the log end to o, so that the offsets of lost records are never reused.
// Existing records stay, and readers skip the gap. If all earlier records are remote, an empty
// batch covers the gap so that uploads and reads can pass it. A log with no records at all starts
// at o, as after Restart.
func (l *Log) SkipTo(o tiers.Offset) error {
	if err := l.usable("skip"); err != nil {
		return err
	}
	active := l.active()
	size, _ := active.extent()
	switch {
	case o <= l.end:
		return nil
	case size == 0 && len(l.segs) == 1 && l.LogStart() < l.end:
		return l.fillTo(o)
	case size == 0 && len(l.segs) == 1:
		return l.Restart(Start{LogStart: l.LogStart(), At: o, Lineage: l.lineage, Producers: l.prods.snapshot()})
	}
	if err := l.Sync(); err != nil {
		return err
	}
	if err := l.skipTo(o, active, size); err != nil {
		return l.fail("skip", err) // the directory was only partly updated
	}
	return nil
}

// fillTo appends an empty batch that spans [LogEnd, o).
func (l *Log) fillTo(o tiers.Offset) error {
	b := batch.Gap(l.end, o, l.lineage.Last())
	h, err := batch.Parse(b)
	if err != nil {
		return err
	}
	if err := l.Append(b, []batch.Header{h}); err != nil {
		return err
	}
	return l.Sync()
}

func (l *Log) skipTo(o tiers.Offset, active *segment, size int64) error {
	if err := l.recordSkip(l.end, o); err != nil {
		return err
	}
	kept := l.segs
	if size == 0 {
		if err := l.drop(active); err != nil {
			return err
		}
		kept = l.segs[:len(l.segs)-1]
	} else {
		l.unreserve()
		if err := l.writeSideFiles(active); err != nil {
			return err
		}
	}
	if err := l.writeSnapshot(o, l.prods.snapshot()); err != nil {
		return err
	}
	next, err := l.create(o)
	if err != nil {
		return err
	}
	if size > 0 {
		active.toFiles()
	}
	l.end = o
	l.flushed.Store(int64(o))
	l.setSegments(append(slices.Clip(kept), next))
	return l.o.Disk.Checkpoint()
}
