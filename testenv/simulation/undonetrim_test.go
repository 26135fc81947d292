package simulation

// A rollback can undo a trim, which has also removed the leader epochs of its records from the replicas' checkpoints.

import (
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

// The second epoch begins after the restored bucket's records and before the trim. Only b still has those offsets.
func TestUndoneTrimReturnsTheRecordsOfEveryEpoch(t *testing.T) {
	for _, recovers := range []bool{true, false} {
		t.Run(fmt.Sprint("recover ", recovers), func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p := w.createOld(settings{}, a, b)
				older := w.stores().clone()
				w.produce(p, "first epoch")
				w.elect(p, b)
				w.elect(p, a)
				w.produce(p, "second epoch")
				a.upload(p)
				w.produce(p, "kept")
				checked(w.awaitLeader(p).DeleteRecords(w.ctx, 3))(w)
				w.awaitEqual("the trim of b", func() any { return b.localStart(p) }, tiers.Offset(3))
				w.restoreSharedStores(older)

				if recovers {
					w.recoverAndStartAll(a)
				} else {
					w.startInTurn(0, 1, 2)
					w.awaitLeader(p)
					w.stopNodes(w.machines...)
					w.recoverAndStartAll(a)
				}
				for _, leader := range []*machine{a, b, a} {
					w.awaitInSync(p, a, b)
					w.elect(p, leader)
					w.retry("the repair", func() error {
						_, err := w.awaitLeader(p).Verify(w.ctx, 0, true)
						return expecting(len(w.awaitLeader(p).Damage()) == 0, w.awaitLeader(p).Damage(), err)
					})
					w.wantValues(p, "old", "first epoch", "second epoch", "kept")
				}
			})
		})
	}
}
