package partition

// An import appends batches that already have their offsets. Nothing else may append meanwhile, or
// the offsets would shift.

import (
	"cmp"
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/produce"
)

const (
	opImport = "import"

	// ImportSegmentBytes is the largest segment.bytes that an import should use, because a segment
	// cannot be evicted while it is active.
	ImportSegmentBytes = 64 << 20
	// importEvictEvery replaces the retention interval on followers, which an import would otherwise
	// fill before they learn of the leader's uploads.
	importEvictEvery = 2 * time.Second
)

// Import appends concatenated batches to a partition with Config.Importing, and returns the log end
// once the records below it are on disk and on every in-sync replica. The batches must cover
// consecutive offsets from the log end on (Conflict) and belong to no producer (InvalidRecord). They
// are modified in place, and may be empty. After any other error, a prefix may have been written.
func (o *Owner) Import(ctx context.Context, batches []byte) (end tiers.Offset, err error) {
	if err := cmp.Or(o.checkOpen(opImport), o.suspended()); err != nil {
		return 0, err
	}
	began, base := o.deps.Now(), tiers.NoOffset
	if len(batches) > 0 {
		if err := o.paceImport(ctx); err != nil {
			return 0, err
		}
		if err := o.deps.Space.Admit(ctx, len(batches), o.fence); err != nil {
			return 0, tiers.E(tiers.StorageFailed, opImport, o.place, "%w", err)
		}
		defer o.deps.Space.Done(len(batches))
		if base, _, err = produce.CheckImported(ctx, o.deps.Disk, o.place, batches, o.id.Epoch); err != nil {
			return 0, err
		}
	}
	end, err = query(ctx, o, opImport, func(s *state) (tiers.Offset, error) { return s.onImport(batches, base) })
	if err == nil {
		err = o.awaitReplicas(ctx, end)
	}
	if err = cmp.Or(err, o.fencedErr(opImport), o.suspended()); err != nil {
		return 0, err
	}
	if len(batches) > 0 {
		o.metrics.Appended(o.deps.Now().Sub(began), len(batches))
	}
	return end, nil
}

// paceImport keeps an import from outrunning the uploads. A partition gets a small share of the
// free space for its active segment, and as much again for the segment that is being uploaded.
func (o *Owner) paceImport(ctx context.Context) error {
	v := o.View()
	if !v.log.Tiered || !o.config.Load().Importing {
		return nil
	}
	share := int64(ImportSegmentBytes)
	if room := o.deps.Disk.Room(); room.Total > 0 {
		share = min(share, max((room.Free-room.Floor)/32, 1<<20))
	}
	if o.DiskOnly().Bytes-v.lag.Bytes >= share {
		if err := o.Roll(ctx); err != nil {
			return err
		}
	}
	if v.lag.Bytes > share || o.deps.Disk.Full() != nil {
		return o.CopyAll(ctx)
	}
	return nil
}

func (s *state) onImport(batches []byte, base tiers.Offset) (tiers.Offset, error) {
	if err := cmp.Or(s.checkOpen(), s.checkLeader(opImport)); err != nil {
		return 0, err
	}
	switch end, in := s.local.LogEnd(), s.isr.InSync(); {
	case !s.config.Importing:
		return 0, tiers.E(tiers.PolicyViolation, opImport, s.place, "the topic is not being imported")
	case len(batches) == 0:
		return end, nil
	case base != end:
		return 0, tiers.E(tiers.Conflict, opImport, s.place, "the batches start at offset %d, but the log ends at %d",
			base, end)
	case in < s.id.minInSync(s.config):
		return 0, tiers.E(tiers.NotEnoughReplicas, opImport, s.place,
			"the number of in-sync replicas is %d, but min.insync.replicas is %d", in, s.config.MinInSync)
	}
	if err := s.appendStamped(batches); err != nil {
		return 0, s.diskFailed(opImport, err)
	}
	return s.local.LogEnd(), s.sync()
}

// rejectWhileImporting completes a client's append without writing it. A marker succeeds, because
// its transaction has no records here and must still be able to end.
func (s *state) rejectWhileImporting(c *appendCall) {
	if c.header.Control() {
		c.result = AppendResult{Base: s.local.LogEnd() - 1, AppendTime: -1, LogStart: s.authority().Start}
		return
	}
	c.err = tiers.E(tiers.PolicyViolation, "append", s.place,
		"the topic is being imported, and accepts writes once `strandline import` has opened it")
}
