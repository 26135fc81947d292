package control

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// newestParallel bounds the listings in progress at once.
	newestParallel = 16
	// newestJump is the number of known segments above which a partition gets its own listing,
	// which starts after them.
	newestJump = 500
	// recentUploads is the number of uploads among which lostCopy looks for the last one.
	recentUploads = 16
)

// Evidence gathers what a bucket and a control database show about their ages, except for the WAL and the Objects
// of scope. It reads the database first, so the bucket of running nodes can look newer, but not older. It reads the
// store's segments only if scope needs them, and never holds all of them in memory.
func Evidence(
	ctx context.Context, b remote.Bucket, s Store, scope compare.Scope,
) (bucket, database compare.Store, err error) {
	last, err := s.LastSnapshot(ctx)
	if err != nil {
		return bucket, database, err
	}
	here, u, err := scanUploads(ctx, s, scope.Unregistered || scope.LastUpload)
	if err != nil {
		return bucket, database, err
	}
	return evidence(ctx, b, here, u, last, scope)
}

func scanUploads(ctx context.Context, s Store, needed bool) (here State, u *uploads, err error) {
	err = ScanState(ctx, s, func(st State, segments segmentRows) (err error) {
		here = st
		u, err = summarize(st, segments, needed)
		return err
	})
	return here, u, err
}

// evidence implements Evidence. last is the result of Store.LastSnapshot.
func evidence(
	ctx context.Context, b remote.Bucket, here State, u *uploads, last int64, scope compare.Scope,
) (bucket, database compare.Store, err error) {
	there, rep, err := ReadOutline(ctx, b)
	if err != nil {
		return bucket, database, err
	}
	database = compare.Store{
		Cluster:   here.Cluster,
		Revisions: compare.Count{Has: int64(here.Rev), Expects: min(int64(here.Rev), scope.Published)},
		Snapshots: compare.Count{Has: here.Snapshots, Expects: last},
		Producers: compare.Count{Has: here.NextProducer},
	}
	bucket = compare.Store{
		Cluster:   there.Cluster,
		Revisions: compare.Reached(int64(there.Rev)),
		Snapshots: compare.Reached(there.Snapshots),
		Producers: compare.Reached(there.NextProducer),
	}
	for _, damage := range rep.Damaged {
		bucket.Unread = append(bucket.Unread, "the bucket's metadata is damaged: "+damage)
	}
	if rep.Snapshot == "" && last > 0 && !scope.NeedsSnapshot {
		bucket.Unread = append(bucket.Unread, "the bucket has no metadata snapshot")
	}

	// Segments are the weakest evidence, and the most expensive.
	if scope.Unregistered && !compare.Stores(bucket, database).Differ() {
		n, err := u.newerSegment(ctx, b)
		if err != nil {
			return bucket, database, claimError("list recent segments", b, err)
		}
		if n != nil {
			bucket.Unregistered = []string{fmt.Sprintf("it lacks a segment of %s at offset %d", n.Partition, n.Base)}
		}
	}
	if scope.LastUpload && !compare.Stores(bucket, database).Differ() {
		lost, err := u.lostCopy(ctx, b)
		if err != nil {
			return bucket, database, claimError("check recent segments", b, err)
		}
		if lost != "" {
			bucket.Missing = []string{lost}
		}
	}
	return bucket, database, nil
}

// Ages detects whether the control database or the bucket was rolled back, for example by restoring
// a backup. old describes data in the bucket that the control database state here lacks; otherwise, lost
// describes data missing from the bucket. Both are empty if they agree, or if that is unknown.
//
// last is the result of Store.LastSnapshot. After a clean shutdown the last snapshot is sufficient; with
// unclean, later uploads are checked too.
func Ages(ctx context.Context, b remote.Bucket, here State, last int64, unclean bool) (old, lost string, err error) {
	here, segments := here.detachSegments()
	u, err := summarize(here, segments, unclean)
	if err != nil {
		return "", "", err
	}
	return ages(ctx, b, here, u, last)
}

// AgesOf is like Ages for the state of a store. It reads the store's segments only with unclean.
//
// Deprecated: A node compares its stores itself.
func AgesOf(ctx context.Context, b remote.Bucket, s Store, last int64, unclean bool) (old, lost string, err error) {
	here, u, err := scanUploads(ctx, s, unclean)
	if err != nil {
		return "", "", err
	}
	return ages(ctx, b, here, u, last)
}

// LostUpload describes the store's most recent upload if the bucket lacks it, and otherwise returns "".
//
// Deprecated: A node compares its stores itself.
func LostUpload(ctx context.Context, b remote.Bucket, s Store) (string, error) {
	_, u, err := scanUploads(ctx, s, true)
	if err != nil {
		return "", err
	}
	lost, err := u.lostCopy(ctx, b)
	if err != nil {
		return "", claimError("check recent segments", b, err)
	}
	return lost, nil
}

// ages implements Ages. u is nil after a clean shutdown.
func ages(ctx context.Context, b remote.Bucket, here State, u *uploads, last int64) (old, lost string, err error) {
	bucket, database, err := evidence(ctx, b, here, u, last, compare.Scope{Unregistered: u != nil, LastUpload: u != nil})
	switch r := compare.Stores(database, bucket); {
	case err != nil:
		return "", "", err
	case r.Behind():
		return r.Why(), "", nil
	case r.Order == compare.Newer:
		return "", r.Why(), nil
	}
	return "", "", nil
}

// uploads holds what the checks after a crash need to know about the control database's segments.
type uploads struct {
	parts  map[tiers.PartitionID]*part
	order  []*part                  // in key order
	known  map[tiers.SegmentID]bool // segments uploaded in their partition's current leader epoch or later
	recent []tiers.RemoteSegment    // the finished uploads that started last, newest first
}

// part holds the control database's view of a partition whose objects are listed.
type part struct {
	id    tiers.PartitionID
	gen   tiers.HistoryGen
	epoch tiers.LeaderEpoch
	rows  int
	last  tiers.RemoteSegment // the known segment with the highest history and base offset
	// floor is set if the topic has trash, whose segments have lost their rows. They all begin below it: they
	// were expired, or replaced by segments that have a row.
	floor *tiers.Offset
}

// TrashKind is the kind of a topic's document while it has trash. The key is the topic's ID in hexadecimal.
const TrashKind = "trash"

// summarize returns the uploads of here, or nil unless unclean.
func summarize(here State, segments segmentRows, unclean bool) (*uploads, error) {
	if !unclean {
		return nil, nil
	}
	u := &uploads{parts: map[tiers.PartitionID]*part{}, known: map[tiers.SegmentID]bool{}}
	trashed := map[string]bool{}
	for _, d := range here.Documents {
		trashed[d.Key] = trashed[d.Key] || d.Kind == TrashKind
	}
	for _, t := range here.Topics {
		for _, p := range t.Partitions {
			at := &part{id: tiers.PartitionID{Topic: t.ID, Index: p.Index}, gen: p.Gen, epoch: p.Epoch}
			if trashed[t.ID.Hex()] {
				at.floor = new(p.LogStart)
				if t.Configs["remote.storage.enable"] == "false" { // that deletes rows above the log start too
					*at.floor = math.MaxInt64
				}
			}
			u.parts[at.id], u.order = at, append(u.order, at)
		}
	}
	slices.SortFunc(u.order, func(a, b *part) int { return ComparePartitions(a.id, b.id) })
	for s, err := range segments {
		if err != nil {
			return nil, err
		}
		u.add(s)
	}
	return u, nil
}

func (u *uploads) add(s tiers.RemoteSegment) {
	if p := u.parts[s.Partition]; p != nil {
		if p.rows++; p.rows == 1 || CompareSegments(s, p.last) > 0 {
			p.last = s
		}
		if p.floor != nil && s.Gen == p.gen {
			*p.floor = max(*p.floor, s.End)
		}
		if s.CopierEpoch >= p.epoch {
			u.known[s.ID] = true
		}
	}
	i := len(u.recent)
	for i > 0 && startedAfter(s, u.recent[i-1]) {
		i--
	}
	if s.State == tiers.CopyFinished && i < recentUploads {
		u.recent = slices.Insert(u.recent[:min(len(u.recent), recentUploads-1)], i, s)
	}
}

// startedAfter reports whether an upload began after another. A partition's uploads can begin in one millisecond.
func startedAfter(s, other tiers.RemoteSegment) bool {
	if s.CreatedAt.Equal(other.CreatedAt) && s.Partition == other.Partition {
		return CompareSegments(s, other) > 0
	}
	return s.CreatedAt.After(other.CreatedAt)
}

// lostCopy checks for the most recent upload since the bucket's snapshot, because a bucket rolled
// back by a few minutes has the same snapshots. Other segments may have been deleted externally
// and prove nothing. The snapshot's segments are read only if a recent upload is missing.
func (u *uploads) lostCopy(ctx context.Context, b remote.Bucket) (string, error) {
	missing := make([]bool, len(u.recent))
	g, gctx := errgroup.WithContext(ctx)
	for i, s := range u.recent {
		g.Go(func() error {
			_, err := b.Stat(gctx, remote.MetaKey(s)) // the metadata object is written last
			if missing[i] = errors.Is(err, remote.ErrNotFound); missing[i] {
				return nil
			}
			return err
		})
	}
	if err := g.Wait(); err != nil || !slices.Contains(missing, true) {
		return "", err
	}
	there, _, err := ReadJournal(ctx, b)
	if err != nil {
		return "", err
	}
	last := slices.IndexFunc(u.recent, func(s tiers.RemoteSegment) bool {
		i, found := slices.BinarySearchFunc(there.Segments, s, CompareSegments)
		return !found || there.Segments[i].State != tiers.CopyFinished
	})
	if last < 0 || !missing[last] {
		return "", nil
	}
	return remote.MetaKey(u.recent[last]) + " is missing (the most recent upload)", nil
}

// newerSegment finds a complete segment without a row that was uploaded in the control database's last
// session or later. A row exists before its objects are written and until they are deleted, so a
// current control database has none, except in the trash.
func (u *uploads) newerSegment(ctx context.Context, b remote.Bucket) (*remote.SegmentName, error) {
	order, parts, known := u.order, u.parts, u.known
	g, gctx := errgroup.WithContext(ctx)
	found := make(chan *remote.SegmentName, newestParallel)
	for some := range slices.Chunk(order, max(1, (len(order)+newestParallel-1)/newestParallel)) {
		g.Go(func() error {
			n, err := newerAmong(gctx, b, some, parts, known)
			if n != nil {
				found <- n
			}
			return err
		})
	}
	err := g.Wait()
	select {
	case n := <-found:
		return n, nil
	default:
		return nil, err
	}
}

// newerAmong scans the keys of a run of consecutive partitions.
func newerAmong(ctx context.Context, b remote.Bucket, some []*part, parts map[tiers.PartitionID]*part, known map[tiers.SegmentID]bool) (*remote.SegmentName, error) {
	after, end := remote.PartitionPrefix(some[0].id), remote.PartitionPrefix(some[len(some)-1].id)+"~"
	for after != "" {
		from := after
		after = ""
		var records remote.SegmentName // from the previous key: a segment's records sort before its metadata object
		for o, err := range b.List(ctx, remote.ListOptions{Prefix: remote.TopicsPrefix, StartAfter: from}) {
			if err != nil {
				return nil, err
			}
			if o.Key > end {
				break
			}
			n, err := remote.ParseKey(o.Key)
			p := parts[n.Partition]
			if err != nil || p == nil {
				continue
			}
			if p.rows >= newestJump && o.Key < remote.MetaKey(p.last) {
				p.rows, after = 0, remote.MetaKey(p.last)
				break
			}
			if p.floor != nil && n.Base < *p.floor {
				continue
			}
			if n.Meta && n.ID == records.ID && n.Gen == p.gen && n.Epoch >= p.epoch && !known[n.ID] {
				return &n, nil
			}
			records = n
		}
	}
	return nil, nil
}
