package repair

// A follower can have batches that its leader has lost or never read, such as those of a lost WAL object. They are
// unchanged unless compaction or erasure has rewritten the log, both of which stop where the WAL starts.

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
)

// ReplicaCopies reads the batches of one leader epoch from the disks of the other replicas.
type ReplicaCopies struct {
	Replicas []Source
	Epoch    tiers.LeaderEpoch // a replica with another one at the same offsets has diverged
}

// Read returns consecutive batches, beginning with the one that holds want.From, and the offset that
// follows them. Only the first batch may exceed maxBytes. If no replica has it, records is empty and
// next is the first offset that one may have.
func (c ReplicaCopies) Read(
	ctx context.Context, want local.Range, maxBytes int,
) (records []byte, next tiers.Offset, unknown error) {
	next = want.To
	for _, replica := range c.Replicas {
		page, err := replica(ctx, want)
		if err != nil {
			unknown = cmp.Or(unknown, err)
			continue
		}
		size, end := c.usable(page, want, maxBytes)
		if size > 0 {
			return page.Records[:size], end, nil
		}
		if end > want.From {
			next = min(next, end)
		}
	}
	return nil, next, unknown
}

// usable measures the batches at the start of a page that continue the log at want.From. If there are
// none, next is the offset at which to ask the replica again.
func (c ReplicaCopies) usable(page Page, want local.Range, maxBytes int) (size int, next tiers.Offset) {
	next = page.Segment.To
	for h, b := range page.batches {
		// An empty batch stands for a loss that was accepted while another replica may have been offline.
		valid := h.LeaderEpoch == c.Epoch && h.Count > 0 && h.Next() > want.From && h.Next() <= want.To
		switch {
		case size == 0 && !valid:
			next = h.Next()
			continue
		case size == 0 && h.BaseOffset > want.From:
			return 0, h.BaseOffset
		case size > 0 && (!valid || h.BaseOffset != next || size+len(b) > maxBytes):
			return size, next
		}
		size, next = size+len(b), h.Next()
	}
	return size, next
}

// Lacking returns the parts of want that no replica has.
func (c ReplicaCopies) Lacking(ctx context.Context, want local.Range) (lost []local.Range, err error) {
	for want.From < want.To {
		records, next, err := c.Read(ctx, want, pageBytes)
		if err != nil {
			return nil, err
		}
		switch last := len(lost) - 1; {
		case len(records) > 0:
		case last >= 0 && lost[last].To == want.From:
			lost[last].To = next
		default:
			lost = append(lost, local.Range{From: want.From, To: next})
		}
		want.From = next
	}
	return lost, nil
}

// HasAny reports whether a replica has a record of want.
func (c ReplicaCopies) HasAny(ctx context.Context, want local.Range) (bool, error) {
	for want.From < want.To {
		records, next, err := c.Read(ctx, want, 1)
		if len(records) > 0 || err != nil {
			return len(records) > 0, err
		}
		want.From = next
	}
	return false, nil
}

// WatchWithheld returns the same replicas, and a function that reports whether one of them has withheld a page so far.
func WatchWithheld(replicas ...Source) (watched []Source, withheld func() bool) {
	seen := false
	for _, replica := range replicas {
		watched = append(watched, func(ctx context.Context, want local.Range) (Page, error) {
			page, err := replica(ctx, want)
			seen = seen || page.Withheld
			return page, err
		})
	}
	return watched, func() bool { return seen }
}
