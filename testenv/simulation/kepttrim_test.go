package simulation

// A replica cannot tell that a rollback has undone its trim if neither its disk nor the bucket has a trimmed record.

import (
	"fmt"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

// createEmpty returns a partition, and the stores from before its first record.
func (w *world) createEmpty(remote string, replicas ...*machine) (p *partition, older stores) {
	p = w.createOn("t", settings{"min.insync.replicas": "1", "remote.storage.enable": remote}, replicas...)
	w.awaitInSync(p, replicas...)
	return p, w.stores().clone()
}

// wantAfterFailover requires a follower to serve the records without any help from its leader.
func (w *world) wantAfterFailover(p *partition, leader, follower *machine, records []string) {
	w.passStatus(func(string) bool { return false })
	w.await(follower.name+" to be in sync", func() bool { return follower.inSync(p.row()) })
	w.sleep(time.Minute) // for the uploads
	w.crashNodes(leader)
	w.awaitInSync(p, follower)
	w.wantRecords(p, records)
}

func TestFollowerUndoesATrimWithItsLeader(t *testing.T) {
	for _, remote := range []string{"true", "false"} {
		for _, late := range []bool{false, true} {
			t.Run(fmt.Sprintf("tiered %s, late %t", remote, late), func(t *testing.T) {
				directed(t, func(w *world, a, b, _ *machine) {
					p, older := w.createEmpty(remote, a, b)
					w.stopNodes(b)
					w.produce(p, "returns")
					w.produce(p, "kept")
					checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
					w.startNodes(b)
					w.awaitInSync(p, a, b)
					w.restoreSharedStores(older)
					w.applyRecover(recoverOn(a, nil))
					w.own.setLost(false)
					if late { // b misses the check of the recovery
						w.startInTurn(0, 2)
						w.must(a.electIn("t"))
						w.sleep(2 * time.Minute)
					}
					w.startNodes(w.stoppedMachines()...)
					w.equal(w.awaitLeader(p).Identity().Node, a.nodeID())
					w.wantAfterFailover(p, a, b, atOffsets(0, "returns", "kept"))
				})
			})
		}
	}
}

// Only c has the first record. b has no reason to copy a's log again, because a gets that record later.
func TestRecoveryCopiesTheOldestRecordsToFollowers(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, older := w.createEmpty("false", a, b, c)
		w.produce(p, "oldest")
		w.stopNodes(b)
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.produce(p, "returns")
		w.stopNodes(c)
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		w.produce(p, "kept")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
		w.await("the deletion", func() bool { return !a.stores("oldest") && !b.stores("oldest") })
		w.restoreSharedStores(older)
		w.applyRecover(recoverOn(a, nil))
		w.own.setLost(false)
		w.startInTurn(0, 1)
		w.must(a.electIn("t"))
		w.awaitInSync(p, a, b)
		w.startNodes(c)
		w.passStatus(func(string) bool { return false })
		w.stopNodes(c)
		w.crashNodes(a)
		w.awaitInSync(p, b)
		w.wantValues(p, "oldest", "returns", "kept")
	})
}

// The leader has kept the trim, so repeating that removes nothing there. b still has the records.
func TestRepeatedTrimHoldsOnEveryReplica(t *testing.T) {
	for name, trim := range map[string]admin.Trim{
		"the same":      {To: new(admin.Position(2))},
		"a lower one":   {To: new(admin.Position(1))},
		"to free space": {To: new(admin.Position(2)), FreeSpace: true},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p, older := w.createEmpty("true", a, b)
				w.produce(p, "removed", "removed too")
				a.upload(p)
				w.produce(p, "kept")
				checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
				w.await("the deletion", func() bool { return !a.stores("removed") })
				w.restoreSharedStores(older)
				w.recoverAndStartAll(a)
				w.awaitInSync(p, a, b)
				w.equal(w.awaitLeader(p).View().LogStart, 2)

				trim.Confirm = true
				checked(a.admin().Trim(w.ctx, "t", 0, trim))(w)
				w.stopNodes(a)
				w.awaitInSync(p, b)
				w.stopNodes(b)
				w.startNodes(b)
				w.equal(w.awaitLeader(p).View().LogStart, *trim.To)
			})
		})
	}
}

// The accepted loss raises only a's log start, and b's falls again at each of its starts.
func TestFollowerKeepsTheStartAfterAnAcceptedLoss(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, older := w.createEmpty("false", a, b)
		w.produce(p, "given up")
		w.elect(p, b)
		w.elect(p, a)
		w.produce(p, "returns")
		w.produce(p, "kept")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
		w.restoreSharedStores(older)
		forgetTrims(a, b)
		w.applyRecover(recoverOn(a, nil))
		w.own.setLost(false)
		w.startInTurn(0, 2)
		w.rejected(a.electIn("t"), "node 2 may have them")
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.startInTurn(1)
		w.awaitInSync(p, a, b)
		w.sleep(lease)
		w.stopNodes(b)
		w.startNodes(b)
		w.elect(p, b)
		w.equal(w.awaitLeader(p).View().LogStart, 0)
		w.sleep(time.Minute)
		w.elect(p, a)
		w.equal(w.awaitLeader(p).Damage(), "[]")
		w.equal(len(a.glob("*-0.before-*")), 1)
		w.wantRecords(p, atOffsets(1, "returns", "kept"))
	})
}

func TestCompactedFollowerUndoesATrimWithItsLeader(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, _ := w.createEmpty("false", a, b)
		w.must(a.configure(p, settings{"cleanup.policy": "compact,delete"}))
		older := w.stores().clone()
		w.stopNodes(b)
		w.connect(p).write(keyed("returns", "trimmed"))
		w.connect(p).write(keyed("hot", "replaced"))
		w.connect(p).write(keyed("hot", "kept"))
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.await("the compaction", func() bool { return a.compact(p) == nil && !a.stores("replaced") })
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		w.restoreSharedStores(older)
		w.recoverAndStartAll(a)
		w.equal(w.awaitLeader(p).Identity().Node, a.nodeID())
		w.wantAfterFailover(p, a, b, append(atOffsets(0, "trimmed"), atOffsets(2, "kept")...))
	})
}
