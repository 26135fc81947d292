package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Effect describes what retention would delete from one partition under new settings.
type Effect struct {
	Partition int32
	partition.Forecast
	Unknown error // why the partition is unavailable; the forecast is then zero
}

// AlterEffects validates a change of settings without applying it, and returns the partitions that
// would lose more records under it. It fails like AlterConfigs.
//
// Deprecated: Use Preview.
func (b *Broker) AlterEffects(ctx context.Context, topic string, ops []ConfigOp, replace bool) ([]Effect, error) {
	p, err := b.Preview(ctx, topic, Proposal{Ops: ops, Replace: replace})
	if err != nil {
		return nil, err
	}
	effects, _, err := p.RetentionEffects(ctx)
	return effects, err
}

// RetentionEffects is AlterEffects, with a warning for each partition whose newest records it could not read.
func (p *Preview) RetentionEffects(ctx context.Context) (effects []Effect, warnings []string, _ error) {
	next := p.proposed.Configs
	if err := p.b.o.Format.Check(p.b.settings.LevelOf(next)); err != nil {
		return nil, nil, err
	}
	effects, unread := p.b.effects(ctx, p.topic, p.topic.Configs, next)
	for _, e := range unread {
		warnings = append(warnings, e.Unknown.Error())
	}
	return effects, warnings, nil
}

// effects returns the partitions that lose more records under the settings next than under current.
// unread has those that might also lose records that are only in the WAL.
func (b *Broker) effects(ctx context.Context, t control.Topic, current, next map[string]string) (out, unread []Effect) {
	before, after := b.settings.Config(current), b.settings.Config(next)
	var requests []forecastRequest
	for _, tp := range PartitionsOf(t) {
		requests = append(requests, forecastRequest{tp, current, true}, forecastRequest{tp, next, true})
	}
	partitionOf := func(r forecastRequest) tiers.TopicPartition { return r.Partition }
	forecasts, errs := OnLeaders(ctx, b, ThroughElection, b.leaders.forecast, requests, partitionOf)
	for i, p := range t.Partitions {
		old, e := forecasts[2*i], Effect{Partition: p.Index, Unknown: cmp.Or(errs[2*i], errs[2*i+1])}
		if e.Unknown == nil {
			e.Forecast = forecasts[2*i+1].Forecast
		}
		more := e.NewStart > old.NewStart || e.RemoteBytes > old.RemoteBytes
		if more || e.Unknown != nil && topicconfig.DeletesMore(before, after) {
			out = append(out, e)
		}
		f := forecasts[2*i+1]
		if e.Unknown == nil && f.Partial && topicconfig.DeletesMore(before, after) {
			unread = append(unread, Effect{Partition: p.Index, Unknown: f.omission(t.Name, p.Index)})
		}
	}
	return out, unread
}

// forecast is a leader's answer to a forecastRequest. One of release 0.5.0 sends only the embedded fields.
type forecast struct {
	partition.Forecast
	Partial                bool         // it may omit records although All was set
	UnreadStart, UnreadEnd tiers.Offset // those that the leader knows of
}

// omission describes what a partial forecast lacks.
func (f forecast) omission(topic string, index int32) error {
	what := fmt.Sprintf("offsets [%d,%d) of %s/%d", f.UnreadStart, f.UnreadEnd, topic, index)
	if f.UnreadStart >= f.UnreadEnd {
		what = fmt.Sprintf("any records of %s/%d from offset %d on", topic, index, f.UnreadStart)
	}
	return fmt.Errorf("the preview omits %s, which are still only in the write-ahead log; "+
		"retention may delete them too", what)
}

type forecastRequest struct {
	Partition tiers.TopicPartition
	Configs   map[string]string
	All       bool // also cover the records that are only in the WAL; a leader of release 0.5.0 ignores it
}

// localForecast returns what retention would delete from a partition under the given settings.
func (b *Broker) localForecast(ctx context.Context, r forecastRequest) (out forecast, _ error) {
	o, err := b.Owner(r.Partition.Topic, r.Partition.Partition)
	if err != nil {
		return out, err
	}
	c := b.settings.Config(r.Configs)
	if r.All {
		out.Forecast, err = forecastAll(ctx, o, c)
		if tiers.KindOf(err) != tiers.TimedOut || ctx.Err() != nil {
			return out, err
		}
		// The WAL is slow or unavailable. An unknown effect would need a confirmation, which scripts have never
		// had to give here, so the segments decide.
		held, err := b.localHoldings(ctx, r.Partition)
		if err != nil {
			return out, err
		}
		out.Partial, out.UnreadStart, out.UnreadEnd = true, held.Marks.LogStart, held.Marks.LogEnd
		for _, s := range held.Segments {
			if s.Tier != "wal" {
				out.UnreadStart = max(out.UnreadStart, s.Next)
			}
		}
	}
	out.Forecast, err = o.Forecast(ctx, c)
	return out, err
}

// forecastAll waits only briefly if another forecast of the same request has timed out. A leader answers for its
// partitions in turn, so an outage would otherwise cost a full wait for each of them.
func forecastAll(ctx context.Context, o *partition.Owner, c partition.Config) (partition.Forecast, error) {
	const briefly = 50 * time.Millisecond
	stalled := mesh.Shared[bool](ctx)
	if *stalled && o.Identity().Seal.Sealed() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, briefly)
		defer cancel()
	}
	out, err := o.ForecastAll(ctx, c)
	switch {
	case err != nil && ctx.Err() != nil: // a wait that was cut short is no evidence of an outage
		err = tiers.Unlabeled(tiers.TimedOut, err)
	case tiers.KindOf(err) == tiers.TimedOut:
		*stalled = true
	}
	return out, err
}

// holdings is a snapshot of a partition's offsets and segments.
type holdings struct {
	Marks    tiers.Watermarks
	Segments []partition.SegmentInfo

	DiskShort *bool `json:",omitempty"` // see Broker.diskShort; nil from releases up to 0.6.0
}

func (b *Broker) holdings(ctx context.Context, topic string, index int32) (holdings, error) {
	tp := tiers.TopicPartition{Topic: topic, Partition: index}
	return callLeader(ctx, b, b.leaders.holdings, tp, tp)
}

func (b *Broker) localHoldings(ctx context.Context, tp tiers.TopicPartition) (holdings, error) {
	o, err := b.Owner(tp.Topic, tp.Partition)
	if err != nil {
		return holdings{}, err
	}
	segments, err := o.Segments(ctx)
	return holdings{o.View().Watermarks, segments, new(b.diskShort())}, err
}

func localBytes(s partition.SegmentInfo) int64 {
	if s.Tier == "remote" || s.Tier == "wal" {
		return 0
	}
	return s.Bytes
}

func remoteBytes(s partition.SegmentInfo) int64 {
	if s.Tier == "local" {
		return 0
	}
	return s.Bytes
}

// explainSwitchOff adds the affected records and the remedies to errSwitchOff. It returns other
// errors unchanged.
func (b *Broker) explainSwitchOff(ctx context.Context, topic string, err error) error {
	t, ok := b.Catalog().Topic(topic)
	if !ok || !errors.Is(err, topicconfig.ErrSwitchOff) {
		return err
	}
	var segments int
	var offsets tiers.Offset
	var size int64
	var unknown []string
	for _, p := range t.Partitions {
		held, err := b.holdings(ctx, topic, p.Index)
		if err != nil {
			unknown = append(unknown, fmt.Sprint(p.Index))
			continue
		}
		offsets += held.Marks.LocalLogStart - held.Marks.LogStart
		for _, s := range held.Segments {
			if s.Tier == "remote" && s.Readable() && s.Base < held.Marks.LocalLogStart && s.Next > held.Marks.LogStart {
				segments++
				size += s.Bytes
			}
		}
	}
	also := ""
	if len(unknown) > 0 {
		also = fmt.Sprintf(" (excluding the unavailable partitions %s)", strings.Join(unknown, ", "))
	}
	return tiers.E(tiers.InvalidConfig, "alter configs", topic,
		"%w: it would delete %s in %s of %d bytes that %s only in the bucket%s. To keep them and stop uploading, set remote.storage.enable=true and remote.log.copy.disable=true. To delete them, set remote.storage.enable=false and remote.log.delete.on.disable=true",
		topicconfig.ErrSwitchOff, human.Count(offsets, "offset"), human.Count(segments, "segment"), size,
		human.Plural(offsets, "exists", "exist"), also)
}
