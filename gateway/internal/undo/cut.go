package undo

// A copy of a live topic ends where no transaction spans its partitions. Their last stable offsets are no such place:
// they are read at different times, and an open transaction can hide a committed one in only some of them.

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const partialTransactions = "the copy can end with only part of a transaction, because the topic's transactions did " +
	"not pause for it: if that matters, stop the topic's producers and restore it again"

// cut sets the end of each call that reads a live history, and reports whether no transaction spans those ends.
// Otherwise each call ends at its partition's last stable offset.
func (s *Service) cut(ctx context.Context, live control.Topic, calls []captureCall) (whole bool) {
	reads := func(c captureCall) bool { return c.Gen == live.Partitions[c.Partition.Index].Gen }
	if len(calls) == 1 || s.o.WhileDrained == nil || !slices.ContainsFunc(calls, reads) {
		return true
	}
	partitions, ends := broker.PartitionsOf(live), make([]tiers.Offset, len(calls))
	err := s.o.WhileDrained(ctx, live.ID, settleFor, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return each(ctx, len(calls), cutsAtOnce, func(ctx context.Context, i int) error {
			latest, err := s.o.Broker.ListOffset(ctx, partitions[i], partition.Latest)
			ends[i] = latest.Offset
			return err
		})
	})
	if err != nil {
		return false
	}
	for i := range calls {
		calls[i].Below = ends[i]
	}
	return true
}

// reachesCut reports whether each captured log ends where cut has chosen, if it has. A leader that was elected since
// can have a lower last stable offset.
func reachesCut(calls []captureCall, ends []tiers.Offset) bool {
	for i, c := range calls {
		if c.Below != logEnd && ends[i] < c.Below {
			return false
		}
	}
	return true
}
