package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// newestParallel bounds the listings in progress at once.
	newestParallel = 16
	// newestJump is the number of known segments above which a partition gets its own listing,
	// which starts after them.
	newestJump = 500
)

// Ages detects whether the control plane or the bucket was rolled back, for example by restoring
// a backup. old describes data in the bucket that the control plane state here lacks; lost
// describes data missing from the bucket. Both are empty if they agree.
//
// A stale control plane would reuse offsets and producer ids and treat newer segments as orphans.
// A stale bucket lacks segments that the control plane references.
//
// The evidence for old is always written to the control plane first, and that for lost to the
// bucket first. last is the result of Store.LastSnapshot. After a clean shutdown the last
// snapshot is sufficient; with unclean, later uploads are checked too.
func Ages(ctx context.Context, b remote.Bucket, here State, last int64, unclean bool) (old, lost string, err error) {
	there, rep, err := ReadJournal(ctx, b)
	switch {
	case err != nil || there.Cluster != here.Cluster:
		return "", "", err
	case there.Rev > here.Rev:
		return fmt.Sprintf("metadata revision %d, while the control plane is at revision %d", there.Rev, here.Rev), "", nil
	case there.NextProducer > here.NextProducer:
		return fmt.Sprintf("producer ids up to %d, while the control plane has reserved up to %d", there.NextProducer, here.NextProducer), "", nil
	case there.Snapshots > here.Snapshots:
		return fmt.Sprintf("%d control plane snapshots, while the control plane has recorded %d", there.Snapshots, here.Snapshots), "", nil
	case there.Snapshots < last && rep.Snapshot != "" && len(rep.Damaged) == 0: // a corrupt snapshot does not prove that the bucket was rolled back
		return "", fmt.Sprintf("its newest control plane snapshot is number %d, expected %d", there.Snapshots, last), nil
	case !unclean:
		return "", "", nil
	}
	n, err := newerSegment(ctx, b, here)
	if err == nil && n == nil {
		lost, err = lostCopy(ctx, b, here, there)
	}
	switch {
	case err != nil:
		return "", "", claimError("list recent segments", b, err)
	case n != nil:
		return fmt.Sprintf("a segment of %s at offset %d that is missing from the control plane", n.Partition, n.Base), "", nil
	}
	return "", lost, nil
}

// lostCopy checks for the most recent upload since the bucket's snapshot, because a bucket rolled
// back by a few minutes has the same snapshots. Other segments may have been deleted externally
// and prove nothing.
func lostCopy(ctx context.Context, b remote.Bucket, here, there State) (string, error) {
	known := make(map[tiers.SegmentID]bool, len(there.Segments))
	for _, s := range there.Segments {
		known[s.ID] = s.State == tiers.CopyFinished
	}
	var last *tiers.RemoteSegment
	for i := range here.Segments {
		if s := &here.Segments[i]; s.State == tiers.CopyFinished && !known[s.ID] && (last == nil || s.CreatedAt.After(last.CreatedAt)) {
			last = s
		}
	}
	if last == nil {
		return "", nil
	}
	_, err := b.Stat(ctx, remote.MetaKey(*last)) // the metadata object is written last
	if errors.Is(err, remote.ErrNotFound) {
		return remote.MetaKey(*last) + " is missing (the most recent upload)", nil
	}
	return "", err
}

// part holds the control plane's view of a partition whose objects are listed.
type part struct {
	id    tiers.PartitionID
	gen   tiers.HistoryGen
	epoch tiers.LeaderEpoch
	rows  int
	last  string // key of the last known segment
}

// newerSegment finds a complete segment without a row that was uploaded in the last session of
// here or later. A row exists before its objects are written and until they are deleted, so a
// current control plane has none.
func newerSegment(ctx context.Context, b remote.Bucket, here State) (*remote.SegmentName, error) {
	known := make(map[tiers.SegmentID]bool, len(here.Segments))
	parts := make(map[tiers.PartitionID]*part)
	var order []*part
	for _, t := range here.Topics {
		for _, p := range t.Partitions {
			at := &part{id: tiers.PartitionID{Topic: t.ID, Index: p.Index}, gen: p.Gen, epoch: p.Epoch}
			parts[at.id], order = at, append(order, at)
		}
	}
	for _, s := range here.Segments {
		known[s.ID] = true
		if p := parts[s.Partition]; p != nil {
			p.rows++
			p.last = max(p.last, remote.MetaKey(s))
		}
	}
	slices.SortFunc(order, func(a, b *part) int {
		return cmp.Or(slices.Compare(a.id.Topic[:], b.id.Topic[:]), cmp.Compare(a.id.Index, b.id.Index))
	})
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
			if p.rows >= newestJump && o.Key < p.last {
				p.rows, after = 0, p.last
				break
			}
			if n.Meta && n.ID == records.ID && n.Gen == p.gen && n.Epoch >= p.epoch && !known[n.ID] {
				return &n, nil
			}
			records = n
		}
	}
	return nil, nil
}
