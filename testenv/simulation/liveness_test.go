package simulation

// What must hold once the faults have stopped, besides the goals of each partition.

import (
	"fmt"
	"slices"
	"strings"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

// awaitEndOfRequests requires that everything which operators and clients have begun so far ends. No
// obstacle is true in a healthy cluster, so naming one is no excuse.
func (w *world) awaitEndOfRequests() {
	since := time.Now()
	for _, p := range w.partitionsOf(func(t *topic) bool { return t.erased }) {
		w.eventually("the end of the erase requests", func() error {
			all, err := w.admin().Erases(w.ctx, p.topic.name)
			open := slices.DeleteFunc(all, func(e admin.Erase) bool { return e.Ended() || e.RequestedAt.After(since) })
			if len(open) > 0 {
				return fmt.Errorf("%+v", open)
			}
			return err
		})
	}
	w.eventually("the end of the transactions", func() error {
		all, err := w.admin().Transactions(w.ctx, false)
		open := slices.DeleteFunc(all, func(t admin.Transaction) bool { return t.StartedAt.After(since) })
		if len(open) > 0 {
			return fmt.Errorf("%+v", open)
		}
		return err
	})
	for _, p := range w.partitionsOf((*topic).cleaned) {
		w.eventually("a working cleaner for "+p.String(), func() error {
			s, err := w.admin().Compaction(w.ctx, p.topic.name, p.index)
			if s.Error != "" {
				return fmt.Errorf("%+v", s)
			}
			return err
		})
	}
}

// expectQuiet requires that the nodes, under the whole workload, stop warning in their health and their logs.
func (w *world) expectQuiet() {
	const span = 10 * time.Second
	w.eventually(fmt.Sprint(span, " without a warning"), func() error {
		before := w.log.length()
		w.sleep(span)
		warnings := slices.DeleteFunc(w.log.since(before), func(line string) bool {
			return !strings.Contains(line, "[WARN]") && !strings.Contains(line, "[ERROR]")
		})
		for _, m := range w.machines {
			health, err := m.admin().Ready(w.ctx)
			if err != nil {
				return err
			}
			warnings = append(warnings, health.Warnings...)
		}
		if len(warnings) > 0 {
			w.note("not quiet: %q", warnings)
			return fmt.Errorf("%q", warnings)
		}
		return nil
	})
}
