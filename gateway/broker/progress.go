package broker

import (
	"context"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Progress says how far a consumer or a group has come on a partition. It is kept
// where Kafka's committed offsets are, so both see the same.
type Progress struct {
	History    tiers.HistoryGen
	Stored     tiers.Offset // the next offset to read; NoOffset: nothing is stored
	LastPolled tiers.Offset // the last offset that polls gave since the partition was opened, stored or not; NoOffset: none
	LogStart   tiers.Offset
	End        tiers.Offset // of what can be read
}

// consumerPrefix begins the groups under which the progress of single consumers is
// kept.
const consumerPrefix = "consumer:"

// maxReaderName is the longest name of a consumer or a group that polls, in bytes.
const maxReaderName = 1024

// GroupOf returns the group under which the progress of a consumer or of a group is
// kept, whichever is given; an empty one if neither is.
func GroupOf(consumer, group string) (string, error) {
	const op = "name a consumer"
	switch {
	case consumer != "" && group != "":
		return "", tiers.E(tiers.InvalidRequest, op, "", "consumer %q and group %q: give one of them", consumer, group)
	case len(consumer)+len(group) > maxReaderName:
		return "", tiers.E(tiers.InvalidRequest, op, "", "a name of %d bytes: at most %d", len(consumer)+len(group), maxReaderName)
	case strings.HasPrefix(group, consumerPrefix):
		return "", tiers.E(tiers.InvalidRequest, op, "", "group %q: names that begin with %q are those of single consumers: ask for consumer %q",
			group, consumerPrefix, strings.TrimPrefix(group, consumerPrefix))
	case consumer != "":
		return consumerPrefix + consumer, nil
	}
	return group, nil
}

// Progress looks a group up that GroupOf has named.
func (b *Broker) Progress(ctx context.Context, topic string, index int32, group string) (Progress, error) {
	o, err := b.Owner(topic, index)
	if err != nil {
		return Progress{}, err
	}
	out := Progress{History: o.Identity().Gen}
	if out.LastPolled, err = o.LastPolled(ctx, group); err != nil {
		return Progress{}, err
	}
	out.Stored, err = b.host.registry.Progress(ctx, o.Identity().ID, out.History, group)
	v := o.View()
	out.LogStart, out.End = v.LogStart, v.LastStable
	return out, err
}

// SetProgress stores the next offset that a group is to read, also a lower one than
// there was; one below the log start becomes that, as in a reset. The session is the one in
// which the group's coordinator allows it. The offset is one of
// a history: after a purge it names other records, so that is a Conflict, and nothing is
// stored.
func (b *Broker) SetProgress(ctx context.Context, s control.Session, topic string, index int32, group string, history tiers.HistoryGen, next tiers.Offset) error {
	const op = "store progress"
	o, err := b.Owner(topic, index)
	if err != nil {
		return err
	}
	id, v := o.Identity(), o.View()
	switch {
	case v.Err != nil:
		return tiers.E(tiers.Other, op, id.Name.String(), "%w", v.Err)
	case history != id.Gen:
		return tiers.E(tiers.Conflict, op, id.Name.String(), "nothing was stored: offset %d is of history %d, and the partition has history %d: its records are others; poll again", next, history, id.Gen)
	case next < 0 || next > v.HighWatermark:
		return tiers.E(tiers.OffsetOutOfRange, op, id.Name.String(), "nothing was stored: the next offset to read is in [%d,%d], not %d", v.LogStart, v.HighWatermark, next)
	}
	return b.o.Store.CommitOffsets(ctx, s, []control.OffsetCommit{
		{Group: group, Partition: id.ID, Gen: history, Offset: max(next, v.LogStart), Epoch: tiers.NoEpoch, At: b.o.Now()},
	})
}

// ForgetProgress forgets how far a group has come: it begins anew at the log start. The
// session is as for SetProgress.
func (b *Broker) ForgetProgress(ctx context.Context, s control.Session, topic string, index int32, group string) error {
	o, err := b.Owner(topic, index)
	if err != nil {
		return err
	}
	if err := b.o.Store.DeleteOffsets(ctx, s, group, []tiers.PartitionID{o.Identity().ID}); err != nil {
		return err
	}
	return o.ForgetPolled(ctx, group)
}
