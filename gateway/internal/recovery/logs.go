package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
)

const opScan = "scan local logs"

// Logs returns the evidence of the logs in a data directory, which may be missing.
func Logs(files fsys.FS, dir string) (compare.Store, error) {
	logs, unread, err := scanLogs(files, dir)
	checkpoints, _ := local.ReadCheckpoints(files, dir) // without them, a trim only looks like an eviction
	for id, log := range logs {
		log.Start = checkpoints.LogStart[id]
		logs[id] = log
	}
	disk := compare.Store{Logs: logs}
	for id, cause := range unread {
		disk.Unread = append(disk.Unread, fmt.Sprintf("the log in %s is unreadable: %v", broker.PartitionDir(dir, id), cause))
	}
	slices.Sort(disk.Unread)
	return disk, err
}

// scanLogs returns every log. Those in unread have no epoch.
func scanLogs(
	files fsys.FS, dir string,
) (logs map[tiers.PartitionID]compare.Log, unread map[tiers.PartitionID]error, _ error) {
	entries, err := files.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, tiers.E(tiers.StorageFailed, opScan, dir, "%w", err)
	}
	logs, unread = map[tiers.PartitionID]compare.Log{}, map[tiers.PartitionID]error{}
	for _, e := range entries {
		id, ok := broker.ParsePartitionDir(e.Name())
		if !ok {
			continue
		}
		history, epoch, err := local.Newest(files, broker.PartitionDir(dir, id))
		if err != nil {
			unread[id] = err
		}
		logs[id] = compare.Log{History: history, Epoch: epoch}
	}
	return logs, unread, nil
}

// FollowDisk advances the control database to the newest history generations and leader epochs in the local logs.
func FollowDisk(ctx context.Context, store *sqlite.Store, node tiers.NodeID, files fsys.FS, dir string) error {
	logs, unread, err := scanLogs(files, dir)
	if err != nil {
		return err
	}
	topics, err := store.Topics(ctx)
	if err != nil {
		return err
	}
	var session control.Session
	var newest tiers.LeaderEpoch
	for _, t := range topics {
		for _, p := range t.Partitions {
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			if err := unread[id]; err != nil {
				return tiers.E(tiers.StorageFailed, opScan, dir, "%w", err)
			}
			newest = max(newest, logs[id].Epoch)
			if logs[id].History <= p.Gen {
				continue
			}
			purge, err := lastPurge(files, dir, id, logs[id], p.Epoch+1)
			if err == nil && session == (control.Session{}) {
				session, err = store.OpenSession(ctx, node)
			}
			if err == nil {
				err = store.RepeatPurge(ctx, session, id, purge.Repeat)
			}
			if err != nil {
				return err
			}
		}
	}
	return store.Surpass(ctx, newest, 0)
}

// lastPurge returns the purge that began a log's history. Where the directory does not show its leader epoch, next
// stands in.
func lastPurge(
	files fsys.FS, dir string, id tiers.PartitionID, log compare.Log, next tiers.LeaderEpoch,
) (cluster.Purge, error) {
	purge, ok, err := local.LastPurge(files, broker.PartitionDir(dir, id))
	switch {
	case err != nil:
		return cluster.Purge{}, tiers.E(tiers.StorageFailed, opScan, dir, "%w", err)
	case ok && purge.Gen == log.History:
		return cluster.Purge(purge), nil
	case log.Epoch == tiers.NoEpoch:
		return cluster.Purge{Gen: log.History, First: next, Last: next}, nil
	}
	return cluster.Purge{Gen: log.History, First: min(next, log.Epoch), Last: log.Epoch}, nil
}
