package recovery

// The control database that a rebuild in place replaces can be newer than the bucket. It is only read.

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/postgres"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// previousTimeout keeps a database that does not answer from blocking a rebuild.
const previousTimeout = 2 * time.Minute

// Previous locates the control database that a rebuild in place replaces.
type Previous struct {
	// Shared is true for a cluster, whose database is at URL. A single node has it in Dir.
	Shared bool
	URL    string
	FS     fsys.FS
	Dir    string
	// Store, if set, is a cluster's database in place of URL. It is not closed.
	Store control.Store
}

func (p Previous) open(ctx context.Context) (control.Store, error) {
	if !p.Shared {
		return openUnchanged(p.FS, p.Dir+"/"+ControlFile)
	}
	if p.Store != nil {
		return p.Store, nil
	}
	if p.URL == "" {
		return nil, errors.New("--previous-control does not name it")
	}
	ctx, cancel := context.WithTimeout(ctx, previousTimeout)
	defer cancel()
	store, initialized, err := postgres.Inspect(ctx, p.URL)
	if err != nil {
		return nil, err
	}
	if !initialized {
		return nil, errors.Join(errors.New("it is empty"), store.Close())
	}
	return store, nil
}

// close releases the result of open.
func (p Previous) close(store control.Store) {
	if p.Store == nil {
		_ = store.Close() // it was only read
	}
}

// Survivor reads the database for a promotion. With whole, it also reads what a snapshot does not have.
func (p Previous) Survivor(ctx context.Context, whole bool) *rebuild.Survivor {
	ctx, cancel := context.WithTimeout(ctx, previousTimeout)
	defer cancel()
	s := new(rebuild.Survivor)
	if !p.Shared {
		s.LocalEnd = func(id tiers.PartitionID, gen tiers.HistoryGen, from tiers.Offset) tiers.Offset {
			return local.IntactEnd(p.FS, broker.PartitionDir(p.Dir, id), gen, from)
		}
	}
	store, err := p.open(ctx)
	if err == nil {
		s.State, err = store.Dump(ctx)
		if err == nil && whole {
			err = readBeyondState(ctx, store, s)
		}
		p.close(store)
	}
	s.Err = err
	return s
}

// Held returns the reader of a single node's local logs, or nil for a cluster.
func (p Previous) Held() func(tiers.PartitionID, tiers.HistoryGen, tiers.Offset) []local.Range {
	if p.Shared {
		return nil
	}
	return func(id tiers.PartitionID, gen tiers.HistoryGen, from tiers.Offset) []local.Range {
		return local.Held(p.FS, broker.PartitionDir(p.Dir, id), gen, from)
	}
}

// readBeyondState reads the format level, the WAL's index and the transactional IDs.
func readBeyondState(ctx context.Context, store control.Store, s *rebuild.Survivor) (err error) {
	level := format.Base
	if mark, ok := store.(format.Mark); ok {
		if level, err = mark.FormatLevel(ctx); err != nil {
			return err
		}
	}
	if err := level.Supported(); err != nil {
		return err
	}
	s.FormatLevel = int(level)
	if seals, ok := store.(control.SealStore); ok {
		if s.WALCheckpoint, s.WALEntries, err = seals.ReadWAL(ctx, 0); err != nil {
			return err
		}
	}
	transactions, ok := store.(txnstate.Store)
	if !ok || level < format.Transactions {
		return nil
	}
	return transactions.ScanTransactions(ctx, func(string) bool { return true }, func(row txnstate.Row) error {
		s.Transactions = append(s.Transactions, row.ID)
		return nil
	})
}

// Compare compares the bucket with the database, and records the result in o. An unusable database must not block
// its own rebuild, so only the bucket's errors are returned.
func (p Previous) Compare(ctx context.Context, b remote.Bucket, o *rebuild.Options) error {
	if !p.Shared {
		if _, err := p.FS.Stat(p.Dir + "/" + ControlFile); errors.Is(err, fs.ErrNotExist) {
			return nil // it is lost, so the bucket is the newest source
		}
	}
	held, _, _ := control.ReadClaim(ctx, b) // an unreadable claim gets the closer check
	var r compare.Result
	store, err := p.open(ctx)
	if err == nil {
		scope := compare.Scope{Unregistered: !held.Released, LastUpload: !held.Released, WAL: true}
		if scope.Published, err = expectedRevision(ctx, b, store); err == nil {
			r, err = stale.Compare(ctx, b, store, scope)
		}
		p.close(store)
		if tiers.KindOf(err) == tiers.RemoteUnavailable || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
	if err != nil {
		r = p.compareUnread(held, err)
	}
	switch r.Order {
	case compare.Older, compare.Diverged:
		o.RolledBack = r.Why()
	case compare.Unknown, compare.Forgotten:
		o.Uncompared = r.Why()
	case compare.Same, compare.Newer: // the bucket is the newest source
	}
	return nil
}

// expectedRevision returns the revision that a bucket needs to be as new as a database. A rebuild reverts every change
// that the bucket lacks, even one that was never published, but it repeats a cluster's elections anyway.
func expectedRevision(ctx context.Context, b remote.Bucket, s control.Store) (int64, error) {
	shared, ok := s.(control.ClusterStore)
	if !ok {
		return math.MaxInt64, nil
	}
	record, err := shared.ReadCluster(ctx)
	if err != nil {
		return 0, err
	}
	members, err := cluster.Inspect(record)
	if err != nil || len(members.Nodes) == 0 {
		return math.MaxInt64, err
	}
	there, _, err := control.ReadOutline(ctx, b)
	if err != nil {
		return 0, err
	}
	expected := int64(math.MaxInt64)
	err = control.ScanState(ctx, s, func(here control.State, _ iter.Seq2[tiers.RemoteSegment, error]) error {
		if slices.EqualFunc(here.Topics, there.Topics, sameButForElections) {
			expected = int64(members.Published)
		}
		return nil
	})
	return expected, err
}

func sameButForElections(a, b control.Topic) bool {
	same := func(p, q control.Partition) bool {
		return p.Gen == q.Gen && p.LogStart == q.LogStart && p.Seal.Phase == q.Seal.Phase &&
			p.Seal.Offset == q.Seal.Offset && slices.Equal(p.Replicas, q.Replicas)
	}
	return a.ID == b.ID && a.Name == b.Name && maps.Equal(a.Configs, b.Configs) &&
		slices.EqualFunc(a.Partitions, b.Partitions, same)
}

// compareUnread compares the bucket with what is left of a database that could not be read.
func (p Previous) compareUnread(held control.ClaimRecord, cause error) compare.Result {
	bucket, database := compare.Store{}, compare.Store{Unread: []string{cause.Error()}}
	if held.Released {
		bucket.ReleasedBy = held.Instance
	}
	if !p.Shared {
		if starts, _ := ReadStarts(p.FS, p.Dir); len(starts) > 0 { // without them, the result is unknown
			database.LastStart = starts[len(starts)-1]
		}
	}
	return compare.Stores(bucket, database)
}
