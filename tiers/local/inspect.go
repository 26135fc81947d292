package local

import (
	"context"
	"runtime"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// maxInspected is how many produced batches may be decompressed or compressed concurrently.
// The work is CPU-bound, and each decoder holds its codecs' buffers.
func maxInspected() int { return max(2, runtime.GOMAXPROCS(0)) }

func newDecoders() chan *batch.Decoder {
	c := make(chan *batch.Decoder, maxInspected())
	for range cap(c) {
		c <- batch.NewDecoder(0)
	}
	return c
}

// Inspector waits for a decoder to validate a produced batch. The pool is small to bound memory,
// and separate from Scan so that lookups never delay producers. Call done to release the decoder.
func (d *Disk) Inspector(ctx context.Context) (dec *batch.Decoder, done func(), err error) {
	select {
	case dec = <-d.decoders:
	case <-ctx.Done():
		return nil, nil, tiers.E(tiers.TimedOut, "validate batch", d.dir, "gave up waiting for other batches to be decompressed: %w", context.Cause(ctx))
	}
	return dec, func() { dec.Rest(); d.decoders <- dec }, nil
}
