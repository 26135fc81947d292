package gateway

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
)

// Moving a single node's control database into PostgreSQL, through an export.

// ExportControl returns the control database of a stopped single node in the format of a snapshot, and
// decoded. The result contains password hashes and the cluster secret.
func ExportControl(ctx context.Context, c Config) (raw []byte, st control.State, err error) {
	path := c.DataDir + "/" + ControlFile
	if _, err = (fsys.OS{}).Stat(path); err != nil {
		return nil, st, tiers.E(tiers.InvalidConfig, "export", c.DataDir, "this is not the data directory of a single node: %w", err)
	}
	store, err := sqlite.Open(fsys.OS{}, path, sqlite.Options{QuickCheck: true})
	if errors.Is(err, fsys.ErrLocked) {
		err = tiers.E(tiers.Conflict, "export", path, "the node is running: stop it first")
	}
	if err != nil {
		return nil, st, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	if st, err = store.Dump(ctx); err != nil {
		return nil, st, err
	}
	exported, err := withTransactions(ctx, store, st)
	if err != nil {
		return nil, st, err
	}
	raw, err = control.EncodeSnapshot(exported)
	return raw, st, cmp.Or(err, st.Valid())
}

// withTransactions adds the transactional IDs, which are not part of a snapshot, to the state of store.
func withTransactions(ctx context.Context, store *sqlite.Store, st control.State) (control.State, error) {
	level, err := store.FormatLevel(ctx)
	if err != nil || level < format.Transactions {
		return st, err
	}
	rows, err := store.Transactions(ctx, txnstate.Idle)
	if err != nil {
		return st, err
	}
	return txnstate.Export(st, rows)
}

// ImportControl loads the export of a stopped single node into the empty database c.Control, and
// transfers the bucket's claim to it. It checks that the export is current and reads it back.
func ImportControl(ctx context.Context, c Config, raw []byte, log hclog.Logger) (st control.State, err error) {
	const op = "import"
	var rows []txnstate.Row
	if st, err = control.DecodeSnapshot(raw); err == nil {
		st, rows, err = txnstate.Import(st)
	}
	if err != nil {
		return st, tiers.E(tiers.InvalidRequest, op, "", "the file is not an intact export: %w", err)
	}
	opened, err := openConfigured(ctx, c, dir.Options{Existing: true})
	if err != nil {
		return st, err
	}
	defer func() { err = errors.Join(err, opened.Close()) }()
	b, err := verifiedBucket(ctx, op, opened, log)
	if err != nil {
		return st, err
	}
	holder, err := checkExport(ctx, b, st)
	if err != nil {
		return st, err
	}
	store, err := openPostgres(ctx, c, nil)
	if err != nil {
		return st, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	return st, cluster.Bind(ctx, store, b, cluster.Origin{Replaces: holder}, func() error {
		// The IDs come first, because nodes can start on a database that has the rest.
		if err := replaceTransactions(ctx, store, rows); err != nil {
			return err
		}
		if err := store.Load(ctx, st); err != nil {
			return err
		}
		loaded, err := store.Dump(ctx)
		if err == nil && !reflect.DeepEqual(loaded.Normal(), st.Normal()) {
			err = tiers.E(tiers.StorageFailed, op, store.String(), "the imported database does not match the export; the single node is unchanged and can be started again")
		}
		return err
	})
}

// transactionLoader is a store that can take the transactional IDs of another.
type transactionLoader interface {
	ClearTransactions(ctx context.Context) error
	LoadTransactions(ctx context.Context, rows []txnstate.Row) error
	Transactions(ctx context.Context, least txnstate.Activity) ([]txnstate.Row, error)
}

// replaceTransactions makes rows the only transactional IDs of a database, and reads them back. An
// otherwise empty database can have those of a failed import.
func replaceTransactions(ctx context.Context, store transactionLoader, rows []txnstate.Row) error {
	if err := store.ClearTransactions(ctx); err != nil {
		return err
	}
	if err := store.LoadTransactions(ctx, rows); err != nil {
		return err
	}
	loaded, err := store.Transactions(ctx, txnstate.Idle)
	if err == nil && !reflect.DeepEqual(loaded, rows) {
		err = tiers.E(tiers.StorageFailed, "load transactional IDs", "", "the stored rows do not match the export")
	}
	return err
}

// checkExport verifies that st is the last state that used the bucket, and returns the claim's holder.
func checkExport(ctx context.Context, b remote.Bucket, st control.State) (string, error) {
	reject := func(format string, args ...any) (string, error) {
		return "", tiers.E(tiers.Conflict, "import", b.String(), format, args...)
	}
	switch held, _, err := control.ReadClaim(ctx, b); {
	case err != nil:
		return "", err
	case held.Cluster != st.Cluster:
		return reject("the bucket does not hold cluster %s: use the bucket with which the node last ran; a node that has never had a bucket must run once with this bucket before the export", st.Cluster)
	case strings.HasPrefix(held.Instance, "cluster-"):
		return reject("the bucket is already used by a cluster on PostgreSQL, and only a single node can be imported: to move a cluster to another database, stop it and run `strandline rebuild --in-place`")
	case !held.Released:
		return reject("node %d is running or was not stopped cleanly: stop it with SIGTERM, then run `strandline control export` again", held.Node)
	default:
		newer, _, err := control.Ages(ctx, b, st, 0, false)
		if newer != "" {
			return reject("the metadata export is outdated, because the node has run since it was made: run `strandline control export` again")
		}
		return held.Instance, err
	}
}
