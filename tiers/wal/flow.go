package wal

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

const (
	// promptWithin covers a client's round trip and linger.ms between a response and its next request.
	promptWithin = 40 * time.Millisecond
	// A flow needs this many prompt rounds at first, and four times as many after each false alarm.
	minPromptRounds, maxPromptRounds = 3, 256
	// trialRounds is the number of early flushes after which an end of the waiting is no false alarm.
	trialRounds = 8

	reportAfter = 10 * time.Second // of uninterrupted waiting
	reportedFor = time.Minute
	logEvery    = time.Hour
	maxReports  = 1000
)

// Flow recognizes a client connection whose throughput is limited by the latency of the WAL. The zero
// value is ready for use.
//
// A round lasts from a connection's first unacknowledged batch until it has none. A client that begins
// each round promptly seems to be waiting for us, and gets early flushes. A trickle with one request in
// flight looks the same, because records queue up during each round. The two differ once rounds become
// shorter: the trickle's rounds then carry fewer records, so early flushes would only add cost.
type Flow struct {
	mu       sync.Mutex
	client   string
	inFlight int
	ackedAt  time.Time

	began   time.Time // of the current round
	records int64     // in the current round
	paced   bool      // a batch arrived late in the round, so the client was free to send

	streak      int  // consecutive prompt rounds
	needed      int  // the streak at which early flushes begin
	slow, early mean // records in the rounds of the streak that followed a normal or an early flush

	since      time.Time // when early flushes began, or the flow was last reported
	sinceCount int64     // records since then
}

type mean struct{ sum, n int64 }

func (m *mean) add(v int64) { m.sum, m.n = m.sum+v, m.n+1 }

func (m *mean) value() float64 { return float64(m.sum) / float64(max(m.n, 1)) }

type flowKey struct{}

// Context returns a context whose appends belong to f. clientID is called only the first time.
func (f *Flow) Context(ctx context.Context, clientID func() string) context.Context {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.client == "" {
		f.client = cmp.Or(clientID(), "(no client.id)")
	}
	return context.WithValue(ctx, flowKey{}, f)
}

// flowOf returns the flow of an append. Appends without one, as from the HTTP API, share the Log's.
func (l *Log) flowOf(ctx context.Context) *Flow {
	if f, ok := ctx.Value(flowKey{}).(*Flow); ok {
		return f
	}
	return &l.anonymous
}

// add counts a batch, and reports whether its producer is waiting. A report is returned periodically.
func (f *Flow) add(records int64, now time.Time) (waiting bool, report *WaitingProducer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.inFlight++; f.inFlight == 1 {
		f.beginRound(now)
	}
	f.paced = f.paced || now.Sub(f.began) > promptWithin
	if waiting = f.streak >= f.needed && !f.paced; !waiting {
		f.since, f.sinceCount = now, 0
	} else if took := now.Sub(f.since); took >= reportAfter && f.client != "" {
		report = &WaitingProducer{f.client, float64(f.sinceCount) / took.Seconds(), int64(math.Round(f.early.value()))}
		f.since, f.sinceCount = now, 0
	}
	f.records, f.sinceCount = f.records+records, f.sinceCount+records
	return waiting, report
}

// beginRound judges the round that has ended. Its records queued up during the round before it.
func (f *Flow) beginRound(now time.Time) {
	f.needed = max(f.needed, minPromptRounds)
	if f.streak > f.needed {
		f.early.add(f.records)
	} else if f.streak > 1 {
		f.slow.add(f.records)
	}
	shrunk := f.early.n >= 2 && f.early.value() < 0.75*f.slow.value()
	prompt := now.Sub(f.ackedAt) <= promptWithin && !f.paced && !shrunk
	if f.began, f.records, f.paced = now, 0, false; prompt {
		f.streak++
		return
	}
	if f.streak >= f.needed+trialRounds {
		f.needed = minPromptRounds
	} else if f.streak >= f.needed {
		f.needed = min(4*f.needed, maxPromptRounds)
	}
	f.streak, f.slow, f.early = 0, mean{}, mean{}
}

func (f *Flow) finish(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inFlight, f.ackedAt = f.inFlight-1, now
}

// WaitingProducer is a client that sends more only when its earlier batches are acknowledged.
type WaitingProducer struct {
	Client           string // its client.id
	RecordsPerSecond float64
	RecordsInFlight  int64 // on average
}

// Remedy names the client setting that raises the producer's throughput.
func (p WaitingProducer) Remedy() string {
	if p.RecordsInFlight <= 1 {
		return "send records asynchronously instead of waiting for each; if records are large, also raise batch.size"
	}
	return "raise batch.size, for example to 1048576 (in Kafka Connect, producer.override.batch.size), " +
		"and avoid frequent calls of flush"
}

// waitingProducers holds the recent reports of all flows.
type waitingProducers struct {
	mu      sync.Mutex
	reports map[reportKey]producerReport
}

type reportKey struct {
	topic  tiers.TopicID
	client string
}

type producerReport struct {
	WaitingProducer
	at, logged time.Time
}

func (w *WAL) reportWaiting(p Partition, producer WaitingProducer) {
	now, key := time.Now(), reportKey{p.ID.Topic, producer.Client}
	w.waiting.mu.Lock()
	reports := w.waiting.reports
	maps.DeleteFunc(reports, func(_ reportKey, r producerReport) bool { return now.Sub(r.at) > logEvery })
	old, known := reports[key]
	fits := known || len(reports) < maxReports
	due := fits && now.Sub(old.logged) >= logEvery
	if due {
		old.logged = now
	}
	if fits {
		reports[key] = producerReport{producer, now, old.logged}
	}
	w.waiting.mu.Unlock()
	if due {
		w.o.Log.Warn("a producer's throughput is limited by the latency of an object-first topic", "topic", p.Topic,
			"client_id", producer.Client, "records_per_second", int64(producer.RecordsPerSecond),
			"records_in_flight", producer.RecordsInFlight, "remedy", producer.Remedy())
	}
}

// WaitingProducers returns the clients of this node that have recently been limited by a topic's latency.
func (w *WAL) WaitingProducers(topic tiers.TopicID) (out []WaitingProducer) {
	w.waiting.mu.Lock()
	defer w.waiting.mu.Unlock()
	for key, r := range w.waiting.reports {
		if key.topic == topic && time.Since(r.at) <= reportedFor {
			out = append(out, r.WaitingProducer)
		}
	}
	slices.SortFunc(out, func(a, b WaitingProducer) int { return cmp.Compare(a.Client, b.Client) })
	return out
}
