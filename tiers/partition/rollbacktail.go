package partition

// Two logs that have parted never have the same records again, so the last offset of a local log decides whether it is
// a part of another copy. If that copy lacks the offset, earlier ones can still show a difference.

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// maxProbes limits the single batches that a comparison tries, if the last ones prove nothing.
const maxProbes = 64

// maxMarkerSize is far more than the size of a transaction marker.
const maxMarkerSize = 1 << 10

// sample is what a comparison needs of a batch. It is zero if there is none.
type sample struct {
	batch.Header
	controlKey string // distinguishes a commit from an abort; empty if unknown
	start      string // the bytes from which sampleOf makes the same sample
}

// sampleOf describes the first batch of records. Only a control batch must be complete.
func sampleOf(records []byte) (s sample) {
	h, err := batch.Parse(records)
	if err != nil {
		return s
	}
	s.Header, s.start = h, string(records[:batch.HeaderSize])
	if h.Control() && h.Size() <= int64(min(len(records), maxMarkerSize)) {
		s.start = string(records[:h.Size()])
		_ = batch.NewDecoder(0).Records(records[:h.Size()], func(r batch.Record) bool { // an error leaves it unknown
			s.controlKey = string(r.Key)
			return false
		})
	}
	return s
}

// compareBatches compares two batches with a common offset. It allows for what compaction, erasure and repairs can
// change. rewritten means that the records of either may have been changed without a trace in its header.
func compareBatches(own, other sample, rewritten bool) plan.Likeness {
	compacted := repair.LacksRecords(own.Header) || repair.LacksRecords(other.Header) ||
		own.DeleteHorizon() || other.DeleteHorizon()
	switch {
	case own.Count == 0 || other.Count == 0: // compacted away, or an accepted loss
		return plan.Undecided
	case own.BaseOffset != other.BaseOffset || own.Next() != other.Next() || own.LeaderEpoch != other.LeaderEpoch,
		own.ProducerID != other.ProducerID || own.Control() != other.Control(),
		own.controlKey != other.controlKey && own.controlKey != "" && other.controlKey != "":
		return plan.OtherRecords
	case own.Control(): // both histories can end a transaction alike
		return plan.Undecided
	case own.ProducerEpoch != other.ProducerEpoch || own.BaseSequence != other.BaseSequence:
		return plan.OtherRecords
	case own.Count != other.Count:
		return plan.SameRecords
	case own.MaxTimestamp != other.MaxTimestamp && compacted: // each copy may have kept other records
		return plan.Undecided
	case own.MaxTimestamp != other.MaxTimestamp,
		own.ProducerID < 0 && !rewritten && !compacted && own.CRC != other.CRC:
		return plan.OtherRecords
	}
	return plan.SameRecords
}

// bucketLoss is why the bucket lacks records that a disk would serve.
type bucketLoss int

const (
	noLoss     bucketLoss = iota
	gapInWAL              // a rebuild has accepted the loss, so that only the running replicas count
	lostObject            // nobody has accepted the loss
)

// probe is what another copy has at an offset.
type probe struct {
	sample
	rewritten bool // as in compareBatches

	// The other fields apply if it has no records there.
	absent  local.Range // the offsets around it that have no records either, if they are known
	loss    bucketLoss
	cause   error                // why a segment cannot be read; may be nil
	evicted bool                 // the log of another replica has the offset, but its disk begins later
	digest  func() plan.Likeness // compares the local log with what is known of a lost object; may be nil
}

// probeOf describes the first batch of records, if it has an offset.
func probeOf(records []byte, at tiers.Offset) (p probe) {
	s := sampleOf(records)
	if s.Length == 0 || at < s.BaseOffset || s.Next() <= at {
		return p
	}
	p.sample = s
	if s.Count == 0 {
		p.absent = local.Range{From: s.BaseOffset, To: s.Next()}
	}
	return p
}

// probeSource reads another copy of the log. A comparison calls it with decreasing offsets.
type probeSource func(ctx context.Context, at tiers.Offset) (probe, error)

// localTail is the part of a local log whose last batches are compared with another copy.
type localTail struct {
	files     *view.Files
	offsets   local.Range
	logEnd    tiers.Offset
	epoch     tiers.LeaderEpoch // unless it is NoEpoch, batches of other epochs prove nothing
	rewritten bool
	lineage   tiers.Lineage // replaces the epochs in the headers, which no checksum covers
	givenUp   []local.Range // accepted losses, in which each replica can have other markers
	// opening frees the node's capacity for other partitions while a copy is read, but not during a scan of the disk.
	// It is zero once the log is open.
	opening opening
}

// wholeLog returns a tail without offsets. The caller must drop its files.
func (s *state) wholeLog(o opening) localTail {
	return localTail{
		files: view.NewFiles(s.local.Snapshot()), logEnd: s.local.LogEnd(), epoch: tiers.NoEpoch, rewritten: s.compacted(),
		lineage: s.local.Lineage(), givenUp: s.givenUp, opening: o,
	}
}

// wholeLog is the same for a View, whose files the caller holds.
func (v *View) wholeLog() localTail {
	return localTail{
		files: v.log.Files, logEnd: v.LocalLogEnd, epoch: tiers.NoEpoch, rewritten: v.log.Compacted,
		lineage: v.log.LocalLineage, givenUp: v.givenUp,
	}
}

// read returns the first batch that has an offset or a later one.
func (t localTail) read(at tiers.Offset) ([]byte, error) {
	records, err := t.files.Read(at, t.logEnd, 1, true, nil)
	if h, invalid := batch.Parse(records); invalid == nil && t.lineage.EpochFor(h.Last()) != tiers.NoEpoch {
		batch.Stamp(records, h.BaseOffset, t.lineage.EpochFor(h.Last()))
	}
	return records, err
}

func (t localTail) mayBeRewritten(s sample) bool {
	return t.rewritten || t.swapped(local.Range{From: s.BaseOffset, To: s.Next()})
}

// swapped reports whether compaction or a repair has rewritten a local segment of a range.
func (t localTail) swapped(r local.Range) bool {
	return slices.ContainsFunc(t.files.Segments(), func(seg local.Segment) bool {
		return seg.SwappedCRC != 0 && seg.Base < r.To && r.From < seg.Next
	})
}

// comparison is the result of comparing a tail with one copy.
type comparison struct {
	found plan.Likeness
	// at is the offset that decided. If none did, it is the last one that is unproven, or NoOffset.
	at tiers.Offset
	// common is the last offset of a batch that both have alike, or NoOffset. The logs can part after it.
	common tiers.Offset
	loss   bucketLoss // the worst among the unproven offsets
	// unreadable means that the local disk has failed at some of the unproven offsets.
	unreadable bool
}

func (t localTail) compare(ctx context.Context, source probeSource) (comparison, error) {
	c := comparison{at: tiers.NoOffset, common: tiers.NoOffset}
	end, skip, sameMarker := t.offsets.To, tiers.Offset(1), false
	for probes := 0; probes < maxProbes; {
		own, unreadable := t.lastBatch(end)
		if unreadable == nil && (own.Length == 0 || t.epoch != tiers.NoEpoch && own.LeaderEpoch != t.epoch) {
			break
		}
		at := end - 1
		if unreadable == nil {
			at = min(at, own.Last())
		}
		var other probe
		var err error
		t.opening.outside(func() { other, err = source(ctx, at) })
		if err != nil {
			return comparison{at: at, common: tiers.NoOffset}, err
		}
		c.loss = max(c.loss, other.loss)
		if unreadable != nil { // the batches before the damage can still differ
			c.at, c.unreadable = max(c.at, at), true
			end, skip = end-min(skip, end), 2*skip
			continue
		}
		found := compareBatches(own, other.sample, other.rewritten || t.mayBeRewritten(own))
		if other.digest != nil {
			found = other.digest()
		}
		sameMarker = sameMarker || own.Control() && own == other.sample
		if found == plan.SameRecords || found == plan.SimilarRecords {
			c.common = own.Last()
		}
		switch {
		case found == plan.OtherRecords, found != plan.Undecided && c.at == tiers.NoOffset:
			c.found, c.at = found, at
			return c, nil
		case found != plan.Undecided:
			return c, ctx.Err()
		case !own.Control(), other.loss != noLoss, other.Count == 0 && !t.rewritten: // only compaction removes a marker
			c.at = max(c.at, at)
		}
		end = own.BaseOffset
		if other.absent.From < other.absent.To {
			end = min(end, other.absent.From)
		} else {
			probes++
		}
	}
	if sameMarker && c.at == tiers.NoOffset { // the tail has only markers
		c.found = plan.SameRecords
	}
	return c, ctx.Err() // a digest may have been interrupted
}

// removedAfter restricts a tail to the offsets after a common one whose records eviction or compaction has removed.
func (t localTail) removedAfter(common tiers.Offset) localTail {
	t.offsets.From = max(t.offsets.From, common+1)
	if !t.swapped(local.Range{From: t.offsets.To - 1, To: t.offsets.To}) {
		t.offsets.To = min(t.offsets.To, t.files.Start())
	}
	return t
}

// predates reports whether the other copy's last batch in the tail is dated after latest, and so has never been in
// the log. A timestamp in the future shows nothing. Nor does a marker, which an accepted loss can add at an old offset.
func (t localTail) predates(
	ctx context.Context, latest int64, now time.Time, source probeSource,
) (_ bool, err error) {
	end := t.offsets.To
	for probes := 0; probes < maxProbes && t.offsets.From < end; probes++ {
		var other probe
		t.opening.outside(func() { other, err = source(ctx, end-1) })
		switch {
		case err != nil:
			return false, err
		case other.absent.From < other.absent.To:
			end = other.absent.From
		case other.Count == 0 || other.Control():
			end--
		default:
			return latest < other.MaxTimestamp && other.MaxTimestamp <= now.UnixMilli(), nil
		}
	}
	return false, nil
}

// lastBatch returns the last batch with records that begins below end, or the zero value.
func (t localTail) lastBatch(end tiers.Offset) (s sample, err error) {
	from := max(t.offsets.From, t.files.Start())
	firstFrom := func(at tiers.Offset) sample {
		records, failed := t.read(at)
		err = cmp.Or(err, failed)
		if s := sampleOf(records); s.BaseOffset < end {
			return s
		}
		return sample{}
	}
	for ; end > from; end = s.BaseOffset {
		if s = firstFrom(end - 1); s.Length == 0 && err == nil { // compaction has left a gap
			n := sort.Search(int(end-from), func(i int) bool { return firstFrom(from+tiers.Offset(i)).Length == 0 })
			s = firstFrom(from + tiers.Offset(max(n-1, 0)))
		}
		givenUp := func(r local.Range) bool { return r.From <= s.BaseOffset && s.BaseOffset < r.To }
		if err != nil || s.Length == 0 || s.Count > 0 && !slices.ContainsFunc(t.givenUp, givenUp) {
			return s, err
		}
	}
	return sample{}, nil
}
