package remote

// This file limits byte rates, request rates and concurrency. Each retry passes the Gate again.

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Limits holds process-wide rate limits. 0 is unlimited.
type Limits struct {
	UploadBytes   int64 // per second
	DownloadBytes int64 // per second
	WriteRequests int64 // per second, of class A: PUT, POST, LIST
	ReadRequests  int64 // per second, of class B: GET, HEAD
}

// Concurrency limits per lane. Object stores favor few large writes and many small reads.
const (
	maxConcurrentWrites  = 16
	maxConcurrentReads   = 64
	maxConcurrentDeletes = 16
)

// Op is a kind of request to an object store.
type Op uint8

// The kinds of requests.
const (
	OpPut Op = iota
	OpCreateUpload
	OpUploadPart
	OpCompleteUpload
	OpAbortUpload
	OpGet
	OpHead
	OpList
	OpListUploads
	OpDelete
	OpDeleteMany
	OpSettings // reads the bucket's settings
	opEnd
)

// Class is the price class of a request: A for writes and listings, and B for reads. Deletions are
// free.
type Class uint8

// The classes.
const (
	ClassFree Class = iota
	ClassA
	ClassB
)

// String returns the name of the class in price lists.
func (c Class) String() string {
	switch c {
	case ClassA:
		return "A"
	case ClassB:
		return "B"
	default:
		return "free"
	}
}

// kind holds the properties of an Op.
type kind struct {
	name  string
	class Class
	lane  laneID
}

type laneID uint8

const (
	writeLane laneID = iota
	readLane
	deleteLane
	laneEnd
)

// String returns the lane's name in metrics and status output.
func (l laneID) String() string { return [laneEnd]string{"writes", "reads", "deletes"}[l] }

// kind returns the properties of o. A listing is priced like a write, but loads the store like a
// read.
func (o Op) kind() kind {
	return [opEnd]kind{
		OpPut:            {"put", ClassA, writeLane},
		OpCreateUpload:   {"create-upload", ClassA, writeLane},
		OpUploadPart:     {"upload-part", ClassA, writeLane},
		OpCompleteUpload: {"complete-upload", ClassA, writeLane},
		OpAbortUpload:    {"abort-upload", ClassFree, deleteLane},
		OpGet:            {"get", ClassB, readLane},
		OpHead:           {"head", ClassB, readLane},
		OpList:           {"list", ClassA, readLane},
		OpListUploads:    {"list-uploads", ClassA, readLane},
		OpDelete:         {"delete", ClassFree, deleteLane},
		OpDeleteMany:     {"delete-many", ClassFree, deleteLane},
		OpSettings:       {"settings", ClassB, readLane},
	}[o]
}

// String returns the request's label in metrics.
func (o Op) String() string { return o.kind().name }

// Request is one request to the store. Key may be a prefix.
type Request struct {
	Op  Op
	Key string
}

// GateOptions configures NewGate.
type GateOptions struct {
	Limits     Limits
	Registerer prometheus.Registerer // optional
}

// Gate rate-limits and meters a process's requests to a bucket. It is safe for concurrent use.
//
// Only keys under topics/ are limited, because a delayed claim check would stop the node. Deletions
// have their own lane and no rate limit, so uploads cannot delay retention.
type Gate struct {
	lanes    [laneEnd]*lane
	up, down *flow
	requests [ClassB + 1]*flow // nil for ClassFree
	meter    *Meter

	counted *prometheus.CounterVec
	bytes   [2]prometheus.Counter // up, down
}

// NewGate returns a Gate with the given limits.
func NewGate(o GateOptions) *Gate {
	g := &Gate{
		lanes: [laneEnd]*lane{newLane(maxConcurrentWrites), newLane(maxConcurrentReads), newLane(maxConcurrentDeletes)},
		up:    newFlow(o.Limits.UploadBytes),
		down:  newFlow(o.Limits.DownloadBytes),
		meter: newMeter(time.Now()),
	}
	g.requests[ClassA], g.requests[ClassB] = newFlow(o.Limits.WriteRequests), newFlow(o.Limits.ReadRequests)
	g.register(o.Registerer)
	return g
}

func (g *Gate) register(r prometheus.Registerer) {
	const sub = "bucket"
	g.counted = counters(r, sub, "requests_total", "Requests sent to the object store, including retries. The code is the HTTP status, or none.", "op", "class", "code")
	moved := counters(r, sub, "bytes_total", "Bytes sent to or received from the object store, including failed attempts.", "direction")
	g.bytes = [2]prometheus.Counter{moved.WithLabelValues("up"), moved.WithLabelValues("down")}
	for id, l := range g.lanes {
		labels := prometheus.Labels{"lane": laneID(id).String()}
		for _, series := range []struct {
			name, help string
			value      func(LaneState) int
		}{
			{"window", "Current limit on concurrent object store requests. It halves when the store throttles requests.", func(s LaneState) int { return s.Window }},
			{"in_flight", "Object store requests in flight.", func(s LaneState) int { return s.InFlight }},
			{"waiting", "Object store requests that are queued because the concurrency limit is reached.", func(s LaneState) int { return s.Waiting }},
		} {
			register(r, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Namespace: "strandline", Subsystem: sub, Name: series.name, Help: series.help, ConstLabels: labels,
			}, func() float64 { return float64(series.value(l.state())) }))
		}
		register(r, prometheus.NewCounterFunc(prometheus.CounterOpts{
			Namespace: "strandline", Subsystem: sub, Name: "slow_downs_total", Help: "Times the limit on concurrent object store requests was halved because the store throttled requests.", ConstLabels: labels,
		}, func() float64 { return float64(l.state().SlowDowns) }))
	}
}

// Limits returns the current rate limits.
func (g *Gate) Limits() Limits {
	return Limits{
		UploadBytes: g.up.rate.Load(), DownloadBytes: g.down.rate.Load(),
		WriteRequests: g.requests[ClassA].rate.Load(), ReadRequests: g.requests[ClassB].rate.Load(),
	}
}

// SetLimits changes the rates, including for transfers in flight. A negative rate is unlimited.
func (g *Gate) SetLimits(l Limits) {
	g.up.set(max(0, l.UploadBytes))
	g.down.set(max(0, l.DownloadBytes))
	g.requests[ClassA].set(max(0, l.WriteRequests))
	g.requests[ClassB].set(max(0, l.ReadRequests))
}

// Meter returns the gate's usage meter.
func (g *Gate) Meter() *Meter { return g.meter }

// LaneState is a snapshot of the concurrency limiter for one kind of request.
type LaneState struct {
	Name      string // writes, reads or deletes
	Most      int    // maximum concurrency
	Window    int    // current concurrency limit
	InFlight  int
	Waiting   int
	SlowDowns int64         // times that the window was halved
	Pause     time.Duration // remaining pause after throttling
}

// Lanes returns the state of each lane.
func (g *Gate) Lanes() []LaneState {
	out := make([]LaneState, len(g.lanes))
	for i, l := range g.lanes {
		out[i] = l.state()
		out[i].Name = laneID(i).String()
	}
	return out
}

// Begin blocks until the request may be sent or ctx ends. The caller reports progress to the
// Passage and must call Done. A nil Gate admits everything and counts nothing.
func (g *Gate) Begin(ctx context.Context, r Request) (*Passage, error) {
	if g == nil {
		return nil, nil
	}
	p := &Passage{gate: g, request: r, free: !strings.HasPrefix(r.Key, topicsPrefix)}
	k := r.Op.kind()
	if p.free {
		return p, nil
	}
	if f := g.requests[k.class]; f != nil {
		if _, err := f.take(ctx, 1); err != nil {
			return nil, err
		}
	}
	var err error
	if p.began, err = g.lanes[k.lane].enter(ctx); err != nil {
		p.giveRequestBack()
		return nil, err
	}
	return p, nil
}

// Passage tracks one admitted request and belongs to its sender. Other goroutines may call Sent, Up
// and Down before Done. A nil Passage does nothing.
type Passage struct {
	gate    *Gate
	request Request
	free    bool // exempt from the limits
	began   time.Time

	sent     atomic.Bool
	up, down atomic.Int64

	status     int // 0: no response
	retryAfter time.Duration
	done       bool
}

// Sent records that the request may have reached the store.
func (p *Passage) Sent() {
	if p != nil {
		p.sent.Store(true)
	}
}

// Answered records the response's HTTP status and Retry-After delay.
func (p *Passage) Answered(status int, retryAfter time.Duration) {
	if p != nil {
		p.sent.Store(true)
		p.status, p.retryAfter = status, retryAfter
	}
}

// AskUp blocks until it can reserve up to want upload bytes and returns their number. The caller
// reports their use with Up.
func (p *Passage) AskUp(ctx context.Context, want int) (int, error) {
	if p == nil || p.free {
		return want, nil
	}
	n, err := p.gate.up.take(ctx, int64(want))
	return int(n), err
}

// Up records that n of the reserved bytes were sent, and releases the others.
func (p *Passage) Up(granted, n int) {
	if p == nil {
		return
	}
	p.up.Add(int64(n))
	p.gate.bytes[0].Add(float64(n))
	if !p.free {
		p.gate.up.giveBack(int64(granted - n))
	}
}

// AskDown is like AskUp for the bytes of the response.
func (p *Passage) AskDown(ctx context.Context, want int) (int, error) {
	if p == nil || p.free {
		return want, nil
	}
	n, err := p.gate.down.take(ctx, int64(want))
	return int(n), err
}

// Down records that n of the reserved bytes were received, and releases the others.
func (p *Passage) Down(granted, n int) {
	if p == nil {
		return
	}
	p.down.Add(int64(n))
	p.gate.bytes[1].Add(float64(n))
	if !p.free {
		p.gate.down.giveBack(int64(granted - n))
	}
}

// Done releases the request's slot. An unsent request is neither counted nor charged to the rate.
// Done is idempotent.
func (p *Passage) Done() {
	if p == nil || p.done {
		return
	}
	p.done = true
	k := p.request.Op.kind()
	if p.sent.Load() {
		code := "none"
		if p.status > 0 {
			code = strconv.Itoa(p.status)
		}
		p.gate.counted.WithLabelValues(k.name, k.class.String(), code).Inc()
		p.gate.meter.add(p.request.Key, k.class, rejectedStatus(p.status), p.up.Load(), p.down.Load())
	} else {
		p.giveRequestBack()
	}
	if !p.free {
		p.gate.lanes[k.lane].leave(p.began, p.verdict(), p.retryAfter)
	}
}

func (p *Passage) giveRequestBack() {
	if f := p.gate.requests[p.request.Op.kind().class]; f != nil && !p.free {
		f.giveBack(1)
	}
}

// An upload of at least congestedSize bytes that averages less than congestedRate bytes per second
// shows that too many uploads share the link.
const (
	congestedSize = 1 << 20
	congestedRate = 256 << 10
)

// verdict classifies the finished request. Under an upload limit, slowness is intended.
func (p *Passage) verdict() verdict {
	v, sent := verdictOf(p.status), p.up.Load()
	if v != slowDown && sent >= congestedSize && p.gate.up.rate.Load() == 0 && time.Since(p.began) > span(sent, congestedRate) {
		return congested
	}
	return v
}

// verdictOf classifies an HTTP status. Any 503 counts as throttling, because the response to a HEAD
// request has no error code.
func verdictOf(status int) verdict {
	switch {
	case status == http.StatusTooManyRequests, status == http.StatusServiceUnavailable:
		return slowDown
	case status == 0, status >= http.StatusInternalServerError:
		return noVerdict
	}
	return accepted
}

// rejectedStatus reports whether the store did no work for the request.
func rejectedStatus(status int) bool {
	return status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}
