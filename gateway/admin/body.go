package admin

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

const (
	// bodyBudget limits the total memory of partially received produce bodies.
	bodyBudget = 128 << 20
	// perBodyByte is the memory that each byte of a body needs while its buffer grows.
	perBodyByte = 2
	// bodyStep is the size that a body may reach without a reservation, and the unit in which it
	// then reserves memory.
	bodyStep = 64 << 10
	// bodyWait bounds the wait for memory, which breaks deadlocks between partial bodies.
	bodyWait = 5 * time.Second
)

// body is a produce request's body. It reserves memory as bytes arrive, and memory for the records
// once complete, so a slow sender does not block others.
type body struct {
	io.ReadCloser
	s          *Server
	ctx        context.Context //nolint:containedctx // of the request: a reader is given none
	came, held int64
	done       func() // releases the memory for the records; nil until the body is complete
}

// Read fails with Busy if there is no memory.
func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.came += int64(n)
	if more := (b.came - b.held/perBodyByte) / bodyStep * bodyStep * perBodyByte; more > 0 && b.done == nil {
		ctx, cancel := context.WithTimeout(b.ctx, bodyWait)
		defer cancel()
		if b.s.bodies.Acquire(ctx, more) != nil {
			return n, tiers.E(tiers.Busy, "read body", "", "the memory budget for produce requests is exhausted; retry")
		}
		b.held += more
	}
	if errors.Is(err, io.EOF) && b.done == nil {
		done, rerr := b.s.reserve(b.ctx, b.came)
		if rerr != nil {
			return n, rerr
		}
		b.done = done
		b.release() // the reservation for the records includes the buffer
	}
	return n, err
}

func (b *body) release() {
	b.s.bodies.Release(b.held)
	b.held = 0
}

// end releases all reserved memory.
func (b *body) end() {
	b.release()
	if b.done != nil {
		b.done()
	}
}
