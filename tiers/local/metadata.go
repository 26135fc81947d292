package local

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// metadata is the content of partition.metadata: Kafka's version and topic ID, plus the history and
// the partition index.
type metadata struct {
	topic tiers.TopicID
	gen   tiers.HistoryGen
	index int32             // partition index, or -1 if the file has none, as in Kafka's format
	first tiers.LeaderEpoch // Options.FirstEpoch, if a purge has begun the history; otherwise 0
}

func (m metadata) encode() []byte {
	b := fmt.Appendf(nil, "version: 0\ntopic_id: %s\nhistory_gen: %d\npartition: %d\n", m.topic, m.gen, m.index)
	if m.first > 0 {
		b = fmt.Appendf(b, "first_epoch: %d\n", m.first)
	}
	return b
}

func decodeMetadata(b []byte) (m metadata, err error) {
	version := ""
	m.index = -1
	for line := range strings.Lines(string(b)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		switch key {
		case "version":
			version = value
		case "topic_id":
			m.topic, err = tiers.ParseTopicID(value)
		case "history_gen":
			var n int64
			n, err = strconv.ParseInt(value, 10, 32)
			m.gen = tiers.HistoryGen(n)
		case "partition":
			var n int64
			n, err = strconv.ParseInt(value, 10, 32)
			m.index = int32(n)
		case "first_epoch":
			var n int64
			n, err = strconv.ParseInt(value, 10, 32)
			m.first = tiers.LeaderEpoch(max(n, 0))
		}
		if err != nil {
			return metadata{}, err
		}
	}
	switch {
	case version != "0":
		return metadata{}, fmt.Errorf("partition.metadata has the unsupported version %q, expected 0", version)
	case m.topic.IsZero():
		return metadata{}, errors.New("partition.metadata lacks topic_id")
	case m.gen < 1:
		return metadata{}, errors.New("partition.metadata lacks a positive history_gen (purge counter)")
	}
	return m, nil
}

// claimDir binds the directory to this partition and history. The metadata file names the latest
// history and is written after earlier ones are deleted, so an interrupted purge is repeated and
// a completed one never is. A corrupt file is rewritten, since the directory name also identifies
// the partition.
func (p *opening) claimDir() error {
	name, o := path.Join(p.o.Dir, metadataFile), p.o
	want := metadata{topic: o.ID.Topic, gen: o.Gen, index: o.ID.Index}
	if o.Gen > 1 {
		want.first = o.FirstEpoch
	}
	b, err := fsys.ReadFile(o.FS, name)
	if err != nil && !isNotExist(err) {
		return tiers.E(tiers.StorageFailed, "read", name, "%w", err)
	}
	if err == nil {
		have, derr := decodeMetadata(b)
		switch {
		case derr != nil:
			o.Log.Warn("partition metadata is corrupt; rewriting it", "file", name, "err", derr)
		case have.topic == want.topic && have.gen == want.gen && have.index == want.index:
			if o.SetAside == nil {
				return nil
			}
			other, err := have.ofOtherPurge(o.FS, o.Dir, o.FirstEpoch, p.repeatedPurge)
			if err != nil || !other {
				return err
			}
			if err := p.setDirAside(have.gen, "set aside a log from after a purge that the control database has "+
				"replaced with another; it may have the only copy of its records"); err != nil {
				return err
			}
		case have.topic != want.topic:
			return tiers.E(tiers.InconsistentTopicID, "open log", o.Dir, "the directory belongs to topic id %s, not %s: move it out of the data directory", have.topic, want.topic)
		case have.index >= 0 && have.index != want.index:
			return tiers.E(tiers.InconsistentTopicID, "open log", o.Dir, "the directory belongs to partition %d, not %d: partition directories were swapped or copied; restore their original names", have.index, want.index)
		case have.gen > want.gen:
			if err := p.yieldLater(have.gen); err != nil {
				return err
			}
		}
	}
	if err := p.purge(); err != nil {
		return err
	}
	if err := fsys.WriteFileAtomic(o.FS, name, want.encode(), filePerm); err != nil {
		return tiers.E(tiers.StorageFailed, "write", name, "%w", err)
	}
	return nil
}

// OlderControl is the error text, with remedies, for a control database that is older than the local
// log.
//
// Deprecated: errors no longer use it.
const OlderControl = "the control plane is older than the records beside it. Bring its newest state back; or stop the node and run `strandline rebuild --in-place`; " +
	"without a bucket `strandline serve --take-over` goes on with what is on disk"

// OutdatedControlPlane is the cause and remedy in errors about a control database that is older than
// the local log.
//
// Deprecated: errors no longer use it.
const OutdatedControlPlane = "the control plane is older than the local log; restore its latest state, or stop the node and run " +
	"`strandline rebuild --in-place` (without a bucket, `strandline serve --take-over`)"

// yieldLater sets aside a directory with a later history, if the caller allows that.
func (p *opening) yieldLater(gen tiers.HistoryGen) error {
	if p.o.SetAside == nil {
		return later(p.o, gen)
	}
	return p.setDirAside(gen, "set aside a log from after a purge that the control database lacks; it may have the only "+
		"copy of its records, and the purged ones return")
}

// ofOtherPurge reports whether a log has the current generation from a purge that the control database has lost. first
// and repeatedPurge are as in Options.
func (m metadata) ofOtherPurge(
	files fsys.FS, dir string, first tiers.LeaderEpoch, repeatedPurge func() (bool, error),
) (bool, error) {
	if m.first == 0 || m.first == first {
		return false, nil
	}
	// A repeated purge has its epoch from a disk. Otherwise a rebuild may only have estimated it.
	if repeated, err := repeatedPurge(); repeated || err != nil || m.first > first {
		return repeated, err
	}
	last, err := lastEpoch(files, genDir(dir, m.gen))
	return last < first, err
}

func (p *opening) repeatedPurge() (bool, error) {
	if p.o.SetAside == nil || p.o.RepeatedPurge == nil {
		return false, nil
	}
	return p.o.RepeatedPurge()
}

// IsOtherHistory reports whether Open would pass a directory to Options.SetAside, given the Gen, FirstEpoch and
// RepeatedPurge of those options. It changes nothing.
func IsOtherHistory(
	files fsys.FS, dir string, gen tiers.HistoryGen, first tiers.LeaderEpoch, repeated bool,
) (bool, error) {
	newest, _, err := Newest(files, dir)
	if err != nil || newest == 0 || newest > gen {
		return newest > gen, err
	}
	b, err := fsys.ReadFile(files, path.Join(dir, metadataFile))
	if err != nil && !isNotExist(err) {
		return false, err
	}
	if m, corrupt := decodeMetadata(b); corrupt == nil && m.gen == gen {
		return m.ofOtherPurge(files, dir, first, func() (bool, error) { return repeated, nil })
	}
	return repeated, nil // the directory may still have an earlier history
}

// setDirAside starts an empty directory in place of one with another history. The checkpoints go first, because their
// offsets are those of that history.
func (p *opening) setDirAside(gen tiers.HistoryGen, message string) error {
	o := p.o
	_ = o.FS.Remove(p.dir) // only if it is empty, which must not pass for the log
	err := o.Disk.lower(p.Log, diskEntry{}, func() error {
		return o.SetAside(func(dir string) error { return o.FS.Rename(o.Dir, dir) })
	})
	if err != nil {
		return tiers.E(tiers.StorageFailed, "set aside the log of another history", o.Dir, "%w", err)
	}
	p.saved, p.kept = diskEntry{id: p.saved.id, clean: tiers.NoOffset}, nil
	o.Log.Error(message, "history_gen", gen)
	return fsys.MkdirAllSync(o.FS, p.dir, dirPerm)
}

// later rejects a directory with a later history than the control database knows.
func later(o Options, gen tiers.HistoryGen) error {
	return tiers.E(tiers.StaleFence, "open log", o.Dir, "the partition was purged, but the control database has no "+
		"record of the purge (history generation %d in the directory, %d in the control database): restore the latest "+
		"control database, or stop all nodes and run `strandline recover` on this machine (without a bucket, "+
		"`strandline serve --take-over`)", gen, o.Gen)
}

// Newest returns the latest history in a partition's directory and its last leader epoch, or 0 and
// NoEpoch if there is none.
func Newest(files fsys.FS, dir string) (gen tiers.HistoryGen, epoch tiers.LeaderEpoch, err error) {
	entries, err := files.ReadDir(dir)
	if isNotExist(err) {
		return 0, tiers.NoEpoch, nil
	}
	if err != nil {
		return 0, tiers.NoEpoch, err
	}
	for _, e := range entries {
		if g, ok := parseGenDir(e.Name()); ok {
			gen = max(gen, g)
		}
	}
	epoch, err = lastEpoch(files, genDir(dir, gen))
	return gen, epoch, err
}

// lastEpoch returns the last leader epoch in the directory of a history, or NoEpoch.
func lastEpoch(files fsys.FS, dir string) (tiers.LeaderEpoch, error) {
	b, err := fsys.ReadFile(files, path.Join(dir, epochFile))
	if err != nil && !isNotExist(err) {
		return tiers.NoEpoch, err
	}
	l, _ := decodeEpochs(b) // use the valid prefix of a corrupt file
	return l.Last(), nil
}

// Purge is what a partition's directory shows of its last purge.
type Purge struct {
	Gen   tiers.HistoryGen
	First tiers.LeaderEpoch // Options.FirstEpoch
	Last  tiers.LeaderEpoch // the last one in the log, or First
	At    time.Time         // when the directory began the history, or later if it has been copied
}

// LastPurge returns false if a directory shows no purge. Releases up to 0.6.0 record too little of one.
func LastPurge(files fsys.FS, dir string) (_ Purge, ok bool, _ error) {
	name := path.Join(dir, metadataFile)
	b, err := fsys.ReadFile(files, name)
	if isNotExist(err) {
		return Purge{}, false, nil
	}
	if err != nil {
		return Purge{}, false, err
	}
	m, corrupt := decodeMetadata(b)
	if corrupt != nil || m.first == 0 {
		return Purge{}, false, nil //nolint:nilerr // Open sets the log aside if its history is unknown
	}
	info, err := files.Stat(name)
	if err != nil {
		return Purge{}, false, err
	}
	last, err := lastEpoch(files, genDir(dir, m.gen))
	return Purge{m.gen, m.first, max(m.first, last), info.ModTime()}, err == nil, err
}

// CreatedAt returns when a partition's directory began a history, or a later time if it has been copied. It is zero if
// the directory has another history or none.
func CreatedAt(files fsys.FS, dir string, gen tiers.HistoryGen) (time.Time, error) {
	if newest, _, err := Newest(files, dir); err != nil || newest != gen {
		return time.Time{}, err
	}
	info, err := files.Stat(path.Join(dir, metadataFile))
	if isNotExist(err) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}

// purge deletes the files of earlier histories. It lowers the checkpoints first (C4), so that after
// a crash the log is either recovered from offset 0 or purged again.
func (p *opening) purge() error {
	entries, err := p.o.FS.ReadDir(p.o.Dir)
	if err != nil {
		return err
	}
	var old []tiers.HistoryGen
	for _, e := range entries {
		gen, ok := parseGenDir(e.Name())
		switch {
		case ok && gen > p.o.Gen:
			return p.yieldLater(gen)
		case ok && gen < p.o.Gen:
			old = append(old, gen)
		}
	}
	if len(old) == 0 {
		return nil
	}
	slices.Sort(old)
	repeated, err := p.repeatedPurge()
	if err != nil {
		return err
	}
	if repeated {
		return p.setDirAside(old[len(old)-1], "set aside a log from before a purge that a recovery has repeated; if it "+
			"has continued without that purge, it may have the only copy of its records")
	}
	if err := p.keepProducers(old); err != nil {
		return tiers.E(tiers.StorageFailed, "purge", p.o.Dir, "save the producer state from before the purge: %w", err)
	}
	err = p.o.Disk.lower(p.Log, diskEntry{}, func() error {
		for _, gen := range old {
			if err := p.o.FS.RemoveAll(genDir(p.o.Dir, gen)); err != nil {
				return err
			}
		}
		return p.o.FS.SyncDir(p.o.Dir)
	})
	if err != nil {
		return tiers.E(tiers.StorageFailed, "purge", p.o.Dir, "%w", err)
	}
	p.saved = diskEntry{id: p.saved.id, clean: tiers.NoOffset}
	p.o.Log.Info("deleted the local log of a purged partition", "history_gen", p.o.Gen, "dirs", len(old))
	return nil
}

// keepProducers saves the producers' next sequences for the new history before earlier histories
// are deleted (H10).
func (p *opening) keepProducers(old []tiers.HistoryGen) error {
	if p.kept == nil {
		if kept, err := p.keptProducers(); err != nil || kept != nil { // an earlier attempt saved them and may have deleted the old files
			return err
		}
		p.kept = p.producersOf(old)
	}
	err := fsys.WriteFileAtomic(p.o.FS, p.snapshotPath(0), p.kept, filePerm)
	if isNoSpace(err) { // the purge frees space, and the snapshot is written afterwards
		p.o.Log.Warn("failed to save producer sequence numbers; keeping them in memory until the partition purge completes", "err", err)
		return nil
	}
	return err
}

// producersOf returns a snapshot with the next sequence numbers of the producers of earlier
// histories.
func (p *opening) producersOf(old []tiers.HistoryGen) []byte {
	prods := newProducers(p.place)
	for _, gen := range slices.Backward(old) {
		var err error
		if prods, err = p.lastProducers(gen); err != nil { // must not prevent the purge
			p.o.Log.Warn("failed to load producer sequence numbers from before the partition was purged", "history_gen", gen, "err", err)
			prods = newProducers(p.place)
		}
		if prods.Len() > 0 { // otherwise that history's own purge may have been interrupted before saving them
			break
		}
	}
	prods.purged()
	return prods.snapshot()
}

// keptProducers returns the snapshot that keepProducers saved, or nil if there is none. A read
// error is returned, because the snapshot may be the only copy of the state.
func (p *opening) keptProducers() ([]byte, error) {
	if p.kept != nil {
		return p.kept, nil
	}
	b, err := fsys.ReadFile(p.o.FS, p.snapshotPath(0))
	if err != nil {
		if isNotExist(err) {
			err = nil
		}
		return nil, err
	}
	if _, damaged := decodeSnapshot(b); damaged != nil {
		b = nil
	}
	return b, nil
}

// lastProducers rebuilds the final producer state of an earlier history, even after an unclean
// shutdown. A torn tail was never acknowledged.
func (p *opening) lastProducers(gen tiers.HistoryGen) (*Producers, error) {
	f := p.logDir
	f.dir = genDir(p.o.Dir, gen)
	entries, err := f.fs.ReadDir(f.dir)
	if err != nil {
		return nil, err
	}
	var segs []*segment
	for _, e := range entries { // by name, so by offset
		base, suffix, ok := parseName(e.Name())
		if !ok || suffix != logSuffix {
			continue
		}
		st, err := e.Info()
		if err != nil {
			return nil, err
		}
		s := newSegment(&p.o, f.dir, base)
		s.size, s.next = st.Size(), math.MaxInt64
		s.retain()
		defer s.release()
		segs = append(segs, s)
	}
	switch {
	case len(segs) == 0:
		return f.producersAt(nil, 0) // the history inherited the state and has no records
	case p.saved.clean != tiers.NoOffset:
		return f.producersAt(segs, p.saved.clean)
	}
	return f.producersAt(segs, math.MaxInt64)
}
