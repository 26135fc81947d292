package partition

// The copies with which rollback.go compares a local log: the bucket, what is known of its lost objects, and the other
// replicas' disks. Nothing here uses the loop's state.

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// bucketCopy is the log in the bucket, for one comparison with a tail.
type bucketCopy struct {
	tail  localTail
	place string
	cache *remote.Cache
	wal   *wal.Log // nil for a classic partition
	truth remoteindex.Truth
	// rows is first called for an offset that the WAL has pruned, and so after its upload. Later offsets are lower.
	rows func() (*remoteindex.Index, error)
	// summed has the lost segments whose checksums have decided nothing, so that a retry does not read them again.
	summed map[tiers.SegmentID]bool
	// mayBeOlder means that the bucket and the settings may be from a backup that predates a redaction. A classic follower
	// that has fetched the redacted batch has no trace of the rewrite.
	mayBeOlder bool
}

func (d Deps) bucketCopy(ctx context.Context, id Identity, a view.Authority, log *wal.Log, t localTail) bucketCopy {
	return bucketCopy{
		tail: t, place: id.Name.String(), cache: d.Cache, wal: log, truth: a.Between(a.Start, noLimit),
		rows:   sync.OnceValues(func() (*remoteindex.Index, error) { return catalog.Read(ctx, d.Registry, id.ID, id.Gen) }),
		summed: map[tiers.SegmentID]bool{},
	}
}

// probe reads the WAL, or else a remote segment.
func (b bucketCopy) probe(ctx context.Context, at tiers.Offset) (probe, error) {
	if b.wal != nil {
		if p, err := b.probeWAL(ctx, at); !errors.Is(err, wal.ErrPruned) {
			return p, err
		}
	}
	index, err := b.rows()
	if err != nil {
		return probe{}, err
	}
	piece, where := index.Find(at, b.truth)
	if where != remoteindex.Covered || b.cache == nil {
		return probe{absent: local.Range{From: b.holeStart(index, at), To: at + 1}, loss: lostObject}, nil
	}
	row := piece.Segment
	records, err := read.BatchStart(ctx, b.cache, b.place, row, at)
	if fault.InObject(err) {
		lost := local.Range{From: row.Base, To: row.End}
		digest := func() plan.Likeness { return b.compareWithRow(ctx, row) }
		return probe{absent: lost, loss: lostObject, cause: err, digest: digest}, nil
	}
	p := probeOf(records, at)
	p.rewritten = row.Generation > 0 || b.mayBeOlder
	return p, err
}

// holeStart returns the end of the last segment before an offset that none has.
func (b bucketCopy) holeStart(index *remoteindex.Index, at tiers.Offset) (start tiers.Offset) {
	for row := range index.All() {
		if from, end := remoteindex.SafeRange(row, b.truth); row.State == tiers.CopyFinished && from < end && end <= at {
			start = max(start, end)
		}
	}
	return start
}

func (b bucketCopy) probeWAL(ctx context.Context, at tiers.Offset) (probe, error) {
	status := b.wal.Status()
	if at < status.Start {
		return probe{}, wal.ErrPruned
	}
	records, err := b.wal.Read(ctx, wal.ReadRequest{From: at, End: status.Published, MaxBytes: 1, MinOne: true})
	damaged := slices.ContainsFunc(b.wal.Damage(), func(d wal.Damage) bool { return d.From <= at && at < d.End })
	if err != nil && damaged {
		extent := b.wal.ExtentAt(at)
		lost := local.Range{From: extent.From, To: extent.End}
		digest := func() plan.Likeness { return b.compareWithExtent(lost) }
		return probe{absent: lost, loss: lostObject, digest: digest}, nil
	}
	p := probeOf(records, at)
	if p.Count == 0 {
		p.loss = gapInWAL
	}
	return p, err
}

// compareWithRow compares the local log with the checksum of a lost segment, whose last copy it may be.
func (b bucketCopy) compareWithRow(ctx context.Context, row tiers.RemoteSegment) plan.Likeness {
	t, offsets := b.tail, local.Range{From: row.Base, To: row.End}
	if row.Base < t.files.Start() || row.End > t.logEnd || b.summed[row.ID] {
		return plan.Undecided
	}
	// Either copy can have other bytes after a compaction, even before its first upload, or after a repair that has left
	// out the records below the log start.
	exact := row.Generation == 0 && row.Size > batch.HeaderSize && !t.rewritten && !t.swapped(offsets) &&
		t.offsets.From <= row.Base && row.End <= t.offsets.To
	if !exact && row.End < t.offsets.To { // it can neither refute the tail nor prove its end
		return plan.Undecided
	}
	switch same, whole := repair.OnDisk(ctx, &view.View{Files: t.files, LocalLogEnd: t.logEnd}, row); {
	case same:
		return plan.SameRecords
	case whole && exact:
		return plan.OtherRecords
	}
	b.summed[row.ID] = !exact // otherwise the disk may have failed
	return plan.Undecided
}

// compareWithExtent compares the local log with the size and the largest timestamp of a lost extent of the WAL.
func (b bucketCopy) compareWithExtent(extent local.Range) plan.Likeness {
	t := b.tail
	if extent.From == extent.To || extent.From < t.files.Start() || extent.To > t.logEnd {
		return plan.Undecided
	}
	size, newest := int64(0), int64(-1)
	for next := extent.From; next < extent.To; {
		records, err := t.read(next)
		h, invalid := batch.Parse(records)
		if err != nil || invalid != nil || h.BaseOffset > next || repair.LacksRecords(h) {
			return plan.Undecided
		}
		size, newest, next = size+h.Size(), max(newest, h.MaxTimestamp), h.Next()
	}
	switch wantSize, wantNewest := b.wal.Measure(extent.From, extent.To); {
	case size == wantSize && newest == wantNewest:
		return plan.SimilarRecords
	case t.swapped(extent), wantSize == 0: // a leader can prune the extent meanwhile
		return plan.Undecided
	}
	return plan.OtherRecords
}

var (
	errSilentReplica  = errors.New("the other replica did not return its records")
	errOfflineReplica = errors.New("the other replica is offline")
)

// probeLeader reads the leader's disk, and fails if that lacks the range.
func (d Deps) probeLeader(ctx context.Context, id Identity, want local.Range) (probe, error) {
	if d.ReadReplica == nil {
		return probe{}, errSilentReplica
	}
	page, err := d.ReadReplica(ctx, id.Leader, id, want)
	if err == nil && (page.Segment == (local.Range{}) || page.Unproven()) {
		return probe{}, errSilentReplica
	}
	return probeOf(page.Records, want.From), err
}

// probeDisk reads another replica, which need not have the offset. Its log counts only if it has better proof than the
// local one, for which indexed means that the WAL's index agrees with it.
func (d Deps) probeDisk(
	ctx context.Context, node tiers.NodeID, id Identity, at tiers.Offset, indexed bool,
) (probe, error) {
	if d.ReadReplica == nil {
		return probe{}, errSilentReplica
	}
	nothing := probe{absent: local.Range{To: noLimit}}
	switch page, err := d.ReadReplica(ctx, node, id, local.Range{From: at, To: noLimit}); {
	case err != nil:
		return probe{}, err
	case page.Offline:
		return probe{}, errOfflineReplica
	case page.Unproven(), indexed && page.Doubt == repair.OnlyIndexed:
		return nothing, nil
	case page.Segment.From > at, page.Segment == (local.Range{}) && page.LogEnd > at:
		nothing.evicted = true
		return nothing, nil
	case page.LogEnd <= at && page.Segment.To <= at:
		return probe{absent: local.Range{From: page.LogEnd, To: noLimit}}, nil
	case page.Segment.To <= at:
		return nothing, nil
	default:
		return probeOf(page.Records, at), nil
	}
}

// diskAnswers is what the other replicas know about a tail.
type diskAnswers struct {
	found   plan.Likeness
	offline []tiers.NodeID
	err     error // of a running replica
}

// compareWithDisks asks the other replicas until one decides. The leader is first, because readers get its records.
func (d Deps) compareWithDisks(ctx context.Context, id Identity, t localTail, indexed bool) (a diskAnswers) {
	nodes := d.otherNodes(id)
	if i := slices.Index(nodes, id.Leader); i > 0 {
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}
	for _, node := range nodes {
		c, err := t.compare(ctx, func(ctx context.Context, at tiers.Offset) (probe, error) {
			return d.probeDisk(ctx, node, id, at, indexed)
		})
		switch {
		case errors.Is(err, errOfflineReplica):
			a.offline = append(a.offline, node)
		case err != nil:
			a.err = err
		case c.found != plan.Undecided:
			return diskAnswers{found: c.found}
		}
	}
	return a
}
