package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/human"
)

// stallTime is how long a consumer waits for the next records before it gives up.
const stallTime = 60 * time.Second

const fetchKey = 1 // API key of Fetch

// ConsumeOptions configures Consume.
type ConsumeOptions struct {
	Target
	Limits
	Clients           int // the partitions are divided among them
	MaxBytes          int32
	MaxPartitionBytes int32
	Verify            bool
	Expect            int64 // expected total of benchmark records, or 0 if unknown; requires Verify
	// Cleanup deletes the topic afterwards, if its name begins with TopicPrefix.
	Cleanup bool
}

// Valid checks the options.
func (o *ConsumeOptions) Valid() error {
	if o.Clients < 1 {
		return errors.New("--concurrency must be at least 1")
	}
	switch {
	case o.MaxBytes < 1:
		return errors.New("--fetch-bytes must be at least 1")
	case o.MaxPartitionBytes < 1:
		return errors.New("--partition-bytes must be at least 1")
	case o.Expect < 0:
		return errors.New("--expect must not be negative")
	case o.Expect > 0 && !o.Verify:
		return errors.New("--expect needs --verify")
	}
	return nil
}

// span is the offset range to read in a partition.
type span struct{ start, end int64 }

// Consume measures reading a topic from its earliest offsets to its current end. It returns a
// partial report with an error.
func Consume(ctx context.Context, o ConsumeOptions) (Report, error) {
	rep := Report{Bench: "consume", Brokers: strings.Join(o.Brokers, ","), Topic: o.Topic, Clients: o.Clients}
	return rep, o.into(ctx, &rep)
}

// into runs the benchmark and stores the measurements in rep.
func (o *ConsumeOptions) into(ctx context.Context, rep *Report) (err error) {
	cl, err := o.open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	_, done, err := o.topic(ctx, cl, TopicOptions{Cleanup: o.Cleanup}, false)
	if err != nil {
		return err
	}
	defer func() {
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
		defer cancel()
		err = errors.Join(err, done(bounded))
	}()
	spans, err := o.spans(ctx, cl)
	if err != nil {
		return err
	}
	rep.Partitions = len(spans)
	c, err := o.consuming(ctx, spans)
	if err != nil {
		return err
	}
	defer c.close()
	m, err := begin(ctx, o.Admin)
	if err != nil {
		return err
	}
	runErr := c.all(ctx, m.began)
	took := time.Since(m.began)
	c.fill(rep, spans)
	rep.Interrupted = ctx.Err() != nil
	if err := errors.Join(o.explain(runErr), m.end(context.WithoutCancel(ctx), rep, took)); err != nil {
		return err
	}
	return verdict(rep.Verify)
}

// verdict returns an error if verification failed.
func verdict(v *Verification) error {
	switch {
	case v == nil:
		return nil
	case !v.OK():
		return fmt.Errorf("verification failed: %d corrupt, %d duplicated, %d reordered records", v.Damaged, v.Doubled, v.Reordered)
	case v.Missing > 0 && !v.Excused:
		return fmt.Errorf("%s %s lost, unless the producing run failed or was interrupted",
			human.Count(v.Lost, "record"), human.Plural(v.Lost, "is missing: it is", "are missing: they are"))
	case v.Records == v.Foreign && v.Records > 0:
		return errors.New("no record was written by strandline bench produce: there is nothing to verify")
	}
	return nil
}

// spans returns the offset range of each partition.
func (o *ConsumeOptions) spans(ctx context.Context, cl *kgo.Client) (map[int32]span, error) {
	admin := kadm.NewClient(cl)
	starts, err := admin.ListStartOffsets(ctx, o.Topic)
	if err != nil {
		return nil, o.explain(err)
	}
	ends, err := admin.ListEndOffsets(ctx, o.Topic)
	if err = errors.Join(err, starts.Error(), ends.Error()); err != nil {
		return nil, o.explain(err)
	}
	out := make(map[int32]span)
	var total int64
	for p, end := range ends[o.Topic] {
		s := span{starts[o.Topic][p].Offset, end.Offset}
		out[p] = s
		total += s.end - s.start
	}
	if total == 0 {
		return nil, fmt.Errorf("topic %s is empty: write records first, for example with `strandline bench produce`", o.Topic)
	}
	return out, nil
}

// consuming is the state of one consume benchmark.
type consuming struct {
	o       *ConsumeOptions
	readers []*reader
	watch   *stopwatch

	mu    sync.Mutex
	began time.Time
	first time.Duration // until the first record of any partition
}

// reader is one client with its partitions. Its fields belong to the goroutine
// of read.
type reader struct {
	*consuming
	client  *kgo.Client
	left    map[int32]int64 // end offsets of the partitions that are not fully read
	assign  map[string]map[int32]kgo.Offset
	ledger  *ledger
	records int64
	bytes   int64
}

// consuming creates and connects the clients. They do not fetch yet.
func (o *ConsumeOptions) consuming(ctx context.Context, spans map[int32]span) (*consuming, error) {
	c := &consuming{o: o, watch: newStopwatch()}
	for i := range min(o.Clients, len(spans)) {
		cl, err := o.open(ctx, kgo.FetchMaxBytes(o.MaxBytes), kgo.FetchMaxPartitionBytes(o.MaxPartitionBytes),
			kgo.FetchMaxWait(time.Second), kgo.KeepControlRecords(), kgo.WithHooks(&fetchTimes{watch: c.watch, took: map[int32]time.Duration{}}))
		if err != nil {
			c.close()
			return nil, err
		}
		r := &reader{consuming: c, client: cl, left: map[int32]int64{}, assign: map[string]map[int32]kgo.Offset{o.Topic: {}}}
		if o.Verify {
			r.ledger = newLedger()
		}
		for p, s := range spans {
			if int(p)%min(o.Clients, len(spans)) == i && s.end > s.start {
				r.left[p] = s.end
				r.assign[o.Topic][p] = kgo.NewOffset().At(s.start)
			}
		}
		c.readers = append(c.readers, r)
	}
	return c, nil
}

func (c *consuming) close() {
	for _, r := range c.readers {
		r.client.Close()
	}
}

// all runs every reader to completion. An interrupt or reaching the duration is not an error.
func (c *consuming) all(ctx context.Context, began time.Time) error {
	c.began = began
	if c.o.Duration > 0 {
		timed, cancel := context.WithTimeout(ctx, c.o.Duration)
		defer cancel()
		ctx = timed
	}
	g, gctx := errgroup.WithContext(ctx)
	for _, r := range c.readers {
		g.Go(func() error { return r.read(gctx) })
	}
	err := g.Wait()
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)) {
		return nil
	}
	return err
}

// share returns one reader's part of a limit, rounded up.
func (c *consuming) share(limit int64) int64 {
	n := int64(len(c.readers))
	return (limit + n - 1) / n
}

func (r *reader) read(ctx context.Context) error {
	r.client.AddConsumePartitions(r.assign)
	records, bytes := r.share(r.o.Records), r.share(r.o.Bytes)
	for len(r.left) > 0 && (records == 0 || r.records < records) && (bytes == 0 || r.bytes < bytes) {
		fetches, err := r.poll(ctx)
		if err != nil {
			return err
		}
		if fetches.NumRecords() > 0 {
			r.started()
		}
		fetches.EachRecord(r.take)
	}
	return nil
}

// poll returns the next records, of which there may be none yet.
func (r *reader) poll(ctx context.Context) (kgo.Fetches, error) {
	bounded, cancel := context.WithTimeout(ctx, stallTime)
	defer cancel()
	fetches := r.client.PollFetches(bounded)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case bounded.Err() != nil && fetches.NumRecords() == 0:
		return nil, fmt.Errorf("the consumer stalled: no record arrived for %s, although partitions %v have unread records", stallTime, r.unread())
	}
	var errs []error
	fetches.EachError(func(topic string, p int32, err error) {
		if bounded.Err() == nil {
			errs = append(errs, fmt.Errorf("%s-%d: %w", topic, p, err))
		}
	})
	return fetches, errors.Join(errs...)
}

func (r *reader) unread() []int32 {
	var out []int32
	for p := range r.left {
		out = append(out, p)
	}
	slices.Sort(out)
	return out
}

// take counts a record. Control records only advance the position.
func (r *reader) take(rec *kgo.Record) {
	end, ok := r.left[rec.Partition]
	if rec.Offset+1 >= end {
		delete(r.left, rec.Partition) // the last one itself may have been compacted away
	}
	if !ok || rec.Offset >= end || rec.Attrs.IsControl() {
		return // records written after the run began are not counted either
	}
	r.records++
	r.bytes += int64(len(rec.Key) + len(rec.Value))
	if r.ledger != nil {
		r.ledger.add(rec.Partition, rec.Offset, rec.Value)
	}
}

// started records the arrival time of the first record.
func (c *consuming) started() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.first == 0 {
		c.first = time.Since(c.began)
	}
}

// fill copies the counts into the report.
func (c *consuming) fill(rep *Report, spans map[int32]span) {
	whole := newLedger()
	unread := 0
	for _, r := range c.readers {
		rep.Records += r.records
		rep.Bytes += r.bytes
		unread += len(r.left)
		if r.ledger != nil {
			whole.merge(r.ledger)
		}
	}
	rep.Latency = c.watch.latency()
	rep.FirstByte = float64(c.first.Nanoseconds()) / 1e6
	if !c.o.Verify {
		return
	}
	starts := make(map[int32]int64, len(spans))
	for p, s := range spans {
		starts[p] = s.start
	}
	rep.Verify = whole.verification(starts, c.o.Expect)
	v := rep.Verify
	switch {
	case v.Missing == 0 && v.Expected == 0 && rep.Bench == "consume":
		rep.note("records lost at the end of the log are not detected: pass --expect with the count that `bench produce` printed")
	case v.Missing == 0:
	case unread > 0:
		rep.note("the missing records may be in the unread part of the topic")
		v.Excused = true
	case v.Lost == 0:
		rep.note("the log start offset is above 0: the missing records may have been removed by retention or a trim")
		v.Excused = true
	case v.Lost < v.Missing:
		rep.note(fmt.Sprintf("the log start offset is above 0: %d of the missing records may have been removed by retention or a trim, but the other %d %s lost", v.Missing-v.Lost, v.Lost, human.Plural(v.Lost, "is", "are")))
	}
}

// fetchTimes records the round trip of each fetch that returned records. Empty fetches would
// measure only the long-poll timeout.
type fetchTimes struct {
	watch *stopwatch
	mu    sync.Mutex
	took  map[int32]time.Duration // latest unparsed response, by node
}

var (
	_ kgo.HookBrokerE2E      = (*fetchTimes)(nil)
	_ kgo.HookFetchBatchRead = (*fetchTimes)(nil)
)

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (f *fetchTimes) OnBrokerE2E(node kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if key == fetchKey && e.Err() == nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.took[node.NodeID] = e.DurationE2E()
	}
}

// OnFetchBatchRead implements kgo.HookFetchBatchRead, which is called for each batch of a response.
func (f *fetchTimes) OnFetchBatchRead(node kgo.BrokerMetadata, _ string, _ int32, _ kgo.FetchBatchMetrics) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if took, first := f.took[node.NodeID]; first {
		delete(f.took, node.NodeID)
		f.watch.record(took)
	}
}
