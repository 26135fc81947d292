package wal

// An object is deleted up to a minute after the last partition has released it, and stays for as long as the nodes are
// stopped. If the segment with its records is lost meanwhile, it may be their only copy. The index no longer has their
// offsets, but the older checkpoints and entries do.

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Released is what the commit log in a bucket still shows of the records that partitions have pruned.
type Released struct {
	bucket remote.Bucket
	// Each span is a checkpoint with the consecutive entries of its generation, replayed without their pruning. A
	// rebuild changes the index between two generations, so no replay continues into the next.
	spans    []*Recovery
	verified map[*object]bool // many partitions share an object
}

// FindReleased reads all of the commit log that remains in b.
func FindReleased(ctx context.Context, b remote.Bucket) (*Released, error) {
	names, err := listCommitLog(ctx, b)
	if err != nil {
		return nil, err
	}
	listed, err := listData(ctx, b, remote.ListOptions{Prefix: dataPrefix})
	if err != nil {
		return nil, err
	}
	released, replayed := &Released{bucket: b, verified: map[*object]bool{}}, position{}
	for _, k := range names.checkpoints {
		if len(listed) == 0 || k.compare(replayed) <= 0 || names.superseded(k.position) {
			continue
		}
		x, corrupt, err := readObject(ctx, b, k.key, decodeCheckpoint)
		if err != nil {
			return nil, err
		}
		if corrupt != "" {
			continue
		}
		span := &Recovery{index: x, unreadable: map[*object]bool{}, keepsPruned: true}
		commits := slices.DeleteFunc(slices.Clone(names.commits), func(c indexName) bool {
			return c.generation != k.generation
		})
		if err := span.replayAfter(ctx, b, commits, names); err != nil {
			return nil, err
		}
		for id, o := range x.objects {
			span.unreadable[o] = listed[id].Size != o.size
		}
		released.spans, replayed = append(released.spans, span), x.position
	}
	return released, nil
}

// Run is a range of offsets that Source.ReadLog returns.
type Run struct {
	seal.Range
	Source *Recovery
}

// Runs returns the disjoint parts of some offsets that intact objects still have. It reads those objects.
func (r *Released) Runs(
	ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen, sealed seal.State, wanted seal.Range,
) (runs []Run, _ error) {
	for span, l := range r.logsOf(id, gen, sealed) {
		unread := l.objectsIn(wanted)
		maps.DeleteFunc(unread, func(_ objectID, o *object) bool { return r.verified[o] })
		if err := span.verify(ctx, r.bucket, unread); err != nil {
			return nil, err
		}
		for _, o := range unread {
			r.verified[o] = true
		}
		for _, readable := range span.Readable(id, gen) {
			run := Run{seal.Range{From: max(readable.From, wanted.From), End: min(readable.End, wanted.End)}, span}
			if len(l.objectsIn(run.Range)) > 0 { // the markers between deleted objects are no records
				runs, wanted.From = append(runs, run), run.End
			}
		}
	}
	return runs, nil
}

// Outcomes is Recovery.Outcomes for the markers that were pruned. The receiver may be nil.
func (r *Released) Outcomes(
	id tiers.PartitionID, gen tiers.HistoryGen, sealed seal.State, at tiers.Offset,
) (out []local.Outcome) {
	if r == nil {
		return nil
	}
	for span := range r.logsOf(id, gen, sealed) {
		out = append(out, span.Outcomes(id, gen, at)...)
	}
	return out
}

// logsOf yields the spans that have a partition's WAL, oldest first.
func (r *Released) logsOf(
	id tiers.PartitionID, gen tiers.HistoryGen, sealed seal.State,
) iter.Seq2[*Recovery, *logState] {
	return func(yield func(*Recovery, *logState) bool) {
		for _, span := range r.spans {
			l := span.index.logs[id]
			// Moving the seal discards the records of the WAL, and assigns their offsets again.
			same := l != nil && l.Gen == gen && l.Seal.Offset == sealed.Offset && l.Seal.Epoch == sealed.Epoch
			if same && !yield(span, l) {
				return
			}
		}
	}
}

// objectsIn returns the objects that have some of the offsets.
func (l *logState) objectsIn(offsets seal.Range) map[objectID]*object {
	objects := map[objectID]*object{}
	for _, e := range l.extents[l.find(offsets.From):] {
		if max(e.base, offsets.From) >= offsets.End {
			break
		}
		if e.object != nil {
			objects[e.object.id] = e.object
		}
	}
	return objects
}
