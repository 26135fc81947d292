package gateway

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
)

// RebuildDeps is what a rebuild is handed besides the configuration. Every field
// may be left out.
type RebuildDeps struct {
	DryRun bool
	// InPlace makes a new control plane for a data directory that has records and was the
	// last to use the bucket. The old one is kept beside it.
	InPlace bool
	// TakeOver does so although the directory cannot tell that it was the last.
	TakeOver bool
	// AcceptLoss gives up the offsets that the bucket lacks.
	AcceptLoss bool

	FS     fsys.FS          // nil: the machine's
	Bucket remote.Bucket    // nil: what Config.Bucket names
	Log    hclog.Logger     // nil: nothing is logged
	Now    func() time.Time // nil: time.Now

	replaces string // see control.ClaimOptions.Replaces
}

// Rebuild brings the cluster of the configured bucket back into the configured
// data directory, which must be empty or missing. A dry run makes nothing there.
func Rebuild(ctx context.Context, c Config, d RebuildDeps) (rep rebuild.Report, err error) {
	base := Deps{FS: d.FS, Log: d.Log, Now: d.Now, TakeOver: d.TakeOver, Registry: prometheus.NewRegistry()}.withDefaults()
	if err := checkForeign("rebuild", base.FS, c.DataDir); err != nil && c.Control == "" {
		return rep, err
	}
	b := d.Bucket
	if b == nil {
		if b, err = openConfigured(ctx, c, dir.Options{Existing: true}); err != nil {
			return rep, err
		}
		if b == nil {
			return rep, tiers.E(tiers.InvalidConfig, "rebuild", "", "no bucket is configured")
		}
		defer func(b remote.Bucket) { err = errors.Join(err, b.Close()) }(b)
	}
	if !d.InPlace && c.Control == "" {
		if err := checkEmpty(base.FS, c.DataDir); err != nil {
			return rep, err
		}
	}
	o := rebuild.Options{DryRun: d.DryRun, InPlace: d.InPlace, AcceptLoss: d.AcceptLoss, Node: tiers.NodeID(c.NodeID), Now: base.Now, Log: base.Log, Replaces: d.replaces}
	if d.DryRun {
		return rebuild.Run(ctx, remote.WithRetry(b, remote.RetryOptions{}), nil, o)
	}
	// The claim fences the node that has the bucket only where conditions hold.
	if b, err = verifiedBucket(ctx, "rebuild", b, base.Log); err != nil {
		return rep, err
	}
	if c.Control != "" {
		return rebuildCluster(ctx, c, b, o)
	}
	disk, err := local.OpenDisk(base.FS, c.DataDir, base.Log)
	if errors.Is(err, fsys.ErrLocked) {
		return rep, inUse(c.DataDir)
	}
	if err != nil {
		return rep, err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	o.Instance = "rebuild-" + uuid.NewString()
	if d.InPlace {
		return rebuildInPlace(ctx, b, base, c.DataDir, o)
	}
	store, err := sqlite.Open(base.FS, c.DataDir+"/"+ControlFile, sqlite.Options{Now: base.Now})
	if err != nil {
		return rep, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	// The starts of a directory that holds a cluster are what its claim is known by.
	if err := rebuild.CheckEmpty(ctx, store); err != nil {
		return rep, err
	}
	if err := writeStarts(base.FS, c.DataDir, []string{o.Instance}); err != nil {
		return rep, err
	}
	if rep, err = rebuild.Run(ctx, b, store, o); err != nil {
		return rep, err
	}
	// Checkpoints may be left of logs that are gone: those that begin now owe them nothing.
	topics, err := store.Topics(ctx)
	var ids []tiers.PartitionID
	for _, t := range topics {
		for _, p := range t.Partitions {
			ids = append(ids, tiers.PartitionID{Topic: t.ID, Index: p.Index})
		}
	}
	return rep, errors.Join(err, disk.Forget(ids...))
}

// cacheFolder is the disk cache's place in a data directory. Nothing in it counts.
const cacheFolder = "cache"

// policiesFolder has what belongs to retention policies in a data directory: machine code,
// which can be made again, and on a node without a bucket the modules.
const policiesFolder = "policies"

// OfPartition reports whether an entry of a data directory is the folder of a partition.
func OfPartition(e fs.DirEntry) bool {
	return e.IsDir() && !slices.Contains([]string{cacheFolder, policiesFolder}, e.Name()) && !ofFileSystem(e.Name())
}

// ofFileSystem reports whether file systems show a folder of that name in an empty directory.
func ofFileSystem(name string) bool {
	return slices.Contains([]string{"lost+found", ".snapshot", ".snapshots", ".zfs", ".Trashes", ".fseventsd", ".Spotlight-V100"}, name)
}

// Foreign returns a folder that says that a data directory is another program's, or "":
// nothing there is a node's.
func Foreign(entries []fs.DirEntry) string {
	var foreign string
	for _, e := range entries {
		_, partition := broker.ParsePartitionDir(e.Name())
		switch {
		case partition, strings.HasPrefix(e.Name(), ControlFile), e.Name() == StartsFile, e.Name() == identityFile:
			return ""
		case foreign == "" && OfPartition(e):
			foreign = e.Name()
		}
	}
	return foreign
}

// checkForeign refuses a data directory of another program before anything is written
// there: Kafka's checkpoints have the names of ours.
func checkForeign(op string, files fsys.FS, dir string) error {
	entries, err := files.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return tiers.E(tiers.StorageFailed, op, dir, "%w", err)
	}
	if name := Foreign(entries); name != "" {
		return tiers.E(tiers.Conflict, op, dir, "the folder %s is in it and nothing of a node: it belongs to something else, and was left as it is. Choose an empty data_dir", name)
	}
	return nil
}

// inUse is why a data directory is not touched that a node has open.
func inUse(dir string) error {
	return tiers.E(tiers.Conflict, "rebuild", dir, "a node runs on this data directory: nothing was changed; stop it first, if it has to be rebuilt at all: %w", fsys.ErrLocked)
}

// checkEmpty refuses a data directory with partitions in it. The files of a
// rebuild that was cut off do not count: whether the control plane is empty is
// asked of it.
func checkEmpty(files fsys.FS, dir string) error {
	entries, err := files.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return tiers.E(tiers.StorageFailed, "rebuild", dir, "%w", err)
	}
	for _, e := range entries {
		if OfPartition(e) {
			if local.InUse(files, dir) {
				return inUse(dir)
			}
			return tiers.E(tiers.Conflict, "rebuild", dir, "the folder %s is in it already: `strandline rebuild --in-place` keeps the records that are there; else rebuild into an empty directory", e.Name())
		}
	}
	return nil
}
