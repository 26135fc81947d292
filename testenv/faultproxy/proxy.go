// Package faultproxy is an HTTP proxy that injects faults between a client and an S3 server. It
// delays, rejects, truncates, drops or corrupts the requests that a rule selects. The Host header
// is preserved, so signatures verify.
//
// A Proxy stops when its test ends. Rules may change while requests run. They are evaluated in
// the order added, and the first that is due applies.
package faultproxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"
)

// Action is what happens to a request.
type Action string

// The actions. Those that end in After forward the request before the fault.
const (
	Delay       Action = "delay"        // wait for Rule.Latency, then pass it on
	Status      Action = "status"       // read the body and respond with Rule.Status and Rule.Code, without forwarding
	Reset       Action = "reset"        // reset the connection at once
	Hang        Action = "hang"         // read the body and never respond
	CutRequest  Action = "cut request"  // pass on half of the body, then reset both sides
	DropAfter   Action = "drop after"   // forward the request, then reset the connection
	StatusAfter Action = "status after" // forward the request, then respond with Rule.Status and Rule.Code
	Truncate    Action = "truncate"     // send half of the response body, then reset
	Stall       Action = "stall"        // send half of the response body, then hang
	FlipBit     Action = "flip bit"     // corrupt one bit of the response body

	StallRequest Action = "stall request" // forward half of the body, then hang
	FlipRequest  Action = "flip request"  // corrupt one bit of the request body
	Bandwidth    Action = "bandwidth"     // wait for Rule.Latency, then move both bodies at Rule.Rate bytes a second
	Strip        Action = "strip"         // pass it on without the headers that begin with Rule.Headers (see Sign)
	StripAnswer  Action = "strip answer"  // remove response headers that begin with Rule.Headers

	// Actions that alter listings.
	ListNoToken   Action = "list: no token"    // truncated, without a continuation token
	ListSameToken Action = "list: same token"  // truncated, always with the same token
	ListDropKey   Action = "list: key missing" // its first key is missing
	ListOld       Action = "list: old"         // unchanged except for Rule.Age
)

// Rule selects requests and the fault to inject. Empty fields match all requests.
type Rule struct {
	Method string
	Key    string // the path contains it
	Query  string // a parameter that is present, as name or name=value
	Nth    int    // first matching request to affect; default 1
	Times  int    // requests to affect; default 1, all if negative

	Action  Action
	Latency time.Duration
	// TailShare is the fraction of delayed requests that wait for TailLatency instead of Latency.
	TailShare   float64
	TailLatency time.Duration

	Status  int    // 503 if 0
	Code    string // S3's error code; SlowDown for 503, none for others if empty
	Rate    int    // bytes a second
	Headers []string
	Age     time.Duration // subtracted from the modification times in listings
}

// LongTail returns the latency profile of a real store: 2% of the requests take 400 ms.
func LongTail(usual time.Duration) Rule {
	return Rule{Action: Delay, Times: -1, Latency: usual, TailShare: 0.02, TailLatency: 400 * time.Millisecond}
}

// Seen is a request that reached the proxy.
type Seen struct {
	Method, Path, Query string
	Header              http.Header
	Struck              Action // the injected fault; empty if there was none
}

// Proxy is a running proxy.
type Proxy struct {
	URL string

	upstream  string
	sign      func(*http.Request) // see Sign
	transport *http.Transport
	ended     context.Context //nolint:containedctx // ends hanging requests with the proxy

	mu    sync.Mutex
	rules []*armed
	seen  []Seen
}

type armed struct {
	Rule
	matched, hits int
}

// New starts a proxy in front of the server at upstream, such as http://127.0.0.1:7070. It runs
// until the test ends.
func New(tb testing.TB, upstream string) *Proxy {
	tb.Helper()
	var lc net.ListenConfig
	ln, err := lc.Listen(tb.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	ended, end := context.WithCancel(context.Background())
	p := &Proxy{
		URL:       "http://" + ln.Addr().String(),
		upstream:  strings.TrimSuffix(upstream, "/"),
		transport: &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64},
		ended:     ended,
	}
	server := &http.Server{Handler: p, ReadHeaderTimeout: time.Minute}
	done := make(chan error, 1)
	go func() { done <- server.Serve(ln) }()
	tb.Cleanup(func() {
		end()
		_ = server.Close()
		p.transport.CloseIdleConnections()
		if err := <-done; !errors.Is(err, http.ErrServerClosed) {
			tb.Error(err)
		}
	})
	return p
}

// Add appends a rule.
func (p *Proxy) Add(r Rule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules = append(p.rules, &armed{Rule: r})
}

// Clear removes all rules and recorded requests.
func (p *Proxy) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules, p.seen = nil, nil
}

// Seen returns the requests so far.
func (p *Proxy) Seen() []Seen {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]Seen(nil), p.seen...)
}

// Hits returns the number of requests that had a fault injected.
func (p *Proxy) Hits() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for _, r := range p.rules {
		n += r.hits
	}
	return n
}

// Sign re-signs requests whose headers the proxy changed, so that stripping a header simulates a
// server that ignores it.
func (p *Proxy) Sign(access, secret, region string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sign = func(r *http.Request) {
		r.Header.Del("Authorization")
		signed := signer.SignV4(*r, access, secret, "", region)
		r.Header = signed.Header
	}
}

// match returns the rule that is due for r, or one without an action.
func (p *Proxy) match(r *http.Request) Rule {
	p.mu.Lock()
	defer p.mu.Unlock()
	var due Rule
	for _, a := range p.rules {
		if due.Action == "" && a.due(r) {
			due = a.Rule
		}
	}
	p.seen = append(p.seen, Seen{Method: r.Method, Path: r.URL.Path, Query: r.URL.RawQuery, Header: r.Header.Clone(), Struck: due.Action})
	return due
}

func (a *armed) due(r *http.Request) bool {
	if !a.matches(r) {
		return false
	}
	a.matched++
	if a.matched < max(a.Nth, 1) || a.Times >= 0 && a.hits >= max(a.Times, 1) {
		return false
	}
	a.hits++
	return true
}

func (a *armed) matches(r *http.Request) bool {
	if a.Method != "" && a.Method != r.Method || !strings.Contains(r.URL.Path, a.Key) {
		return false
	}
	if a.Query == "" {
		return true
	}
	name, value, exact := strings.Cut(a.Query, "=")
	q := r.URL.Query()
	return q.Has(name) && (!exact || q.Get(name) == value)
}

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	rule := p.match(r)
	switch rule.Action {
	case Bandwidth:
		p.wait(r, max(rule.Latency, 1))
	case Delay:
		if rand.Float64() < rule.TailShare {
			rule.Latency = rule.TailLatency
		}
		p.wait(r, rule.Latency)
	case Status:
		_, _ = io.Copy(io.Discard, r.Body)
		writeError(w, rule)
		return
	case Reset:
		reset(w)
		return
	case Hang:
		_, _ = io.Copy(io.Discard, r.Body)
		p.wait(r, 0)
		reset(w)
		return
	default: // the other actions apply during or after forwarding
	}
	resp, err := p.forward(r, rule)
	if err != nil {
		reset(w)
		return
	}
	defer func() { _ = resp.Body.Close() }()
	p.respond(w, r, resp, rule)
}

// wait blocks for d, or indefinitely if d is 0. It returns early if the request or the proxy ends.
func (p *Proxy) wait(r *http.Request, d time.Duration) {
	var after <-chan time.Time
	if d > 0 {
		after = time.After(d)
	}
	select {
	case <-after:
	case <-r.Context().Done():
	case <-p.ended.Done():
	}
}

func (p *Proxy) forward(r *http.Request, rule Rule) (*http.Response, error) {
	out, err := http.NewRequestWithContext(r.Context(), r.Method, p.upstream+r.URL.RequestURI(), p.body(r, rule))
	if err != nil {
		return nil, err
	}
	out.Header = r.Header.Clone()
	out.Header.Del("Expect")
	out.Host = r.Host
	out.ContentLength = r.ContentLength
	if rule.Action == Strip {
		strip(out.Header, rule.Headers)
		p.mu.Lock()
		sign := p.sign
		p.mu.Unlock()
		if sign != nil {
			sign(out)
		}
	}
	return p.transport.RoundTrip(out)
}

func (p *Proxy) respond(w http.ResponseWriter, r *http.Request, resp *http.Response, rule Rule) {
	switch rule.Action {
	case DropAfter:
		_, _ = io.Copy(io.Discard, resp.Body)
		reset(w)
		return
	case StatusAfter:
		_, _ = io.Copy(io.Discard, resp.Body)
		writeError(w, rule)
		return
	default:
	}
	maps.Copy(w.Header(), resp.Header)
	if rule.Action == StripAnswer {
		strip(w.Header(), rule.Headers)
	}
	if rewrites(rule.Action) {
		b, _ := io.ReadAll(resp.Body)
		b = aged(rewrite(b, rule.Action), rule.Age)
		w.Header().Set("Content-Length", strconv.Itoa(len(b)))
		w.WriteHeader(resp.StatusCode)
		_, _ = w.Write(b)
		return
	}
	w.WriteHeader(resp.StatusCode)
	switch rule.Action {
	case Truncate, Stall:
		_, _ = io.CopyN(w, resp.Body, resp.ContentLength/2)
		_ = http.NewResponseController(w).Flush()
		if rule.Action == Stall {
			p.wait(r, 0)
		}
		reset(w)
	case FlipBit:
		b, _ := io.ReadAll(resp.Body)
		if len(b) > 0 {
			b[len(b)/2] ^= 1
		}
		_, _ = w.Write(b)
	case Bandwidth:
		if _, err := io.Copy(w, p.slowly(resp.Body, r, rule.Rate)); err != nil {
			reset(w)
		}
	default:
		if _, err := io.Copy(w, resp.Body); err != nil {
			reset(w) // propagate the server's disconnect
		}
	}
}

// writeError writes an S3 error response.
func writeError(w http.ResponseWriter, rule Rule) {
	status, code := rule.Status, rule.Code
	if status == 0 {
		status = http.StatusServiceUnavailable
	}
	if code == "" && status == http.StatusServiceUnavailable {
		code = "SlowDown"
	}
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	if code != "" {
		_, _ = fmt.Fprintf(w, `<?xml version="1.0" encoding="UTF-8"?><Error><Code>%s</Code><Message>injected</Message></Error>`, code)
	}
}

// reset closes the connection with a TCP reset, or aborts the handler if it cannot be hijacked.
func reset(w http.ResponseWriter) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = conn.Close()
}
