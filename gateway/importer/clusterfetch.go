package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/importbatch"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// sampleBytes is the size of a fetch that needs only a few batches.
	sampleBytes = 256 << 10

	// A fetch below the end returns nothing if compaction left no batch there, but also under a quota
	// and while the source reads its own remote storage. So it is repeated before isHole is asked:
	// briefly if the topic is compacted, and otherwise for as long as an empty fetch is tolerated.
	compactedEmptyFetches = 2
	maxEmptyFetches       = 20

	// fetchWait is the time that a source gets to find the records, for example in its remote storage.
	// It delays all fetches behind an empty one, because a broker serves a connection in order.
	fetchWait = 500 * time.Millisecond

	earliestLocal = -4 // the ListOffsets timestamp of the first offset outside remote storage
)

// knownHole is a range of offsets that had no batch in a leader epoch. That is an inference, so each
// read fetches them once more.
type knownHole struct {
	span
	id    tiers.TopicID
	epoch int32
}

func (c *Cluster) read(ctx context.Context, tp tiers.TopicPartition, b bounds, from, to tiers.Offset, f visitor) error {
	c.mu.Lock()
	last := c.holes[tp]
	c.mu.Unlock()
	for empty := 0; from < to; {
		hasty, wait := b.hasty && from >= b.hastyFrom && empty == 0, fetchWait
		if hasty {
			wait = 0
		}
		p, throttled, err := c.fetch(ctx, tp, b, from, wait)
		if err != nil {
			return fmt.Errorf("fetch offset %d of %s: %w", from, c.locate(tp, from), err)
		}
		next, err := visitFetched(p, from, to, f)
		if invalid, ok := errors.AsType[invalidBatch](err); ok {
			return permanent("%s, offset %d: %w", c.locate(tp, next), next, invalid.error)
		}
		suspicious := empty == maxEmptyFetches || b.compacted && empty >= compactedEmptyFetches
		known := last.id == b.id && last.epoch == b.epoch && last.from <= from && last.to == b.stable
		switch {
		case err != nil:
			return err
		case next > from:
			from, empty = next, 0
		case known && !throttled && endsBefore(p, from, b):
			return nil
		case hasty && !throttled && endsBefore(p, from, b) && c.isHole(ctx, tp, b, from, 0):
			return nil
		case suspicious && !throttled && endsBefore(p, from, b) && c.isHole(ctx, tp, b, from, fetchWait):
			c.mu.Lock()
			defer c.mu.Unlock()
			c.holes[tp] = knownHole{span{from, b.stable}, b.id, b.epoch}
			return nil
		case empty == maxEmptyFetches:
			return fmt.Errorf("%s returns no records at offset %d", c.locate(tp, from), from)
		default:
			empty++
			pause.For(ctx, 100*time.Millisecond) // the next fetch reports the end of ctx
		}
	}
	return nil
}

// endsBefore reports whether a response has nothing at or above from, although it could have.
func endsBefore(p kmsg.FetchResponseTopicPartition, from tiers.Offset, b bounds) bool {
	for rest := p.RecordBatches; len(rest) > 0; {
		found, size, err := firstBatch(rest)
		if err != nil || found.Next() > from {
			return false
		}
		rest = rest[size:]
	}
	return tiers.Offset(p.HighWatermark) >= b.stable &&
		(p.LastStableOffset < 0 || p.LastStableOffset >= int64(b.stable))
}

// isHole reports whether the offsets from an empty fetch to the end have no batch: they are not in
// remote storage, and a fetch of the last one is empty too. Before a later batch, Kafka would skip to it.
func (c *Cluster) isHole(
	ctx context.Context, tp tiers.TopicPartition, b bounds, from tiers.Offset, wait time.Duration,
) bool {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.CurrentLeaderEpoch, p.Timestamp = tp.Partition, b.epoch, earliestLocal
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic: tp.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p},
	}}
	resp, err := req.RequestWith(ctx, c.kafka.Broker(int(b.leader)))
	if err != nil || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return false
	}
	const sinceTieredStorage = 8
	if local := resp.Topics[0].Partitions[0]; resp.Version >= sinceTieredStorage &&
		(kerr.IsRetriable(kerr.ErrorForCode(local.ErrorCode)) || local.Offset > int64(from)) {
		return false
	}
	last, throttled, err := c.fetch(ctx, tp, b, b.stable-1, wait)
	return err == nil && !throttled && endsBefore(last, from, b)
}

// recheck sends one fetch to each leader, so that its partitions share the wait.
func (c *Cluster) recheck(ctx context.Context, holes []hole) (doubtful []hole) {
	byLeader := map[int32][]hole{}
	for _, h := range holes {
		byLeader[h.leader] = append(byLeader[h.leader], h)
	}
	var mu sync.Mutex // guards doubtful
	inParallel(slices.Collect(maps.Values(byLeader)), lightWorkers, func(left []hole) {
		for again := true; again && len(left) > 0; { // one partition's records end the wait of all
			leader := c.kafka.Broker(int(left[0].leader))
			resp, err := fetchRequest(sampleBytes, fetchWait, left...).RequestWith(ctx, leader)
			before := len(left)
			mu.Lock()
			left = slices.DeleteFunc(left, func(h hole) bool {
				empty := err == nil && showsHole(resp, h)
				if !empty {
					doubtful = append(doubtful, h)
				}
				return !empty
			})
			mu.Unlock()
			again = len(left) < before
		}
	})
	return doubtful
}

func showsHole(resp *kmsg.FetchResponse, h hole) bool {
	for _, t := range resp.Topics {
		if t.Topic != h.tp.Topic && (t.Topic != "" || t.TopicID != h.id) {
			continue
		}
		for _, p := range t.Partitions {
			if p.Partition == h.tp.Partition {
				return resp.ThrottleMillis == 0 && p.ErrorCode == 0 && endsBefore(p, h.from, h.bounds)
			}
		}
	}
	return false
}

// fetchRequest names the leader epochs, so it fails after an election, which may have truncated a log.
func fetchRequest(size int32, wait time.Duration, positions ...hole) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(wait.Milliseconds()), 1, size
	req.IsolationLevel, req.SessionEpoch = 1, -1
	for _, at := range positions {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != at.tp.Topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: at.tp.Topic, TopicID: at.id})
		}
		p, t := kmsg.NewFetchRequestTopicPartition(), &req.Topics[len(req.Topics)-1]
		p.Partition, p.CurrentLeaderEpoch = at.tp.Partition, at.epoch
		p.FetchOffset, p.PartitionMaxBytes = int64(at.from), size
		t.Partitions = append(t.Partitions, p)
	}
	return req
}

func (c *Cluster) fetch(
	ctx context.Context, tp tiers.TopicPartition, b bounds, from tiers.Offset, wait time.Duration,
) (out kmsg.FetchResponseTopicPartition, throttled bool, _ error) {
	size := int32(importbatch.ChunkBytes)
	if b.sample {
		size = sampleBytes
	}
	req := fetchRequest(size, wait, hole{tp, from, b})
	resp, err := req.RequestWith(ctx, c.kafka.Broker(int(b.leader)))
	if err != nil {
		return out, false, err
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return out, true, kerr.ErrorForCode(resp.ErrorCode)
	}
	out = resp.Topics[0].Partitions[0]
	return out, resp.ThrottleMillis > 0, kerr.ErrorForCode(out.ErrorCode)
}

// invalidBatch distinguishes an error in the source's bytes from one of the visitor.
type invalidBatch struct{ error }

// visitFetched visits the complete batches of a read_committed response that overlap [from, to), and
// returns the offset to continue at.
func visitFetched(p kmsg.FetchResponseTopicPartition, from, to tiers.Offset, f visitor) (tiers.Offset, error) {
	pending, aborting := p.AbortedTransactions, map[int64]bool{}
	slices.SortFunc(pending, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	for rest := p.RecordBatches; from < to; {
		b, size, err := firstBatch(rest)
		if errors.Is(err, errIncomplete) {
			break
		}
		h, marker := b.Header, noMarker
		if err == nil {
			marker, err = markerOf(b)
		}
		if err != nil {
			return from, invalidBatch{err}
		}
		rest = rest[size:]
		if h.BaseOffset >= to {
			return to, nil
		}
		for ; len(pending) > 0 && tiers.Offset(pending[0].FirstOffset) <= h.Last(); pending = pending[1:] {
			aborting[pending[0].ProducerID] = true
		}
		if marker == abortMarker {
			delete(aborting, h.ProducerID)
		}
		if h.Next() <= from {
			continue
		}
		if err := f(b, !h.Control() && (!h.Transactional() || !aborting[h.ProducerID])); err != nil {
			return from, err
		}
		from = h.Next()
	}
	return from, nil
}

// firstBatch returns the verified batch at the start of b, and its size there.
func firstBatch(b []byte) (first batch.Batch, size int64, err error) {
	if size = legacySize(b); size > int64(len(b)) {
		return first, 0, errIncomplete
	} else if size > 0 {
		first, err = upgrade(b[:size])
		return first, size, err
	}
	if first.Header, err = parseHeader(b); err != nil {
		return first, 0, err
	}
	if size = first.Size(); size > int64(len(b)) {
		return first, 0, errIncomplete
	}
	first.Bytes = b[:size]
	_, err = batch.CheckStored(first.Bytes)
	return first, size, err
}
