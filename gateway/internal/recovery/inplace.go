package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// An in-place rebuild recreates the control database from the bucket and keeps the local records,
// which may be the only copy.

// The suffixes of the files and directories of a rebuild in place.
const (
	RebuiltSuffix  = ".rebuilt"         // of the new control database until it is installed
	ReplacedSuffix = broker.AsideSuffix // of a replaced file, followed by a timestamp
)

// RowsSinceFile records when the control database was created, was rebuilt or took the bucket over.
const RowsSinceFile = "rows-since"

// InPlace is a rebuild in place of a single node, whose data directory the caller has locked.
type InPlace struct {
	FS  fsys.FS
	Dir string
	Now func() time.Time
	// TakeOver allows the rebuild without proof that the directory was the last to use the bucket.
	TakeOver bool
	// Forget removes the checkpoints of logs.
	Forget func(...tiers.PartitionID) error
}

// Rebuild rebuilds the control database from b, and installs it.
func (d InPlace) Rebuild(ctx context.Context, b remote.Bucket, o rebuild.Options) (rep rebuild.Report, err error) {
	dir := d.Dir
	known, corrupt := ReadStarts(d.FS, dir)
	held, _, err := control.ReadClaim(ctx, b)
	if err != nil && tiers.KindOf(err) != tiers.CorruptMessage {
		return rep, tiers.E(tiers.RemoteUnavailable, "rebuild", b.String(), "read the bucket's claim: %w", err)
	}
	// A rebuild begins a new line of starts, so those of a backup from before it are unknown.
	d.TakeOver = d.TakeOver || o.Backup != nil && o.Inspected.SurvivorContinues()
	if len(known) == 0 && held.Instance != "" && !d.TakeOver {
		const remedy = "run `strandline rebuild --in-place --take-over`"
		return rep, errors.Join(MissingStartsError("rebuild", dir, b, held, remedy), corrupt)
	}
	// A later start in this directory's own line of starts cannot have diverged from it.
	o.Known = func(instance string) bool {
		return d.TakeOver || slices.Contains(known, instance) || instance == held.Instance && slices.Contains(known, held.Line)
	}
	old := ReplacedSuffix + d.Now().UTC().Format("20060102T150405.000")
	defer func() { err = d.namingRenamed(err, old) }()
	if held.Instance == "" || o.Known(held.Instance) {
		// First, because a repeated rebuild finds its own claim.
		if err := d.markSuspects(o.Inspected.Suspects(), o.Disk, old); err != nil {
			return rep, err
		}
		if err := WriteStarts(d.FS, dir, NextStarts(known, held, o.Instance)); err != nil {
			return rep, err
		}
	}
	path := dir + "/" + ControlFile
	if err := removeRebuilt(d.FS, path); err != nil { // left by an interrupted run
		return rep, err
	}
	store, err := sqlite.Open(d.FS, path+RebuiltSuffix, sqlite.Options{Now: d.Now})
	if err != nil {
		return rep, err
	}
	rep, err = rebuild.Run(ctx, b, store, o)
	if err == nil {
		err = FollowDisk(ctx, store, o.Node, d.FS, dir)
	}
	topics, terr := store.Topics(ctx)
	if err = errors.Join(err, terr, store.Close(), checkCheckpointed(d.FS, path+RebuiltSuffix)); err != nil {
		return rep, errors.Join(err, removeRebuilt(d.FS, path))
	}
	if o.Recovering {
		d.noteRenamed(&rep)
	}
	aside, err := broker.SetAside(d.FS, dir, topics, old)
	if err != nil {
		return rep, err
	}
	why := "its topic was deleted"
	if rep.Kept != nil || !rep.Whole() || rep.CopyOf != "" { // even a kept database may be older than the disk
		why = "its partition was deleted or is missing from the bucket; keep the directory, which may be the only copy"
	}
	for _, name := range aside {
		rep.Note("renamed directory %s to %s%s: %s", name, name, old, why)
	}
	return rep, d.replaceControl(old)
}

// markSuspects keeps the node from serving those logs of a disk as they are.
func (d InPlace) markSuspects(logs rebuild.SuspectLogs, disk compare.Store, suffix string) error {
	for _, id := range logs.Doubted {
		dir := broker.PartitionDir(d.Dir, id)
		// A directory without a history has no records.
		if err := partition.DoubtLog(d.FS, dir, disk.Logs[id].History); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return tiers.E(tiers.StorageFailed, "rebuild", dir, "%w", err)
		}
	}
	if len(logs.Purged) > 0 { // the checkpoints of the other logs keep their offsets from being assigned again
		if err := d.Forget(logs.Purged...); err != nil {
			return tiers.E(tiers.StorageFailed, "rebuild", d.Dir, "%w", err)
		}
	}
	for _, id := range logs.Replaced {
		dir := broker.PartitionDir(d.Dir, id)
		if err := errors.Join(d.FS.Rename(dir, dir+suffix), d.FS.SyncDir(d.Dir)); err != nil {
			return tiers.E(tiers.StorageFailed, "rebuild", dir, "%w", err)
		}
	}
	return nil
}

// namingRenamed adds the directories that have been given a suffix to err, because a failed rebuild shows no report.
func (d InPlace) namingRenamed(err error, suffix string) error {
	if err == nil {
		return nil
	}
	names := d.renamed(suffix)
	if len(names) == 0 {
		return err
	}
	return fmt.Errorf("%w; keep the directories that were set aside before that, because they may be the only copy "+
		"of their records: %s", err, strings.Join(names, ", "))
}

// noteRenamed names the directories that are set aside already, because an interrupted run has not reported its own.
func (d InPlace) noteRenamed(rep *rebuild.Report) {
	for _, name := range d.renamed(ReplacedSuffix) {
		rep.Note("directory %s was renamed earlier; keep it, because it may be the only copy of its records", name)
	}
}

// renamed returns the directories whose names have all or the beginning of a suffix.
func (d InPlace) renamed(suffix string) (names []string) {
	entries, _ := d.FS.ReadDir(d.Dir) // the status of the next start names them too
	for _, e := range entries {
		if e.IsDir() && strings.Contains(e.Name(), suffix) {
			names = append(names, e.Name())
		}
	}
	return names
}

// checkCheckpointed rejects a closed database that still has a write-ahead log. SQLite does not report
// a failed checkpoint on close.
func checkCheckpointed(files fsys.FS, path string) error {
	_, err := files.Stat(path + "-wal")
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return tiers.E(tiers.StorageFailed, "rebuild", path, "writing the rebuilt control database failed and nothing was changed; check the disk and its free space, then retry")
}

// removeRebuilt removes a rebuilt control database that was not installed.
func removeRebuilt(files fsys.FS, path string) error {
	for _, end := range []string{"", "-wal", "-logged", ".lock"} {
		if err := removeFile(files, path+RebuiltSuffix+end); err != nil {
			return tiers.E(tiers.StorageFailed, "rebuild", path+RebuiltSuffix+end, "%w", err)
		}
	}
	return nil
}

// replaceControl installs the new control database and renames the old one. After an interruption
// the directory has no control database and must be rebuilt again.
func (d InPlace) replaceControl(old string) error {
	dir := d.Dir
	path := dir + "/" + ControlFile
	old = path + old
	for _, step := range []func() error{
		// Objects without a row were uploaded under the old control database.
		func() error { return removeFile(d.FS, dir+"/"+RowsSinceFile) },
		func() error { return renameFile(d.FS, path, old) },
		func() error { return d.FS.SyncDir(dir) },
		func() error { return renameFile(d.FS, path+"-wal", old+"-wal") },
		func() error { return removeFile(d.FS, path+"-logged") },
		func() error { return d.FS.SyncDir(dir) },
		func() error { return d.FS.Rename(path+RebuiltSuffix, path) },
		func() error { return removeFile(d.FS, path+RebuiltSuffix+".lock") },
		func() error { return d.FS.SyncDir(dir) },
	} {
		if err := step(); err != nil {
			return tiers.E(tiers.StorageFailed, "rebuild", path, "%w", err)
		}
	}
	return nil
}

// removeFile removes a file that may be missing.
func removeFile(files fsys.FS, name string) error {
	if err := files.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// renameFile renames a file that may be missing.
func renameFile(files fsys.FS, name, to string) error {
	if err := files.Rename(name, to); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
