package gateway

// A data directory is a path that someone typed, so it can have the files of other programs.

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// cacheSubdir is the default subdirectory of the disk cache. Its contents are disposable.
const cacheSubdir = "cache"

// policiesSubdir is the subdirectory for compiled policies and, without a bucket, their modules.
const policiesSubdir = "policies"

// OfPartition reports whether an entry of a data directory is a partition directory.
func OfPartition(e fs.DirEntry) bool {
	return e.IsDir() && !slices.Contains([]string{cacheSubdir, policiesSubdir}, e.Name()) && !ofFileSystem(e.Name())
}

// ofFileSystem reports whether name is a directory that file systems create themselves.
func ofFileSystem(name string) bool {
	return slices.Contains([]string{"lost+found", ".snapshot", ".snapshots", ".zfs", ".Trashes", ".fseventsd", ".Spotlight-V100"}, name)
}

// lockFile is the first file that a node creates, so one that is absent proves that no node has started.
const lockFile = ".lock"

// overwrites reports whether a node would replace or delete a file in its data directory.
// docs/internals/format/checkpoints.md describes these files.
func overwrites(name string) bool {
	name = strings.TrimSuffix(name, fsys.TempSuffix)
	return strings.HasSuffix(name, "-offset-checkpoint") || strings.TrimLeft(name, "0123456789") == ".journal" ||
		slices.Contains([]string{
			"reserve", "probe", "clean-shutdown", "commit-decisions", "copies-in-doubt", "losses-in-doubt",
			"last-sweep", RowsSinceFile, recovery.TakeOverFile, recovery.RewindFile, locationFile, incompleteFile,
			recovery.HistoryFile, recovery.TailsFile,
		}, name)
}

// reserveBytes is the size of a node's own reserve file. Other programs have lock files too.
const reserveBytes = 4 << 20

func hasSize(e fs.DirEntry, size int64) bool {
	info, err := e.Info()
	return err == nil && info.Size() == size
}

// isControlFile reports whether a node or a rebuild has given a file its name.
func isControlFile(name string) bool {
	rest, ok := strings.CutPrefix(name, ControlFile)
	return ok && (rest == "" || rest[0] == '-' || strings.HasPrefix(rest, recovery.RebuiltSuffix) ||
		strings.HasPrefix(rest, recovery.ReplacedSuffix))
}

// Foreign returns the name of an entry that shows that the directory belongs to another program: a
// subdirectory, or a file that a node would overwrite and has not written. It returns "" if there is
// none, or if any entry belongs to a node.
func Foreign(entries []fs.DirEntry) string {
	locked := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == lockFile })
	var directory, file string
	for _, e := range entries {
		name := e.Name()
		_, partition := broker.ParsePartitionDir(name)
		kafka := name == "meta.properties" // Kafka has a lock file too
		switch {
		case partition, isControlFile(name), name == StartsFile, name == identityFile:
			return ""
		case OfPartition(e):
			directory = cmp.Or(directory, name)
		case kafka, !locked && overwrites(name), name == "reserve" && !hasSize(e, reserveBytes):
			file = cmp.Or(file, name)
		}
	}
	return cmp.Or(directory, file)
}

// checkForeign rejects another program's directory before any write.
func checkForeign(op string, files fsys.FS, dir string) error {
	entries, err := files.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return tiers.E(tiers.StorageFailed, op, dir, "%w", err)
	}
	name := Foreign(entries)
	used := slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() == lockFile || e.Name() == ControlFile || e.Name() == identityFile
	})
	for _, pruned := range []string{"code", "journal", "scratch"} {
		if held, _ := files.ReadDir(dir + "/" + policiesSubdir + "/" + pruned); len(held) > 0 && !used {
			name = policiesSubdir + "/" + pruned
		}
	}
	if name != "" {
		return tiers.E(tiers.Conflict, op, dir, "the directory contains %s and no Strandline data, "+
			"so it may belong to another program: choose an empty data_dir", name)
	}
	return nil
}
