package admin

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

const (
	// bodyBudget bounds the memory of bodies with records that are here in part.
	bodyBudget = 128 << 20
	// perBodyByte is what a byte of one takes while its buffer grows.
	perBodyByte = 2
	// bodyStep is how much of one may come before it takes any of that, and how much it
	// takes at a time.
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
	done       func() // gives the room for the records back; nil: it is not whole yet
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
		b.release() // the room for the records has the buffer in it
	}
	return n, err
}

func (b *body) release() {
	b.s.bodies.Release(b.held)
	b.held = 0
}

// end gives everything back.
func (b *body) end() {
	b.release()
	if b.done != nil {
		b.done()
	}
}
