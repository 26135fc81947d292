package broker

import (
	"context"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Progress is the position of a consumer or group in a partition. It is stored as a Kafka committed
// offset.
type Progress struct {
	History    tiers.HistoryGen
	Stored     tiers.Offset // the next offset to read; NoOffset: nothing is stored
	LastPolled tiers.Offset // last offset returned by a poll since the partition was opened, or NoOffset
	LogStart   tiers.Offset
	End        tiers.Offset // end of the readable records
}

// consumerPrefix begins the group names that store the progress of standalone consumers.
const consumerPrefix = "consumer:"

// maxReaderName is the longest name of a consumer or a group that polls, in bytes.
const maxReaderName = 1024

// GroupOf returns the group that stores the progress of the given consumer or group, or "" if both
// are empty.
func GroupOf(consumer, group string) (string, error) {
	const op = "check consumer name"
	switch {
	case consumer != "" && group != "":
		return "", tiers.E(tiers.InvalidRequest, op, "", "both consumer %q and group %q are set: give one of them", consumer, group)
	case len(consumer)+len(group) > maxReaderName:
		return "", tiers.E(tiers.InvalidRequest, op, "", "the name has %d bytes; at most %d are allowed", len(consumer)+len(group), maxReaderName)
	case strings.HasPrefix(group, consumerPrefix):
		return "", tiers.E(tiers.InvalidRequest, op, "", "group %q: the prefix %q is reserved for standalone consumers; use consumer %q",
			group, consumerPrefix, strings.TrimPrefix(group, consumerPrefix))
	case consumer != "":
		return consumerPrefix + consumer, nil
	}
	return group, nil
}

// Progress returns the position of a group that GroupOf has named.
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

// SetProgress stores the next offset that a group reads, raised to the log start. s is the session
// of the group's coordinator. It fails with Conflict if the partition was purged since history.
func (b *Broker) SetProgress(ctx context.Context, s control.Session, topic string, index int32, group string, history tiers.HistoryGen, next tiers.Offset) error {
	const op = "store progress"
	t, _ := b.Catalog().Topic(topic)
	tp := tiers.TopicPartition{Topic: topic, Partition: index}
	status, err := callLeader(ctx, b, b.leaders.status, tp, tp)
	v := status.Marks
	if err == nil && history == status.Gen && next > v.HighWatermark { // the status can lack acknowledged records
		var latest partition.OffsetAt
		latest, err = b.ListOffset(ctx, tp, partition.Latest)
		v.HighWatermark = latest.Offset
	}
	switch {
	case err != nil:
		return err
	case history != status.Gen:
		if err := checkHistoryExists(history, status.Gen); err != nil {
			return tiers.E(tiers.Conflict, op, tp.String(), "nothing was stored: %w", err)
		}
		return tiers.E(tiers.Conflict, op, tp.String(), "nothing was stored: offset %d was read before the partition was purged (history_gen was %d and is now %d); poll again", next, history, status.Gen)
	case next < 0 || next > v.HighWatermark:
		return tiers.E(tiers.OffsetOutOfRange, op, tp.String(), "nothing was stored: the next offset must be in [%d,%d], not %d", v.LogStart, v.HighWatermark, next)
	}
	rows := []control.OffsetCommit{
		{Group: group, Partition: tiers.PartitionID{Topic: t.ID, Index: index}, Gen: history, Offset: max(next, v.LogStart), Epoch: tiers.NoEpoch, At: b.o.Now()},
	}
	return b.CommitOffsets(ctx, rows, func() error { return b.o.Store.CommitOffsets(ctx, s, rows) })
}

// ForgetProgress deletes a group's position, so that it restarts at the log start. s is as for
// SetProgress.
func (b *Broker) ForgetProgress(ctx context.Context, s control.Session, topic string, index int32, group string) error {
	t, _ := b.Catalog().Topic(topic)
	tp := tiers.TopicPartition{Topic: topic, Partition: index}
	if _, err := callLeader(ctx, b, b.leaders.status, tp, tp); err != nil {
		return err
	}
	defer b.OffsetsChanged(group)
	if err := b.o.Store.DeleteOffsets(ctx, s, group, []tiers.PartitionID{{Topic: t.ID, Index: index}}); err != nil {
		return err
	}
	// The leader must follow even if the caller has gone, or it would keep reporting the deleted position.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Duration(ThroughElection))
	defer cancel()
	_, err := callLeader(ctx, b, b.leaders.resetLastPolled, tp, groupRequest{tp, group})
	return err
}

type groupRequest struct {
	Partition tiers.TopicPartition
	Group     string
}

func (b *Broker) resetLastPolled(ctx context.Context, r groupRequest) (struct{}, error) {
	o, err := b.Owner(r.Partition.Topic, r.Partition.Partition)
	if err == nil {
		err = o.ForgetPolled(ctx, r.Group)
	}
	return struct{}{}, err
}
