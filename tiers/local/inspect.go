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

// Inspector waits for a decoder for a batch that somebody wants to write. There are few,
// since producers choose what a batch decompresses to, and none of them is for look-ups
// (Scan): who writes does not wait for those who search. done gives it back.
func (d *Disk) Inspector(ctx context.Context) (dec *batch.Decoder, done func(), err error) {
	select {
	case dec = <-d.decoders:
	case <-ctx.Done():
		return nil, nil, tiers.E(tiers.TimedOut, "inspect", d.dir, "waiting for other batches to be decompressed: %w", context.Cause(ctx))
	}
	return dec, func() { dec.Rest(); d.decoders <- dec }, nil
}
