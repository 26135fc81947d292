package kafka

import (
	"bufio"
	"container/list"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

// conn is one connection. Its reader goroutine owns frames; everything else is
// the handler's, which is the goroutine that runs serve. While Produce requests are
// in flight, the oldest of them owns the sending side (pipeline.go).
type conn struct {
	srv       *Server
	nc        net.Conn
	listener  *listener
	half      *half
	reader    frameReader
	gone      context.Context // ends when the client disconnects
	hangUp    context.CancelFunc
	done      chan struct{} // closed when the handler has finished
	rest      rest          // when the handler became idle
	peer      tiers.NodeID  // authenticated node, on an inter-node listener
	authState authState     // SASL state
	caller    access.Caller
	greeted   bool // authentication is over, and the reader has started
	pipeline  pipeline
	first     firstBatches
	flow      wal.Flow

	follower  followerSession                 // of a peer; only the handler uses it
	amendable atomic.Pointer[followerSession] // the same session, for the reader

	accepted time.Time
	silent   *list.Element // in half.silent until the first request; nil if the listener allows no silence

	needsNewEpoch atomic.Bool // see the function of that name

	turns                 fetchTurns
	dormant               dormantSet
	fetchTurn, bucketTurn quotaTurn
	unmuteBy              atomic.Pointer[time.Time] // nil if the session does not expire

	pace          pace          // rate at which the client receives responses
	errorThrottle errorThrottle // throttles repeated errors
	out           []byte        // reused buffer for the response being encoded
	vec           net.Buffers   // reused list of the response's pieces
}

// rest records when the handler last finished a request, so that the reader can distinguish an idle
// client from a waiting one.
type rest struct {
	since atomic.Int64 // Unix nanoseconds
	busy  atomic.Int32 // requests in flight
}

func (r *rest) end()   { r.busy.Add(1) }
func (r *rest) begin() { r.since.Store(time.Now().UnixNano()); r.busy.Add(-1) }

// left returns the remainder of an idle timeout.
func (r *rest) left(wait time.Duration) time.Duration {
	if r.busy.Load() > 0 {
		return wait
	}
	return wait - time.Duration(time.Now().UnixNano()-r.since.Load())
}

// keepOut is the largest response buffer that a connection keeps.
const keepOut = 256 << 10

func (s *Server) newConn(nc net.Conn, l *listener) *conn {
	if l.tls != nil {
		if l.allowsSilence() {
			nc = &peekedConn{Conn: nc}
		}
		nc = tls.Server(nc, l.tls)
	}
	c := &conn{srv: s, nc: nc, listener: l, half: s.halfOf(l), done: make(chan struct{}), accepted: time.Now()}
	c.caller = access.Caller{Principal: access.Anonymous, Peer: fmt.Sprint(nc.RemoteAddr()), Host: hostOf(nc.RemoteAddr())}
	c.rest.since.Store(time.Now().UnixNano())
	c.reader = frameReader{srv: s, half: c.half, nc: nc, r: bufio.NewReaderSize(nc, 4<<10), apis: s.apis, most: s.lim.MaxControlBytes, rest: &c.rest}
	c.reader.mayIdle = l.allowsSilence()
	c.gone, c.hangUp = context.WithCancel(c.half.ctx)
	return c
}

// drop closes a connection immediately. It may already be closed.
func drop(nc net.Conn) {
	if t, ok := nc.(*tls.Conn); ok {
		nc = t.NetConn() // tls.Conn.Close would block on sending close_notify
	}
	_ = nc.Close()
}

// serve handles requests until the client disconnects or the connection must be closed.
func (c *conn) serve() {
	if !c.open() {
		_ = c.nc.Close() // No response is pending.
		c.hangUp()
		return
	}
	frames := make(chan frame)
	c.greeted = true
	go c.read(frames)
	for f := range frames {
		if !c.handle(f) {
			break
		}
	}
	c.pipeline.drain()
	c.endFollowerSession()
	c.dormant.clear()
	close(c.done)
	_ = c.nc.Close() // A close error loses no data.
	for f := range frames {
		c.srv.release(f)
	}
	c.hangUp()
}

// open performs the TLS handshake and authentication, and reports whether they succeeded.
func (c *conn) open() bool {
	if c.listener.Trust != nil {
		return c.admitPeer()
	}
	if err := c.secure(); err != nil {
		c.end(err)
		return false
	}
	return len(c.listener.Mechanisms) == 0 || c.signIn()
}

// read is the reader goroutine.
func (c *conn) read(frames chan<- frame) {
	defer close(frames)
	for first := true; ; first = false {
		f, err := c.reader.next(c.gone)
		if err != nil {
			c.end(err)
			return
		}
		if c.listener.Trust != nil && isAmendment(f) { // the handler may be waiting for it
			if err := c.amend(f); err != nil {
				c.end(err)
				return
			}
			continue
		}
		if first && c.silent != nil {
			c.srv.endSilence(c)
		}
		f.throttledUntil = c.chargeProduce(f)
		select {
		case frames <- f:
			c.mute(f.throttledUntil)
		case <-c.done:
			c.srv.release(f)
			return
		}
	}
}

// end records why reading stopped. During shutdown, requests in flight continue.
func (c *conn) end(err error) {
	if c.half.stopping.Load() {
		return
	}
	c.hangUp()
	var p *protocolError
	switch {
	case errors.As(err, &p):
		c.complain(p)
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.srv.log.Debug("idle or slow connection closed", "peer", c.nc.RemoteAddr().String(), "listener", c.listener.Name)
	case !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed):
		c.srv.log.Debug("connection ended", "peer", c.nc.RemoteAddr().String(), "listener", c.listener.Name, "err", err)
	}
}

func (c *conn) complain(p *protocolError) {
	c.srv.metrics.protocol.WithLabelValues(p.reason).Inc()
	c.srv.warn(p.reason, "connection closed after a protocol error",
		"client_id", c.clientName(), "peer", c.caller.Peer, "listener", c.listener.Name, "reason", p.text)
}

// handle responds to one request or, for a Produce, starts it. It returns false if the
// connection is to be closed.
func (c *conn) handle(f frame) (goOn bool) {
	c.rest.end()
	defer c.rest.begin()
	c.pace.requestArrived(f.arrived)
	q := &call{ctx: c.half.ctx, gone: c.gone, conn: c, version: f.version, arrived: f.arrived, frame: f}
	c.guarded(f, func() {
		defer q.release()
		goOn = c.dispatch(f, q)
	})
	if goOn && q.usage.until.After(f.throttledUntil) { // the reader waits for the rest
		c.mute(q.usage.until)
	}
	return goOn
}

// guarded runs a step of a request and logs a panic instead of propagating it.
func (c *conn) guarded(f frame, step func()) {
	defer func() {
		if r := recover(); r != nil {
			c.srv.log.Error("panic while serving a request, connection closed; please report this", "api", apiName(f.key), "version", f.version,
				"peer", c.nc.RemoteAddr().String(), "panic", r, "stack", string(debug.Stack()))
		}
	}()
	step()
}

func (c *conn) dispatch(f frame, q *call) (goOn bool) {
	var err error
	if q.req, err = c.reader.apis.decode(f); err != nil {
		c.end(err)
		return false
	}
	if req, ok := q.req.(*kmsg.ProduceRequest); ok {
		q.pipelineCharge = c.pipeline.reserve(c.srv, int64(len(f.body))+appendOverhead*int64(1+max(len(req.Topics), countPartitions(req))))
	} else {
		c.pipeline.drain() // any other request observes the effects of all earlier ones
	}
	if c.pipeline.failed.Load() {
		return false
	}
	if err := c.checkSession(f.key); err != nil {
		c.end(err)
		return false
	}
	a := c.reader.apis[f.key]
	q.needs, q.hintedID = a.needs, c.usableHint(f.body)
	q.usage = c.usageOf(f)
	if !computes(f.key) {
		q.usage.stopClock()
	}
	ans := a.serve(c.srv, q)
	q.usage.chargeRequestTime()
	f.throttledUntil = q.usage.until
	if ans.complete != nil {
		c.completeAsync(q, ans.complete)
		return true
	}
	c.pipeline.drain()
	return c.respond(f, ans)
}

// respond sends the response to a request. It returns false if the connection is to be closed.
func (c *conn) respond(f frame, ans response) (goOn bool) {
	c.srv.metrics.requests.WithLabelValues(apiName(f.key), codeName(ans.code)).Inc()
	c.srv.metrics.duration.WithLabelValues(apiName(f.key)).Observe(time.Since(f.arrived).Seconds())
	if ans.fetch != nil {
		defer ans.fetch.release()
	}
	c.logRefusal(f, ans)
	if ans.hangUp {
		return false
	}
	var pause time.Duration
	if c.half == c.srv.clients { // followers back off per partition, so one failing partition must not delay the others
		pause = c.errorThrottle.after(f.key, ans.code, time.Now())
	}
	ans.report(max(pause, f.throttleTime()))
	if err := c.write(f, ans); err != nil {
		c.srv.log.Debug("response write failed", "peer", c.nc.RemoteAddr().String(), "api", apiName(f.key), "err", err)
		return false
	}
	if pause > 0 {
		c.srv.metrics.throttled.Add(pause.Seconds())
		c.wait(pause)
	}
	return !ans.last
}

// write sends a response.
func (c *conn) write(f frame, a response) error {
	c.out, c.vec = c.out[:0], c.vec[:0]
	var size int
	switch {
	case a.fetch != nil:
		c.out = appendHeader(c.out, f.corr, f.key, a.fetch.version >= 12)
		c.out, c.vec, size = a.fetch.encode(c.out, c.vec)
		c.pace.responseStarted(size, time.Now())
	case a.resp != nil:
		c.out = appendHeader(c.out, f.corr, f.key, a.resp.IsFlexible())
		c.out = a.resp.AppendTo(c.out)
		c.vec = append(c.vec, c.out)
		size = len(c.out)
	default:
		return nil
	}
	if size-4 > 1<<31-1 {
		return fmt.Errorf("response of %d bytes exceeds the maximum size of a Kafka response", size)
	}
	binary.BigEndian.PutUint32(c.out, uint32(size-4))
	err := c.send(c.vec)
	c.srv.metrics.sent.Add(float64(size))
	clear(c.vec[:cap(c.vec)])
	if cap(c.out) > keepOut {
		c.out = nil
	}
	return err
}

// sendStep is the number of bytes that a slow client must accept within WriteTimeout.
const sendStep = 1 << 20

// followerStep replaces sendStep for a follower, which would only request the same response again.
const followerStep = 128 << 10

// send writes vec in steps, so that the timeout applies to stalls and not to the response size.
func (c *conn) send(vec net.Buffers) error {
	size := sendStep
	if c.follower != nil {
		size = followerStep
	}
	for len(vec) > 0 {
		var step net.Buffers
		step, vec = cut(vec, size)
		if err := c.nc.SetWriteDeadline(time.Now().Add(c.srv.lim.WriteTimeout)); err != nil {
			return err
		}
		if _, err := step.WriteTo(c.nc); err != nil {
			return err
		}
	}
	return nil
}

// cut removes up to n bytes from the front of vec and returns them. It splits a larger buffer in
// place.
func cut(vec net.Buffers, n int) (front, rest net.Buffers) {
	total := 0
	for i, b := range vec {
		if total+len(b) > n {
			if i > 0 {
				return vec[:i:i], vec[i:]
			}
			front = net.Buffers{b[:n:n]}
			vec[0] = b[n:]
			return front, vec
		}
		total += len(b)
	}
	return vec, nil
}
