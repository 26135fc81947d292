package gateway

// The startup steps that open the data directory and the control database.

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/diskgate"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
)

func (n *Node) openDisk(context.Context) error {
	if err := checkForeign("start", n.d.FS, n.c.DataDir); err != nil {
		return err
	}
	disk, err := local.OpenDisk(n.d.FS, n.c.DataDir, n.d.Log.Named("disk"))
	if errors.Is(err, fsys.ErrLocked) {
		return tiers.E(tiers.Conflict, "start", n.c.DataDir, "the data directory is %w: stop it, or give this node a data_dir of its own", fsys.ErrLocked)
	}
	if err != nil {
		return err
	}
	n.disk, n.d.FS = disk, lockedDirFS{n.d.FS, n.c.DataDir}
	disk.KeepFree(n.c.DiskMinFree)
	if files, err := OpenFileLimit(); err == nil {
		disk.LimitOpenFiles(segmentFilesFor(files, n.c.Kafka.MaxConnections))
	}
	n.space = diskgate.New(disk.Full)
	n.onStop("unlock the data directory", func(context.Context) error { return disk.Close() })
	return nil
}

// checkNewDataDir rejects a data directory without a control database if the bucket holds a cluster.
// Otherwise a lost disk would result in a second, empty cluster.
func (n *Node) checkNewDataDir(ctx context.Context) error {
	if n.d.Store != nil {
		return nil
	}
	_, err := n.d.FS.Stat(n.controlPath())
	if err == nil {
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return tiers.E(tiers.StorageFailed, "start", n.controlPath(), "%w", err)
	}
	if err := n.checkNoPartitions(); err != nil || n.bucket == nil {
		return err
	}
	st, rep, err := control.ReadOutline(ctx, n.bucket) // the operator may have deleted a corrupt claim
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, "start", n.bucket.String(), "read cluster metadata: %w", err)
	}
	if rep.Generation == 0 && rep.Newest == 0 && len(rep.Damaged) == 0 {
		return nil
	}
	return advice.Recover(tiers.E(tiers.Conflict, "start", n.c.DataDir,
		"the data directory is empty and the bucket %s holds cluster %s: if its volume is not mounted, mount it; "+
			"otherwise run `strandline recover` to restore it, or choose another bucket prefix for a new cluster; "+
			control.RebuildWarning,
		n.bucket, cmp.Or(st.Cluster, "(unreadable ID)")))
}

// checkNoPartitions rejects a data directory that has partitions but no control database.
func (n *Node) checkNoPartitions() error {
	entries, err := n.d.FS.ReadDir(n.c.DataDir)
	if err != nil {
		return tiers.E(tiers.StorageFailed, "start", n.c.DataDir, "%w", err)
	}
	for _, e := range entries {
		if OfPartition(e) {
			return advice.Recover(tiers.E(tiers.StorageFailed, "start", n.c.DataDir,
				"%s is missing, but partition directories exist (%s): "+recreateAdvice+"; without a bucket, "+
					"get the file back from this disk, not from a backup", ControlFile, e.Name()))
		}
	}
	return nil
}

func (n *Node) controlPath() string { return n.c.DataDir + "/" + ControlFile }

func (n *Node) openStore(ctx context.Context) error {
	n.store = n.d.Store
	if n.store == nil {
		store, err := sqlite.Open(n.d.FS, n.controlPath(), sqlite.Options{Now: n.d.Now, AcceptLoss: n.d.TakeOver, ForDeletion: n.disk.ForDeletion})
		if err != nil {
			return err
		}
		n.store = store
		n.onStop("close the control database", func(context.Context) error { return store.Close() })
	}
	var err error
	n.cluster, err = n.store.Cluster(ctx)
	return err
}

// checkRemoteRows rejects a bucket other than the one that holds the node's remote segments.
func (n *Node) checkRemoteRows(ctx context.Context) error {
	uploaded, err := hasUploaded(ctx, n.store)
	if err != nil && ctx.Err() == nil {
		return n.corruptStore(err)
	}
	if err != nil || !uploaded {
		return err
	}
	if n.bucket == nil {
		return tiers.E(tiers.InvalidConfig, "start", n.c.DataDir, "this node has uploaded data to a bucket, but none is configured now: set bucket to its previous value")
	}
	_, ok, err := control.ReadClaim(ctx, n.bucket)
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, "start", n.bucket.String(), "read the bucket's claim: %w", err)
	}
	if !ok && !n.d.TakeOver { // the operator may have deleted a corrupt claim
		there, _, err := control.ReadOutline(ctx, n.bucket)
		if err != nil {
			return err
		}
		switch there.Cluster {
		case n.cluster:
		case "":
			return advice.RecoverBackup(tiers.E(tiers.InvalidConfig, "start", n.c.DataDir,
				"this node has remote data, but the bucket %s is empty or has lost cluster/: "+control.LostBucketAdvice+
					"; without a backup, `strandline serve --take-over` continues with what is left", n.bucket))
		default:
			return tiers.E(tiers.InvalidConfig, "start", n.c.DataDir,
				"this node has remote data, but %s does not hold its cluster: set bucket to its previous value", n.bucket)
		}
	}
	return nil
}

// hasUploaded reports whether any records are in the bucket. It also validates the control database,
// except for the segments, which the first snapshot validates.
func hasUploaded(ctx context.Context, store control.Store) (found bool, err error) {
	err = control.ScanState(ctx, store, func(st control.State, segments iter.Seq2[tiers.RemoteSegment, error]) error {
		found = slices.ContainsFunc(st.Topics, control.Topic.UsesSeal)
		if err := st.Valid(); err != nil || found {
			return err
		}
		for s, err := range segments {
			if found = s.State == tiers.CopyFinished; found || err != nil {
				return err
			}
		}
		return nil
	})
	return found, err
}

// recreateAdvice is the remedy for a single node's control database that is lost or outdated.
const recreateAdvice = "run `strandline recover` to recreate it from the bucket and keep the local records"

func (n *Node) corruptStore(cause error) error {
	return advice.RecoverBy(tiers.E(tiers.StorageFailed, "start", n.controlPath(),
		"the file is corrupt or does not match %s-wal: %w", ControlFile, advice.Cause(cause)), recreateAdvice)
}
