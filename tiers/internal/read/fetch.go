package read

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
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

// Request selects the records to read.
type Request struct {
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

// EpochEnd is a leader epoch and the offset at which it ends.
type EpochEnd struct {
	Epoch tiers.LeaderEpoch
	End   tiers.Offset
}

// Result is the result of a read.
type Result struct {
	View      *view.View // the View used for the read
	Records   []byte
	Aborted   []local.AbortedTxn // only for ReadCommitted
	Diverging *EpochEnd          // set instead of Records if the client's log has diverged
	Remote    bool               // the records were read from the bucket
}

// Read returns whole batches from whichever tier holds them. See partition.Owner.Read.
func (rd *Reader) Read(ctx context.Context, r Request) (Result, error) {
	if v := rd.Latest(); r.From > v.LogEnd {
		if err := rd.SyncEnd(ctx, "read"); err != nil {
			return Result{View: v}, err
		}
	}
	res, err := rd.readNewest(ctx, r)
	// Some clients fail on a response of only empty batches, or take it for the end of the log.
	for err == nil && len(res.Records) > 0 && !batch.HasRecordFrom(res.Records, r.From) {
		r.From, r.FetchedEpoch = NextAfter(res.Records, view.NoLimit), tiers.NoEpoch
		var next Result
		if next, err = rd.readNewest(ctx, r); err == nil && len(next.Records) == 0 && (!r.HideEmptyTail || !onlyEmptyBatches(res.Records)) {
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

func (rd *Reader) readNewest(ctx context.Context, r Request) (Result, error) {
	res, err := rd.readOnce(ctx, r)
	for rd.MovedSince(res.View, err) {
		// The segment was deleted after the View was loaded. Retry with the newest View.
		res, err = rd.readOnce(ctx, r)
	}
	if err != nil {
		return Result{View: res.View}, err
	}
	rd.Metrics.Read(res.Remote, len(res.Records))
	return res, nil
}

// readOnce makes one read attempt with the newest View.
func (rd *Reader) readOnce(ctx context.Context, r Request) (Result, error) {
	v, drop := rd.Latest.Pin()
	defer drop()
	res, err := rd.ReadUnder(ctx, v, r)
	if stale := rd.Validate(v, r, res); stale != nil {
		return res, stale // takes precedence over err, which a concurrent deletion may have caused
	}
	return res, err
}

// planRead checks a request against v, and selects its tier.
func (rd *Reader) planRead(v *view.View, r Request) (plan.FetchPlan, error) {
	if err := rd.Admit("read", v, r.CurrentEpoch); err != nil {
		return plan.FetchPlan{}, err
	}
	p, err := plan.Fetch(Facts(v), plan.FetchAsk{
		Offset: r.From, LeaderEpoch: r.CurrentEpoch, LastEpoch: rd.RecordEpoch(r.FetchedEpoch), Committed: r.Isolation == ReadCommitted,
	})
	if tiers.KindOf(err) == tiers.OffsetOutOfRange && r.From >= v.LogStart {
		err = cmp.Or(rd.Suspended(), err) // a later leader may have the offset, and the consumer would reset its position
	}
	if err != nil {
		return p, tiers.E(tiers.Other, "read", rd.Place, "%w", err)
	}
	if p.Source == plan.Local && p.From < max(v.OutdatedEnd, v.Gaps.To) {
		p.Source = plan.Remote
	}
	return p, nil
}

// ReadUnder reads using v, without checking whether v is still current.
func (rd *Reader) ReadUnder(ctx context.Context, v *view.View, r Request) (Result, error) {
	res := Result{View: v}
	p, err := rd.planRead(v, r)
	if err != nil {
		return res, err
	}
	switch p.Source {
	case plan.Diverging:
		res.Diverging = &EpochEnd{p.Epoch, p.End}
	case plan.Local:
		res, err := rd.readTail(ctx, v, r, p.From, p.End)
		if err != nil && !r.LocalOnly {
			if copied, ok := rd.readInstead(ctx, v, r, p.End); ok {
				return copied, nil
			}
		}
		return res, err
	case plan.Remote:
		if onDisk, ok := rd.readBelowGaps(ctx, v, r, p.End); ok {
			return onDisk, nil
		}
		if !r.LocalOnly {
			return rd.readTiers(ctx, v, r, p.End)
		}
	case plan.Wait, plan.Moved: // Moved applies only to replicas, which use ReadReplica
	}
	return res, nil
}

// readBelowGaps reads the local records that precede v.Gaps, so that they do not depend on the bucket.
// ok is false if the disk has no whole batch there.
func (rd *Reader) readBelowGaps(ctx context.Context, v *view.View, r Request, end tiers.Offset) (res Result, ok bool) {
	if r.From < max(v.LocalLogStart, v.OutdatedEnd) || r.From >= v.Gaps.From {
		return res, false
	}
	res, err := rd.readTail(ctx, v, r, r.From, min(end, v.Gaps.From))
	return res, err == nil && NextAfter(res.Records, view.NoLimit) <= v.Gaps.From
}

// Facts returns the input of plan.Fetch.
func Facts(v *view.View) plan.FetchFacts {
	return plan.FetchFacts{Watermarks: v.Watermarks, Lineage: v.Lineage, LeaderEpoch: v.Epoch}
}

// visibleEnd returns the end of the offsets that are visible at an isolation level.
func visibleEnd(v *view.View, iso Isolation) tiers.Offset {
	if iso == ReadCommitted {
		return v.LastStable
	}
	return v.HighWatermark
}

// readInstead reads the remote copy after a local read has failed. It serves the same offset and
// never skips records. ok is false if no remote copy is readable; the caller then reports the local
// error.
func (rd *Reader) readInstead(ctx context.Context, v *view.View, r Request, end tiers.Offset) (res Result, ok bool) {
	piece, where := v.Index.Find(r.From, v.Readable())
	if where != remoteindex.Covered {
		return res, false
	}
	res, found, err := rd.readPiece(ctx, v, r, piece, end)
	return res, err == nil && found
}

// ReadLocal reads from disk.
func (rd *Reader) ReadLocal(v *view.View, r Request, from, end tiers.Offset) (Result, error) {
	res := Result{View: v}
	records, err := v.Files.Read(from, end, r.MaxBytes, r.MinOne, r.Alloc)
	if err != nil {
		rd.Damage.NoteLocalFailure(rd.Latest, v, from)
		return res, tiers.E(cmp.Or(tiers.KindOf(err), tiers.StorageFailed), "read", rd.Place, "read the local log at offset %d: %w", from, err)
	}
	res.Records = records
	if r.Isolation == ReadCommitted && len(records) > 0 {
		if res.Aborted, err = v.Files.Aborted(from, NextAfter(records, end)); err != nil {
			return res, tiers.E(tiers.StorageFailed, "read", rd.Place, "list aborted transactions from offset %d: %w", from, err)
		}
	}
	return res, nil
}

// NextAfter returns the end offset of the last batch in records, or end if that cannot be
// determined.
func NextAfter(records []byte, end tiers.Offset) tiers.Offset {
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

// Validate checks the result of a read against the newest View (R17), because a remote read can
// take a long time.
func (rd *Reader) Validate(v *view.View, r Request, res Result) error {
	err := rd.Stands(v.Tokens.History, r.From, r.CurrentEpoch)
	if len(res.Records) == 0 && tiers.KindOf(err) == tiers.OffsetOutOfRange {
		return nil // the next read reports the error
	}
	return err
}

// Stands checks that records read in a history are still valid (R17).
func (rd *Reader) Stands(history tiers.HistoryID, from tiers.Offset, current tiers.LeaderEpoch) error {
	newest := rd.Latest()
	if err := rd.Admit("read", newest, current); err != nil {
		return err
	}
	switch {
	case newest.Tokens.History != history:
		return tiers.E(tiers.HistoryChanged, "read", rd.Place, "the partition was purged or its log was replaced during the read")
	case from < newest.LogStart:
		return tiers.E(tiers.OffsetOutOfRange, "read", rd.Place, "offset %d was deleted during the read: the log now starts at offset %d", from, newest.LogStart)
	}
	return nil
}
