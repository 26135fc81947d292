package multinode

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// load produces numbered records to every partition of some topics, and reads them all the time.
type load struct {
	*rig
	topics    []string
	stopped   atomic.Bool
	producers sync.WaitGroup
	mu        sync.Mutex
	acked     map[topicPartition]int64 // the end of the acknowledged records
	live      *reader
}

type topicPartition struct {
	topic string
	index int32
}

// The topic "compacted" has this many keys.
const keys = 50

// startLoad writes record n with the value n. Any loss, duplicate or reordering therefore shows as
// a value that differs from its offset.
func (r *rig) startLoad(topics ...string) *load {
	l := &load{rig: r, topics: topics, acked: map[topicPartition]int64{}}
	for _, topic := range topics {
		c := r.client(kgo.MaxBufferedRecords(1000), kgo.ProduceRequestTimeout(5*time.Second), kgo.RequestTimeoutOverhead(time.Second), kgo.ProducerBatchCompression(kgo.NoCompression()))
		l.producers.Go(func() {
			for n := int64(0); !l.stopped.Load() && r.t.Context().Err() == nil; n++ {
				for i := range int32(3) {
					c.Produce(r.t.Context(), &kgo.Record{Topic: topic, Partition: i, Key: fmt.Append(nil, n%keys), Value: fmt.Append(nil, n)}, l.onAck)
				}
				time.Sleep(cmp.Or(r.pace, 20*time.Millisecond)) // sets the rate
			}
			if err := c.Flush(r.ctx()); err != nil {
				r.t.Errorf("flush %s: %v", topic, err)
			}
		})
	}
	r.t.Cleanup(l.producers.Wait)
	l.live = l.read()
	return l
}

func (l *load) onAck(rec *kgo.Record, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if (err != nil || string(rec.Value) != fmt.Sprint(rec.Offset)) && !l.t.Failed() {
		l.t.Errorf("%s/%d: record %s was acknowledged at offset %d: %v", rec.Topic, rec.Partition, rec.Value, rec.Offset, err)
	}
	l.acked[topicPartition{rec.Topic, rec.Partition}] = rec.Offset + 1
}

func (l *load) ends() map[topicPartition]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.acked)
}

// awaitProgress waits for a new acknowledgement on every partition.
func (l *load) awaitProgress() {
	l.t.Helper()
	before := l.ends()
	l.eventually(func() error {
		now := l.ends()
		if maps.DeleteFunc(now, func(p topicPartition, end int64) bool { return end <= before[p] }); len(now) < 3*len(l.topics) {
			return fmt.Errorf("only these partitions acknowledge records: %v", now)
		}
		return nil
	})
}

// reader is a consumer's position in each partition, and the last offset that it found missing.
type reader struct {
	next, skipped map[topicPartition]int64

	// franz-go leaves its group if it picks a stopped node for FindCoordinator twice in a row. It then
	// rejoins, and goes back to its committed offset once in each partition.
	rejoins int32
	rewinds map[topicPartition]int32
}

func (l *load) onFetchError(rd *reader, err error) {
	_, lost := errors.AsType[*kgo.ErrDataLoss](err)
	_, left := errors.AsType[*kgo.ErrGroupSession](err)
	if left && errors.Is(err, syscall.ECONNREFUSED) {
		rd.rejoins++
	} else if lost || left && l.t.Context().Err() == nil {
		l.t.Error(err)
	}
}

func (l *load) read(opts ...kgo.Opt) *reader {
	rd := &reader{next: map[topicPartition]int64{}, skipped: map[topicPartition]int64{}, rewinds: map[topicPartition]int32{}}
	c := l.client(append(opts, kgo.ConsumeTopics(l.topics...), kgo.RequestTimeoutOverhead(2*time.Second))...)
	var running sync.WaitGroup
	l.t.Cleanup(running.Wait)
	running.Go(func() {
		for l.t.Context().Err() == nil {
			fetches := c.PollFetches(l.t.Context())
			l.mu.Lock()
			fetches.EachError(func(_ string, _ int32, err error) { l.onFetchError(rd, err) })
			for _, rec := range fetches.Records() {
				p := topicPartition{rec.Topic, rec.Partition}
				if rec.Topic == "compacted" && rec.Offset > rd.next[p] {
					rd.next[p], rd.skipped[p] = rec.Offset, rec.Offset
				}
				if rec.Offset < rd.next[p] && rd.rewinds[p] < rd.rejoins {
					rd.next[p], rd.rewinds[p] = rec.Offset, rd.rewinds[p]+1
				}
				if (rec.Offset != rd.next[p] || string(rec.Value) != fmt.Sprint(rec.Offset)) && !l.t.Failed() {
					l.t.Errorf("%v: read %s at offset %d, want offset %d", p, rec.Value, rec.Offset, rd.next[p])
				}
				rd.next[p] = rec.Offset + 1
			}
			l.mu.Unlock()
		}
	})
	return rd
}

// finish checks that the live consumer and a new one get every acknowledged record.
func (l *load) finish() {
	l.t.Helper()
	l.stopped.Store(true)
	l.producers.Wait()
	for _, rd := range []*reader{l.live, l.read()} {
		l.eventually(func() error {
			l.mu.Lock()
			defer l.mu.Unlock()
			for p, end := range l.acked {
				if rd.next[p] != end || rd.skipped[p] > max(end-keys, 0) {
					return fmt.Errorf("%v: read to %d of %d, with a gap below %d", p, rd.next[p], end, rd.skipped[p])
				}
			}
			return nil
		})
	}
}
