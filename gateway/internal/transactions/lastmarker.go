package transactions

// Producer state has the time and the serial of a producer's last marker, but not its type or offset.
// The marker is therefore read from the log.

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	searchBytes = 256 << 20 // the most that one search reads
	searchRead  = 1 << 20
	firstRadius = 16 // offsets
)

// markerSearch looks for one marker in a log.
type markerSearch struct {
	log    *partition.Owner
	state  partition.ProducerState
	budget int
}

// lastOutcome returns the type of a producer's last marker, or unknown if the log no longer has it or
// it is too far from where it should be. Lookups by time can skip markers, and clients choose the times
// of records, so the search widens around both the lookup's result and the log end.
func lastOutcome(ctx context.Context, o *partition.Owner, p partition.ProducerState) (outcome, error) {
	near, err := o.ListOffset(ctx, max(p.LastTimestamp, 0), partition.ReadUncommitted, tiers.NoEpoch)
	if err != nil {
		return unknown, err
	}
	o.AwaitMarkers(ctx)
	v, s := o.View(), markerSearch{o, p, searchBytes}
	end := v.HighWatermark
	if near.Offset == tiers.NoOffset {
		near.Offset = end
	}
	for radius := tiers.Offset(firstRadius); s.budget > 0; radius *= 8 {
		for _, center := range []tiers.Offset{near.Offset, end} {
			found, err := s.scan(ctx, max(center-radius, v.LogStart), min(center+radius, end))
			if found != unknown || err != nil {
				return found, err
			}
		}
		if radius >= end-v.LogStart {
			break
		}
	}
	if end < v.LogEnd && time.Since(time.UnixMilli(p.LastTimestamp)) < resumeWait {
		return unknown, errors.New("the last marker may not be replicated yet")
	}
	return unknown, nil
}

// scan reads the offsets [from, end).
func (s *markerSearch) scan(ctx context.Context, from, end tiers.Offset) (outcome, error) {
	for from < end && s.budget > 0 {
		read, err := s.log.Read(ctx, partition.ReadRequest{
			From: from, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: searchRead, MinOne: true,
		})
		if err != nil {
			return unknown, err
		}
		s.budget -= len(read.Records)
		began := from
		for b, err := range batch.Split(read.Records) {
			if err != nil { // the last batch may be cut off
				break
			}
			if found := outcomeOf(b, s.state); found != unknown {
				return found, nil
			}
			from = max(from, b.Next())
		}
		if from == began {
			break
		}
	}
	return unknown, nil
}

// outcomeOf returns the type of b if it is the last marker of p.
func outcomeOf(b batch.Batch, p partition.ProducerState) outcome {
	if !b.Control() || b.ProducerID != p.ID || b.ProducerEpoch != p.Epoch || b.MaxTimestamp != p.LastTimestamp {
		return unknown
	}
	for _, found := range []outcome{committed, aborted} {
		m := p.Orphan()
		m.Commit = found == committed
		want, err := m.Batch(time.UnixMilli(p.LastTimestamp))
		if err == nil && bytes.Equal(b.Bytes[batch.HeaderSize:], want[batch.HeaderSize:]) {
			return found
		}
	}
	return unknown
}
