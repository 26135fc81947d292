package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
)

// identityFile ties a data directory to one node of a cluster. docs/internals/format/checkpoints.md has the format.
const identityFile = "node-identity"

type identity struct {
	Cluster string `json:"cluster"`
	Node    int32  `json:"node"`
	Disk    string `json:"disk"`
	Stamp   int64  `json:"stamp,omitempty"`
	cluster.Witness
}

// checkNotMember rejects the data directory of a cluster's node when no control database is set.
func (n *Node) checkNotMember(context.Context) error {
	if _, err := n.d.FS.Stat(n.c.DataDir + "/" + identityFile); err == nil {
		return tiers.E(tiers.InvalidConfig, "start", n.c.DataDir, "the data directory belongs to a node of a cluster: set the control setting to the URL of the cluster's database")
	}
	return nil
}

// describeDisk checks that the data directory is this node's, or new.
func (n *Node) describeDisk(ctx context.Context) (cluster.Disk, error) {
	path, id := n.c.DataDir+"/"+identityFile, identity{Cluster: n.cluster, Node: n.c.NodeID, Disk: uuid.NewString()}
	raw, err := fsys.ReadFile(n.d.FS, path)
	known := err == nil
	if known {
		err = json.Unmarshal(raw, &id)
	}
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return cluster.Disk{}, tiers.E(tiers.StorageFailed, "start", path, "%w; if you delete this file, the node rejoins as an out-of-sync replica", err)
	case id.Cluster != n.cluster:
		return cluster.Disk{}, advice.Recover(tiers.E(tiers.InvalidConfig, "start", n.c.DataDir,
			"the data directory belongs to cluster %s, and the control database to cluster %s: correct the control URL, "+
				"or restore a lost database with `strandline recover`", id.Cluster, n.cluster))
	case id.Node != n.c.NodeID:
		return cluster.Disk{}, tiers.E(tiers.InvalidConfig, "start", n.c.DataDir, "the data directory belongs to node %d: set node.id to that ID, or use another directory", id.Node)
	}
	entries, err := n.d.FS.ReadDir(n.c.DataDir)
	hasData := slices.ContainsFunc(entries, OfPartition)
	if err == nil && hasData && !known {
		err = n.checkImported(ctx)
	}
	store := func(stamp int64, w cluster.Witness) error {
		raw, err := json.Marshal(identity{id.Cluster, id.Node, id.Disk, stamp, w})
		if err != nil {
			return err
		}
		return fsys.WriteFileAtomic(n.d.FS, path, append(raw, '\n'), 0o600)
	}
	disk := cluster.Disk{ID: id.Disk, Known: known || hasData, HasData: hasData, Stamp: id.Stamp, Witness: id.Witness}
	disk.SetStamp = func(stamp int64, w cluster.Witness) error {
		if _, err := n.d.FS.Stat(path); err != nil { // an empty mount point must not get the identity
			return err
		}
		return store(stamp, w)
	}
	if err == nil {
		disk.Claim, err = recovery.ReadHistory(n.d.FS, n.c.DataDir)
	}
	disk.Dir = n.c.DataDir
	disk.SetClaim = func(c *compare.Claim) error { return recovery.WriteHistory(n.d.FS, n.c.DataDir, c) }
	disk.LastPurge = func(id tiers.PartitionID) (cluster.Purge, bool, error) {
		purge, ok, err := local.LastPurge(n.d.FS, broker.PartitionDir(n.c.DataDir, id))
		return cluster.Purge(purge), ok, err
	}
	disk.CreatedAt = func(id tiers.PartitionID, gen tiers.HistoryGen) (time.Time, error) {
		return local.CreatedAt(n.d.FS, broker.PartitionDir(n.c.DataDir, id), gen)
	}
	disk.MarkAdded = func(id tiers.PartitionID, gen tiers.HistoryGen) error {
		return partition.MarkAdded(n.d.FS, broker.PartitionDir(n.c.DataDir, id), gen)
	}
	disk.SetAside, disk.SetNewerAside = n.setReplicaAside, n.setNewerLogsAside
	disk.Adopt = func(topics []control.Topic, outdated bool) error {
		// From now on, the directories of unknown topics and unassigned partitions are deleted. These may predate a
		// rebuild or a rollback.
		suffix := recovery.ReplacedSuffix + n.d.Now().UTC().Format("20060102T150405")
		aside, err := broker.SetAside(n.d.FS, n.c.DataDir, topics, suffix)
		if err == nil && outdated {
			var moved []string
			moved, err = broker.SetAsideUnassigned(n.d.FS, n.c.DataDir, topics, suffix, tiers.NodeID(n.c.NodeID))
			aside = append(aside, moved...)
			err = errors.Join(err, n.setPurgedLogsAside(topics, suffix))
		}
		if len(aside) > 0 {
			n.d.Log.Warn("renamed the directories of partitions that the control database does not assign to this "+
				"node; delete them once you know that their records are not needed", "dirs", aside)
		}
		if err != nil {
			return err
		}
		return store(id.Stamp, id.Witness)
	}
	return disk, err
}

// setPurgedLogsAside keeps the logs that the purges of some topics would delete. The directory has run on another state
// of the control database, and so they may have continued without those purges.
func (n *Node) setPurgedLogsAside(topics []control.Topic, suffix string) error {
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.Gen == 1 {
				continue
			}
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			dir := broker.PartitionDir(n.c.DataDir, id)
			if gen, _, _ := local.Newest(n.d.FS, dir); gen == 0 || gen >= p.Gen { // an unreadable log does not open
				continue
			}
			err := n.disk.Forget(id) // first, because its checkpoints must not apply to the new log
			if err == nil {
				err = n.d.FS.Rename(dir, dir+suffix)
			}
			if err != nil {
				return tiers.E(tiers.StorageFailed, "rename the directory of a purged partition", dir, "%w", err)
			}
			n.d.Log.Warn("renamed a log from before a purge; if it has continued without that purge, it may have the "+
				"only copy of its records", "dir", dir+suffix)
		}
	}
	return nil
}

// setNewerLogsAside keeps the directories of partitions that were created or moved here after the state of the control
// database, which the broker would delete. It covers the directories that have no cluster.Witness of that state.
func (n *Node) setNewerLogsAside(ctx context.Context, skipped tiers.LeaderEpoch) error {
	ids, err := recovery.LaterLogs(ctx, n.store, tiers.NodeID(n.c.NodeID), skipped, n.d.FS, n.c.DataDir)
	for _, id := range ids {
		dir := broker.PartitionDir(n.c.DataDir, id)
		aside := dir + recovery.ReplacedSuffix + n.d.Now().UTC().Format("20060102T150405")
		if err := n.d.FS.Rename(dir, aside); err != nil {
			return tiers.E(tiers.StorageFailed, "rename the directory of an unassigned partition", dir, "%w", err)
		}
		n.d.Log.Error("renamed the directory of a partition that may be newer than the control database; it may have "+
			"the only copy of its records", "dir", aside)
	}
	return err
}

func (n *Node) setReplicaAside(id tiers.PartitionID) error {
	dir := broker.PartitionDir(n.c.DataDir, id)
	aside := dir + recovery.ReplacedSuffix + n.d.Now().UTC().Format("20060102T150405")
	switch err := n.d.FS.Rename(dir, aside); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return tiers.E(tiers.StorageFailed, "rename outdated replica", dir, "%w", err)
	}
	n.d.Log.Warn("renamed an outdated replica of a compacted topic; delete it once the node is in sync", "dir", aside)
	return n.d.FS.SyncDir(n.c.DataDir)
}

// checkImported accepts a data directory with records and no identity if it has a replica of this node.
func (n *Node) checkImported(ctx context.Context) error {
	topics, err := n.store.Topics(ctx)
	if err != nil {
		return err
	}
	self := tiers.NodeID(n.c.NodeID)
	for _, t := range topics {
		for _, p := range t.Partitions {
			_, err := n.d.FS.Stat(broker.PartitionDir(n.c.DataDir, tiers.PartitionID{Topic: t.ID, Index: p.Index}))
			if err == nil && (p.Leader == self || slices.Contains(p.Replicas, self)) {
				return nil
			}
		}
	}
	return tiers.E(tiers.InvalidConfig, "start", n.c.DataDir, "the data directory has partitions that the control database does not assign to node %d: "+
		"check node.id, move a single node with `strandline control export` and `import`, or use an empty directory", self)
}
