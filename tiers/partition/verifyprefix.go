package partition

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
)

// VerifyPrefix checks the objects of the remote segments below the seal, which phase 2 makes the only
// copy of their records. It repairs what the local log can restore, and fails with StorageFailed while
// any of them is unusable.
func (o *Owner) VerifyPrefix(ctx context.Context) error {
	if err := o.repairPrefix(ctx); err != nil {
		return err
	}
	v := o.latest()
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for p := range v.Index.Pieces(v.LogStart, o.id.Seal.Offset, v.Readable()) {
		g.Go(func() error {
			err := upload.Check(gctx, o.deps.Cache.Bucket(), p.Segment)
			if err == nil || !o.latest().Serves(p.Segment.ID) {
				return nil
			}
			if fault.InObject(err) {
				o.damage.AddRemote(p.Segment, tiers.NoOffset, err)
				return nil
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return o.repairPrefix(ctx)
}

// repairPrefix tries to repair the known damage of remote segments below the seal.
func (o *Owner) repairPrefix(ctx context.Context) error {
	inPrefix := func(d Damage) bool { return d.Tier == "remote" && d.From < o.id.Seal.Offset }
	for tried := tiers.NoOffset; ; {
		damage := o.wholeDamage()
		i := slices.IndexFunc(damage, inPrefix)
		if i < 0 {
			return nil
		}
		d := damage[i]
		if d.From <= tried {
			return tiers.E(tiers.StorageFailed, "", "", "offsets [%d,%d) are unreadable in the bucket: %s", d.From, d.End, d.Reason)
		}
		if _, err := o.Verify(ctx, d.From, false); err != nil {
			return err
		}
		tried = d.From
	}
}
