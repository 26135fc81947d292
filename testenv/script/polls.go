package script

import (
	"context"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// poll reads the next records of a consumer whose position the node stores, and returns their
// offsets.
func (w *World) poll(consumer string, tp tiers.TopicPartition, store bool) string {
	var got offsets
	failure := w.owner(tp, func(ctx context.Context, o *partition.Owner) error {
		res, err := o.Poll(ctx, partition.PollRequest{Group: consumer, Count: 100, MaxBytes: 1 << 20, Commit: store})
		h := w.history(tp)
		for _, r := range res.Records {
			w.ledger.read(h, r.Offset, string(r.Value))
			got.add(r.Offset)
		}
		return err
	})
	if failure != "" {
		return got.and(failure)
	}
	return got.String()
}

// progress returns a consumer's stored position.
func (w *World) progress(consumer string, tp tiers.TopicPartition) string {
	b, err := w.runningBroker()
	if err != nil {
		return errorText(err)
	}
	p, err := b.Progress(context.WithoutCancel(w.t.Context()), tp.Topic, tp.Partition, consumer)
	if err != nil {
		return errorText(err)
	}
	text := "none"
	if p.Stored != tiers.NoOffset {
		text = fmt.Sprint(p.Stored)
	}
	if p.LastPolled != tiers.NoOffset {
		text += fmt.Sprintf(", polled to %d", p.LastPolled)
	}
	return text
}
