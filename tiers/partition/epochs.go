package partition

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// EpochEnd is a leader epoch and the offset at which it ends.
type EpochEnd struct {
	Epoch tiers.LeaderEpoch
	End   tiers.Offset
}

// EpochEnd implements OffsetForLeaderEpoch. It returns the largest epoch at or below q and its end
// offset, or {NoEpoch, NoOffset} if that is undefined.
func (o *Owner) EpochEnd(current, q tiers.LeaderEpoch) (EpochEnd, error) {
	if err := o.syncLogEnd(context.Background(), "find the end offset of a leader epoch"); err != nil {
		return EpochEnd{}, err
	}
	v := o.View()
	if err := o.admit("find the end offset of a leader epoch", v, current); err != nil {
		return EpochEnd{}, err
	}
	e, end, ok := v.Lineage.EndFor(o.id.recordEpoch(q), v.LogEnd)
	if !ok {
		return EpochEnd{tiers.NoEpoch, tiers.NoOffset}, nil
	}
	return EpochEnd{e, end}, nil
}

// recordEpoch maps a leader epoch to the epoch that its records carry. All leaders of a sealed
// partition write in the object-first epoch.
func (id Identity) recordEpoch(e tiers.LeaderEpoch) tiers.LeaderEpoch {
	if id.Seal.Sealed() && e <= id.Epoch {
		return min(e, id.Seal.Epoch)
	}
	return e
}
