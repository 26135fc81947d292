package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Damage is a range of offsets whose WAL object is missing or corrupt.
type Damage struct {
	seal.Range
	Reason string
}

// damageLog holds what reads and Verify have found, by base offset. It is not stored. Damage ends
// when the partition uploads the range as a segment and prunes the WAL, whether that segment has the
// records from the local log or a gap in their place.
type damageLog struct {
	mu      sync.Mutex
	found   map[tiers.Offset]Damage
	givenUp map[tiers.Offset][]seal.Range // the parts of each found range whose loss was accepted
}

func isDamage(err error) bool {
	return errors.Is(err, remote.ErrChecksum) || errors.Is(err, remote.ErrNotFound)
}

// note records the result of reading e from the bucket.
func (d *damageLog) note(e extent, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.found[e.base]; err == nil {
		delete(d.found, e.base)
		delete(d.givenUp, e.base)
	} else if isDamage(err) && !known {
		if d.found == nil {
			d.found, d.givenUp = map[tiers.Offset]Damage{}, map[tiers.Offset][]seal.Range{}
		}
		reason := fmt.Sprintf("write-ahead log object %s: %v", e.object.id.key(), err)
		d.found[e.base] = Damage{From: e.base, End: e.next, Reason: reason}
	}
}

func (d *damageLog) at(base tiers.Offset) (Damage, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	found, ok := d.found[base]
	return found, ok
}

// gapEnd returns the end of the accepted loss that includes offset o of the extent at base.
func (d *damageLog) gapEnd(base, o tiers.Offset) (tiers.Offset, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, r := range d.givenUp[base] {
		if r.From <= o && o < r.End {
			return r.End, true
		}
	}
	return 0, false
}

// Damage returns the ranges that are known to be unreadable in the bucket, in order.
func (l *Log) Damage() []Damage {
	start := l.Status().Start
	l.damage.mu.Lock()
	defer l.damage.mu.Unlock()
	maps.DeleteFunc(l.damage.found, func(_ tiers.Offset, d Damage) bool { return d.End <= start })
	maps.DeleteFunc(l.damage.givenUp, func(base tiers.Offset, _ []seal.Range) bool { return base < start })
	return slices.SortedFunc(maps.Values(l.damage.found), func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
}

// GiveUp makes reads return an empty batch for a range that Damage listed.
//
// Deprecated: Use GiveUpPart.
func (l *Log) GiveUp(d Damage) { l.GiveUpPart(d, d.Range) }

// GiveUpPart is GiveUp for some whole batches of d.
func (l *Log) GiveUpPart(d Damage, part seal.Range) {
	l.damage.mu.Lock()
	defer l.damage.mu.Unlock()
	if _, ok := l.damage.found[d.From]; ok {
		l.w.o.Log.Error("skipping lost records because the operator accepted the loss",
			"partition", l.p.place(), "from_offset", part.From, "end_offset", part.End)
		l.damage.givenUp[d.From] = append(l.damage.givenUp[d.From], part)
	}
}

// Verify checks that the partition's WAL objects exist, and updates Damage. With deep, it also reads
// the partition's batches from the bucket, and returns their size.
func (l *Log) Verify(ctx context.Context, deep bool) (bytes int64, err error) {
	w := l.w
	w.mu.RLock()
	st, err := l.open(w.index)
	if err != nil {
		w.mu.RUnlock()
		return 0, err
	}
	extents, recent := slices.Clone(st.extents), w.index.recentData(time.Now())
	w.mu.RUnlock()
	var listed map[objectID]remote.Object
	if !deep && len(extents) > parallelReads {
		if listed, err = listData(ctx, w.o.Bucket, recent); err != nil {
			return 0, err
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for _, e := range extents {
		_, known := l.damage.at(e.base)
		if e.object == nil || !known && listed[e.object.id].Size == e.object.size {
			continue
		}
		if deep || known {
			bytes += e.size
		}
		g.Go(func() error {
			err := e.check(ctx, w.o.Bucket, deep || known)
			if errors.Is(err, remote.ErrChecksum) { // the transfer may have been at fault
				err = e.check(ctx, w.o.Bucket, deep || known)
			}
			if l.damage.note(e, err); err != nil && !isDamage(err) {
				return unavailable(err)
			}
			return nil
		})
	}
	return bytes, g.Wait()
}

// check verifies e against the bucket, without the cache.
func (e extent) check(ctx context.Context, b remote.Bucket, deep bool) error {
	key := e.object.id.key()
	if !deep || e.pos+e.size < e.object.size { // a rebuild rejects the whole object if its size is wrong
		found, err := b.Stat(ctx, key)
		if err == nil && found.Size != e.object.size {
			err = fmt.Errorf("it has %d bytes instead of %d: %w", found.Size, e.object.size, remote.ErrChecksum)
		}
		if err != nil || !deep {
			return err
		}
	}
	data := make([]byte, e.size)
	_, err := b.ReadAt(ctx, key, data, e.pos)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, remote.ErrRange) {
		return err
	}
	return e.stamp(data, 0)
}

// AwaitPruned waits until a rebuild no longer needs the WAL for offsets below end.
func (l *Log) AwaitPruned(ctx context.Context, end tiers.Offset) error {
	for {
		l.w.mu.RLock()
		progress := l.w.progress
		l.w.mu.RUnlock()
		if l.Status().Start >= end {
			return l.w.Publish(ctx)
		}
		if err := l.w.wait(ctx, progress); err != nil {
			return err
		}
	}
}
