package repair

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// ScanDisk checks the local segments that begin in [from, end), and returns the damage that is then
// known in them. Unless deep is set, it reads only segments with reported damage. It never changes
// the bucket, so it can run on a follower.
func (p *Pass) ScanDisk(ctx context.Context, from, end tiers.Offset, deep bool) (Verified, []Damage, error) {
	var out []Damage
	for next := from; next < end; {
		v, drop := p.Latest.Pin()
		if v.Err != nil {
			drop()
			return p.out, nil, v.Err
		}
		segments := v.Files.Segments()
		i := slices.IndexFunc(segments, func(s local.Segment) bool { return s.Base >= next && s.Next > s.Base })
		if i < 0 || segments[i].Base >= end {
			drop()
			break
		}
		base := segments[i].Base
		if next = segments[i].Next; deep || p.Damage.hasLocal(base, next) {
			r := localRecords(v.Files, base, v.LocalLineage)
			p.out.Segments, p.out.Bytes = p.out.Segments+1, p.out.Bytes+r.size
			found, scanned, err := r.inspect(ctx) // any other error is part of the damage
			if now := p.Latest(); !fault.Interrupted(err) && now.Tokens == v.Tokens {
				p.Damage.SetLocal(r.offsets.From, r.offsets.To, found)
				if p.RepairsDisk && err == nil && scanned.changed {
					found = p.repairOrKeep(ctx, v, r, scanned, found)
				}
				out = append(out, found...)
			}
		}
		if drop(); ctx.Err() != nil {
			return p.out, nil, ctx.Err()
		}
	}
	if p.RepairsDisk && from == 0 {
		err := p.restoreHoles(ctx)
		return p.out, out, err
	}
	return p.out, out, nil
}

// repairOrKeep tries to repair a local segment, and returns its damage if that remains.
func (p *Pass) repairOrKeep(
	ctx context.Context, v *view.View, r segmentRecords, scanned salvaged, damage []Damage,
) []Damage {
	err := p.repairLocal(ctx, v, r, scanned)
	if !p.Damage.hasLocal(r.offsets.From, r.offsets.To) {
		return nil
	}
	if err != nil {
		damage[0].Reason += ", and its repair failed: " + err.Error()
	}
	return damage
}
