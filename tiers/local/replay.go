package local

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// logDir holds what is needed to rebuild producer state from a log's files. It is immutable, so
// readers may use it.
type logDir struct {
	fs    fsys.FS
	dir   string // of the history
	place string
	now   func() time.Time
	out   hclog.Logger

	precedence *precedence // of the disk
	lockPath   string      // likewise
}

// snapshotPath returns the path of the producer snapshot at o.
func (f logDir) snapshotPath(o tiers.Offset) string {
	return path.Join(f.dir, fileName(o, snapshotSuffix))
}

// replay applies the batches of [from, to) in segs to p. It skips the rest of a segment after
// corrupt bytes.
func (p *Producers) replay(segs []*segment, from, to tiers.Offset, f logDir) error {
	d, now := batch.NewDecoder(0), f.now()
	for i, s := range segs {
		if s.base >= to || i+1 < len(segs) && segs[i+1].base <= from {
			continue
		}
		err := s.eachBatch(max(from, s.base), to, func(w *walker, h batch.Header, pos int64) (bool, error) {
			if h.ProducerID < 0 {
				return true, nil
			}
			var m marker
			if h.Control() {
				b, err := w.view(pos, h.Size())
				if err != nil {
					return false, err
				}
				if m, err = readMarker(d, b); err != nil {
					return false, damage{pos, err.Error()}
				}
			}
			p.apply(h, m, now)
			return true, nil
		})
		if err != nil && !errors.As(err, new(damage)) {
			return err
		}
		if err != nil {
			f.out.Warn("skipping the rest of a corrupt segment while rebuilding the producer state", "file", s.log.path(), "err", err)
		}
	}
	return nil
}

// producersAt rebuilds the producer state at an offset from the newest usable snapshot at or below
// it and the batches that follow. segs must hold the records below at.
func (f logDir) producersAt(segs []*segment, at tiers.Offset) (*Producers, error) {
	offsets, err := f.listSnapshots()
	if err != nil {
		return nil, err
	}
	p := newProducers(f.place)
	from := tiers.Offset(0)
	for _, o := range offsets {
		if o > at || o < at && (len(segs) == 0 || o < segs[0].base) { // the batches after the snapshot are unavailable
			continue
		}
		b, err := fsys.ReadFile(f.fs, f.snapshotPath(o))
		if err == nil {
			err = p.loadSnapshot(b, f.now())
		}
		if err == nil {
			from = o
			break
		}
		f.out.Warn("ignoring an unusable producer snapshot", "file", f.snapshotPath(o), "err", err)
	}
	if from == at {
		return p, nil // no replay is needed
	}
	return p, p.replay(segs, from, at, f)
}

// listSnapshots returns the offsets of the producer snapshots, the newest first.
func (f logDir) listSnapshots() ([]tiers.Offset, error) {
	list, err := f.fs.ReadDir(f.dir)
	if err != nil {
		return nil, err
	}
	var out []tiers.Offset
	for _, e := range list {
		if o, suffix, ok := parseName(e.Name()); ok && suffix == snapshotSuffix {
			out = append(out, o)
		}
	}
	slices.SortFunc(out, func(a, b tiers.Offset) int { return cmp.Compare(b, a) })
	return out, nil
}

// reloadProducers rebuilds the producer state after a truncation.
func (l *Log) reloadProducers(end tiers.Offset) error {
	if err := l.removeSnapshots(func(o tiers.Offset) bool { return o > end }); err != nil {
		return err
	}
	p, err := l.producersAt(l.segs, end)
	if err != nil {
		return err
	}
	*l.prods = *p // the owner may hold the pointer
	return nil
}
