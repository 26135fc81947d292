package partition

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// segmentRecords is the possibly corrupt content of a segment in either tier.
type segmentRecords struct {
	io.ReaderAt
	size      int64
	offsets   local.Range
	lineage   tiers.Lineage
	truncated bool // the offsets after the last batch are lost, not compacted away
}

func localRecords(f *files, o tiers.Offset, lineage tiers.Lineage) segmentRecords {
	seg, r := f.Holding(o)
	return segmentRecords{ReaderAt: r, size: seg.Size, offsets: local.Range{From: seg.Base, To: seg.Next}, lineage: lineage, truncated: f.Incomplete(o)}
}

// readerAtFunc adapts a function to io.ReaderAt.
type readerAtFunc func(p []byte, off int64) (int, error)

func (f readerAtFunc) ReadAt(p []byte, off int64) (int, error) { return f(p, off) }

// objectReader reads the records object of seg, bypassing the cache.
func objectReader(ctx context.Context, b remote.Bucket, seg tiers.RemoteSegment) io.ReaderAt {
	return readerAtFunc(func(p []byte, off int64) (int, error) { return b.ReadAt(ctx, remote.SegmentKey(seg), p, off) })
}

// salvaged is the result of a scan.
type salvaged struct {
	lost    []local.Range
	changed bool // the output differs from the input
}

// count returns the number of lost offsets.
func (s salvaged) count() (n tiers.Offset) {
	for _, r := range s.lost {
		n += r.To - r.From
	}
	return n
}

// salvage passes every intact batch to write, which may be nil, and an empty batch for lost offsets.
func (r segmentRecords) salvage(ctx context.Context, write func([]byte) error) (out salvaged, err error) {
	if write == nil {
		write = func([]byte) error { return nil }
	}
	next := r.offsets.From
	lost := func(l local.Range) error {
		if out.changed, next = true, l.To; l.From == l.To {
			return nil
		}
		out.lost = append(out.lost, l)
		for _, e := range splitLost(r.lineage, l.From, l.To) {
			if err := write(e.batch()); err != nil {
				return err
			}
		}
		return nil
	}
	err = local.Salvage(r, r.size, r.offsets, func(h batch.Header, b []byte) error {
		if e := r.lineage.EpochFor(h.BaseOffset); e != tiers.NoEpoch && e != h.LeaderEpoch { // the CRC does not cover it
			batch.Stamp(b, h.BaseOffset, e)
			out.changed = true
		}
		next = h.Next()
		return cmp.Or(ctx.Err(), write(b))
	}, lost)
	if err == nil && r.truncated {
		err = lost(local.Range{From: next, To: r.offsets.To})
	}
	return out, err
}

// rewrite writes the result of salvage to temporary files and passes them to install. It fails if
// it loses other offsets than the earlier scan, so that one bad read cannot discard a record.
func (r segmentRecords) rewrite(ctx context.Context, v *View, id tiers.SegmentID, scanned salvaged, install func(*local.Cleaned, *local.SegmentFiles) error) error {
	const op = "rewrite segment"
	out, err := v.files.NewCleaned(r.offsets.From, r.offsets.To, id)
	if err != nil {
		return err
	}
	defer out.Close()
	again, err := r.salvage(ctx, func(b []byte) error {
		if h, _ := batch.Parse(b); h.Transactional() {
			return tiers.E(tiers.InvalidRequest, op, "", "a segment with transactional records cannot be repaired")
		}
		return out.Append(b)
	})
	if err != nil {
		return err
	}
	if !slices.Equal(again.lost, scanned.lost) {
		return tiers.E(tiers.StorageFailed, op, "", "two reads of the segment returned different bytes; try again")
	}
	f, err := out.Finish(nil)
	if err != nil {
		return err
	}
	return install(out, f)
}

// repairUpload is a request to the uploader to store a segment that is not in the local log.
type repairUpload struct {
	tokens  tokens
	like    tiers.RemoteSegment // provides the range, the epochs and the generation
	lineage tiers.Lineage
	files   *local.SegmentFiles
	err     error      // the result so far; only the loop uses it
	done    chan error // has capacity 1
}

// uploadRepair stores f as a new remote segment. Reads prefer it to an older segment with the same
// range, which the deleter then removes as a duplicate.
func (o *Owner) uploadRepair(ctx context.Context, v *View, like tiers.RemoteSegment, f *local.SegmentFiles) error {
	r := &repairUpload{v.tokens, like, v.Lineage.TruncateEnd(like.End), f, errLogChanged(o.place), make(chan error, 1)}
	if err := o.tools().mayDelete(ctx); err != nil { // a rebuild would prefer the new objects too
		return err
	}
	err := o.repairStep(ctx, v, func(s *state) error {
		s.uploader.repairs, s.uploader.retry.at = append(s.uploader.repairs, r), time.Time{}
		return nil
	})
	if err != nil {
		return err
	}
	select {
	case err := <-r.done:
		return cmp.Or(err, o.do(ctx, opVerify, func(*state) {})) // waits for the View
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, opVerify, o.place, "%w", context.Cause(ctx))
	}
}

func errLogChanged(place string) error {
	return tiers.E(tiers.Conflict, opVerify, place, "the log was truncated or rewritten during the repair; try again")
}

// repairStep runs step on the loop, unless the log was truncated or replaced since v.
func (o *Owner) repairStep(ctx context.Context, v *View, step func(*state) error) error {
	var failed error
	err := o.do(context.WithoutCancel(ctx), opVerify, func(s *state) { // step may use the caller's files
		if failed = s.checkLeader(opVerify); failed == nil && s.tokens() != v.tokens {
			failed = errLogChanged(s.place)
		}
		if failed == nil {
			failed = step(s)
		}
	})
	return cmp.Or(err, failed)
}

// startRepair begins the first queued repair and reports whether there was one.
func (up *uploader) startRepair(s *state) bool {
	if len(up.repairs) == 0 || !s.view.files.share() {
		return false
	}
	r := up.repairs[0]
	up.repairs = up.repairs[1:]
	seg := tiers.RemoteSegment{
		ID: s.newID(), Partition: s.id.ID, Gen: s.id.Gen, Base: r.like.Base, End: r.like.End, Epochs: r.like.Epochs,
		State: tiers.CopyStarted, MaxTimestamp: r.files.Segment.MaxTimestamp, CopierEpoch: s.id.Epoch, Copier: s.id.Node, CreatedAt: s.now().UTC(),
	}
	seg = replacing(seg, r.like)
	up.current = &attempt{tokens: r.tokens, fence: s.fence(), seg: seg, lineage: r.lineage, files: s.view.files, cluster: s.cluster, name: s.id.Name, began: s.now(), repair: r}
	s.todo = append(s.todo, startJob{*up.current})
	return true
}

// setRepairResult sets what the caller of uploadRepair gets when the current attempt ends.
func (up *uploader) setRepairResult(err error) {
	if up.current != nil && up.current.repair != nil {
		up.current.repair.err = err
	}
}

// replacing ranks seg directly above old, a damaged copy of the same records.
func replacing(seg, old tiers.RemoteSegment) tiers.RemoteSegment {
	seg.Generation = old.Generation
	if after := old.CreatedAt.Add(time.Millisecond); seg.CreatedAt.Before(after) {
		seg.CreatedAt = after
	}
	return seg
}

// noteMissing prepares the new upload of a segment whose object was lost.
func (up *uploader) noteMissing(row tiers.RemoteSegment) {
	if row.Generation == 0 {
		return
	}
	if up.missing == nil {
		up.missing = map[tiers.Offset]tiers.RemoteSegment{}
	}
	up.missing[row.Base] = row
}
