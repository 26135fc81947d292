package partition

// A new replica copies only the end of the log, and is in sync without the earlier records whose upload is lost. A
// replica that has moved away may have their last copy, so the leader confirms its records before they are deleted.

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	opConfirm = "confirm the records of a former replica"
	// confirmPage limits the remote segments that one call checks.
	confirmPage = 50
)

// Confirmation is a leader's answer about the log of a former replica. It travels between nodes as JSON.
type Confirmation struct {
	Next  tiers.Offset // the records below it are safe, have expired, or follow Outline.Committed
	Lacks bool         // the former replica may have the only copy of some others
}

// Confirm checks that the leader's disk or the bucket has the records of a former replica. The caller repeats it from
// Next, without Batches, until that reaches the end. An error means that the leader cannot tell yet.
func (o *Owner) Confirm(ctx context.Context, former local.Outline) (Confirmation, error) {
	pinned, drop := o.pinned()
	defer drop()
	v := &pinned.log
	if err := o.reader.Admit(opConfirm, v, tiers.NoEpoch); err != nil {
		return Confirmation{}, err
	}
	var lost []plan.Range
	for _, d := range o.wholeDamage() { // nothing has checked an overlapping segment
		lost = append(lost, plan.Range{From: d.From, End: d.End})
	}
	shared, ok := plan.FormerReplica{
		Offsets:   plan.Range{From: former.Offsets.From, End: former.Offsets.To},
		Committed: former.Committed, Lineage: former.Lineage,
	}.SharedWith(v.Between(v.LogStart, v.LogEnd), lost)
	switch {
	case !ok:
		return Confirmation{Lacks: true}, nil
	case shared.From < shared.End && v.LocalLogEnd < shared.End:
		return Confirmation{}, tiers.E(tiers.TimedOut, opConfirm, o.place, "the leader's disk is behind the write-ahead log")
	}
	for _, header := range former.Batches {
		if other, err := o.hasOtherBatch(ctx, pinned, shared, sampleOf(header)); other || err != nil {
			return Confirmation{Lacks: other}, err
		}
	}
	evicted := local.Range{From: shared.From, To: min(shared.End, v.LocalLogStart)}
	out, err := o.confirmUploads(ctx, v, evicted)
	if out.Next >= evicted.To {
		out.Next = former.Offsets.To
	}
	if err == nil { // a closed owner lists no damage
		err = o.reader.Admit(opConfirm, o.latest(), tiers.NoEpoch)
	}
	return out, err
}

// hasOtherBatch reports whether the leader cannot serve a batch in the shared offsets, or has other records there.
func (o *Owner) hasOtherBatch(ctx context.Context, v *View, shared plan.Range, theirs sample) (bool, error) {
	at, log := theirs.Last(), v.wholeLog()
	if theirs.Length == 0 || at < shared.From || at >= shared.End {
		return false, nil
	}
	var own probe
	var err error
	if at < v.LocalLogStart {
		own, err = o.deps.bucketCopy(ctx, o.id, v.log.Authority, nil, log).probe(ctx, at)
	} else {
		var records []byte
		records, err = log.read(at)
		own = probeOf(records, at)
	}
	if errors.Is(own.cause, remote.ErrDenied) || errors.Is(own.cause, remote.ErrNoBucket) { // which shows no loss
		err = own.cause
	}
	if err != nil {
		return false, err
	}
	theirs.LeaderEpoch = own.LeaderEpoch // the lineages agree, and no checksum covers the epoch in a header
	found := compareBatches(own.sample, theirs, own.rewritten || log.mayBeRewritten(own.sample))
	lost := own.loss == lostObject && at >= o.latest().LogStart // otherwise it has just expired
	return found == plan.OtherRecords || lost, nil
}

// confirmUploads checks the objects of the first segments in a range.
func (o *Owner) confirmUploads(ctx context.Context, v *view.View, r local.Range) (Confirmation, error) {
	out, checked := Confirmation{Next: r.From}, 0
	if len(v.NotUploaded(r.From, r.To)) > 0 || r.From < r.To && o.deps.Cache == nil {
		return Confirmation{Lacks: true}, nil
	}
	for p := range v.Index.Pieces(r.From, r.To, v.Whole()) {
		err := upload.Check(ctx, o.deps.Cache.Bucket(), p.Segment)
		if errors.Is(err, upload.ErrGone) && o.latest().Serves(p.Segment.ID) { // otherwise it has just been replaced
			return Confirmation{Lacks: true}, nil
		}
		if err != nil {
			return out, err
		}
		if out.Next, checked = p.End, checked+1; checked == confirmPage {
			break
		}
	}
	return out, nil
}
