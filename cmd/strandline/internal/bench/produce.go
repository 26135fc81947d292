package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/human"
)

const (
	// grace is how long an interrupted run waits for outstanding acknowledgements.
	grace = 10 * time.Second
	// deliveryTime is the delivery timeout of a record, including retries. It also bounds the final
	// wait of a completed run.
	deliveryTime = 2 * time.Minute
	// tries limits the retries of a record to about 10 s.
	tries = 200
	// bufferBytes bounds the payloads buffered by all clients of a run.
	bufferBytes = 256 << 20
)

// Limits end a run when the first of them is reached. Zero means no limit.
type Limits struct {
	Records  int64
	Bytes    int64
	Duration time.Duration
}

// ProduceOptions configures Produce.
type ProduceOptions struct {
	Target
	TopicOptions
	Limits
	RecordSize  int
	Fill        string // FillRandom or FillText
	Acks        string // all, 1 or 0
	Compression string // none, gzip, snappy, lz4 or zstd
	BatchBytes  int32  // 0: the client's default
	Linger      time.Duration
	Clients     int
	Buffered    int     // maximum records buffered per client
	Rate        float64 // total records per second; 0: unlimited
	Idempotent  bool
	Sync        bool // each client waits for one record before it sends the next

	tries int // 0: the default
}

// Valid checks the options.
func (o *ProduceOptions) Valid() error {
	switch {
	case o.RecordSize < MinRecordSize:
		return fmt.Errorf("--record-size %d: a record needs at least %d bytes for its sequence number and checksum", o.RecordSize, MinRecordSize)
	case o.Fill != FillRandom && o.Fill != FillText:
		return fmt.Errorf("--fill %q: choose %s or %s", o.Fill, FillRandom, FillText)
	case o.Clients < 1:
		return errors.New("--concurrency must be at least 1")
	case o.Buffered < 1:
		return errors.New("--buffered must be at least 1")
	case o.Rate < 0:
		return errors.New("--rate must not be negative")
	case o.Limits == Limits{}:
		return errors.New("specify a limit: --records, --bytes or --duration")
	case o.Idempotent && o.Acks != "all":
		return errors.New("--idempotent needs --acks all")
	}
	_, err := o.client()
	return err
}

// count returns the number of records to send, or 0 if it is unlimited.
func (o *ProduceOptions) count() int64 {
	n := o.Records
	if o.Bytes > 0 {
		if b := (o.Bytes + int64(o.RecordSize) - 1) / int64(o.RecordSize); n == 0 || b < n {
			n = b
		}
	}
	return n
}

// client returns the options for each client.
func (o *ProduceOptions) client() ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(o.Topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerLinger(o.Linger),
		kgo.MaxBufferedRecords(o.buffered()), kgo.RecordDeliveryTimeout(deliveryTime), kgo.RecordRetries(cmp.Or(o.tries, tries)), kgo.AllowIdempotentProduceCancellation(),
	}
	acks := map[string]kgo.Acks{"all": kgo.AllISRAcks(), "1": kgo.LeaderAck(), "0": kgo.NoAck()}
	a, ok := acks[o.Acks]
	if !ok {
		return nil, fmt.Errorf("--acks %q: choose all, 1 or 0", o.Acks)
	}
	opts = append(opts, kgo.RequiredAcks(a))
	if !o.Idempotent {
		opts = append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5))
	}
	codecs := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}
	c, ok := codecs[o.Compression]
	if !ok {
		return nil, fmt.Errorf("--compression %q: choose none, gzip, snappy, lz4 or zstd", o.Compression)
	}
	opts = append(opts, kgo.ProducerBatchCompression(c))
	if o.BatchBytes > 0 {
		opts = append(opts, kgo.ProducerBatchMaxBytes(o.BatchBytes))
	}
	return opts, nil
}

// buffered returns the maximum number of records that a client buffers.
func (o *ProduceOptions) buffered() int {
	return max(1, min(o.Buffered, bufferBytes/o.RecordSize/o.Clients))
}

// Produce measures writing numbered records. It returns a partial report with an error.
func Produce(ctx context.Context, o ProduceOptions) (rep Report, err error) {
	rep = Report{
		Bench: "produce", Brokers: strings.Join(o.Brokers, ","), Topic: o.Topic, RecordSize: int64(o.RecordSize), Acks: o.Acks,
		Compression: o.Compression, Clients: o.Clients, Idempotent: o.Idempotent, Sync: o.Sync, TargetRate: o.Rate,
	}
	opts, err := o.client()
	if err != nil {
		return rep, err
	}
	p := &producing{o: o, run: rand.Uint64(), watch: newStopwatch(), grace: grace} //nolint:gosec // distinguishes runs, not a secret
	for range o.Clients {
		cl, err := o.open(ctx, opts...)
		if err != nil {
			return rep, err
		}
		defer cl.Close()
		p.clients = append(p.clients, cl)
	}
	n, done, err := o.topic(ctx, p.clients[0], o.TopicOptions, true)
	if err != nil {
		return rep, err
	}
	rep.Partitions = n
	defer func() {
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
		defer cancel()
		err = errors.Join(err, done(bounded))
	}()
	senders := p.senders()
	m, err := begin(ctx, o.Admin)
	if err != nil {
		return rep, err
	}
	runErr := p.all(ctx, senders)
	took := time.Since(m.began)
	rep.Records, rep.Bytes, rep.Latency = p.acked.Load(), p.acked.Load()*int64(o.RecordSize), p.watch.latency()
	if o.Acks == "0" {
		rep.note("acks=0: the server acknowledged nothing, so records were counted when they were written to the connection")
	}
	if n := p.overdue.Load(); n > rep.Records/1000 { // fewer would not move the p99.9
		rep.note(fmt.Sprintf("%s %s scheduled but never sent: the server did not keep up with --rate, and the reported latency excludes %s wait",
			human.Count(n, "record"), human.Plural(n, "was", "were"), human.Plural(n, "its", "their")))
	}
	rep.Interrupted = ctx.Err() != nil
	return rep, errors.Join(o.explain(runErr), m.end(context.WithoutCancel(ctx), &rep, took))
}

// producing is the state of one produce benchmark.
type producing struct {
	o       ProduceOptions
	run     uint64
	clients []*kgo.Client
	watch   *stopwatch
	grace   time.Duration
	acked   atomic.Int64
	overdue atomic.Int64 // records scheduled by the rate but unsent when the run ended
}

// senders creates one sender per client. Payloads are generated here, outside the measurement.
func (p *producing) senders() []*sender {
	total, n := p.o.count(), int64(len(p.clients))
	out := make([]*sender, n)
	for i, cl := range p.clients {
		s := &sender{producing: p, client: cl, id: uint32(i), table: castagnoli(), limited: total > 0}
		s.share = total / n
		if int64(i) < total%n {
			s.share++
		}
		if p.o.Rate > 0 {
			s.every = time.Duration(float64(time.Second) * float64(n) / p.o.Rate)
		}
		payloads := int64(p.o.buffered())
		if s.limited {
			payloads = min(payloads, max(1, s.share))
		}
		s.free = make(chan []byte, payloads)
		for k := range payloads {
			b := make([]byte, p.o.RecordSize)
			fill(b[payloadHead:], p.o.Fill, p.run+uint64(k)<<32+uint64(i))
			s.free <- b
		}
		out[i] = s
	}
	return out
}

// all runs every sender to completion. An interrupt is not an error.
func (p *producing) all(ctx context.Context, senders []*sender) error {
	g, ctx := errgroup.WithContext(ctx)
	// Sent records are awaited after the run ends, but only for the grace period after an interrupt.
	life, cut := outlive(ctx, p.grace)
	defer cut()
	if p.o.Duration > 0 {
		timed, cancel := context.WithTimeout(ctx, p.o.Duration)
		defer cancel()
		ctx = timed
	}
	for _, s := range senders {
		g.Go(func() error { return s.send(ctx, life) })
	}
	return g.Wait()
}

// outlive returns a context that is canceled the given duration after ctx.
func outlive(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	life, cut := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		late := time.NewTimer(by)
		defer late.Stop()
		select {
		case <-late.C:
			cut()
		case <-life.Done():
		}
	})
	return life, func() { stop(); cut() }
}

// sender is one client's part of a run. Its fields belong to the goroutine of send, except for
// those that acknowledgement callbacks use, which are synchronized.
type sender struct {
	*producing
	client  *kgo.Client
	id      uint32
	table   *crc32.Table
	share   int64 // records to send, if limited
	limited bool
	every   time.Duration // between two records; 0: at once
	free    chan []byte   // payloads that no record uses

	mu     sync.Mutex
	failed error // the first record that was not acknowledged
}

// send produces until its share is sent or ctx ends, then waits for acknowledgements until life
// ends.
func (s *sender) send(ctx, life context.Context) error {
	began := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	i := int64(0)
	for ; (!s.limited || i < s.share) && ctx.Err() == nil && s.failure() == nil; i++ {
		due := time.Now()
		if s.every > 0 {
			due = began.Add(time.Duration(i) * s.every)
			if !wait(ctx, timer, time.Until(due)) {
				break
			}
		}
		buf := s.payload(ctx)
		if buf == nil {
			break
		}
		writeStamp(buf, stamp{run: s.run, producer: s.id, number: uint64(i)}, s.table)
		if s.every == 0 {
			due = time.Now()
		}
		s.one(life, buf, due)
	}
	if end, timed := ctx.Deadline(); s.every > 0 && timed && !time.Now().Before(end) {
		due := int64(end.Sub(began) / s.every)
		if s.limited {
			due = min(due, s.share)
		}
		s.overdue.Add(max(0, due-i))
	}
	err := s.client.Flush(life)
	if err != nil {
		err = fmt.Errorf("the run ended before all sent records were acknowledged: %w", err)
	}
	return errors.Join(s.failure(), err)
}

func (s *sender) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

// one sends a record. Its latency is measured from due, so it includes any delay in sending.
func (s *sender) one(ctx context.Context, buf []byte, due time.Time) {
	acked := func(r *kgo.Record, err error) {
		defer func() { s.free <- r.Value }() // never blocks: the channel can hold every payload
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.failed == nil {
				s.failed = fmt.Errorf("produce: %w", err)
			}
			return
		}
		s.watch.record(time.Since(due))
		s.acked.Add(1)
	}
	r := &kgo.Record{Value: buf}
	if s.o.Sync {
		acked(r, s.client.ProduceSync(ctx, r).FirstErr())
		return
	}
	s.client.Produce(ctx, r, acked)
}

// payload returns an unused payload, or nil if ctx ends first.
func (s *sender) payload(ctx context.Context) []byte {
	select {
	case b := <-s.free:
		return b
	case <-ctx.Done():
		return nil
	}
}

// wait returns false if ctx ends first.
func wait(ctx context.Context, timer *time.Timer, d time.Duration) bool {
	if d <= 0 {
		return true
	}
	timer.Reset(d)
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
