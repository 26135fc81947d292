package wal

// What an erase request needs to remove the WAL objects that hold its records.

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/selection"
)

// parallelScans is how many objects FindObjects holds in memory.
const parallelScans = 4

// AwaitBuffered waits until the batches that this node has buffered so far are in the bucket, where
// FindObjects can see them. Objects are committed in order, so the newest batch finishes last.
func (w *WAL) AwaitBuffered(ctx context.Context) error {
	w.buffer.mu.Lock()
	newest := w.buffer.newest
	w.buffer.mu.Unlock()
	if newest == nil {
		return nil
	}
	if err := w.wait(ctx, newest.done); err != nil {
		return err
	}
	return w.awaitObjectWrites(ctx)
}

// FindObjects reads all WAL objects, committed or not, and returns the keys of those that hold a
// record whose key matches. An object that cannot be decoded may hold any record.
//
// Deprecated: Use FindRecordsByTopic.
func (w *WAL) FindObjects(ctx context.Context, match func(key []byte) bool) (keys []string, _ error) {
	byKey := func(context.Context) selection.Judge { return selection.ByKey(match) }
	found, err := w.findObjects(ctx, selection.Judges{{}: byKey}, nil)
	return found[tiers.TopicID{}], err
}

// FindRecords is FindObjects for the records of one topic that a judge matches or cannot decode. Only
// the index knows the topic of a batch, and not that of a rejected, uncommitted or pruned one. Every
// batch therefore counts unless the index assigns it to another topic.
//
// Deprecated: Use FindRecordsByTopic.
func (w *WAL) FindRecords(
	ctx context.Context, topic tiers.TopicID, newJudge func(context.Context) selection.Judge,
) (keys []string, _ error) {
	found, err := w.FindRecordsByTopic(ctx, selection.Judges{topic: newJudge})
	return found[topic], err
}

// FindRecordsByTopic is FindRecords for several topics. It reads each object once.
func (w *WAL) FindRecordsByTopic(ctx context.Context, judges selection.Judges) (map[tiers.TopicID][]string, error) {
	var owned map[string][]topicRange
	_, err := w.submit(ctx, tiers.PartitionID{}, func(x *index, _ *entry) error {
		owned = x.topicRanges()
		return nil
	})
	if err != nil {
		return nil, err
	}
	return w.findObjects(ctx, judges, owned)
}

// topicRange assigns the bytes [from,end) of an object to a topic.
type topicRange struct {
	from, end int64
	topic     tiers.TopicID
}

// topicRanges returns all extents by the key of their object.
func (x *index) topicRanges() map[string][]topicRange {
	byObject, byKey := map[*object][]topicRange{}, map[string][]topicRange{}
	for id, l := range x.logs {
		for _, e := range l.extents {
			if e.object != nil {
				byObject[e.object] = append(byObject[e.object], topicRange{e.pos, e.pos + e.size, id.Topic})
			}
		}
	}
	for id, o := range x.objects {
		byKey[id.key()] = byObject[o]
	}
	return byKey
}

func (w *WAL) findObjects(
	ctx context.Context, judges selection.Judges, owned map[string][]topicRange,
) (map[tiers.TopicID][]string, error) {
	listed, err := listData(ctx, w.o.Bucket, remote.ListOptions{Prefix: dataPrefix})
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	keys := map[tiers.TopicID][]string{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelScans)
	for _, o := range listed {
		g.Go(func() error {
			data := make([]byte, o.Size)
			_, err := w.o.Bucket.ReadAt(ctx, o.Key, data, 0)
			if errors.Is(err, remote.ErrNotFound) {
				return nil
			}
			if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, remote.ErrChecksum) {
				return unavailable(err)
			}
			topics, err := topicsWithMatch(ctx, data, owned[o.Key], judges)
			mu.Lock()
			defer mu.Unlock()
			for _, topic := range topics {
				keys[topic] = append(keys[topic], o.Key)
			}
			return err
		})
	}
	err = g.Wait()
	return keys, err
}

// topicsWithMatch returns the topics of which an object may hold a selected record.
func topicsWithMatch(
	ctx context.Context, data []byte, owned []topicRange, judges selection.Judges,
) (topics []tiers.TopicID, _ error) {
	slices.SortFunc(owned, func(a, b topicRange) int { return cmp.Compare(a.from, b.from) })
	var unowned [][]byte
	byTopic, pos := map[tiers.TopicID][][]byte{}, int64(headerSize)
	for b, err := range batch.Split(data[min(headerSize, len(data)):]) {
		if err != nil || !batch.VerifyCRC(b.Bytes) {
			return slices.Collect(maps.Keys(judges)), nil // it may hold any record
		}
		for len(owned) > 0 && owned[0].end <= pos {
			owned = owned[1:]
		}
		switch {
		case b.Control():
		case len(owned) == 0 || pos < owned[0].from:
			unowned = append(unowned, b.Bytes)
		default:
			byTopic[owned[0].topic] = append(byTopic[owned[0].topic], b.Bytes)
		}
		pos += b.Size()
	}
	decoder := batch.NewDecoder(0)
	for topic, newJudge := range judges {
		holds, err := holdsMatch(decoder, slices.Concat(byTopic[topic], unowned), newJudge(ctx))
		if err != nil {
			return nil, err
		}
		if holds {
			topics = append(topics, topic)
		}
	}
	return topics, nil
}

func holdsMatch(decoder *batch.Decoder, batches [][]byte, judge selection.Judge) (found bool, failure error) {
	for _, b := range batches {
		err := decoder.Records(b, func(r batch.Record) bool {
			verdict, cause := judge(&r)
			if found = verdict == selection.Matches || verdict == selection.Undecodable; !found {
				failure = cause
			}
			return !found && failure == nil
		})
		if found || err != nil || failure != nil {
			return failure == nil, failure
		}
	}
	return false, nil
}

// Writing reports whether this node may still commit one of the objects with the given keys.
func (w *WAL) Writing(keys []string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { _, ok := w.flushing.Load(key); return ok })
}

// Release works towards the deletion of objects. It returns those that still exist, and for each
// partition the offset up to which it must prune its log before they can be deleted.
//
// An object that no commit names may still get one. Release therefore asks writing whether any node
// is Writing such objects. If none is, it commits them without batches, which releases them.
func (w *WAL) Release(
	ctx context.Context, keys []string, writing func(keys []string) (bool, error),
) (left []string, holders map[tiers.PartitionID]tiers.Offset, err error) {
	if w.cleansUp() {
		if err := w.deleteReleased(ctx, w.deletable()); err != nil {
			return nil, nil, err
		}
	}
	wanted, indexed := map[string]bool{}, map[string]bool{}
	for _, key := range keys {
		wanted[key] = true
	}
	_, err = w.submit(ctx, tiers.PartitionID{}, func(x *index, _ *entry) error {
		holders = x.holders(wanted, indexed)
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	var uncommitted []remote.Object
	for _, key := range keys {
		if !indexed[key] {
			o, err := w.o.Bucket.Stat(ctx, key)
			if errors.Is(err, remote.ErrNotFound) {
				continue
			}
			if err != nil {
				return nil, nil, unavailable(err)
			}
			o.Key = key
			uncommitted = append(uncommitted, o)
		}
		left = append(left, key)
	}
	if len(uncommitted) > 0 {
		if busy, err := writing(left); busy || err != nil {
			return left, holders, err
		}
	}
	return left, holders, w.adopt(ctx, uncommitted)
}

// publication is the last entry that was published at some time.
type publication struct {
	seq int64
	at  time.Time
}

// deletable returns the last entry whose released objects no node can still be reading through an older index. It
// spares an erase request the second maintenanceInterval for which the maintenance can keep an object.
func (w *WAL) deletable() (seq int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.o.PollEvery == 0 { // there is no other node
		return w.published
	}
	for len(w.publications) > 0 && time.Since(w.publications[0].at) >= maintenanceInterval {
		seq, w.publications = w.publications[0].seq, w.publications[1:]
	}
	w.publications = append(w.publications, publication{w.published, time.Now()})
	return seq
}

// holders returns the end of each partition's last extent in the wanted objects. It adds the wanted
// objects that the index has to indexed.
func (x *index) holders(wanted, indexed map[string]bool) map[tiers.PartitionID]tiers.Offset {
	objects, ends := map[*object]bool{}, map[tiers.PartitionID]tiers.Offset{}
	for id, o := range x.objects {
		if key := id.key(); wanted[key] {
			objects[o], indexed[key] = true, true
		}
	}
	for id, l := range x.logs {
		for _, e := range l.extents {
			if objects[e.object] {
				ends[id] = e.next
			}
		}
	}
	return ends
}

// adopt commits objects without batches, and waits until the bucket has those commits.
func (w *WAL) adopt(ctx context.Context, objects []remote.Object) (err error) {
	var seq int64
	for _, o := range objects {
		var id objectID
		_, _ = hex.Decode(id[:], []byte(strings.TrimPrefix(o.Key, dataPrefix))) // FindObjects has parsed it
		seq, err = w.submit(ctx, tiers.PartitionID{}, func(x *index, e *entry) error {
			if x.objects[id] == nil {
				e.object, e.size = id, max(o.Size, headerSize)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return w.await(ctx, &w.published, seq)
}

// PruneCache removes the objects that no partition needs from the memory cache.
func (w *WAL) PruneCache(ctx context.Context) error {
	_, err := w.submit(ctx, tiers.PartitionID{}, func(x *index, _ *entry) error {
		w.cache.mu.Lock()
		defer w.cache.mu.Unlock()
		for k, e := range w.cache.blocks {
			if o := x.objects[k.object]; o == nil || o.refs == 0 {
				w.cache.remove(e)
			}
		}
		return nil
	})
	return err
}
