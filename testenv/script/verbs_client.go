package script

import (
	"fmt"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// clientVerbs returns the steps that act as clients.
func clientVerbs() map[string]verb {
	return map[string]verb{
		"append": {"append TOPIC COUNT [producer ID] [seq N]", func(a *args) action {
			tp, n := a.partition(), a.number("the count")
			p := producer{a.option("producer", -1), a.option("seq", 0)}
			return func(w *World) string { return w.produce(tp, n, p) }
		}},
		"fetch": {"fetch TOPIC OFFSET [and TOPIC OFFSET] [epoch E] [last E] [wait SECONDS] [least BYTES]", func(a *args) action {
			f := read(a.partition(), tiers.Offset(a.number("the offset")))
			for a.maybe("and") {
				f.parts = append(f.parts, reading{a.partition(), tiers.Offset(a.number("the offset"))})
			}
			f.current, f.last = tiers.LeaderEpoch(a.option("epoch", -1)), tiers.LeaderEpoch(a.option("last", -1))
			f.wait, f.least = time.Duration(a.option("wait", 0))*time.Second, int32(a.option("least", 1))
			return func(w *World) string { return w.fetch(f) }
		}},
		"consume": {"consume GROUP TOPIC", func(a *args) action {
			group, tp := a.word("the group"), a.partition()
			return func(w *World) string { return w.consume(group, tp) }
		}},
		"poll": {"poll CONSUMER TOPIC [auto]", func(a *args) action {
			name, tp := a.word("the consumer"), a.partition()
			store := a.maybe("auto")
			return func(w *World) string { return w.poll(name, tp, store) }
		}},
		"progress": {"progress CONSUMER TOPIC", func(a *args) action {
			name, tp := a.word("the consumer"), a.partition()
			return func(w *World) string { return w.progress(name, tp) }
		}},
		"join": {"join GROUP TOPIC", func(a *args) action {
			group, tp := a.word("the group"), a.partition()
			return func(w *World) string { return w.join(group, tp) }
		}},
		"commit": {"commit GROUP TOPIC OFFSET [epoch E]", func(a *args) action {
			group, tp := a.word("the group"), a.partition()
			p := position{tiers.Offset(a.number("the offset")), tiers.LeaderEpoch(a.option("epoch", -1))}
			return func(w *World) string { return errorText(w.commit(group, tp, p)) }
		}},
		"committed": {"committed GROUP TOPIC", func(a *args) action {
			group, tp := a.word("the group"), a.partition()
			return func(w *World) string { return formatResult(w.committed(group, tp)) }
		}},
		"end": {"end TOPIC EPOCH", func(a *args) action {
			tp, e := a.partition(), tiers.LeaderEpoch(a.number("the epoch"))
			return func(w *World) string { return formatResult(w.epochEnd(tp, e)) }
		}},
		"trim": {"trim TOPIC OFFSET", func(a *args) action {
			tp, to := a.partition(), a.number("the offset")
			return func(w *World) string { return w.trim(tp, to) }
		}},
	}
}

// formatResult formats v, or err if there is one.
func formatResult(v fmt.Stringer, err error) string {
	if err != nil {
		return errorText(err)
	}
	return v.String()
}
