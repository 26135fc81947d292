package script

import (
	"context"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// topicVerbs returns the steps that change or inspect topics.
func topicVerbs() map[string]verb {
	return map[string]verb{
		"topic": {"topic NAME [partitions N] [KEY=VALUE...]", func(a *args) action {
			name, partitions := a.word("the name"), a.option("partitions", 1)
			set := a.settings()
			return func(w *World) string { return w.create(name, partitions, set) }
		}},
		"set": {"set NAME KEY=VALUE...", func(a *args) action {
			name, set := a.word("the name"), a.settings()
			return func(w *World) string { return w.configure(name, set) }
		}},
		"delete": {"delete NAME", func(a *args) action {
			name := a.word("the name")
			return func(w *World) string { return w.remove(name) }
		}},
		"purge": {"purge TOPIC", func(a *args) action {
			tp := a.partition()
			return func(w *World) string { return w.purge(tp) }
		}},
		"roll": {"roll TOPIC", func(a *args) action {
			tp := a.partition()
			return func(w *World) string {
				return w.owner(tp, func(ctx context.Context, o *partition.Owner) error { return o.Roll(ctx) })
			}
		}},
		"copy": {"copy TOPIC", func(a *args) action {
			tp := a.partition()
			return func(w *World) string {
				return w.owner(tp, func(ctx context.Context, o *partition.Owner) error { return o.CopyAll(ctx) })
			}
		}},
		"retain": {"retain TOPIC", func(a *args) action {
			tp := a.partition()
			return func(w *World) string {
				return w.withBroker(func(ctx context.Context, b *broker.Broker) error { return b.Retain(ctx, tp.Topic, tp.Partition) })
			}
		}},
		"log": {"log TOPIC", func(a *args) action {
			tp := a.partition()
			return func(w *World) string { return w.showLog(tp) }
		}},
		"checkpoints": {"checkpoints TOPIC", func(a *args) action {
			tp := a.partition()
			return func(w *World) string { return w.checkpoints(tp) }
		}},
		"lost": {"lost TOPIC OFFSET", func(a *args) action {
			tp, at := a.partition(), tiers.Offset(a.number("the offset"))
			return func(w *World) string {
				w.ledger.lose(w.history(tp), at)
				return ""
			}
		}},
	}
}
