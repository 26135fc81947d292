package broker

// Every preview of a change of settings starts with Broker.Preview, and then asks the result about the whole
// topic, within previewTime, or about one partition, without a limit.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// previewTime bounds the preview of a whole topic, which has to read every record.
const previewTime = 10 * time.Second

var errPreviewTime = errors.New("the topic is too large or the node too busy to count its records in time")

// Proposal is a change of settings that is only previewed.
type Proposal = topicconfig.Proposal

// Preview holds a topic's present and proposed settings.
type Preview struct {
	Before, After partition.Config

	b        *Broker
	topic    control.Topic
	proposed topicconfig.Proposed
}

// Preview resolves a change as AlterConfigs would, and changes nothing.
func (b *Broker) Preview(ctx context.Context, topic string, p Proposal) (*Preview, error) {
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "alter configs", topic, "there is no such topic")
	}
	proposed, err := b.configs.Propose(ctx, t, p)
	if err != nil {
		return nil, b.explainSwitchOff(ctx, topic, err)
	}
	return &Preview{b.settings.Config(t.Configs), b.settings.Config(proposed.Configs), b, t, proposed}, nil
}

// Refusal returns why the topic could not get the proposed settings, or nil. It does not test their policies.
func (p *Preview) Refusal(ctx context.Context) error {
	next := p.proposed.Configs
	if err := cmp.Or(p.proposed.Refusal, p.b.o.Format.Check(p.b.settings.LevelOf(next))); err != nil {
		return err
	}
	return p.b.configs.CheckFit(ctx, p.topic, next)
}

// Activated returns After as the topic would have it if the change were made now. The two differ only in how
// they treat the records that come of age later.
func (p *Preview) Activated() partition.Config {
	next := maps.Clone(p.proposed.Configs)
	p.b.settings.MarkActivation(p.topic.Configs, next, p.b.o.Format.Level(), p.b.o.Now())
	return p.b.settings.Config(next)
}

// PolicyEffects returns the partitions in which a retention policy would or might expire records. It returns
// none unless the change concerns retention.
func (p *Preview) PolicyEffects(ctx context.Context) (out []Effect) {
	if r := p.After.Retention; r.Policy == (partition.Policy{}) || r == p.Before.Retention {
		return nil
	}
	forecasts, errs := OnLeaders(ctx, p.b, ThroughElection, p.b.leaders.expiry, p.requests(), previewRequest.name)
	for i, f := range forecasts {
		if errs[i] != nil || f.NewStart > f.LogStart {
			out = append(out, Effect{p.topic.Partitions[i].Index, f, errs[i]})
		}
	}
	return out
}

// previewRequest carries its own deadline, so that a leader still returns the partitions that it
// finished in time.
type previewRequest struct {
	Partition tiers.TopicPartition
	Configs   map[string]string
	Deadline  time.Time
}

func (r previewRequest) name() tiers.TopicPartition { return r.Partition }

func (p *Preview) requests() (out []previewRequest) {
	for _, tp := range PartitionsOf(p.topic) {
		out = append(out, previewRequest{tp, p.proposed.Configs, time.Now().Add(previewTime)})
	}
	return out
}

// previewer returns the function with which a leader answers a previewRequest.
func previewer[Out any](
	b *Broker, count func(*partition.Owner, context.Context, partition.Config) (Out, error),
) func(context.Context, previewRequest) (Out, error) {
	return func(ctx context.Context, r previewRequest) (out Out, _ error) {
		o, err := b.Owner(r.Partition.Topic, r.Partition.Partition)
		if err != nil {
			return out, err
		}
		ctx, cancel := context.WithDeadline(ctx, r.Deadline)
		defer cancel()
		out, err = count(o, ctx, b.settings.Config(r.Configs))
		if err != nil && ctx.Err() != nil {
			err = errPreviewTime
		}
		return out, err
	}
}
