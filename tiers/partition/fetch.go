package partition

// Reads bypass the loop. A reader pins the View's files, reads, and validates the result against
// the newest View before responding (R17).

import (
	"cmp"
	"context"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Isolation is a consumer's isolation level.
type Isolation int8

// The isolation levels, with their values in the Kafka protocol.
const (
	ReadUncommitted Isolation = iota
	ReadCommitted
)

// ReadRequest selects the records to read.
type ReadRequest struct {
	From         tiers.Offset
	CurrentEpoch tiers.LeaderEpoch // the client's leader epoch, or NoEpoch
	FetchedEpoch tiers.LeaderEpoch // the request's LastFetchedEpoch, or NoEpoch
	MaxBytes     int
	MinOne       bool // the first batch may be larger than MaxBytes (KIP-74)
	Isolation    Isolation
	LocalOnly    bool
	Alloc        func(n int) []byte // allocates the result; may be nil
	// HideEmptyTail returns no batches if compaction left only empty ones up to the log end. The
	// reader then stays at From until the next record arrives.
	HideEmptyTail bool
}

// ReadResult is the result of a read.
type ReadResult struct {
	View      *View // the View used for the read
	Records   []byte
	Aborted   []local.AbortedTxn // only for ReadCommitted
	Diverging *EpochEnd          // set instead of Records if the client's log has diverged
	Remote    bool               // the records were read from the bucket
	Beyond    *Beyond            // set by ReadReplica with OffsetOutOfRange or OffsetMoved
}

// Read returns whole batches starting at From, from whichever tier holds them. It never waits for
// new records, but waits for the bucket until ctx ends. Downloads then continue, so that a retry
// finds them cached. Error kinds: OffsetOutOfRange below LogStart or above the readable end (View
// is set), FencedLeaderEpoch, UnknownLeaderEpoch, NotLeader, TimedOut if ctx ended before the
// bucket responded, RemoteUnavailable, StorageFailed, CorruptMessage.
func (o *Owner) Read(ctx context.Context, r ReadRequest) (ReadResult, error) {
	if v := o.View(); r.From > v.LogEnd {
		if err := o.syncLogEnd(ctx, "read"); err != nil {
			return ReadResult{View: v}, err
		}
	}
	res, err := o.readNewest(ctx, r)
	// Some clients fail on a response of only empty batches, or take it for the end of the log.
	for err == nil && o.Compaction().On && onlyEmptyBatches(res.Records) {
		r.From, r.FetchedEpoch = nextAfter(res.Records, noLimit), tiers.NoEpoch
		var next ReadResult
		if next, err = o.readNewest(ctx, r); err == nil && len(next.Records) == 0 && !r.HideEmptyTail {
			break
		}
		res = next
	}
	return res, err
}

func onlyEmptyBatches(records []byte) bool {
	for b, err := range batch.Split(records) {
		if err != nil || b.Count > 0 {
			return false
		}
	}
	return len(records) > 0
}

func (o *Owner) readNewest(ctx context.Context, r ReadRequest) (ReadResult, error) {
	res, err := o.readOnce(ctx, r)
	for o.movedSince(res.View, err) {
		// The segment was deleted after the View was loaded. Retry with the newest View.
		res, err = o.readOnce(ctx, r)
	}
	if err != nil {
		return ReadResult{View: res.View}, err
	}
	o.deps.Metrics.read(res.Remote, len(res.Records))
	return res, nil
}

// readOnce makes one read attempt with the newest View.
func (o *Owner) readOnce(ctx context.Context, r ReadRequest) (ReadResult, error) {
	v, drop := o.pinned()
	defer drop()
	res, err := o.readUnder(ctx, v, r)
	if stale := o.validate(v, r, res); stale != nil {
		return res, stale // takes precedence over err, which a concurrent deletion may have caused
	}
	return res, err
}

// readUnder reads using v, without checking whether v is still current.
func (o *Owner) readUnder(ctx context.Context, v *View, r ReadRequest) (ReadResult, error) {
	res := ReadResult{View: v}
	if err := o.admit("read", v, r.CurrentEpoch); err != nil {
		return res, err
	}
	p, err := plan.Fetch(v.facts(), plan.FetchAsk{
		Offset: r.From, LeaderEpoch: r.CurrentEpoch, LastEpoch: o.id.recordEpoch(r.FetchedEpoch), Committed: r.Isolation == ReadCommitted,
	})
	if err != nil {
		return res, tiers.E(tiers.Other, "read", o.place, "%w", err)
	}
	if p.Source == plan.Local && p.From < v.outdatedEnd {
		p.Source = plan.Remote
	}
	switch p.Source {
	case plan.Diverging:
		res.Diverging = &EpochEnd{p.Epoch, p.End}
	case plan.Local:
		res, err := o.readTail(ctx, v, r, p.From, p.End)
		if err != nil && !r.LocalOnly {
			if copied, ok := o.readInstead(ctx, v, r, p.End); ok {
				return copied, nil
			}
		}
		return res, err
	case plan.Remote:
		if !r.LocalOnly {
			return o.readTiers(ctx, v, r, p.End)
		}
	case plan.Wait, plan.Moved: // Moved applies only to replicas, which use ReadReplica
	}
	return res, nil
}

// facts returns the input of plan.Fetch.
func (v *View) facts() plan.FetchFacts {
	return plan.FetchFacts{Watermarks: v.Watermarks, Lineage: v.Lineage, LeaderEpoch: v.Epoch}
}

// readable returns the end of the offsets that are visible at an isolation level.
func (v *View) readable(iso Isolation) tiers.Offset {
	if iso == ReadCommitted {
		return v.LastStable
	}
	return v.HighWatermark
}

// admit checks that this node leads the partition and that the client's leader epoch is current.
// Every read calls it first.
func (o *Owner) admit(op string, v *View, current tiers.LeaderEpoch) error {
	if err := o.fencedErr(op); err != nil {
		if current != tiers.NoEpoch && o.over() {
			return tiers.E(tiers.FencedLeaderEpoch, op, o.place, "%w", err)
		}
		return err
	}
	if err := cmp.Or(v.Err, o.suspended()); err != nil {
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

// readInstead reads the remote copy after a local read has failed. It serves the same offset and
// never skips records. ok is false if no remote copy is readable; the caller then reports the local
// error.
func (o *Owner) readInstead(ctx context.Context, v *View, r ReadRequest, end tiers.Offset) (res ReadResult, ok bool) {
	piece, where := v.index.Find(r.From, v.authority.readable())
	if where != remoteindex.Covered {
		return res, false
	}
	res, found, err := o.readPiece(ctx, v, r, piece, end)
	return res, err == nil && found
}

// readLocal reads from disk.
func (o *Owner) readLocal(v *View, r ReadRequest, from, end tiers.Offset) (ReadResult, error) {
	res := ReadResult{View: v}
	records, err := v.files.Read(from, end, r.MaxBytes, r.MinOne, r.Alloc)
	if err != nil {
		o.noteLocalFailure(v, from)
		kind := tiers.KindOf(err)
		if kind == tiers.Other {
			kind = tiers.StorageFailed
		}
		return res, tiers.E(kind, "read", o.place, "read the local log at offset %d: %w", from, err)
	}
	res.Records = records
	if r.Isolation == ReadCommitted && len(records) > 0 {
		if res.Aborted, err = v.files.Aborted(from, nextAfter(records, end)); err != nil {
			return res, tiers.E(tiers.StorageFailed, "read", o.place, "list aborted transactions from offset %d: %w", from, err)
		}
	}
	return res, nil
}

// nextAfter returns the end offset of the last batch in records, or end if that cannot be
// determined.
func nextAfter(records []byte, end tiers.Offset) tiers.Offset {
	next := end
	for len(records) > 0 {
		h, err := batch.Parse(records)
		if err != nil || h.Size() > int64(len(records)) {
			return end // the widest range is always safe
		}
		next, records = h.Next(), records[h.Size():]
	}
	return next
}

// validate checks the result of a read against the newest View (R17), because a remote read can
// take a long time.
func (o *Owner) validate(v *View, r ReadRequest, res ReadResult) error {
	err := o.Stands(v, r.From, r.CurrentEpoch)
	if len(res.Records) == 0 && tiers.KindOf(err) == tiers.OffsetOutOfRange {
		return nil // the next read reports the error
	}
	return err
}

// Stands checks that records read under v are still valid. It returns an error if their offsets
// may have been reassigned or deleted (R17). Callers that buffer records must call it again
// before responding.
func (o *Owner) Stands(v *View, from tiers.Offset, current tiers.LeaderEpoch) error {
	newest := o.View()
	if err := o.admit("read", newest, current); err != nil {
		return err
	}
	switch {
	case newest.History != v.History:
		return tiers.E(tiers.HistoryChanged, "read", o.place, "the partition was purged or its log was replaced during the read")
	case from < newest.LogStart:
		return tiers.E(tiers.OffsetOutOfRange, "read", o.place, "offset %d was deleted during the read: the log now starts at offset %d", from, newest.LogStart)
	}
	return nil
}

// mergeAborted merges the aborted transactions of both tiers, without duplicates and ordered by
// first offset (R16).
func mergeAborted(remote, local []local.AbortedTxn) []local.AbortedTxn {
	all := slices.Concat(remote, local)
	slices.SortFunc(all, compareAborted)
	return slices.Compact(all)
}
