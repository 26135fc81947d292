package stale

import (
	"context"
	"iter"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// UploadCount computes compare.Uploads by the same rule for a database and for a bucket. It leaves out the segments
// whose rows a change has doomed, because an earlier copy of the same history can still have them.
type UploadCount map[tiers.PartitionID]*countedPartition

type countedPartition struct {
	gen        tiers.HistoryGen
	epoch      tiers.LeaderEpoch
	start, end tiers.Offset
	newest     int64
}

// NewUploadCount returns the count of topics without any segments.
func NewUploadCount(topics []control.Topic) UploadCount {
	count := UploadCount{}
	for _, t := range topics {
		if t.Deleted() || t.Configs[topicconfig.EnableRemote] == "false" {
			continue
		}
		for _, p := range t.Partitions {
			if !p.Seal.Sealed() { // the commits count the records that follow a seal
				id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
				count[id] = &countedPartition{gen: p.Gen, epoch: p.Epoch, start: p.LogStart, end: p.LogStart}
			}
		}
	}
	return count
}

// Add counts a segment, unless it is an earlier leader's, which an election or a take-over may have discarded. Its time
// counts only if it is dated.
func (c UploadCount) Add(s tiers.RemoteSegment, dated bool) {
	p := c[s.Partition]
	if p == nil || s.Gen != p.gen || s.End <= p.start || s.CopierEpoch < p.epoch {
		return
	}
	p.end = max(p.end, s.End)
	if dated {
		p.newest = max(p.newest, s.CreatedAt.UnixMilli())
	}
}

// Sum returns the result.
func (c UploadCount) Sum() (u compare.Uploads) {
	for _, p := range c {
		u.Epochs += int64(p.epoch) + 1
		u.Offsets += int64(p.end - p.start)
		u.Newest = max(u.Newest, p.newest)
	}
	return u
}

// ProgressOf returns how far the writes of a single node's database and its bucket have come. clean means that the node
// has stopped cleanly: any later upload follows a new snapshot, so the rows need not be read.
func ProgressOf(ctx context.Context, b remote.Bucket, s control.Store, clean bool) (compare.Progress, error) {
	return progressOf(ctx, b, s, func(st control.State) UploadCount {
		if clean {
			return nil
		}
		return NewUploadCount(st.Topics)
	})
}

// PublishedProgress is ProgressOf for a cluster. It takes the topics from the bucket, because the database has already
// skipped its leader epochs, and no copy has those changes.
func PublishedProgress(ctx context.Context, b remote.Bucket, s control.Store) (compare.Progress, error) {
	published, _, err := control.ReadOutline(ctx, b)
	if err != nil {
		return compare.Progress{}, err
	}
	p, err := progressOf(ctx, b, s, func(control.State) UploadCount { return NewUploadCount(published.Topics) })
	p.Revision = int64(published.Rev)
	return p, err
}

func progressOf(
	ctx context.Context, b remote.Bucket, s control.Store, countOf func(control.State) UploadCount,
) (p compare.Progress, _ error) {
	err := control.ScanState(ctx, s, func(st control.State, rows iter.Seq2[tiers.RemoteSegment, error]) error {
		p.Snapshots, p.Revision = st.Snapshots, int64(st.Rev)
		count := countOf(st)
		if len(count) == 0 {
			return nil
		}
		for row, err := range rows {
			if err != nil {
				return err
			}
			count.Add(row, true) // in any state, because a copy can have the objects of an unfinished upload
		}
		p.Uploads = count.Sum()
		return nil
	})
	if err != nil {
		return p, err
	}
	checkpoint, entries, err := readWAL(ctx, s)
	if err != nil {
		return p, err
	}
	if p.Commits, err = wal.LastStored(checkpoint, entries); err == nil && p.Commits == 0 { // as after a rebuild
		p.Commits, err = wal.LastPublished(ctx, b)
	}
	return p, err
}
