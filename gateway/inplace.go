package gateway

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// An in-place rebuild recreates the control database from the bucket and keeps the local records,
// which may be the only copy.

const (
	rebuiltSuffix  = ".rebuilt" // suffix of the new control database until it is installed
	replacedSuffix = ".before-" // suffix of a replaced file, followed by a timestamp
)

func rebuildInPlace(ctx context.Context, b remote.Bucket, d Deps, dir string, o rebuild.Options) (rep rebuild.Report, err error) {
	known, corrupt := readStarts(d.FS, dir)
	held, _, err := control.ReadClaim(ctx, b)
	if err != nil && tiers.KindOf(err) != tiers.CorruptMessage {
		return rep, tiers.E(tiers.RemoteUnavailable, "rebuild", b.String(), "read the bucket's claim: %w", err)
	}
	if len(known) == 0 && held.Instance != "" && !d.TakeOver {
		return rep, errors.Join(missingStartsError("rebuild", dir, b, held, "run `strandline rebuild --in-place --take-over`"), corrupt)
	}
	// A later start in this directory's own line of starts cannot have diverged from it.
	o.Known = func(instance string) bool {
		return d.TakeOver || slices.Contains(known, instance) || instance == held.Instance && slices.Contains(known, held.Line)
	}
	if held.Instance == "" || o.Known(held.Instance) {
		if err := writeStarts(d.FS, dir, nextStarts(known, held, o.Instance)); err != nil {
			return rep, err
		}
	}
	path := dir + "/" + ControlFile
	if err := removeRebuilt(d.FS, path); err != nil { // left by an interrupted run
		return rep, err
	}
	store, err := sqlite.Open(d.FS, path+rebuiltSuffix, sqlite.Options{Now: d.Now})
	if err != nil {
		return rep, err
	}
	rep, err = rebuild.Run(ctx, b, store, o)
	if err == nil {
		err = followDisk(ctx, store, o.Node, d.FS, dir)
	}
	topics, terr := store.Topics(ctx)
	if err = errors.Join(err, terr, store.Close(), checkCheckpointed(d.FS, path+rebuiltSuffix)); err != nil {
		return rep, errors.Join(err, removeRebuilt(d.FS, path))
	}
	old := replacedSuffix + d.Now().UTC().Format("20060102T150405.000")
	aside, err := broker.SetAside(d.FS, dir, topics, old)
	if err != nil {
		return rep, err
	}
	why := "its topic was deleted"
	if !rep.Whole() || rep.CopyOf != "" {
		why = "its partition was deleted or is missing from the bucket; keep the directory, which may be the only copy"
	}
	for _, name := range aside {
		rep.Note("renamed directory %s to %s%s: %s", name, name, old, why)
	}
	return rep, replaceControl(d, dir, old)
}

// localEpochs returns rebuild.Options.OnDisk for a data directory, which may be missing.
func localEpochs(files fsys.FS, dir string) (map[tiers.PartitionID]tiers.LeaderEpoch, error) {
	entries, err := files.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, tiers.E(tiers.StorageFailed, "scan local logs", dir, "%w", err)
	}
	epochs := map[tiers.PartitionID]tiers.LeaderEpoch{}
	for _, e := range entries {
		if id, ok := broker.ParsePartitionDir(e.Name()); ok {
			if _, epochs[id], err = local.Newest(files, broker.PartitionDir(dir, id)); err != nil {
				epochs[id] = math.MaxInt32 // an unreadable log must not pass for an old one
			}
		}
	}
	return epochs, nil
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

// followDisk advances the control database to the newest history generations and leader epochs in
// the local logs.
func followDisk(ctx context.Context, store control.Store, node tiers.NodeID, files fsys.FS, dir string) error {
	topics, err := store.Topics(ctx)
	if err != nil {
		return err
	}
	session, newest := control.Session{}, tiers.NoEpoch
	for _, t := range topics {
		for _, p := range t.Partitions {
			gen, epoch, err := local.Newest(files, broker.PartitionDir(dir, tiers.PartitionID{Topic: t.ID, Index: p.Index}))
			if err != nil {
				return tiers.E(tiers.StorageFailed, "scan local logs", dir, "%w", err)
			}
			newest = max(newest, epoch)
			for next := p.Gen + 1; next <= gen; next++ {
				if session == (control.Session{}) {
					if session, err = store.OpenSession(ctx, node); err != nil {
						return err
					}
				}
				if _, err := store.Purge(ctx, session, t.ID, map[int32]tiers.HistoryGen{p.Index: next}); err != nil {
					return err
				}
			}
		}
	}
	return store.Surpass(ctx, max(newest, 0), 0)
}

// removeRebuilt removes a rebuilt control database that was not installed.
func removeRebuilt(files fsys.FS, path string) error {
	for _, end := range []string{"", "-wal", "-logged", ".lock"} {
		if err := removeFile(files, path+rebuiltSuffix+end); err != nil {
			return tiers.E(tiers.StorageFailed, "rebuild", path+rebuiltSuffix+end, "%w", err)
		}
	}
	return nil
}

// replaceControl installs the new control database and renames the old one. After an interruption
// the directory has no control database and must be rebuilt again.
func replaceControl(d Deps, dir, old string) error {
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
		func() error { return d.FS.Rename(path+rebuiltSuffix, path) },
		func() error { return removeFile(d.FS, path+rebuiltSuffix+".lock") },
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
