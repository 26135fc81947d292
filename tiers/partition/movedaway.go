package partition

// A new replica copies only the end of the log, and is in sync without the earlier records whose upload is lost. A
// replica that has moved away may have their last copy, so the leader confirms its records before they are deleted.

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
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
// Next until that reaches the end. An error means that the leader cannot tell yet.
func (o *Owner) Confirm(ctx context.Context, former local.Outline) (Confirmation, error) {
	v := o.latest()
	if err := o.reader.Admit(opConfirm, v, tiers.NoEpoch); err != nil {
		return Confirmation{}, err
	}
	from := max(former.Offsets.From, v.LogStart)
	end := max(from, min(former.Offsets.To, v.LogEnd))
	end = remoteindex.Agree(former.Lineage, v.Lineage, from, end)
	damaged := func(d Damage) bool { return max(from, d.From) < min(end, d.End) }
	switch {
	case end < former.Committed || slices.ContainsFunc(o.Damage(), damaged):
		return Confirmation{Lacks: true}, nil
	case from < end && v.LocalLogEnd < end:
		return Confirmation{}, tiers.E(tiers.TimedOut, opConfirm, o.place, "the leader's disk is behind the write-ahead log")
	}
	evicted := local.Range{From: from, To: min(end, v.LocalLogStart)}
	out, err := o.confirmUploads(ctx, v, evicted)
	if out.Next >= evicted.To {
		out.Next = former.Offsets.To
	}
	if err == nil { // a closed owner lists no damage
		err = o.reader.Admit(opConfirm, o.latest(), tiers.NoEpoch)
	}
	return out, err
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
