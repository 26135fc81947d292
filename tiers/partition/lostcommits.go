package partition

// If the control database and the bucket are both lost or older, a local log can go beyond the end of the WAL. The
// leader then continues the WAL after its own records, which releases everything that the WAL has. The records that
// the local log lacks therefore become segments first.

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/wal"
)

// salvageBytes is the size at which a segment of records from the WAL ends. It is held in memory.
const salvageBytes = 64 << 20

// passLostCommits returns the offset at which the WAL must continue, so that none is assigned again. replaces means
// that this is beyond the end of the WAL, and that the local log's producer state must replace the WAL's.
func (s *state) passLostCommits(o opening, keep bool) (at tiers.Offset, replaces bool, _ error) {
	end := max(s.wal.status.End, s.wal.start)
	at, _ = s.index().Highest(s.id.Seal.Epoch)
	if keep {
		at = max(at, s.local.LogEnd())
	}
	if own := max(at, end); own < o.continuations.last {
		return o.continuations.last, true, s.passLongerLog(o, own, end)
	}
	if at <= end {
		return max(at, s.wal.start), false, nil
	}
	afterDisk := keep && at == s.local.LogEnd()
	lost := fmt.Errorf("write-ahead log commits were lost, so new records could reuse offsets: segments reach "+
		"offset %d, but the write-ahead log ends at offset %d", at, end)
	commits := loss{ofCommits, local.Range{From: end, To: at}}
	switch {
	case o.deps.AcceptLoss && o.deps.ReplicaEnd > at: // the replica with the longer log takes over
		return 0, false, &seal.LostSegmentError{WALStart: o.deps.ReplicaEnd, Err: lost}
	case o.deps.accepts(commits), afterDisk && o.deps.recovering():
	case afterDisk:
		err := fmt.Errorf("%w; restore the latest control database and bucket, or stop all nodes and run "+
			"`strandline recover` on %s, which keeps the records on its disk", lost, s.id.machine())
		return 0, false, refuse(err, commits, lostAnywhere(ofProof)) // no commit can prove those records
	default:
		return 0, false, refuse(fmt.Errorf("%w; restore wal/index/ in the bucket, or continue at offset %d with "+
			"`strandline topic reopen TOPIC --accept-loss`", lost, at), commits)
	}
	if !afterDisk {
		return at, false, s.salvageWAL(o, end)
	}
	if err := s.salvageWAL(o, min(end, s.local.LocalLogStart())); err != nil {
		return 0, false, err
	}
	// No coordinator knows the transactions that are open here, because they began after the WAL's end.
	if err := s.endLostTransactions(noLimit, s.id.Seal.Epoch); err != nil {
		return 0, false, err
	}
	return s.local.LogEnd(), true, s.local.Sync()
}

// passLongerLog fails unless the records of the replica that was to continue the WAL are given up. own is as far as
// this replica and the bucket go.
func (s *state) passLongerLog(o opening, own, walEnd tiers.Offset) error {
	lost := fmt.Errorf("offsets [%d,%d) are only on another replica's disk, which failed before it could continue the "+
		"write-ahead log: start that node; if its log is lost or set aside, skip these offsets with "+
		"`strandline topic reopen TOPIC --accept-loss`", own, o.continuations.last)
	switch skipped := lostRecords(own, o.continuations.last); {
	case !o.deps.accepts(skipped):
		return refuse(&seal.LostSegmentError{WALStart: o.continuations.last, Err: lost}, skipped)
	case o.deps.ReplicaEnd > own:
		return &seal.LostSegmentError{WALStart: o.deps.ReplicaEnd, Err: lost}
	}
	return s.salvageWAL(o, walEnd)
}

func (d Deps) recovering() bool { return d.Recovering != nil && d.Recovering() }

// salvageWAL uploads the records below end that only the WAL has.
func (s *state) salvageWAL(o opening, end tiers.Offset) error {
	t := s.bucketTiers()
	for _, r := range t.Missing(min(end, t.WAL.End)) {
		for r.From = max(r.From, t.WALStart()); r.From < r.End; {
			var records []byte
			var err error
			o.outside(func() { records, r.From, err = s.readSalvage(o, r) })
			if err == nil && len(records) > 0 {
				err = s.uploadSalvage(o, records)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// readSalvage returns the next consecutive batches of a range, and the offset at which to continue. It passes over
// the offsets of a damaged WAL object, which then remain a gap.
func (s *state) readSalvage(o opening, r seal.Range) (records []byte, next tiers.Offset, _ error) {
	for r.From < r.End && len(records) < salvageBytes {
		more, err := s.wal.log.Read(o.ctx, wal.ReadRequest{From: r.From, End: r.End, MaxBytes: drainBytes, MinOne: true})
		if err != nil {
			damage := s.wal.log.Damage()
			i := slices.IndexFunc(damage, func(d wal.Damage) bool { return d.From <= r.From && r.From < d.End })
			if i < 0 {
				return nil, 0, err
			}
			return records, damage[i].End, nil
		}
		if len(more) == 0 {
			return nil, 0, tiers.E(tiers.TimedOut, "", "", "the write-ahead log has not returned offset %d", r.From)
		}
		for b, err := range batch.Split(more) {
			if err != nil {
				return nil, 0, err
			}
			r.From = b.Next()
		}
		records = append(records, more...)
	}
	return records, r.From, nil
}

func (s *state) uploadSalvage(o opening, records []byte) error {
	first, err := batch.Parse(records)
	if err != nil {
		return err
	}
	producers, err := s.producersBefore(o, s.authority().Whole(), first.BaseOffset)
	if err != nil {
		return err
	}
	content := bytes.NewReader(records)
	f, err := producers.IndexRecords(content, content.Size(), first.BaseOffset, func(batch.Header) {})
	if err != nil {
		return err
	}
	outcomes, err := s.wal.log.Outcomes(f.Segment.Next)
	if err != nil {
		return err
	}
	producers.Decide(outcomes)
	f.Producers = producers.Snapshot()
	like := tiers.RemoteSegment{Base: first.BaseOffset, End: f.Segment.Next, MaxTimestamp: f.Segment.MaxTimestamp}
	like.Epochs = plan.SegmentLineage(s.id.Seal.FullLineage(), like.Base, like.End)
	return s.uploadWhileOpening(o, s.authority().Lineage, like, f)
}

// producersBefore returns the producer state after the log's remote records below an offset, or an empty one.
func (s *state) producersBefore(o opening, log remoteindex.Truth, at tiers.Offset) (state *opentxn.State, err error) {
	stored := opentxn.Cached(o.deps.Cache, s.index(), log)
	o.outside(func() { state, err = stored.ProducersAt(o.ctx, at) })
	if err != nil {
		return nil, tiers.E(fault.ReadKind(err), "open", s.place, "cannot determine the open transactions: %w", err)
	}
	return state, nil
}
