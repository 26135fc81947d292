package simulation

import (
	"context"
	"fmt"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
)

// restoration is a cluster's database that has been restored from a copy while its nodes were down.
type restoration struct {
	database *model.Store
	count    int // of the restorations so far
	// unskipped makes the nodes accept the database as release 0.6.0 does, without skipping leader epochs.
	unskipped bool
}

// restoreDatabase replaces the database by a copy. Like PostgreSQL, that has a new incarnation.
func (w *world) restoreDatabase(from *model.Store) {
	r := &restoration{database: from.Clone(), count: 1}
	if last := w.restoration.Load(); last != nil {
		r.count += last.count
	}
	w.restoration.Store(r)
	w.database.Store(r.database)
}

// connectToDatabase returns a process's connection to the database.
func (w *world) connectToDatabase(p *process) control.Store {
	database := w.database.Load()
	if r := w.restoration.Load(); r != nil && r.database == database {
		store := restoredStore{database.Through(p.transact), fmt.Sprint("restoration ", r.count)}
		if r.unskipped {
			return unskippedStore{restoredStore: store}
		}
		return store
	}
	return database.Through(p.transact)
}

// restoredStore has one incarnation, which is older than the process, and so has lost none of its writes.
type restoredStore struct {
	*model.Store
	incarnation string
}

// unskippedStore is no control.EpochSkipper, because its field hides the method.
type unskippedStore struct {
	restoredStore
	SkipEpochs struct{}
}

func (s restoredStore) ReadCluster(ctx context.Context) (control.ClusterRecord, error) {
	r, err := s.Store.ReadCluster(ctx)
	r.Incarnation = s.incarnation
	return r, err
}

func (restoredStore) Trust(string)                                          {}
func (restoredStore) Inspect(ctx context.Context, _ string) context.Context { return ctx }
func (restoredStore) LostWrites(context.Context, string) (bool, error)      { return false, nil }
