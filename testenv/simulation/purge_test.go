package simulation

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/broker"
)

// A replica that was offline during a purge has only the new history after it returns, and
// serves only that as leader.
func TestReplicaThatWasOffline(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.produce(p, numbered("old", 10)...)
		w.stopNodes(c)
		w.must(a.broker().Purge(w.ctx, "t", broker.History{Gen: p.row().Gen}))
		w.produce(p, numbered("new", 12)...)
		w.startNodes(c)
		w.awaitInSync(p, a, b, c)
		for _, next := range []*machine{c, b} {
			w.elect(p, next)
			w.wantValues(p, numbered("new", 12)...)
		}
	})
}
