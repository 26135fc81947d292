package kafka

import "sync/atomic"

const (
	// maxPipelined is the number of Produce requests that a connection may have in flight.
	// librdkafka sends one request per partition, so it needs many more than Java's five.
	maxPipelined = 512
	// appendOverhead estimates the memory of a waiting append, mostly its goroutine stack.
	appendOverhead = 4 << 10
)

// pipeline holds the Produce requests of a connection that have started and have no response
// yet. The handler starts requests in order. Each completes on its own goroutine, which
// writes its response after the previous one. Only the handler calls pipeline methods.
//
// A request that starts while others are in flight is charged to Server.pipelined. When that
// budget is exhausted, a connection waits only for its own requests, so it always progresses.
type pipeline struct {
	inFlight []pipelined // oldest first; a prefix may have completed
	bytes    int64       // sum of their charges
	failed   atomic.Bool // a request has closed the connection
}

type pipelined struct {
	charge int64
	done   chan struct{} // closed once the request no longer uses the connection
}

// pipelineBytes is the size of Server.pipelined. One connection may use a quarter of it.
func (l Limits) pipelineBytes() int64 { return int64(l.InFlightRequestBytes) / 2 }

// reserve waits until a request that occupies size bytes may start, and returns its charge.
func (p *pipeline) reserve(s *Server, size int64) (charge int64) {
	for len(p.inFlight) > 0 {
		select {
		case <-p.inFlight[0].done:
		default:
			if len(p.inFlight) < maxPipelined && p.bytes+size <= s.lim.pipelineBytes()/4 && s.pipelined.TryAcquire(size) {
				return size
			}
		}
		p.awaitOldest()
	}
	return 0
}

// push adds a request. previous is the done channel of the request before it, or nil.
func (p *pipeline) push(charge int64) (previous <-chan struct{}, done chan struct{}) {
	if n := len(p.inFlight); n > 0 {
		previous = p.inFlight[n-1].done
	}
	done = make(chan struct{})
	p.inFlight, p.bytes = append(p.inFlight, pipelined{charge, done}), p.bytes+charge
	return previous, done
}

func (p *pipeline) awaitOldest() {
	oldest := p.inFlight[0]
	<-oldest.done
	p.inFlight, p.bytes = p.inFlight[1:], p.bytes-oldest.charge
}

// drain waits for all requests in flight.
func (p *pipeline) drain() {
	for len(p.inFlight) > 0 {
		p.awaitOldest()
	}
}

// completeAsync takes over a started request and its resources, and responds in its turn.
func (c *conn) completeAsync(q *call, complete func() response) {
	owned, header := *q, frame{key: q.frame.key, version: q.version, corr: q.frame.corr, arrived: q.arrived}
	header.throttledUntil = q.usage.until
	q.frame, q.pipelineCharge = frame{}, 0
	previous, done := c.pipeline.push(owned.pipelineCharge)
	c.rest.end()
	go func() {
		defer close(done)
		defer c.rest.begin()
		defer owned.release()
		ans, keepOpen := response{hangUp: true}, false
		c.guarded(header, func() { ans = complete() })
		owned.releaseFrame() // a client that reads slowly must not block other clients' requests
		if previous != nil {
			<-previous
		}
		c.guarded(header, func() { keepOpen = c.respond(header, ans) })
		if !keepOpen {
			c.pipeline.failed.Store(true)
			drop(c.nc)
			c.hangUp()
		}
	}()
}
