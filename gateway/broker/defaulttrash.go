package broker

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/partition"
)

// A policy that topics have from the node's defaults is named nowhere once the default is
// gone: then nothing would say that there may be something in their trash, and it would go
// at once, just when somebody has seen that the policy was wrong. So the topic notes it, as
// one does that has forgotten its own policy (forget).

// partitionPolicies returns the policy catalog as one partition uses it, or nil if there is none.
func (b *Broker) partitionPolicies() partition.Policies {
	if b.o.Policies == nil {
		return nil
	}
	return b.withPolicyInputs(noting{b.o.Policies, b})
}

// noting is what partitions ask policies through.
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
	if t, ok := n.b.Catalog().Topic(j.Pass.Topic); ok && forgetsTrash(t) {
		select {
		case n.b.trashes <- t.Name:
		default: // what expires next tells again
		}
	}
}

// forgetsTrash reports whether nothing but a default says that a topic may have trash.
func forgetsTrash(t control.Topic) bool {
	return t.Configs[policyModule] == "" && t.Configs[previousPolicy] == ""
}

func (b *Broker) noteTrashes(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case topic := <-b.trashes:
			if err := b.noteTrash(ctx, topic); err != nil {
				b.o.Log.Warn("a topic does not know yet that it has something in its trash: it is told again when more expires", "topic", topic, "err", err)
			}
		}
	}
}

func (b *Broker) noteTrash(ctx context.Context, topic string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var t control.Topic
	err := b.updates.change(ctx, "note trash", topic, func(c *Catalog) error {
		var ok bool
		if t, ok = c.Topic(topic); !ok || !forgetsTrash(t) {
			return errDone
		}
		return nil
	}, func(ctx context.Context) error {
		next := map[string]string{}
		maps.Copy(next, t.Configs)
		next[previousPolicy] = " "
		_, err := b.o.Store.SetConfigs(ctx, b.updates.validated(), t.ID, t.Rev, next)
		return err
	})
	if errors.Is(err, errDone) {
		return nil
	}
	return err
}
