package broker

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Records that a policy expires stay in the bucket for a grace period. If the policy came from the
// node's defaults, removing that default must not end the grace period. The topic therefore records
// that it has had a policy.

// partitionPolicies returns the policy catalog as one partition uses it, or nil if there is none.
func (b *Broker) partitionPolicies() partition.Policies {
	if b.o.Policies == nil {
		return nil
	}
	return b.withPolicyInputs(noting{b.o.Policies, b})
}

// noting observes the policy decisions of a partition.
type noting struct {
	Policies
	b *Broker
}

// Note implements partition.Policies.
func (n noting) Note(j partition.Judgement) {
	n.Policies.Note(j)
	if j.Expired == 0 {
		return
	}
	if t, ok := n.b.Catalog().Topic(j.Pass.Topic); ok && graceFromDefaultOnly(t) {
		select {
		case n.b.trashes <- t.Name:
		default: // the next expiry tries again
		}
	}
}

// graceFromDefaultOnly reports whether a topic's grace period comes only from a node default.
func graceFromDefaultOnly(t control.Topic) bool {
	return t.Configs[topicconfig.PolicyModule] == "" && t.Configs[topicconfig.PreviousPolicy] == ""
}

func (b *Broker) noteTrashes(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case topic := <-b.trashes:
			if err := b.noteTrash(ctx, topic); err != nil {
				b.o.Log.Warn("failed to record in the topic's settings that segments expired by a policy must stay in the bucket for their grace period; retrying when records next expire", "topic", topic, "err", err)
			}
		}
	}
}

func (b *Broker) noteTrash(ctx context.Context, topic string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var t control.Topic
	err := b.updates.change(ctx, "store expiry grace period", topic, func(c *Catalog) error {
		var ok bool
		if t, ok = c.Topic(topic); !ok || !graceFromDefaultOnly(t) {
			return errDone
		}
		return nil
	}, func(ctx context.Context) error {
		next := map[string]string{}
		maps.Copy(next, t.Configs)
		next[topicconfig.PreviousPolicy] = " "
		_, err := b.o.Store.SetConfigs(ctx, b.updates.validated(), t.ID, t.Rev, next)
		return err
	})
	if errors.Is(err, errDone) {
		return nil
	}
	return err
}
