package cleaner

// The read that precedes an erase request. It counts the matching records, and shows all records to the
// request's search. The search also gets those below the log start that a segment still holds.

import (
	"cmp"
	"context"
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
	"github.com/strandline-io/strandline/tiers/selection"
)

// CountErased counts the matching records of the whole log, including aborted ones and those of open
// transactions. e.Gen must be the log's generation. It changes no record and needs no Host.
func (p *Pass) CountErased(ctx context.Context, id tiers.PartitionID, e Erased, budget Budget) (int64, error) {
	v, x := p.Reader.Latest(), newEraser(ctx, e)
	defer x.report()
	defer x.close()
	if err := p.previewKeys(ctx, x, v, budget); err != nil {
		return 0, err
	}
	var next tiers.Offset // the records below it are done
	skipTo := func(end tiers.Offset) error {
		from := next
		next = max(next, min(end, p.Reader.Latest().LogStart))
		if x.Observe == nil || from == next {
			return nil
		}
		return (&trimmed{p, x, from, next}).observe(ctx, id)
	}
	decoder := batch.NewDecoder(p.Rules.MaxBatchBytes)
	err := p.Reader.EachBatch(ctx, v.LogStart, v.HighWatermark, read.ReadUncommitted, func(b batch.Batch) error {
		if err := skipTo(max(b.BaseOffset, v.LogStart)); err != nil { // a trim can also overtake the read
			return err
		}
		next = b.Next()
		return eachData(decoder, b, func(rec *batch.Record) error {
			if rec.Offset < v.LogStart {
				return nil
			}
			return x.count(rec, v.LogStart, &x.tally)
		})
	})
	if err == nil {
		err = skipTo(v.HighWatermark)
	}
	return x.tally.Matched, errors.Join(v.Err, err)
}

func (x *eraser) count(rec *batch.Record, start tiers.Offset, t *selection.Tally) error {
	selected, err := x.selects(rec, start, t)
	if err == nil && x.Observe != nil {
		return x.Observe(rec, selected)
	}
	return err
}

// previewKeys finds the keys whose survivor matches. It stores them only on request.
func (p *Pass) previewKeys(ctx context.Context, x *eraser, v *view.View, budget Budget) error {
	if x.Survivors == nil || v.LogStart >= v.LastStable {
		return nil
	}
	log := new(p.Rules)
	p.coverCommitted(ctx, log, v)
	keys := x.Survivors.New()
	x.keys = keys
	found, err := p.matchingSurvivors(x, newContenders(log, log.End(), budget, keys))
	x.judgedEnd = 0 // Compared needs every verdict
	if err == nil && found && x.StoreSurvivors {
		return keys.Store(ctx)
	}
	return err
}

// trimmed is a range of offsets below the log start.
type trimmed struct {
	pass      *Pass
	eraser    *eraser
	from, end tiers.Offset
}

var errPastRange = errors.New("the scan has passed its range")

// observe reads the range from the bucket, and then from the disk as far as it was not uploaded. The
// files are pinned first, because a segment can be uploaded and evicted after the listing.
func (t *trimmed) observe(ctx context.Context, id tiers.PartitionID) error {
	v, drop := t.pass.Reader.Latest.Pin()
	defer drop()
	if v.Files == nil {
		return v.Err
	}
	if err := t.observeObjects(ctx, id); err != nil {
		return err
	}
	for _, seg := range v.Files.Segments() {
		if max(seg.Base, t.from) >= min(seg.Next, t.end) {
			continue
		}
		_, file := v.Files.Holding(seg.Base)
		_, damage, err := t.scan(seg.Size, func(dst []byte, pos int64) (int, error) { return file.ReadAt(dst, pos) })
		if err = cmp.Or(err, damage, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// observeObjects advances t.from to the end of the records that the bucket has.
func (t *trimmed) observeObjects(ctx context.Context, id tiers.PartitionID) error {
	if t.pass.Reader.Cache == nil {
		return nil
	}
	bucket, uploaded := t.pass.Reader.Cache.Bucket(), t.from
	for o, err := range bucket.List(ctx, remote.ListOptions{Prefix: remote.PartitionPrefix(id)}) {
		if err != nil {
			return tiers.E(tiers.RemoteUnavailable, "list the objects of", t.pass.Reader.Place, "%w", err)
		}
		name, err := remote.ParseKey(o.Key)
		if err != nil || name.Meta || name.Gen != t.eraser.bound.Gen || name.Base >= t.end {
			continue
		}
		// Damage is no failure here: the request deletes such an object unless it serves the log.
		seg := name.Segment()
		seg.Size = o.Size
		end, _, err := t.scan(o.Size, scanner.Open(ctx, bucket, seg).ReadAt)
		if err != nil && !errors.Is(err, remote.ErrNotFound) && !errors.Is(err, scanner.ErrDamaged) {
			return tiers.E(tiers.RemoteUnavailable, "search", o.Key, "%w", err)
		}
		uploaded = max(uploaded, end)
	}
	t.from = uploaded
	return nil
}

// scan observes a segment's records within the range, and returns the offset that it has reached.
func (t *trimmed) scan(size int64, readAt func([]byte, int64) (int, error)) (end tiers.Offset, damage, failure error) {
	fill := func(dst []byte, pos int64) error {
		if n, err := readAt(dst, pos); n < len(dst) {
			failure = err
		}
		return failure
	}
	var uncounted selection.Tally
	decoder := batch.NewDecoder(t.pass.Rules.MaxBatchBytes)
	damage = t.pass.scanner.Scan(fill, size, 0, view.NoLimit, func(b batch.Batch) error {
		if b.BaseOffset >= t.end {
			return errPastRange
		}
		end = b.Next()
		return eachData(decoder, b, func(rec *batch.Record) error {
			if t.from <= rec.Offset && rec.Offset < t.end {
				failure = t.eraser.count(rec, t.end, &uncounted)
			}
			return failure
		})
	})
	if errors.Is(damage, errPastRange) {
		damage = nil
	}
	return end, damage, failure
}
