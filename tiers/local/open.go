package local

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// opening is the state of a log that is being opened. Its methods are in open.go (the sequence of
// steps), closed.go (segments that need no scan) and recovery.go (segments that do).
type opening struct {
	*Log
	saved diskEntry    // the checkpointed values
	point tiers.Offset // the recovery point, below which records were durable
	rec   Recovery

	sizes     map[tiers.Offset]int64     // of the .log files
	modified  map[tiers.Offset]time.Time // of the .log files
	snapshots map[tiers.Offset]bool      // offsets of the producer snapshots
	names     map[string]bool            // of all files in the directory

	batchEnds map[tiers.Offset]tiers.Offset // by base, of closed segments that end with a whole batch
	badIndex  map[tiers.Offset]bool         // bases of the indexes that have no segment or do not match it

	found   []*segment   // by base
	began   tiers.Offset // where the lineage on disk begins, NoOffset if that is not known
	ends    tiers.Lineage
	earlier tiers.Lineage // epochs below the local log, if ends lacks them
	decided bool          // ends is the lineage of the whole log
	onDisk  []byte        // leader-epoch-checkpoint
	kept    []byte        // producers of the history that was purged, as a snapshot

	fellFrom tiers.Offset // the checkpointed log start if checkStart has lowered it, or 0
}

// Open opens or creates the log. After an unclean shutdown it scans the segments from the
// recovery point and rebuilds their indexes, the lineage and the producer state. The log is
// truncated at the first batch that is torn, out of order or fails its CRC, unless
// Options.OnlyCopyBelow prevents that. Recovered data is synced before it is served, and the
// checkpoint is updated last.
//
// Corruption below the recovery point affects acknowledged records, so it is reported and not
// truncated, and reading it fails. If it extends to the log end, a new segment starts at the
// recovery point so that no offset is reused.
func Open(o Options) (*Log, Recovery, error) {
	if err := o.valid(); err != nil {
		return nil, Recovery{}, err
	}
	l := &Log{o: o, fs: o.FS, dir: genDir(o.Dir, o.Gen), place: o.Name.String(), now: o.Now, out: o.Log}
	l.precedence, l.lockPath = &o.Disk.precedence, path.Join(o.Disk.dir, lockFile)
	saved, err := o.Disk.attach(l)
	if err != nil {
		return nil, Recovery{}, err
	}
	p := &opening{Log: l, saved: saved, kept: saved.kept, rec: Recovery{TruncatedAt: tiers.NoOffset, Epoch: tiers.NoEpoch}}
	if err = p.run(); err == nil {
		err = p.findMissing()
	}
	if err == nil {
		p.noteForgotten()
	}
	o.Disk.opened(p, err)
	if err != nil {
		p.closeFiles()
		if tiers.KindOf(err) == tiers.Other {
			err = tiers.E(tiers.StorageFailed, "open log", l.place, "%w", err)
		}
		return nil, p.rec, err
	}
	l.times = l.integrity.Times
	l.recordEvicted(l.LocalLogStart())
	p.rec.Clean = p.rec.Scanned == 0 && p.rec.RebuiltIndexes == 0
	return l, p.rec, nil
}

func (o Options) valid() error {
	switch {
	case o.FS == nil || o.Disk == nil || o.Now == nil || o.Log == nil:
		return tiers.E(tiers.Other, "open log", o.Dir, "internal error: Options.FS, Disk, Now and Log must all be set")
	case o.Gen < 1:
		return tiers.E(tiers.Other, "open log", o.Dir, "the partition's history generation (incremented by each purge) must be at least 1, not %d", o.Gen)
	case o.Config.SegmentBytes <= 0:
		return tiers.E(tiers.InvalidConfig, "open log", o.Dir, "segment.bytes must be positive, not %d", o.Config.SegmentBytes)
	case o.Config.IndexInterval < 0:
		return tiers.E(tiers.InvalidConfig, "open log", o.Dir, "index.interval.bytes %d must not be negative", o.Config.IndexInterval)
	}
	return nil
}

func (p *opening) run() error {
	if err := p.leaveJournal(); err != nil {
		return err
	}
	if err := fsys.MkdirAllSync(p.o.FS, p.dir, dirPerm); err != nil {
		return err
	}
	if err := p.claimDir(); err != nil {
		return err
	}
	if err := p.recoverSwap(); err != nil {
		return err
	}
	bases, err := p.list()
	if err != nil {
		return err
	}
	if resumed, err := p.resumeRestart(bases); resumed || err != nil {
		return err
	}
	if len(bases) == 0 {
		st := p.o.Empty
		if st.At == 0 {
			if st.Producers, err = p.keptProducers(); err != nil {
				return err
			}
		}
		if err := p.checkDurable(st.At); err != nil {
			return err
		}
		return p.startEmpty(st)
	}
	p.checkStart(bases[0])
	if err := p.readLineage(bases[0]); err != nil {
		return err
	}
	for _, base := range bases {
		p.found = append(p.found, p.segment(base))
	}
	if err := p.openSegments(); err != nil {
		return err
	}
	start := p.start()
	if err := p.checkDurable(max(start, p.end)); err != nil {
		return err
	}
	if p.end < start {
		return p.startOver(start)
	}
	return p.finish(start)
}

func (p *opening) segment(base tiers.Offset) *segment {
	s := newSegment(&p.o, p.dir, base)
	s.modified = p.modified[base]
	return s
}

// list returns the base offsets of the segments in the directory. It deletes obsolete and temporary
// files, and indexes without a segment.
func (p *opening) list() ([]tiers.Offset, error) {
	entries, err := p.o.FS.ReadDir(p.dir)
	if err != nil {
		return nil, err
	}
	p.sizes, p.modified = map[tiers.Offset]int64{}, map[tiers.Offset]time.Time{}
	p.snapshots, p.names = map[tiers.Offset]bool{}, map[string]bool{}
	p.batchEnds, p.badIndex = map[tiers.Offset]tiers.Offset{}, map[tiers.Offset]bool{}
	var bases []tiers.Offset
	for _, e := range entries {
		base, suffix, ok := parseName(e.Name())
		p.names[e.Name()] = true
		switch {
		case ok && suffix == logSuffix:
			st, err := e.Info()
			if err != nil {
				return nil, err
			}
			bases = append(bases, base)
			p.sizes[base], p.modified[base] = st.Size(), st.ModTime()
		case ok && suffix == snapshotSuffix:
			p.snapshots[base] = true
		}
	}
	slices.Sort(bases)
	if bases, err = p.setAsideStrays(bases); err != nil {
		return nil, err
	}
	return bases, p.removeLeftovers()
}

func (p *opening) removeLeftovers() error {
	for name := range p.names {
		if name == restartFile {
			continue
		}
		base, suffix, ok := parseName(name)
		_, has := p.sizes[base]
		side := suffix == indexSuffix || suffix == timeSuffix || suffix == txnSuffix
		if ok && side && !has {
			p.badIndex[base] = true
		}
		if strings.HasSuffix(name, deletedSuffix) || strings.HasSuffix(name, fsys.TempSuffix) || ok && side && !has {
			if err := p.removeFile(path.Join(p.dir, name)); err != nil {
				return err
			}
			delete(p.names, name)
		}
	}
	return nil
}

// startEmpty creates a log in a directory without segments. Checkpointed values refer to files that
// no longer exist, so they are lowered before any append.
func (p *opening) startEmpty(st Start) error {
	if err := st.valid(); err != nil {
		return tiers.E(tiers.InvalidRequest, "open log", p.place, "invalid initial state for an empty log: %w", err)
	}
	begin := func() error { return p.begin(st) }
	var err error
	if p.saved.point > st.At || p.saved.start > st.LogStart || p.saved.high > st.At {
		err = p.o.Disk.lower(p.Log, diskEntry{point: st.At, start: st.LogStart, high: st.At}, begin)
	} else {
		err = begin()
	}
	if err == nil && st.LogStart > 0 {
		err = p.o.Disk.raiseStart(p.Log, st.LogStart, func() {})
	}
	return err
}

// checkStart checks the checkpointed log start offset against Options.Known.
func (p *opening) checkStart(first tiers.Offset) {
	if p.o.Known == nil {
		return
	}
	known, kept := p.o.Known()
	if p.saved.start == tiers.NoOffset && lowest(first, kept) <= known {
		p.saved.start = known // otherwise the epoch checkpoint alone would decide what is deleted
	}
	if p.saved.start <= known || lowest(first, kept) >= p.saved.start {
		return
	}
	p.o.Log.Error("ignoring a log-start-offset-checkpoint entry that would hide records, because the control database "+
		"has a lower log start; a recovery or a rollback has undone a trim or an expiry, or the file is corrupt",
		"checkpoint_offset", p.saved.start, "log_start", known, "first_local_offset", first, "first_remote_offset", kept)
	p.fellFrom, p.saved.start = p.saved.start, known
}

// checkDurable calls Options.Short if end is below the recovery point.
func (p *opening) checkDurable(end tiers.Offset) error {
	if p.o.Short == nil || end >= p.saved.point {
		return nil
	}
	willCatchUp, err := p.o.Short(end, p.saved.point)
	if willCatchUp {
		p.pendingEnd = p.saved.point
	}
	if err != nil || !willCatchUp || !p.o.KeepEpochs {
		return err
	}
	b, err := fsys.ReadFile(p.o.FS, path.Join(p.dir, epochFile))
	if err != nil && !isNotExist(err) {
		return err
	}
	if lineage, corrupt := decodeEpochs(b); corrupt == nil {
		p.recorded, p.rec.Recorded = lineage, lineage
	}
	return nil
}

// startOver empties a log whose start offset is above its end offset.
func (p *opening) startOver(start tiers.Offset) error {
	p.o.Log.Warn("log end offset is below the log start offset; resetting the log to its start offset", "log_end", p.end, "log_start", start)
	for _, s := range slices.Backward(p.found) {
		if err := p.discard(s); err != nil {
			return err
		}
		p.rec.LostSegments++
	}
	p.found = nil
	return p.startEmpty(Start{LogStart: start, At: start, Lineage: p.ends.TruncateEnd(start).TruncateStart(start)})
}

// start returns the log start offset: the checkpointed value, or else the start of the lineage
// (B5), or else the base of the first segment (C7).
func (p *opening) start() tiers.Offset {
	switch {
	case p.saved.start != tiers.NoOffset:
		return p.saved.start
	case p.began != tiers.NoOffset:
		return p.began
	}
	return p.found[0].base
}

// readLineage reads the leader epoch checkpoint. A corrupt one is rebuilt from the batches and
// Options.Earlier, because remote segments outside the lineage would be unreadable.
func (p *opening) readLineage(first tiers.Offset) error {
	file := path.Join(p.dir, epochFile)
	b, err := fsys.ReadFile(p.o.FS, file)
	if err != nil && !isNotExist(err) {
		return err
	}
	lineage, derr := decodeEpochs(b)
	if derr == nil {
		if lineage, err = p.withTrimmed(lineage, first); err != nil {
			return err
		}
	}
	p.ends, p.onDisk, p.decided, p.began = lineage, b, derr == nil, tiers.NoOffset
	if (derr != nil || len(lineage) == 0) && p.o.EarlierThan != nil {
		if p.earlier, err = p.copiedLineage(first); err != nil {
			return err
		}
	}
	whole := p.reaches(lineage, first)
	// A checkpoint that begins after a fallen log start is still the only evidence about the evicted offsets in it.
	partial := !whole && p.o.EarlierThan != nil && len(lineage) > 0 && lineage[0].Start <= first
	switch {
	case len(p.earlier) > 0:
		p.decided = false
	case derr != nil || !whole && !partial || p.o.Hides != nil && p.o.Hides(lineage, first):
		if p.earlier, err = p.evictedLineage(first); err != nil {
			return err
		}
		p.decided = p.decided && len(p.earlier) == 0
	case partial:
		earlier, err := p.askEarlier(lineage[0])
		if err != nil {
			return err
		}
		p.ends = joinEpochs(earlier, lineage)
	}
	if p.saved.start != tiers.NoOffset && len(lineage) > 0 && lineage[0].Start > max(first, p.saved.start) {
		p.decided = false // it lacks the epochs of the first batches
	}
	switch {
	case !p.decided && len(p.earlier) > 0:
		p.began = p.earlier[0].Start
	case len(lineage) > 0:
		p.began = lineage[0].Start
	}
	if !p.decided {
		p.o.Log.Warn("leader epoch checkpoint is corrupt or incomplete; rebuilding it from the log", "file", file, "leader_epochs", lineage.String(), "remote_leader_epochs", p.earlier.String(), "err", derr)
	}
	return nil
}

// reaches reports whether l covers all offsets from the log start, if that is known, up to first.
func (p *opening) reaches(l tiers.Lineage, first tiers.Offset) bool {
	if p.saved.start == tiers.NoOffset || p.saved.start >= first {
		return len(l) > 0 || first == 0
	}
	return len(l) > 0 && l[0].Start <= p.saved.start
}

// evictedLineage returns the lineage below first from Options.EarlierThan or Earlier, or else from Options.Empty.
func (p *opening) evictedLineage(first tiers.Offset) (known tiers.Lineage, err error) {
	switch {
	case p.o.EarlierThan != nil:
		at := tiers.EpochStart{Start: first}
		if at.Epoch, err = p.firstEpoch(first); err != nil {
			return nil, err
		}
		if at.Epoch != tiers.NoEpoch { // no checksum covers it, whereas an outdated checkpoint only has too low an epoch
			at.Epoch = max(at.Epoch, p.ends.EpochFor(first))
		}
		known, err = p.askEarlier(at)
	case p.o.Earlier != nil:
		known, err = p.o.Earlier(first)
	}
	if len(known) == 0 {
		known = p.o.Empty.Lineage
	}
	return known.TruncateEnd(first), err
}

// firstEpoch returns the leader epoch of the first batch of a segment, or NoEpoch if it has no valid one.
func (f logDir) firstEpoch(base tiers.Offset) (_ tiers.LeaderEpoch, err error) {
	file, err := f.fs.OpenFile(path.Join(f.dir, fileName(base, logSuffix)), openRead, 0)
	if err != nil {
		return tiers.NoEpoch, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	var header [batch.HeaderSize]byte
	n, err := file.ReadAt(header[:], 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return tiers.NoEpoch, err
	}
	if h, invalid := batch.Parse(header[:n]); invalid == nil && h.Magic == 2 && h.BaseOffset >= base {
		return max(h.LeaderEpoch, tiers.NoEpoch), nil
	}
	return tiers.NoEpoch, nil
}

// repairLineage rebuilds the lineage below from if the checkpoint lacks it, using the batches and,
// before them, Options.Earlier or the readable part of the file.
func (p *opening) repairLineage(from int) error {
	if err := p.checkLineage(p.found[:from]); err != nil || p.decided {
		return err
	}
	known := p.earlier
	if len(known) == 0 {
		known = p.ends.TruncateEnd(p.found[0].base)
	}
	p.ends = slices.Clone(known)
	for _, s := range p.found[:from] {
		if err := p.eachHeader(s, p.see); err != nil {
			return err
		}
	}
	p.decided = true
	return nil
}

// finish initializes the log from the recovered state and updates its files to match.
func (p *opening) finish(start tiers.Offset) error {
	was, _ := decodeEpochs(p.onDisk) // use the valid prefix of a corrupt file
	p.rec.Epoch = was.EpochFor(p.end)
	p.lineage = p.ends.TruncateEnd(p.end).TruncateStart(start)
	last := tiers.EpochStart{Epoch: p.rec.Epoch, Start: p.end}
	if p.o.KeepEpochs && last.Epoch > p.lineage.Last() && slices.Contains(was, last) {
		p.lineage = p.lineage.Assign(last.Epoch, last.Start)
	}
	if b := encodeEpochs(p.withoutGuess(p.lineage)); string(b) != string(p.onDisk) {
		if err := p.setLineage(p.lineage); err != nil {
			return err
		}
	}
	if p.end < p.saved.point {
		p.o.Log.Error("log ends below its recovery point; acknowledged records are lost", "log_end", p.end, "recovery_point", p.saved.point)
		if err := p.o.Disk.lower(p.Log, diskEntry{point: p.end, start: start, high: p.end}, func() error { return nil }); err != nil {
			return err
		}
	}
	p.flushed.Store(int64(p.end))
	p.logStart.Store(int64(start))
	p.high.Store(int64(min(max(p.saved.high, start), p.end)))
	keep := map[tiers.Offset]bool{p.end: true}
	for _, s := range p.found {
		keep[s.base] = true
	}
	if err := p.removeSnapshots(func(o tiers.Offset) bool { return !keep[o] }); err != nil {
		return err
	}
	for _, s := range p.found[:len(p.found)-1] { // an idle partition keeps only its active segment open
		s.log.close()
		s.index.close()
		s.time.close()
	}
	p.setSegments(p.found)
	return nil
}

// discard deletes a segment that has no readers.
func (p *opening) discard(s *segment) error {
	s.retain()
	defer s.release()
	return p.drop(s)
}

// closeFiles closes the files after Open has failed.
func (p *opening) closeFiles() {
	if p.current != nil {
		p.current.Release()
		return
	}
	for _, s := range p.found {
		s.log.close()
		s.index.close()
		s.time.close()
	}
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// readSide reads an index file of a segment. A missing file counts as empty.
func (p *opening) readSide(s *segment, suffix string) ([]byte, error) {
	if !p.names[fileName(s.base, suffix)] {
		return nil, nil
	}
	b, err := fsys.ReadFile(p.o.FS, s.path(suffix))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", s.path(suffix), err)
	}
	p.rec.Bytes += int64(len(b))
	return b, nil
}
