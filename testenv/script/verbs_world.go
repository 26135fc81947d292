package script

import (
	"context"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// worldVerbs returns the steps that control the node, the clock and faults.
func worldVerbs() map[string]verb {
	return map[string]verb{
		"hold": {"hold POINT [TOPIC]", func(a *args) action {
			point, topic := a.word("the point"), ""
			if len(a.words) > 0 {
				topic = a.word("the topic")
			}
			return func(w *World) string { return w.hold(point, topic) }
		}},
		"release": {"release POINT", func(a *args) action {
			point := a.word("the point")
			return func(w *World) string { return w.release(point) }
		}},
		"fail": {"fail POINT [TIMES]", func(a *args) action {
			point, times := a.word("the point"), int64(1)
			if len(a.words) > 0 {
				times = a.number("the count")
			}
			return func(w *World) string { return w.fail(point, int(times)) }
		}},
		"pass": {"pass DURATION", func(a *args) action {
			d := a.duration("the time")
			return func(w *World) string {
				w.passing = d
				return ""
			}
		}},
		"crash": {"crash", func(*args) action {
			return func(w *World) string { return w.crash((*mem.FS).KillCopy) }
		}},
		"power": {"power cut", func(a *args) action {
			if !a.maybe("cut") {
				a.fail("the word cut is missing")
			}
			return func(w *World) string { return w.crash((*mem.FS).SyncedCopy) }
		}},
		"stop":  {"stop", func(*args) action { return (*World).stop }},
		"start": {"start", func(*args) action { return (*World).start }},
		"restart": {"restart", func(*args) action {
			return func(w *World) string { return w.stop() + w.start() }
		}},
		"rebuild": {"rebuild", func(*args) action { return (*World).rebuild }},
		"damage": {"damage TOPIC OFFSET", func(a *args) action {
			tp, at := a.partition(), tiers.Offset(a.number("the offset"))
			return func(w *World) string { return w.corrupt(tp, at) }
		}},
		"sweep": {"sweep [all]", func(a *args) action {
			r := broker.SweepRequest{All: a.maybe("all")}
			return func(w *World) string {
				return w.withBroker(func(ctx context.Context, b *broker.Broker) error {
					_, err := b.Sweep(ctx, r)
					return err
				})
			}
		}},
		"dirs":    {"dirs", func(*args) action { return (*World).dirs }},
		"objects": {"objects", func(*args) action { return (*World).objects }},
	}
}
