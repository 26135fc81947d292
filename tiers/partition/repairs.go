package partition

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

type (
	// DiskPage is the beginning of what a replica's disk has of a range of offsets.
	DiskPage = repair.Page
	// Suspects are the objects of a partition that a listing of the bucket lacked.
	Suspects = repair.Suspects
	// Checked is the result of CheckSuspects.
	Checked = repair.Checked
)

// CheckSuspects is Verify for the suspects alone.
func (o *Owner) CheckSuspects(ctx context.Context, s Suspects) (out Checked, err error) {
	err = o.withRepairPass(func(p *repair.Pass) error {
		if out, err = p.CheckSegments(ctx, s.Segments, s.DryRun); err != nil || !s.WAL || o.wal == nil {
			return err
		}
		_, err = o.wal.Verify(ctx, false)
		out.Damaged += len(o.wal.Damage())
		if err != nil || s.DryRun {
			return err
		}
		return o.repairWAL(ctx, &out.Repairs)
	})
	return out, err
}

// RepairDisk is VerifyDisk that also restores local segments from the bucket, the WAL or another
// replica. It returns the damage that remains.
func (o *Owner) RepairDisk(
	ctx context.Context, from, end tiers.Offset, deep bool,
) (out Verified, damage []Damage, err error) {
	reloadErr := o.ReloadSegments(ctx) // the leader may have just replaced a segment
	err = o.withRepairPass(func(p *repair.Pass) error {
		p.RepairsDisk = reloadErr == nil
		out, damage, err = p.ScanDisk(ctx, from, end, deep)
		return err
	})
	return out, damage, cmp.Or(err, reloadErr)
}

// ReadDisk reads the local log for a repair by another replica, which must check that the batches
// belong to its log.
func (o *Owner) ReadDisk(ctx context.Context, want local.Range) (DiskPage, error) {
	v, drop := o.pinned()
	defer drop()
	if v.log.Err != nil {
		return DiskPage{}, v.log.Err
	}
	var epochs *repair.Epochs
	if want.From == want.To { // even from a log that awaits proof, which only an open leader can give
		epochs = &repair.Epochs{
			Lineage: plan.ExtendEpochs(v.log.LocalLineage.TruncateStart(v.guessedBelow), o.keptEpochs), End: v.LocalLogEnd,
			Committed: max(v.HighWatermark, v.hidden), LocalStart: v.LocalLogStart,
			Unconfirmed: v.forgottenBelow > 0, Transactions: o.hadTransactions,
		}
	}
	if withheld, err := o.withheld(v); withheld {
		return DiskPage{Withheld: v.LocalLogStart < v.LocalLogEnd, Epochs: epochs}, err
	}
	page, err := repair.Disk(&v.log)(ctx, want)
	page.Doubt, page.Epochs = doubtAbout(v.late), epochs
	if v.unaligned {
		page.ForgottenBelow = v.forgottenBelow
	}
	if page.Doubt == repair.Uncompared && v.certain { // release 0.6.0 ignores the doubt
		page.Records = nil
	}
	return page, err
}

func doubtAbout(v plan.LateVerdict) repair.Doubt {
	switch v {
	case plan.KeepLog:
		return repair.NoDoubt
	case plan.ConfirmLog:
		return repair.OnlyIndexed
	case plan.AwaitOffline:
		return repair.Unrefuted
	default:
		return repair.Uncompared
	}
}

// otherNodes returns the nodes of the other replicas, if they can be read.
func (d Deps) otherNodes(id Identity) []tiers.NodeID {
	return slices.DeleteFunc(slices.Clone(id.Replicas), func(node tiers.NodeID) bool {
		return node == id.Node || d.ReadReplica == nil
	})
}

// otherDisks returns the disks of the other replicas. Records without proof are unknown, unless d.AcceptLoss is set.
func (d Deps) otherDisks(id Identity) (out []repair.Source) {
	for _, node := range d.otherNodes(id) {
		out = append(out, func(ctx context.Context, want local.Range) (DiskPage, error) {
			page, err := d.ReadReplica(ctx, node, id, want)
			const unproven = "node %d has the records, but its log may be from before a rollback, and "
			switch {
			case !page.Unproven(), page.Segment == (local.Range{}), page.Doubt == repair.Unrefuted && d.AcceptLoss:
				return page, err
			case page.Doubt == repair.Unrefuted:
				return DiskPage{}, tiers.E(tiers.Other, "", "", unproven+"a replica is offline: "+offlineAdvice, node)
			}
			return DiskPage{}, tiers.E(tiers.Other, "", "", unproven+"is being compared with the others; try again", node)
		})
	}
	return out
}

// repairDeps returns the dependencies of a repair, whose AcceptLoss is set while the operator is accepting one.
func (o *Owner) repairDeps() Deps {
	d := o.deps
	d.AcceptLoss = o.accepting.Load() > 0
	return d
}

// RepairFromBackup replaces a lost remote segment with the same records from a backup. For each of the segments
// that make it up, the stream has the size of the metadata object in four bytes, that object, and the records.
func (o *Owner) RepairFromBackup(ctx context.Context, stream io.Reader) error {
	return o.withRepairPass(func(p *repair.Pass) error { return p.FromBackup(ctx, o.id.ID, o.id.Gen, stream) })
}
