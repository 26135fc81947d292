package local

// Open checks checkpoints and file names against the batches before it acts on them.

import (
	"errors"
	"io/fs"
	"math"
	"path"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// straySuffix marks a file that contradicts the log. Such a file is ignored and never deleted.
const straySuffix = tiers.StraySuffix

// checkLineage discards a well-formed epoch checkpoint that the batches of segs contradict.
func (p *opening) checkLineage(segs []*segment) error {
	if !p.decided {
		return nil
	}
	if ok, err := lineageMatches(p.ends, segs); ok || err != nil {
		return err
	}
	// The CRC does not cover a batch's epoch. Epochs that decrease show that a batch is wrong.
	last, ordered := tiers.NoEpoch, true
	for _, s := range segs {
		err := p.eachHeader(s, func(h batch.Header) { last, ordered = h.LeaderEpoch, ordered && h.LeaderEpoch >= last })
		if err != nil || !ordered {
			return err
		}
	}
	p.o.Log.Warn("leader epoch checkpoint does not match the epochs in the record batches; rebuilding it", "leader_epochs", p.ends.String())
	var err error
	p.decided = false
	p.earlier, err = p.evictedLineage(p.found[0].base)
	return err
}

// lineageMatches compares the first and last batch of each epoch with l. Epochs never decrease, so
// this covers the batches in between.
func lineageMatches(l tiers.Lineage, segs []*segment) (bool, error) {
	if len(segs) == 0 {
		return true, nil
	}
	all := &Snapshot{segs: segs}
	first, end := segs[0].base, segs[len(segs)-1].next
	probes := []tiers.Offset{first, end - 1}
	for _, e := range l {
		probes = append(probes, e.Start-1, e.Start)
	}
	slices.Sort(probes)
	ok := true
	for _, o := range slices.Compact(probes) {
		if o < first || o >= end || len(l) > 0 && o < l[0].Start {
			continue
		}
		s := segs[all.floor(o)]
		err := s.eachBatch(o, s.next, func(_ *walker, h batch.Header, _ int64) (bool, error) {
			ok = ok && (h.LeaderEpoch < 0 || h.Count == 0 || h.LeaderEpoch == l.EpochFor(h.Last()))
			return false, nil
		})
		if err != nil && !errors.As(err, new(damage)) {
			return false, err
		}
	}
	return ok, nil
}

// setAsideStrays returns bases without the segment files that do not belong to the log. A segment's
// name ends the segment before it, so a stray file would hide or truncate records.
func (p *opening) setAsideStrays(bases []tiers.Offset) (kept []tiers.Offset, err error) {
	for i, base := range bases {
		stray := false
		switch {
		case p.snapshots[base] || p.names[fileName(base, indexSuffix)]: // the log created it
		case len(kept) == 0:
			stray = p.sizes[base] == 0 && i+1 < len(bases)
		default:
			before := kept[len(kept)-1]
			next, _, err := p.batchesEnd(fileName(before, logSuffix), before, true)
			if err != nil {
				return nil, err
			}
			stray = next > base
		}
		if !stray {
			kept = append(kept, base)
		} else if err := p.setAside(fileName(base, logSuffix)); err != nil {
			return nil, err
		}
	}
	return kept, nil
}

func (f logDir) setAside(name string) error {
	file := path.Join(f.dir, name)
	f.out.Warn("ignoring a stray log file because the offsets in its name do not match the record batches", "file", file, "renamed_to", name+straySuffix)
	return f.renameInOrder(file, file+straySuffix)
}

// batchesEnd returns where the valid batches at the start of a file end, and whether they fill the
// file. With dense, a batch is valid only if it directly follows the previous one.
func (f logDir) batchesEnd(name string, base tiers.Offset, dense bool) (next tiers.Offset, whole bool, err error) {
	file, err := f.fs.OpenFile(path.Join(f.dir, name), openRead, 0)
	if err != nil {
		return 0, false, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	st, err := file.Stat()
	if err != nil {
		return 0, false, err
	}
	w := newWalker(file, st.Size(), math.MaxInt64, int(min(scanWindow, st.Size())))
	next = base
	for pos := int64(0); pos < w.end; {
		h, _, err := w.batch(pos, next)
		if errors.As(err, new(damage)) || err == nil && dense && h.BaseOffset != next {
			return next, false, nil
		}
		if err != nil {
			return 0, false, err
		}
		pos, next = pos+h.Size(), h.Next()
	}
	return next, true, nil
}

// resumeSwap finishes a committed swap, unless its file cannot be a rewrite of the segments that
// it would delete. A rewrite always has a batch from its last source segment.
func (f logDir) resumeSwap(base, end tiers.Offset, entries []fs.DirEntry) error {
	name := path.Base(f.swapPath(base, end))
	var sources, earlier []tiers.Offset
	bounded := false
	for _, e := range entries {
		if o, suffix, ok := parseName(e.Name()); ok && suffix == logSuffix {
			if bounded = bounded || o == end; base <= o && o < end {
				sources = append(sources, o)
			} else if o < base {
				earlier = append(earlier, o)
			}
		}
	}
	next, whole, err := f.batchesEnd(name, base, false)
	if err != nil {
		return err
	}
	if !bounded || next == base || len(sources) > 0 && (!whole || next > end || next <= slices.Max(sources)) {
		return f.setAside(name)
	}
	if len(sources) == 0 && len(earlier) == 1 && whole {
		if err := f.setAsideOverlap(earlier[0], base); err != nil {
			return err
		}
	}
	return f.finishSwap(base, end)
}

// setAsideOverlap removes the first segment from the log if SwapFirst has replaced its batches from an offset on.
func (f logDir) setAsideOverlap(first, from tiers.Offset) error {
	name := fileName(first, logSuffix)
	if next, _, err := f.batchesEnd(name, first, false); err != nil || next <= from {
		return err
	}
	return f.setAside(name)
}
