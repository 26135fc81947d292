package partition

import (
	"cmp"
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// Reads bypass the loop. This file has their API, and package read does the work.

type (
	// Isolation is a consumer's isolation level.
	Isolation = read.Isolation
	// ReadRequest selects the records to read.
	ReadRequest read.Request
	// EpochEnd is a leader epoch and the offset at which it ends.
	EpochEnd = read.EpochEnd
	// OffsetAt is the result of ListOffset.
	OffsetAt = read.OffsetAt
)

// The isolation levels, with their values in the Kafka protocol.
const (
	ReadUncommitted = read.ReadUncommitted
	ReadCommitted   = read.ReadCommitted
)

// Special timestamps of ListOffsets.
const (
	Latest                = read.Latest
	Earliest              = read.Earliest
	MaxTimestamp          = read.MaxTimestamp          // KIP-734
	EarliestLocal         = read.EarliestLocal         // KIP-405
	LatestTiered          = read.LatestTiered          // KIP-1005
	EarliestPendingUpload = read.EarliestPendingUpload // KIP-1023
)

// ReadResult is the result of a read.
type ReadResult struct {
	View      *View // the View used for the read
	Records   []byte
	Aborted   []local.AbortedTxn // only for ReadCommitted
	Diverging *EpochEnd          // set instead of Records if the client's log has diverged
	Remote    bool               // the records were read from the bucket
	Beyond    *Beyond            // set by ReadReplica with OffsetOutOfRange or OffsetMoved
	Unsynced  bool               // set by ReadReplica; see Followed.Unsynced
}

func readResult(r read.Result) ReadResult {
	return ReadResult{View: outer(r.View), Records: r.Records, Aborted: r.Aborted, Diverging: r.Diverging, Remote: r.Remote}
}

// Read returns whole batches starting at From, from whichever tier holds them. It never waits for
// new records, but waits for the bucket until ctx ends. Downloads then continue, so that a retry
// finds them cached. Error kinds: OffsetOutOfRange below LogStart or above the readable end (View
// is set), FencedLeaderEpoch, UnknownLeaderEpoch, NotLeader, TimedOut if ctx ended before the
// bucket responded, RemoteUnavailable, StorageFailed, CorruptMessage.
func (o *Owner) Read(ctx context.Context, r ReadRequest) (ReadResult, error) {
	res, err := o.reader.Read(ctx, read.Request(r))
	return readResult(res), err
}

// Stands checks that records read under v are still valid. It returns an error if their offsets
// may have been reassigned or deleted (R17). Callers that buffer records must call it again
// before responding.
func (o *Owner) Stands(v *View, from tiers.Offset, current tiers.LeaderEpoch) error {
	return o.reader.Stands(v.History, from, current)
}

// ListOffset resolves a special timestamp, or finds the first record in any tier with a timestamp
// >= ts.
func (o *Owner) ListOffset(ctx context.Context, ts int64, iso Isolation, current tiers.LeaderEpoch) (OffsetAt, error) {
	return o.reader.ListOffset(ctx, ts, iso, current)
}

// EpochEnd implements OffsetForLeaderEpoch. It returns the largest epoch at or below q and its end
// offset, or {NoEpoch, NoOffset} if that is undefined.
func (o *Owner) EpochEnd(current, q tiers.LeaderEpoch) (EpochEnd, error) {
	return o.reader.EpochEnd(current, q)
}

// Prefetch starts to load the records at an offset if only the bucket has them. It does not block.
func (o *Owner) Prefetch(from tiers.Offset) { o.reader.Prefetch(from) }

// TotalBytes returns the size of the local segments plus the segments that are only in the
// bucket, or -1 while the partition is offline. It does not wait for the partition loop.
func (o *Owner) TotalBytes() int64 { return o.reader.TotalBytes() }

// admit checks that this node leads the partition and that the client's leader epoch is current.
// Every read calls it first.
func (o *Owner) admit(op string, v *view.View, current tiers.LeaderEpoch) error {
	if err := o.fencedErr(op); err != nil {
		if current != tiers.NoEpoch && o.over() {
			return tiers.E(tiers.FencedLeaderEpoch, op, o.place, "%w", err)
		}
		return err
	}
	if err := cmp.Or(v.Err, o.readsSuspended()); err != nil {
		return tiers.E(tiers.Other, op, o.place, "%w", err)
	}
	switch {
	case (current == tiers.NoEpoch || current == v.Epoch) && !o.id.Leads():
		return tiers.E(tiers.NotLeader, op, o.place, "the leader is node %d in leader epoch %d", o.id.Leader, v.Epoch)
	case current == tiers.NoEpoch || current == v.Epoch:
		return nil
	case current < v.Epoch:
		return tiers.E(tiers.FencedLeaderEpoch, op, o.place, "the current leader epoch is %d, but the client sent the older epoch %d", v.Epoch, current)
	}
	return tiers.E(tiers.UnknownLeaderEpoch, op, o.place, "the current leader epoch is %d, but the client sent the newer epoch %d", v.Epoch, current)
}

// SyncHighWatermark must precede a decision that takes the high watermark for the end of the log. After it, the
// View covers the acknowledged records below upTo, or all of them for tiers.NoOffset. It fails with a retriable
// error where a lookup of the Latest offset would. op names the request in that error.
func (o *Owner) SyncHighWatermark(ctx context.Context, op string, upTo tiers.Offset) error {
	return o.reader.SyncHighWatermark(ctx, op, upTo)
}

// maxWALSync limits how long a request waits for the commits of other nodes.
const maxWALSync = 5 * time.Second

// syncLogEnd waits until the View includes every batch that any node has acknowledged. A previous
// leader can still commit, and a client that is given an older log end would detect data loss or
// reset its position (SEAL-W8).
func (o *Owner) syncLogEnd(ctx context.Context, op string) error {
	if o.wal == nil || o.id.alone() || !o.id.Leads() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxWALSync)
	defer cancel()
	err := o.wal.Sync(ctx)
	if err == nil && o.wal.Status().End > o.View().LogEnd {
		err = o.do(ctx, op, func(*state) {}) // any step publishes the WAL's end
	}
	if err != nil {
		return tiers.Unlabeled(tiers.NotLeader, tiers.E(tiers.Other, op, o.place, "cannot determine the end offset of the write-ahead log; retry: %w", err))
	}
	return nil
}
