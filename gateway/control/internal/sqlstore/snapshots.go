package sqlstore

import (
	"bytes"
	"context"
	"iter"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// BeginSnapshot increments the number of snapshots started.
func (s *Store) BeginSnapshot(ctx context.Context) error {
	return s.write(ctx, "begin snapshot", func(tx txn) error {
		n, err := metaOrZero(tx, keyBegun)
		if err != nil {
			return err
		}
		return raiseMeta(tx, keyBegun, n+1)
	})
}

// EndSnapshot records that snapshot n is in the bucket.
func (s *Store) EndSnapshot(ctx context.Context, n int64) error {
	return s.write(ctx, "end snapshot", func(tx txn) error { return raiseMeta(tx, keyEnded, n) })
}

// LastSnapshot returns the number of the last snapshot known to be in the bucket.
func (s *Store) LastSnapshot(ctx context.Context) (n int64, err error) {
	err = s.read(ctx, "read last snapshot number", func(tx txn) (err error) {
		n, err = metaOrZero(tx, keyEnded)
		return err
	})
	return n, err
}

// ReadState reads the state that a snapshot contains. t must provide a consistent view.
func ReadState(t Tx) (st control.State, err error) {
	if st, err = readWithoutSegments(txn{t}); err != nil {
		return st, err
	}
	st.Segments, err = readSegments(txn{t}, segmentOrder)
	return st, err
}

const segmentOrder = "ORDER BY topic, idx, gen, base, id"

// Visitor is the callback of [control.ScanState].
type Visitor = func(control.State, iter.Seq2[tiers.RemoteSegment, error]) error

// ScanState implements [control.ScanState]. t must provide a consistent view.
func ScanState(t Tx, visit Visitor) error {
	st, err := readWithoutSegments(txn{t})
	if err != nil {
		return err
	}
	return visit(st, func(yield func(tiers.RemoteSegment, error) bool) {
		stopped := false
		err := t.Query("SELECT "+segmentColumns+" FROM segments "+segmentOrder, nil, func(row Row) error {
			s, err := scanSegment(row)
			if err == nil && !yield(s, nil) {
				stopped, err = true, context.Canceled
			}
			return err
		})
		if err != nil && !stopped {
			yield(tiers.RemoteSegment{}, err)
		}
	})
}

func readWithoutSegments(tx txn) (st control.State, err error) {
	if st.Cluster, err = readCluster(tx); err != nil {
		return st, err
	}
	rev, err := meta(tx, keyRev)
	if err != nil {
		return st, err
	}
	st.Rev = control.Rev(rev)
	if st.NextProducer, err = meta(tx, keyProducer); err != nil {
		return st, err
	}
	if st.NextEpoch, err = nextEpoch(tx); err != nil {
		return st, err
	}
	if st.Snapshots, err = metaOrZero(tx, keyBegun); err != nil {
		return st, err
	}
	if st.Topics, err = readTopics(tx, nil); err != nil {
		return st, err
	}
	err = tx.Query("SELECT "+offsetColumns+" FROM offsets o ORDER BY group_id, topic, idx, gen", nil, func(row Row) error {
		st.Offsets = append(st.Offsets, scanOffset(row))
		return nil
	})
	if err != nil {
		return st, err
	}
	err = tx.Query("SELECT "+groupColumns+", members FROM groups ORDER BY id", nil, func(row Row) error {
		st.Groups = append(st.Groups, scanMembers(row))
		return nil
	})
	if err != nil {
		return st, err
	}
	if st.Users, err = readUsers(tx); err != nil {
		return st, err
	}
	if err = dumpDocuments(tx, &st); err != nil {
		return st, err
	}
	st.Secret, err = readSecret(tx)
	return st, err
}

// Load restores st into an empty store.
func (s *Store) Load(ctx context.Context, st control.State) error {
	const op = "load control database"
	return s.write(ctx, op, func(tx txn) (err error) {
		if err = st.Valid(); err != nil {
			return err
		}
		full, err := tx.exists("SELECT 1 WHERE EXISTS (SELECT 1 FROM topics) OR EXISTS (SELECT 1 FROM segments) OR (SELECT value FROM meta WHERE key = $1) > 0", keyRev)
		if err != nil {
			return err
		}
		if full {
			return tiers.E(tiers.Conflict, op, s.o.Place, "the control database is not empty: use a new data directory or an empty database")
		}
		rest := st
		rest.Segments = nil // they are too many to copy, and inserting them normalizes them
		return load(tx, rest.Normal(), st.Segments)
	})
}

// LoadRun is the number of segments that Load inserts in the order of their IDs.
const LoadRun = 400_000

// inLoadOrder yields segments in an order that suits both of the table's indexes. The given order is that
// of the primary key, but IDs are random, so each insert would read and write a page of their index once
// it outgrows the cache. Sorting each run visits that index once per run, and only the run's rows need
// to stay cached.
func inLoadOrder(segments []tiers.RemoteSegment) iter.Seq[tiers.RemoteSegment] {
	return func(yield func(tiers.RemoteSegment) bool) {
		for run := range slices.Chunk(segments, LoadRun) {
			sorted := make([]*tiers.RemoteSegment, len(run))
			for i := range run {
				sorted[i] = &run[i]
			}
			if len(segments) > LoadRun {
				slices.SortFunc(sorted, func(a, b *tiers.RemoteSegment) int { return bytes.Compare(a.ID[:], b.ID[:]) })
			}
			for _, seg := range sorted {
				if !yield(*seg) {
					return
				}
			}
		}
	}
}

func load(tx txn, st control.State, segments []tiers.RemoteSegment) error {
	if err := setCluster(tx, st.Cluster); err != nil {
		return err
	}
	for _, key := range []string{keyRev, keyFloor} {
		if err := setMeta(tx, key, int64(st.Rev)); err != nil {
			return err
		}
	}
	if err := raiseMeta(tx, keyProducer, st.NextProducer); err != nil {
		return err
	}
	if err := raiseEpoch(tx, st.NextEpoch); err != nil {
		return err
	}
	if err := raiseMeta(tx, keyBegun, st.Snapshots); err != nil {
		return err
	}
	now := st.Histories()
	for _, t := range st.Topics {
		if err := insertTopic(tx, t); err != nil {
			return err
		}
	}
	for seg := range inLoadOrder(segments) {
		if err := insertSegment(tx, seg, now.Doomed(seg)); err != nil {
			return err
		}
	}
	for _, c := range st.Offsets {
		if err := insertOffset(tx, c); err != nil {
			return err
		}
	}
	for _, g := range st.Groups {
		if err := insertGroup(tx, g); err != nil {
			return err
		}
	}
	for _, u := range st.Users {
		if err := insertUser(tx, u); err != nil {
			return err
		}
	}
	if err := loadDocuments(tx, st); err != nil {
		return err
	}
	if st.Secret != nil {
		return setSecret(tx, st.Secret)
	}
	return nil
}
