package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// lostOffsets is how far a log skips ahead if lost entries may have assigned offsets to it.
const lostOffsets = 1 << 30

// Recovery is a WAL index that was read from the bucket alone.
type Recovery struct {
	Checkpoint  string   // key of the checkpoint that was used, if any
	Entries     int      // applied after the checkpoint
	Corrupt     []string // keys that could not be decoded, with the cause
	Uncommitted int      // WAL objects that no entry names
	Superseded  int      // ignored commit-log objects that an owner wrote after it was replaced

	index      *index
	missing    [][2]int64 // first and last numbers of the entries that the commit log lacks
	unreadable map[*object]bool
	suspect    sync.Map // the content, by *object, of objects whose checksum is wrong

	keepsPruned bool // the replay ignores pruning, and ends at a missing entry; see Released
}

// Recover replays the commit log and checks that the WAL objects exist. Unless it is a dry run, the
// caller must hold the claim and have called Fence.
func Recover(ctx context.Context, b remote.Bucket) (*Recovery, error) {
	names, err := listCommitLog(ctx, b)
	if err != nil {
		return nil, err
	}
	r, err := replay(ctx, b, names)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(names.checkpoints, names.commits) {
		if names.superseded(name.position) {
			r.Superseded++
		}
	}
	listed, err := listData(ctx, b, r.index.recentData(time.Now()))
	if err != nil {
		return nil, err
	}
	if len(listed) > 0 {
		r.skipTo(1)
	}
	for id := range listed {
		if r.index.objects[id] == nil {
			r.Uncommitted++
		}
	}
	return r, r.statUnlisted(ctx, b, listed)
}

// statUnlisted looks up the objects in use that the listing lacks, or has with another size.
func (r *Recovery) statUnlisted(ctx context.Context, b remote.Bucket, listed map[objectID]remote.Object) error {
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for id, o := range r.index.objects {
		if o.refs == 0 || listed[id].Size == o.size {
			continue
		}
		g.Go(func() error {
			found, err := b.Stat(ctx, id.key())
			if err != nil && !errors.Is(err, remote.ErrNotFound) {
				return unavailable(err)
			}
			mu.Lock()
			defer mu.Unlock()
			r.unreadable[o] = found.Size != o.size
			return nil
		})
	}
	return g.Wait()
}

// Verify reads every WAL object that is in use, so that Repair finds corrupt batches too.
func (r *Recovery) Verify(ctx context.Context, b remote.Bucket) error {
	return r.verify(ctx, b, r.index.objects)
}

func (r *Recovery) verify(ctx context.Context, b remote.Bucket, objects map[objectID]*object) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for id, o := range objects {
		if o.refs == 0 || r.unreadable[o] {
			continue
		}
		g.Go(func() error {
			raw, corrupt, err := readObject(ctx, b, id.key(), func(raw []byte) ([]byte, error) {
				_, err := body(magicData, raw)
				return raw, err
			})
			if corrupt != "" && int64(len(raw)) != o.size { // a store that detects the corruption serves only ranges
				raw = make([]byte, o.size)
				if _, err = b.ReadAt(ctx, id.key(), raw, 0); errors.Is(err, io.EOF) || errors.Is(err, remote.ErrChecksum) {
					err = nil
				}
			}
			if corrupt != "" {
				r.suspect.Store(o, raw)
			}
			return err
		})
	}
	return g.Wait()
}

func (r *Recovery) readable(e extent) bool {
	raw, suspect := r.suspect.Load(e.object)
	return !r.unreadable[e.object] && (!suspect || e.stamp(raw.([]byte)[e.pos:][:e.size], 0) == nil)
}

func replay(ctx context.Context, b remote.Bucket, names commitLogNames) (*Recovery, error) {
	r := &Recovery{index: newIndex(), unreadable: map[*object]bool{}}
	for _, k := range slices.Backward(names.checkpoints) {
		if names.superseded(k.position) {
			continue
		}
		x, corrupt, err := readObject(ctx, b, k.key, decodeCheckpoint)
		if err != nil {
			return nil, err
		}
		if corrupt == "" {
			r.index, r.Checkpoint = x, k.key
			break
		}
		r.Corrupt = append(r.Corrupt, corrupt)
	}
	if err := r.replayAfter(ctx, b, slices.Clone(names.commits), names); err != nil {
		return nil, err
	}
	r.skipTo(names.head().seq)
	r.index.generation, r.index.extended = names.head().generation, r.index.extended || names.numbered
	return r, nil
}

// replayAfter applies those of the commits that follow the index. It modifies the slice.
func (r *Recovery) replayAfter(ctx context.Context, b remote.Bucket, commits []indexName, names commitLogNames) error {
	commits = slices.DeleteFunc(commits, func(c indexName) bool { return c.compare(r.index.position) <= 0 })
	for chunk := range slices.Chunk(commits, 4*parallelReads) {
		if err := r.replayCommits(ctx, b, chunk, names); err != nil {
			return err
		}
	}
	return nil
}

func (r *Recovery) replayCommits(ctx context.Context, b remote.Bucket, commits []indexName, names commitLogNames) error {
	entries, corrupt := make([][]*entry, len(commits)), make([]string, len(commits))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for i, c := range commits {
		g.Go(func() (err error) {
			entries[i], corrupt[i], err = readObject(ctx, b, c.key, decodeCommitLog)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	var valid []*entry
	for i := range commits {
		if corrupt[i] != "" {
			r.Corrupt = append(r.Corrupt, corrupt[i])
		} else {
			valid = append(valid, entries[i]...)
		}
	}
	// A later object can have the entries of a lost one.
	slices.SortStableFunc(valid, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(a.seq, b.seq), cmp.Compare(b.generation, a.generation))
	})
	for _, e := range valid {
		if r.keepsPruned {
			if e.seq > r.index.seq+1 {
				break
			}
			e.events = slices.DeleteFunc(e.events, func(ev event) bool { return ev.kind == eventPrune })
		}
		if e.seq > r.index.seq && !names.superseded(e.position) {
			r.skipTo(e.seq - 1)
			r.assumeCreated(e)
			r.index.apply(e, time.Now())
			r.Entries++
		}
	}
	return nil
}

// assumeCreated starts a log for the appends in e whose eventCreate is lost. Such a log has no seal
// until Adopt provides it.
func (r *Recovery) assumeCreated(e *entry) {
	for _, ev := range e.events {
		if len(r.missing) > 0 && len(ev.batches) > 0 && r.lacks(ev.Partition) {
			ev.kind, ev.Seal.Offset = eventCreate, ev.batches[0].BaseOffset
			r.index.create(ev, time.Now())
		}
	}
}

// lacks reports whether the index has neither an open log for p nor a later history.
func (r *Recovery) lacks(p Partition) bool {
	l := r.index.logs[p.ID]
	return l == nil || l.Gen < p.Gen || l.Gen == p.Gen && l.closed
}

// Adopt restores the WAL of an object-first partition if the entry that created it may be lost. Repair
// then reports the offsets that the lost entries may have assigned.
func (r *Recovery) Adopt(p Partition) {
	switch l := r.index.logs[p.ID]; {
	case len(r.missing) == 0:
	case r.lacks(p):
		r.index.create(event{kind: eventCreate, Partition: p}, time.Now())
	case l.Gen == p.Gen && !l.Seal.Sealed():
		if l.Partition = p; p.Seal.Offset < l.start {
			l.extents = slices.Insert(l.extents, 0, extent{base: p.Seal.Offset, next: l.start, maxTimestamp: -1})
			l.start = p.Seal.Offset
		}
	}
}

// skipTo records the entries up to seq that were not applied as missing.
func (r *Recovery) skipTo(seq int64) {
	if seq > r.index.seq {
		r.missing, r.index.seq = append(r.missing, [2]int64{r.index.seq + 1, seq}), seq
	}
}

// readObject reads and decodes an object. A format newer than this binary is an error, not corruption.
func readObject[T any](ctx context.Context, b remote.Bucket, key string, parse func([]byte) (T, error)) (v T, corrupt string, err error) {
	_, damage, err := remote.ReadSound(ctx, b, key, maxStored, func(raw []byte) (err error) {
		v, err = parse(raw)
		return err
	})
	switch {
	case err != nil && tiers.KindOf(err) != tiers.UnsupportedVersion:
		err = unavailable(err)
	case damage != nil:
		corrupt = fmt.Sprintf("%s: %v", key, damage)
	}
	return v, corrupt, err
}

// Err returns an error if the commit log is incomplete.
func (r *Recovery) Err() error {
	if len(r.missing) == 0 {
		return nil
	}
	return fmt.Errorf("some of the write-ahead log's commit entries %d to %d under %s in the bucket are missing or corrupt, so the offsets of their records are unknown", r.missing[0][0], r.missing[len(r.missing)-1][1], indexPrefix)
}

// Partitions returns the partitions that have an open WAL.
func (r *Recovery) Partitions() []Partition {
	var open []Partition
	for _, l := range r.index.sortedLogs() {
		if !l.closed && l.Seal.Sealed() {
			open = append(open, l.Partition)
		}
	}
	return open
}

// Bounds returns the offsets in the WAL of a partition. ok is false if it has no open WAL.
func (r *Recovery) Bounds(id tiers.PartitionID, gen tiers.HistoryGen) (bounds seal.Range, ok bool) {
	l := r.index.logs[id]
	if l == nil || l.Gen != gen || l.closed {
		return bounds, false
	}
	return seal.Range{From: l.start, End: l.end}, true
}

// Repair replaces a partition's unreadable WAL data with empty offset ranges, and returns the lost
// ranges. Offsets below covered are in remote segments or deleted, so they are not lost. The
// partition must have an open WAL.
func (r *Recovery) Repair(id tiers.PartitionID, covered tiers.Offset) (lost []seal.Range) {
	return r.RepairUpTo(id, covered, covered)
}

// RepairUpTo is Repair for a partition whose remote segments continue after a gap, up to uploaded. Any segment
// beyond the end of the WAL proves that commits are lost.
func (r *Recovery) RepairUpTo(id tiers.PartitionID, covered, uploaded tiers.Offset) (lost []seal.Range) {
	l, seq := r.index.logs[id], r.index.seq
	behind := max(covered, uploaded) > l.end
	incomplete := len(r.missing) > 0 || behind // otherwise empty ranges were accepted earlier
	if n := len(r.missing); n > 0 && l.lastCommit() <= r.missing[n-1][1] || behind {
		l.lose(covered, seq)
		l.lose(max(l.end, uploaded)+lostOffsets, seq)
	}
	isLost := func(e extent) bool { return !r.readable(e) || e.object == nil && e.marker == nil && incomplete }
	if !slices.ContainsFunc(l.extents, isLost) {
		return nil
	}
	l.prune(covered, seq)
	for i, e := range l.extents {
		if !isLost(e) {
			continue
		}
		l.release(&l.extents[i], seq)
		if e.base < covered {
			l.start, l.extents[i].base, e.base = covered, covered, covered
		}
		if n := len(lost); n > 0 && lost[n-1].End == e.base {
			lost[n-1].End = e.next
		} else {
			lost = append(lost, seal.Range{From: e.base, End: e.next})
		}
	}
	return lost
}

// Save writes the index as the first checkpoint of a generation of the claim. The next Open loads it.
func (r *Recovery) Save(ctx context.Context, b remote.Bucket, generation int64) error {
	if r.index.seq == 0 {
		return nil
	}
	r.index.beginGeneration(generation)
	for id, l := range r.index.logs {
		if !l.Seal.Sealed() { // it was not adopted, so its topic is deleted or its metadata is lost
			l.prune(l.end, r.index.seq)
			delete(r.index.logs, id)
		}
	}
	k := r.index.checkpoint()
	raw, err := encodeReadable(magicCheckpoint, k.layout, maxValue)
	if err != nil {
		return err
	}
	return put(ctx, b, k.key(), raw)
}
