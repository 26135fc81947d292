package gateway

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
)

// RebuildDeps holds the options and dependencies of Rebuild. All fields are optional.
type RebuildDeps struct {
	DryRun bool
	// InPlace replaces the control database of the data directory that last used the bucket. It keeps
	// the local records and renames the old control database.
	InPlace bool
	// TakeOver allows InPlace without proof that the directory was the last to use the bucket.
	TakeOver bool
	// AcceptLoss records the offsets that are missing from the bucket as lost.
	AcceptLoss bool
	// Promote makes a backup the live bucket.
	Promote bool
	// PreviousControl is the URL of a cluster's surviving database, which InPlace reads. Without it, a cluster's
	// rebuild in place cannot notice that the bucket was rolled back, and suspends deletion.
	PreviousControl string
	// KeepDatabase makes a promotion in place keep the topics, settings, users and other facts of the surviving
	// database, so that only records come from the backup. It needs InPlace and Promote, and fails unless that
	// database is readable and at least as new as the backup. The bucket may also be live, as it is after an
	// interruption or a rollback.
	KeepDatabase bool
	// Progress, if set, is updated during the rebuild.
	Progress *rebuild.Progress
	// Confirm, if set, reviews the read-only pass.
	Confirm RebuildConfirmer

	FS     fsys.FS          // nil: the operating system's file system
	Store  control.Store    // a cluster's empty database; nil: opened from Config.Control
	Bucket remote.Bucket    // nil: opened from Config.Bucket
	Log    hclog.Logger     // nil: nothing is logged
	Now    func() time.Time // nil: time.Now

	// PreviousStore, if set, takes the place of PreviousControl. It is only read, and not closed.
	PreviousStore control.Store

	replaces string // see control.ClaimOptions.Replaces

	// Recover sets these.
	recovering bool             // see rebuild.Options.Recovering
	survey     *recovery.Survey // has the evidence of a cluster's data directory too
	outdated   string           // why the previous database is no evidence that the bucket is current
	lostMoves  cluster.LostMoves
}

// RebuildConfirmer can end a rebuild before its first write to the bucket, by returning an error.
type RebuildConfirmer interface {
	ConfirmRebuild(rebuild.Report) error
}

// Rebuild restores a cluster from the configured bucket. The data directory must be empty or
// missing unless d.InPlace is set. A dry run writes nothing.
func Rebuild(ctx context.Context, c Config, d RebuildDeps) (rep rebuild.Report, err error) {
	base := Deps{FS: d.FS, Log: d.Log, Now: d.Now, TakeOver: d.TakeOver, Registry: prometheus.NewRegistry()}.withDefaults()
	if err := checkForeign("rebuild", base.FS, c.DataDir); err != nil && c.Control == "" {
		return rep, err
	}
	if d.KeepDatabase && (!d.InPlace || !d.Promote || d.AcceptLoss) {
		return rep, tiers.E(tiers.InvalidRequest, "rebuild", "", "KeepDatabase needs InPlace and Promote, and no AcceptLoss")
	}
	b := d.Bucket
	if b == nil {
		b, err = openConfigured(ctx, c, dir.Options{Unchanged: true})
		if errors.Is(err, dir.ErrNotBucket) { // it has the kind of any other bucket without a cluster
			return rep, tiers.Unlabeled(tiers.UnknownTopicOrPartition, err)
		}
		if err != nil {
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
	o := rebuild.Options{DryRun: d.DryRun, InPlace: d.InPlace, AcceptLoss: d.AcceptLoss, Node: tiers.NodeID(c.NodeID), Now: base.Now, Log: base.Log, Replaces: d.replaces, Progress: d.Progress}
	o.Defaults, o.SnapshotEvery = c.Topics.Defaults, c.SnapshotInterval
	reader := remote.WithRetry(b, remote.RetryOptions{})
	previous := recovery.Previous{
		Shared: c.Control != "", URL: d.PreviousControl, Store: d.PreviousStore, FS: base.FS, Dir: c.DataDir,
	}
	o.KeepDatabase, o.Held, o.Recovering = d.KeepDatabase, previous.Held(), d.recovering
	o.KeepReplicas = c.Control != "" && d.InPlace && (d.Promote || d.recovering) // for the notes of a dry run
	if d.InPlace && c.Control == "" {
		if o.Disk, err = recovery.Logs(base.FS, c.DataDir); err != nil {
			return rep, err
		}
	} else if d.InPlace && c.DataDir != "" {
		disk, _ := recovery.Logs(base.FS, c.DataDir) // they only add notes
		o.NodeLogs = disk.Logs
	}
	if d.InPlace && !d.Promote { // a backup is expected to be older
		if err := previous.Compare(ctx, reader, &o); err != nil {
			return rep, err
		}
		o.Uncompared = cmp.Or(o.Uncompared, d.outdated)
		if o.RolledBack != "" {
			o.PreviousSnapshots = previous.Survivor(ctx, false).State.Snapshots
		}
	}
	var source *backup.Source
	if d.Promote {
		if source, err = openBackup(ctx, reader, d.KeepDatabase); err != nil {
			return rep, err
		}
		reader, o.Backup = source, source.Backup
		if d.InPlace {
			o.Survivor = previous.Survivor(ctx, d.KeepDatabase)
		}
	}
	origin := cluster.Origin{LostMoves: d.lostMoves}
	if d.InPlace && c.Control == "" {
		o.DiskSawAllStarts, err = recovery.SawAllStarts(ctx, base.FS, c.DataDir, reader)
	} else if d.InPlace && d.survey != nil { // only a recovery lets nodes repeat purges, because its plan says so
		origin.Follows, err = d.survey.LastStarts(ctx, reader)
	}
	if err != nil {
		return rep, err
	}
	switch {
	case d.survey != nil:
		o.CheckHistory = d.survey.HistoryCheck().Run
		if d.KeepDatabase {
			o.Remembered = d.survey.RememberedClaim()
		}
	case d.InPlace && c.Control == "":
		o.CheckHistory = recovery.NewHistoryCheck(base.FS, c.DataDir, reader).Run
	case d.InPlace && c.DataDir != "":
		o.CheckHistory = recovery.NewClusterHistoryCheck(base.FS, c.DataDir, reader).Run
	}
	switch {
	case d.DryRun:
		return rebuild.Run(ctx, reader, nil, o)
	case c.Control == "" && local.InUse(base.FS, c.DataDir):
		return rep, inUse(c.DataDir)
	}
	if o.Inspected, rep, err = inspectBucket(ctx, reader, o, d.Confirm); err != nil {
		return rep, err
	}
	// The claim fences the previous node only if conditional writes work.
	if b, err = verifiedBucket(ctx, "rebuild", b, base.Log); err != nil {
		return rep, err
	}
	if o.Backup != nil {
		b = source.Promote(b, func(wait time.Duration) {
			base.Log.Warn("waiting to see whether a copy still writes to the backup", "at_most", wait)
		})
	}
	if c.Control != "" {
		return rebuildCluster(ctx, c, d.Store, b, o, rep, origin)
	}
	return rebuildNode(ctx, c, base, b, o)
}

func openBackup(ctx context.Context, b remote.Bucket, mayBeLive bool) (*backup.Source, error) {
	source, err := backup.Open(ctx, b)
	if err == nil && source.Backup == nil && !mayBeLive {
		err = tiers.E(tiers.Conflict, "promote", b.String(), "the bucket is not a backup: check its URL; if it has "+
			"already been promoted, rebuild without --promote")
	}
	return source, err
}

// rebuildNode rebuilds the data directory of a single node.
func rebuildNode(
	ctx context.Context, c Config, base Deps, b remote.Bucket, o rebuild.Options,
) (rep rebuild.Report, err error) {
	disk, err := local.OpenDisk(base.FS, c.DataDir, base.Log)
	if errors.Is(err, fsys.ErrLocked) {
		return rep, inUse(c.DataDir)
	}
	if err != nil {
		return rep, err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	o.Instance = "rebuild-" + uuid.NewString()
	if o.KeepDatabase { // a start at a new location would refuse the bucket for the objects that the disk is to replace
		if err := base.FS.Remove(c.DataDir + "/" + locationFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return rep, tiers.E(tiers.StorageFailed, "rebuild", c.DataDir, "%w", err)
		}
	}
	if o.InPlace {
		dir := recovery.InPlace{FS: base.FS, Dir: c.DataDir, Now: base.Now, TakeOver: base.TakeOver, Forget: disk.Forget}
		return dir.Rebuild(ctx, b, o)
	}
	return rebuildEmpty(ctx, b, base, c, disk, o)
}

// rebuildCluster restores the control database into an empty database: into, or c.Control if it is nil.
// inspected is the report of the read-only pass, and origin has what a recovery adds.
func rebuildCluster(
	ctx context.Context, c Config, into control.Store, b remote.Bucket, o rebuild.Options, inspected rebuild.Report,
	origin cluster.Origin,
) (rep rebuild.Report, err error) {
	if into == nil {
		if into, err = openPostgres(ctx, c, o.Now); err != nil {
			return rep, err
		}
		defer func() { err = errors.Join(err, into.Close()) }()
	}
	store, ok := into.(cluster.Store)
	if !ok {
		return rep, tiers.E(tiers.InvalidConfig, "rebuild", "", "the control database store does not support clusters")
	}
	if o.KeepDatabase && o.Backup == nil {
		// Loading the database is the last step that a start cannot do itself.
		if loaded, err := promotion.AwaitsNodes(ctx, into, inspected.Cluster); err != nil || loaded {
			return inspected, err
		}
	}
	o.Instance, o.KeepReplicas = "rebuild-"+uuid.NewString(), true
	origin.Replaces, origin.EmptyDisks = o.Instance, !o.InPlace
	err = cluster.Bind(ctx, store, b, origin, func() (err error) {
		if loader, ok := into.(transactionLoader); ok {
			if err := replaceTransactions(ctx, loader, nil); err != nil {
				return err
			}
		}
		rep, err = rebuild.Run(ctx, b, store, o)
		return err
	})
	return rep, err
}

// inspectBucket makes every refusal that needs no write to the bucket or the data directory.
func inspectBucket(
	ctx context.Context, b remote.Bucket, o rebuild.Options, confirm RebuildConfirmer,
) (*rebuild.Inspection, rebuild.Report, error) {
	if _, _, err := control.ReadClaim(ctx, b); err != nil && tiers.KindOf(err) == tiers.Other {
		return nil, rebuild.Report{}, bucketError("rebuild", b, err)
	}
	inspected, rep, err := rebuild.Inspect(ctx, b, o)
	if err == nil && confirm != nil {
		err = confirm.ConfirmRebuild(rep)
	}
	return inspected, rep, err
}

// rebuildEmpty rebuilds a single node into a data directory without partitions.
func rebuildEmpty(
	ctx context.Context, b remote.Bucket, base Deps, c Config, disk *local.Disk, o rebuild.Options,
) (rep rebuild.Report, err error) {
	store, err := sqlite.Open(base.FS, c.DataDir+"/"+ControlFile, sqlite.Options{Now: base.Now})
	if err != nil {
		return rep, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	// Do not overwrite the starts of an existing cluster: they identify its claim.
	if err := rebuild.CheckEmpty(ctx, store); err != nil {
		return rep, err
	}
	if err := recovery.WriteStarts(base.FS, c.DataDir, []string{o.Instance}); err != nil {
		return rep, err
	}
	if rep, err = rebuild.Run(ctx, b, store, o); err != nil {
		return rep, err
	}
	// Checkpoints of deleted logs must not apply to the new logs.
	topics, err := store.Topics(ctx)
	var ids []tiers.PartitionID
	for _, t := range topics {
		for _, p := range t.Partitions {
			ids = append(ids, tiers.PartitionID{Topic: t.ID, Index: p.Index})
		}
	}
	return rep, errors.Join(err, disk.Forget(ids...))
}

// inUse returns the error for rebuilding a locked data directory.
func inUse(dir string) error {
	return tiers.E(tiers.Conflict, "rebuild", dir, "a node is running on this data directory; stop it before rebuilding: %w", fsys.ErrLocked)
}

// checkEmpty rejects a data directory that has partitions. It ignores the files of an
// interrupted rebuild, which rebuild.CheckEmpty examines.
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
			return tiers.E(tiers.Conflict, "rebuild", dir, "the data directory already contains %s: run `strandline rebuild --in-place` to keep the local "+
				"records, or rebuild into an empty directory", e.Name())
		}
	}
	return nil
}
