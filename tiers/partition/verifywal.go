package partition

// A damaged WAL object is never rewritten, because other partitions share it. The partition instead
// uploads the affected offsets as a segment, after which the pruner releases its part of the object.
// If the leader's disk lacks those offsets, its consolidator first copies them from another replica.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/wal"
)

// pruneWait limits the wait for the pruner once the segments are uploaded.
const pruneWait = 30 * time.Second

// withWALDamage adds the damage of the WAL to that of the segments. It omits the ranges that are uploaded already. An
// earlier gap can keep the pruner from releasing them, but their records are safe.
func (o *Owner) withWALDamage(damage []Damage) []Damage {
	if o.wal == nil || o.View().Err != nil {
		return damage
	}
	for _, d := range o.wal.Damage() {
		if !o.Uploaded(d.From, d.End) {
			damage = append(damage, Damage{From: d.From, End: d.End, Tier: "wal", Reason: d.Reason})
		}
	}
	slices.SortStableFunc(damage, func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
	return damage
}

func (o *Owner) walCopies() repair.ReplicaCopies {
	return repair.ReplicaCopies{Replicas: o.repairDeps().otherDisks(o.id), Epoch: o.id.Seal.Epoch}
}

// errCopyUnread reports that a replica that may have the records of a WAL object failed to answer.
var errCopyUnread = errors.New("a write-ahead log object is missing or corrupt")

func unreadCopy(cause error) error {
	if cause == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errCopyUnread, cause)
}

// readWALCopies repeats a read of a damaged WAL object on the other replicas' disks, and on what a backup offers.
// It returns damage if none has the records.
func (o *Owner) readWALCopies(ctx context.Context, r wal.ReadRequest, damage error) ([]byte, error) {
	o.wal.EndTurn() // a slow replica must not hold up other partitions
	copies := o.walCopies()
	if backup := o.offered.Load(); backup != nil {
		copies.Replicas = append(copies.Replicas, *backup)
	}
	records, _, err := copies.Read(ctx, local.Range{From: r.From, To: r.End}, r.MaxBytes)
	if len(records) == 0 {
		return nil, cmp.Or(unreadCopy(err), damage)
	}
	return records, nil
}

// consolidateAvailable fills the local log up to the first offset that no copy has. It fails if a replica
// that could not be read may have that offset, or if the partition was closed meanwhile.
func (o *Owner) consolidateAvailable(ctx context.Context, op string) error {
	err := o.awaitConsolidated(ctx, op)
	if err != nil { // the read may have begun before this call
		err = o.awaitConsolidated(ctx, op)
	}
	if errors.Is(err, errCopyUnread) {
		return tiers.E(tiers.Other, op, o.place, "%w", err)
	}
	return o.View().Err
}

// verifyWAL checks the WAL, and repairs the ranges that a replica's disk has.
func (o *Owner) verifyWAL(ctx context.Context, deep bool, out *Verified) error {
	bytes, err := o.wal.Verify(ctx, deep)
	out.Bytes += bytes
	if err != nil {
		return err
	}
	if err := o.repairWAL(ctx, &out.Repairs); err != nil {
		return err
	}
	return o.uploadStranded(ctx, &out.Repairs)
}

// uploadStranded uploads the object-first records that are only on disk, and describes the repairs.
func (o *Owner) uploadStranded(ctx context.Context, repairs *[]string) error {
	stranded := o.latest().Stranded(o.id.Seal.Offset)
	if len(stranded) == 0 || len(o.Damage()) > 0 { // damage may block uploads, and an error would hide it
		return nil
	}
	err := cmp.Or(o.try(ctx, opVerify, (*state).rollDiskOnly), o.CopyAll(ctx))
	for _, r := range stranded {
		if err != nil && !o.Uploaded(r.From, r.To) {
			return tiers.E(tiers.Other, opVerify, o.place,
				"offsets [%d,%d) are only on disk, and uploading them failed: %w", r.From, r.To, err)
		}
		*repairs = append(*repairs, fmt.Sprintf("[%d,%d): uploaded records that were only on disk", r.From, r.To))
	}
	return nil
}

// repairWAL repairs the known damage of the WAL that a replica's disk has, and describes the repairs.
func (o *Owner) repairWAL(ctx context.Context, repairs *[]string) error {
	damage := o.wal.Damage()
	if len(damage) == 0 {
		return nil
	}
	unknown := o.consolidateAvailable(ctx, opVerify)
	end, err := o.replaceWALDamage(ctx)
	if err != nil && len(o.damage.Current(o.latest())) > 0 {
		return unknown // an earlier gap keeps the WAL from being pruned, and an error would hide that gap
	}
	if err != nil {
		return tiers.E(tiers.Other, opVerify, o.place,
			"offsets from %d are not safe in the bucket (%s), and uploading them from disk failed: %w",
			damage[0].From, damage[0].Reason, err)
	}
	for _, d := range damage {
		if d.End <= end {
			const how = "uploaded the local records to replace a damaged write-ahead log object"
			*repairs = append(*repairs, fmt.Sprintf("[%d,%d): %s", d.From, d.End, how))
		}
	}
	return unknown
}

func (o repairHost) WALDamage() (ranges []local.Range) {
	for _, d := range o.withWALDamage(nil) {
		ranges = append(ranges, local.Range{From: d.From, To: d.End})
	}
	return ranges
}

func (o repairHost) RepairWAL(ctx context.Context, backup repair.Source) error {
	o.offered.Store(&backup)
	defer o.offered.Store(nil)
	return o.repairWAL(ctx, new([]string))
}

// replaceWALDamage uploads the damaged ranges that are in the local log, and returns where they end.
func (o *Owner) replaceWALDamage(ctx context.Context) (end tiers.Offset, err error) {
	for _, d := range o.wal.Damage() {
		if d.End <= o.View().LocalLogEnd {
			end = d.End
		}
	}
	if end == 0 {
		return 0, nil
	}
	if err := o.try(ctx, opVerify, (*state).onRoll); err != nil {
		return 0, err
	}
	if err := o.CopyAll(ctx); err != nil && !o.Uploaded(0, end) { // a pause holds back the later segments
		return 0, err
	}
	// The pruner must not wait for the followers, which cannot copy the damaged ranges either.
	if err := o.prune(ctx); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, pruneWait)
	defer cancel()
	if err := o.wal.AwaitPruned(ctx, end); err != nil {
		return 0, cmp.Or(o.View().WAL.Err, err)
	}
	return end, nil
}

// acceptWALLoss skips the damaged ranges of the WAL that no online replica has.
func (o *Owner) acceptWALLoss(ctx context.Context, p *repair.Pass) error {
	if o.wal == nil || len(o.wal.Damage()) == 0 {
		return nil
	}
	if err := p.Admit(o.latest()); err != nil {
		return err
	}
	if _, err := o.wal.Verify(ctx, true); err != nil { // finds further damage, and restored objects
		return err
	}
	if err := o.consolidateAvailable(ctx, opAcceptLoss); err != nil {
		return err
	}
	for _, d := range o.wal.Damage() {
		lost, err := o.walCopies().Lacking(ctx, local.Range{From: max(d.From, o.View().LocalLogEnd), To: d.End})
		if err != nil {
			return tiers.E(tiers.Other, opAcceptLoss, o.place, "%w", unreadCopy(err))
		}
		if err := p.RecordLoss(ctx, o.latest(), lost...); err != nil {
			return err
		}
		for _, r := range lost {
			o.wal.GiveUpPart(d, seal.Range{From: r.From, End: r.To})
		}
	}
	if err := o.consolidateAvailable(ctx, opAcceptLoss); err != nil {
		return err
	}
	if _, err := o.replaceWALDamage(ctx); err != nil || len(o.wal.Damage()) == 0 {
		return err
	}
	return tiers.E(tiers.Conflict, opAcceptLoss, o.place, "the damaged offsets were not skipped yet; try again")
}
