// Package stale gathers the evidence of whether a bucket or its control database is an outdated copy, for package
// compare. A copy of a bucket has a valid claim, and may even have the newest snapshot.
//
// Each check reads the database before the bucket, and expects of the bucket only what has reached it. A running
// node can write or delete an object in between, so evidence is conclusive only while none runs.
//
// If the bucket's URL has changed, a starting node looks for every object in use. A rolling restart
// onto another URL is refused, unless both name the same bucket.
package stale

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/needed"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Location identifies a bucket's URL. One bucket can have several, and a copy can get the URL of its
// original, so a location only decides how closely to look.
func Location(b remote.Bucket) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(b.String()))) }

// Compare returns the age of a bucket relative to a control database.
func Compare(ctx context.Context, b remote.Bucket, s control.Store, scope compare.Scope) (compare.Result, error) {
	bucket, database, err := control.Evidence(ctx, b, s, scope)
	if err != nil {
		return compare.Result{}, err
	}
	for _, check := range []struct {
		wanted bool
		look   func(context.Context, remote.Bucket, control.Store) (string, error)
		found  *[]string
	}{
		{scope.Commits, unknownCommits, &database.Lacks},
		{scope.WAL, missingWAL, &bucket.Missing},
		{scope.Objects, missingObjects, &bucket.Missing},
	} {
		// Missing objects would not change a result that has a difference.
		if !check.wanted || check.found == &bucket.Missing && compare.Stores(bucket, database).Differ() {
			continue
		}
		evidence, err := check.look(ctx, b, s)
		if err != nil {
			return compare.Result{}, err
		}
		if evidence != "" {
			*check.found = append(*check.found, evidence)
		}
	}
	return compare.Stores(bucket, database), nil
}

func readWAL(ctx context.Context, s control.Store) (checkpoint []byte, entries [][]byte, _ error) {
	if store, ok := s.(control.SealStore); ok {
		return store.ReadWAL(ctx, 0)
	}
	return nil, nil, nil
}

// unknownCommits looks for entries of the bucket's commit log that the database lacks.
func unknownCommits(ctx context.Context, b remote.Bucket, s control.Store) (string, error) {
	checkpoint, entries, err := readWAL(ctx, s)
	if err != nil || len(checkpoint)+len(entries) == 0 { // the first node loads an empty index from the bucket
		return "", err
	}
	if behind, err := wal.Behind(ctx, b, checkpoint, entries); err != nil || !behind {
		return "", err
	}
	return "it lacks commits of object-first topics", nil
}

// missingWAL looks for the newest writes of the write-ahead log.
func missingWAL(ctx context.Context, b remote.Bucket, s control.Store) (string, error) {
	checkpoint, entries, err := readWAL(ctx, s)
	if err != nil {
		return "", err
	}
	return wal.Ahead(ctx, b, checkpoint, entries)
}

// missingObjects looks for every WAL object, module, data set and segment in use, because tools copy objects in any
// order. It lists all segments, so it is for a bucket at a new location.
func missingObjects(ctx context.Context, b remote.Bucket, s control.Store) (string, error) {
	recovered, err := wal.Recover(ctx, b)
	if err != nil {
		return "", err
	}
	if !recovered.Complete() {
		return "it lacks part of the write-ahead log", nil
	}
	var policies needed.Scope
	unseen := map[tiers.SegmentID]uint8{} // objects of each segment; their keys would take far more memory
	err = control.ScanState(ctx, s, func(st control.State, rows iter.Seq2[tiers.RemoteSegment, error]) error {
		for row, err := range rows {
			if err != nil {
				return err
			}
			for n := range (needed.Scope{Rows: []tiers.RemoteSegment{row}}).Needs {
				if n.MustExist {
					unseen[n.Segment.ID] = 2
				}
			}
		}
		recorded, err := suspension.Read(st)
		policies = needed.Scope{Topics: st.Topics, Defaults: recorded.Origin.Defaults}
		return err
	})
	if err != nil {
		return "", err
	}
	lost, err := policies.LostPolicies(ctx, b)
	if err != nil {
		return "", err
	}
	for _, l := range lost {
		if !l.OnlyForRollback() {
			return "it lacks " + l.Keys[0], nil
		}
	}
	return segments(ctx, b, unseen)
}

func segments(ctx context.Context, b remote.Bucket, unseen map[tiers.SegmentID]uint8) (string, error) {
	total := len(unseen)
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: remote.TopicsPrefix}) {
		if err != nil {
			return "", tiers.E(tiers.RemoteUnavailable, "list segments", b.String(), "%w", err)
		}
		switch name, foreign := remote.ParseKey(o.Key); {
		case foreign != nil:
		case unseen[name.ID] > 1:
			unseen[name.ID]--
		default:
			delete(unseen, name.ID)
		}
	}
	if len(unseen) == 0 {
		return "", nil
	}
	return fmt.Sprintf("it lacks %d of %s", len(unseen), human.Count(total, "uploaded segment")), nil
}
