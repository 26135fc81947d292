package gateway

import (
	"context"
	"errors"
	"os"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/postgres"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

// ClusterInspection describes what a node would find when it joins its cluster.
type ClusterInspection struct {
	Database      string   // without credentials
	Warnings      []string // server settings that can lose commits
	Sessions      error    // why a connection pooler is unsafe
	Cluster       string   // empty if the database has no tables yet
	Nodes, Online int
	Join          error // why this node ID, data directory or certificate would be rejected
	Claim         error // why the bucket would be rejected
}

// InspectCluster runs the startup checks of a cluster's node without changing the database, the
// data directory or the bucket. If b is nil, it skips the claim.
func InspectCluster(ctx context.Context, files fsys.FS, c Config, b remote.Bucket) (out ClusterInspection, err error) {
	store, initialized, err := postgres.Inspect(ctx, c.Control)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	out.Database, out.Sessions = store.String(), store.CheckSessions()
	if out.Warnings, err = store.Warnings(ctx); err != nil {
		return out, err
	}
	n := &Node{c: c, d: Deps{FS: files}, store: noTopics{}, cluster: "(none)"}
	var record control.ClusterRecord
	if initialized {
		if out.Cluster, err = store.Cluster(ctx); err != nil {
			return out, err
		}
		if record, err = store.ReadCluster(ctx); err != nil {
			return out, err
		}
		n.store, n.cluster = store, out.Cluster
	}
	state, err := cluster.Inspect(record)
	if err != nil {
		return out, err
	}
	out.Nodes, out.Online = len(state.Nodes), state.Running()
	disk, rejected := n.describeDisk(ctx)
	if out.Join = rejected; rejected == nil || errors.Is(rejected, os.ErrNotExist) {
		out.Join = state.CheckJoin(c.NodeID, disk)
	}
	if c.Cluster.CertFile != "" {
		out.Join = errors.Join(out.Join, n.loadTrust(ctx))
	}
	if b != nil {
		out.Claim = state.CheckBucket(ctx, b)
		if out.Claim == nil {
			out.Claim = state.CheckHistory(ctx, b, disk)
		}
	}
	return out, nil
}

// noTopics replaces a database that has no tables.
type noTopics struct{ control.Forwarder }

func (noTopics) Topics(context.Context) ([]control.Topic, error) { return nil, nil }

// IsMember reports whether a data directory belongs to a node of a cluster.
func IsMember(files fsys.FS, dataDir string) bool {
	_, err := files.Stat(dataDir + "/" + identityFile)
	return err == nil
}

// CheckStopped returns an error unless the database at a URL holds the cluster with an ID, and none of its
// nodes is running.
func CheckStopped(ctx context.Context, database, id string) (err error) {
	const op = "check for running nodes in"
	store, initialized, err := postgres.Inspect(ctx, database)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	var holds string
	if initialized {
		if holds, err = store.Cluster(ctx); err != nil {
			return err
		}
	}
	if holds != id {
		return tiers.E(tiers.Conflict, op, store.String(), "the database does not hold cluster %s", id)
	}
	state, err := inspectCluster(ctx, store)
	if err != nil {
		return err
	}
	if nodes := state.Leased(); len(nodes) > 0 {
		return tiers.E(tiers.Conflict, op, store.String(), "nodes %v are running, or were moments ago: stop them", nodes)
	}
	return nil
}

// inspectCluster reads the cluster record without joining the cluster.
func inspectCluster(ctx context.Context, store cluster.Store) (cluster.Inspection, error) {
	record, err := store.ReadCluster(ctx)
	if err != nil {
		return cluster.Inspection{}, err
	}
	return cluster.Inspect(record)
}
