package machine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// topic writes numbered records to a topic in the guest, and knows which of them it must serve.
// Its clients run on the host, where they are fast and survive a power cut.
type topic struct {
	guest      *guest
	brokers    []string
	options    []kgo.Opt
	name       string
	partitions int
	replicas   int16
	settings   map[string]string

	mu       sync.Mutex
	sent     int              // the number of the next record
	acks     int              // over the topic's life
	promised map[position]int // the numbers of the records that were acknowledged or served
	reused   []position       // positions that were promised to two records
	failure  error            // of the last record that was not acknowledged
}

type position struct {
	partition int32
	offset    int64
}

// recordTime precedes every boot. An emulated clock falls behind the host's, and a node rejects future timestamps.
var recordTime = time.Now()

// record returns the record with a number. All records of a key have the same partition.
func (p *topic) record(number int) *kgo.Record {
	key := number % (16 * p.partitions)
	return &kgo.Record{
		Topic: p.name, Partition: int32(key % p.partitions), Timestamp: recordTime,
		Key: fmt.Append(nil, key), Value: []byte(strings.Repeat(fmt.Sprintf("%d ", number), 50)),
	}
}

func (p *topic) client(t *testing.T, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	options = append(options, kgo.SeedBrokers(p.brokers...), kgo.Dialer(p.guest.dial),
		kgo.RequestTimeoutOverhead(time.Minute), kgo.MetadataMinAge(time.Second), kgo.DisableClientMetrics())
	client, err := kgo.NewClient(append(options, p.options...)...)
	check(t, err)
	return client
}

func (p *topic) create(t *testing.T) {
	t.Helper()
	p.promised = map[position]int{}
	settings := map[string]*string{}
	for name, value := range p.settings {
		settings[name] = &value
	}
	client := p.client(t)
	defer client.Close()
	p.guest.await(t, "the creation of "+p.name, func(ctx context.Context) error {
		_, err := kadm.NewClient(client).CreateTopic(ctx, int32(p.partitions), p.replicas, settings, p.name)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil // an earlier attempt lost its response
		}
		return err
	})
}

// produce keeps a number of records in flight until stop is called.
func (p *topic) produce(t *testing.T, inFlight int) (stop func()) {
	t.Helper()
	client := p.client(t, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedRecords(inFlight),
		kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	ctx, cancel := context.WithCancel(t.Context())
	var sending, answers sync.WaitGroup
	sending.Go(func() {
		for ctx.Err() == nil {
			p.mu.Lock()
			number := p.sent
			p.sent++
			p.mu.Unlock()
			answers.Add(1)
			client.Produce(ctx, p.record(number), func(r *kgo.Record, err error) {
				defer answers.Done()
				p.noteAnswer(position{r.Partition, r.Offset}, number, err)
			})
		}
	})
	stop = sync.OnceFunc(func() {
		cancel()
		sending.Wait()
		client.Close()
		answers.Wait()
	})
	t.Cleanup(stop)
	return stop
}

func (p *topic) noteAnswer(at position, number int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.failure = err
		return
	}
	if _, taken := p.promised[at]; taken {
		p.reused = append(p.reused, at)
	}
	p.promised[at] = number
	p.acks++
}

func (p *topic) acknowledged() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.acks
}

// awaitAcks waits until n more records are acknowledged. A partition that stalls soon holds all records
// in flight, so an n well above their number shows that every partition accepts writes.
func (p *topic) awaitAcks(t *testing.T, n int) {
	t.Helper()
	want := p.acknowledged() + n
	p.guest.await(t, "writes to "+p.name, func(context.Context) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.acks < want {
			return errors.Join(fmt.Errorf("%d of %d records are acknowledged", p.acks, want), p.failure)
		}
		return nil
	})
}

// write adds at least 50 records.
func (p *topic) write(t *testing.T) {
	t.Helper()
	defer p.produce(t, 10)()
	p.awaitAcks(t, 50)
}

// consume returns the numbers of all records, each of which must be intact and occur once.
func (p *topic) consume(t *testing.T) map[position]int {
	t.Helper()
	defer logSlow(t, "reading "+p.name, time.Now())
	client := p.client(t, kgo.FetchMaxWait(time.Second))
	defer client.Close()
	var ends kadm.ListedOffsets
	p.guest.await(t, "the end offsets of "+p.name, func(ctx context.Context) (err error) {
		ends, err = kadm.NewClient(client).ListEndOffsets(ctx, p.name)
		return errors.Join(err, ends.Error())
	})
	unread := map[int32]kgo.Offset{}
	ends.Each(func(end kadm.ListedOffset) {
		if end.Offset > 0 {
			unread[end.Partition] = kgo.NewOffset().AtStart()
		}
	})
	client.AddConsumePartitions(map[string]map[int32]kgo.Offset{p.name: maps.Clone(unread)})

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	served, seen := map[position]int{}, map[int]bool{}
	for len(unread) > 0 {
		fetches := client.PollFetches(ctx)
		check(t, fetches.Err())
		for r := range fetches.RecordsAll() {
			var number int
			fmt.Sscan(string(r.Value), &number)
			want := p.record(number)
			intact := string(r.Key) == string(want.Key) && string(r.Value) == string(want.Value)
			if !intact || r.Partition != want.Partition || number >= p.sent || seen[number] {
				t.Fatalf("%s/%d has a wrong or repeated record at offset %d: %q", p.name, r.Partition, r.Offset, r.Value)
			}
			served[position{r.Partition, r.Offset}], seen[number] = number, true
			if r.Offset+1 >= ends[p.name][r.Partition].Offset {
				delete(unread, r.Partition)
			}
		}
	}
	return served
}

// lost returns the positions of the promised records that are gone, other than by compaction. From then
// on, the records that were served are the promised ones. No producer may be running.
func (p *topic) lost(t *testing.T) []position {
	t.Helper()
	if len(p.reused) > 0 {
		t.Fatalf("%s acknowledged a second record at %v", p.name, p.reused)
	}
	served, newest := p.consume(t), map[string]int64{}
	for at, number := range served {
		key := string(p.record(number).Key)
		newest[key] = max(newest[key], at.offset)
	}
	var lost []position
	for at, number := range p.promised {
		got, ok := served[at]
		if ok && got != number {
			t.Fatalf("%s has record %d at %v, instead of record %d", p.name, got, at, number)
		}
		superseded := p.settings["cleanup.policy"] == "compact" && newest[string(p.record(number).Key)] > at.offset
		if !ok && !superseded {
			lost = append(lost, at)
		}
	}
	p.promised = served
	return lost
}

// verify requires every record that was acknowledged or served, at its offset.
func (p *topic) verify(t *testing.T) {
	t.Helper()
	if lost := p.lost(t); len(lost) > 0 {
		t.Fatalf("%s has lost %d records, such as the one at %+v", p.name, len(lost), lost[0])
	}
}
