package simulation

// Once a node has noticed a rollback of the database and the bucket, no shorter log assigns offsets again (N14).

import (
	"fmt"
	"slices"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
)

// offer lets a producer try a write on each running node for a while, and returns the values that were acknowledged.
func (w *world) offer(p *partition) (acknowledged []string) {
	w.sleep(2 * lease)
	for _, m := range w.machines {
		if m.running() == nil {
			continue
		}
		value := fmt.Sprint("offered at ", time.Now().Unix(), " to ", m.name)
		if _, err := w.produceOn(m, p, acksAll, value); err == nil {
			acknowledged = append(acknowledged, value)
		}
	}
	return acknowledged
}

// missNewest writes "new" after a copy of the stores, in which a replica that lacks it is still in sync.
func (w *world) missNewest(configs settings, stale *machine, replicas ...*machine) (*partition, stores) {
	p := w.createOld(configs, replicas...)
	older := w.stores().clone()
	w.sleep(15 * time.Second) // for its disk to notice the rollback
	w.stopNodes(stale)
	w.produce(p, "new")
	w.awaitCopies("new", replicas[0])
	w.restoreSharedStores(older)
	return p, older
}

// A producer keeps trying while the operator starts the nodes, stops them again and recovers.
func TestNoOrderOfStartsAndStopsReusesOffsetsAfterARollback(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}} {
		for _, stops := range [][]int{{0, 1, 2}, {2, 1, 0}} {
			t.Run(fmt.Sprint("starts=", order, ",stops=", stops), func(t *testing.T) {
				cluster.playEachStorage(t, func(w *world, configs settings) {
					w.start()
					a, b := w.machines[0], w.machines[1]
					p, _ := w.missNewest(configs, b, a, b)
					want := []string{"old", "new"}
					for _, i := range order {
						w.startNodes(w.machines[i])
						want = append(want, w.offer(p)...)
					}
					for _, i := range stops {
						w.stopNodes(w.machines[i])
						want = append(want, w.offer(p)...)
					}
					w.recoverAndStartAll(w.machines[stops[0]]) // after the election, it needs no replica's disk
					w.produce(p, "next")
					w.wantRecords(p, atOffsets(0, append(want, "next")...))
					w.wantNothingSetAside()
				})
			})
		}
	}
}

// A directory stores its stamp more often than its claim, and at a start or a stop also without renewing its lease.
func TestEveryNodeThatNoticesARollbackAwaitsTheReplicas(t *testing.T) {
	for name, end := range map[string]func(*world, *machine){
		"stop":  func(w *world, m *machine) { w.stopNodes(m) },
		"crash": func(w *world, m *machine) { w.sleep(lease); w.crashNodes(m) },
		"crash after a start": func(w *world, m *machine) {
			w.crashNodes(m)
			w.startNodes(m)
			w.crashNodes(m)
		},
	} {
		for _, ran := range []time.Duration{lease, lease + lease/24, lease + lease/12, lease + lease/8} {
			t.Run(fmt.Sprint(name, ", copied after ", ran), func(t *testing.T) {
				directed(t, func(w *world, a, b, _ *machine) {
					p := w.createOld(settings{}, a, b)
					w.sleep(ran)
					older := w.stores().clone()
					end(w, b)
					w.sleep(2 * lease) // its last fetch can still add it to the in-sync replicas
					w.awaitInSync(p, a)
					w.produce(p, "new")
					w.restoreSharedStores(older)

					w.startNodes(b)
					w.must(containing(b.logged(), "the control database is older than this node's data directory"))
					w.equal(w.offer(p), []string(nil))
					w.startInTurn(0, 2)
					w.wantValues(p, "old", "new")
				})
			})
		}
	}
}

func TestStatusNamesTheNodesThatARollbackAwaits(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		w.start()
		a, b := w.machines[0], w.machines[1]
		p, _ := w.missNewest(configs, b, a, b)
		w.startInTurn(1)
		w.must(containing(checked(b.conditions())(w), "awaits nodes 1, 3; start each with its data directory",
			"start a node with its ID and an empty directory"))
		w.must(b.electIn("t"))
		w.produce(p, "next")
		w.wantRecords(p, atOffsets(0, "old", "next"))
		w.startNodes(a)
		w.wantSetAside(a, "new")
	})
}

func TestRecoveryFollowsTheStartOfALostNodeAfterARollback(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		w.start()
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		p, _ := w.missNewest(configs, b, a, b)
		w.wipeNodes(b)
		w.startInTurn(0)
		w.stopNodes(a)
		if p.row().Seal.Sealed() {
			w.wantRecoveryToAwait("nodes 2, 3", a)
		}
		want := []string{"old", "new"}
		for _, m := range []*machine{b, c, a} {
			w.startNodes(m)
			want = append(want, w.offer(p)...)
		}
		w.stopNodes(w.machines...)
		w.recoverAndStartAll(a)
		w.wantRecords(p, atOffsets(0, want...))
		w.wantNothingSetAside()
	})
}

// The move finishes as soon as its target leads.
func TestRollbackKeepsTheOldReplicaOfAMovingPartition(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, a)
		w.produce(p, "old")
		w.stopNodes(b)
		w.must(a.reassign(p, b.id))
		w.sleep(15 * time.Second)
		older := w.stores().clone()
		w.produce(p, "new")
		w.awaitCopies("new", a)
		w.restoreSharedStores(older)
		w.startInTurn(0, 1, 2)
		w.stopNodes(a)
		w.equal(w.offer(p), []string(nil))
		w.startInTurn(0)
		w.stopNodes(a, b, c)
		w.recoverAndStartAll(a)
		w.wantValues(p, "old", "new")
	})
}

// The database has only the lost disk as in sync, although the other replica has caught up since.
func TestAutomaticUncleanElectionAwaitsTheReplicasAfterARollback(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOld(settings{"unclean.leader.election.enable": "true"}, a, b)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		older := w.stores().clone()
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		w.produce(p, "new")
		w.restoreSharedStores(older)
		w.wipeNodes(a)
		w.equal(w.startBesideProducer(p, c, a), []string(nil))
		w.wantRecovered(p, b, append([]string{"old", "new"}, w.startBesideProducer(p, b)...)...)
	})
}

func (w *world) corruptAcceptedLosses() {
	store := w.database.Load()
	writer := control.DocumentWriter{Store: store, Session: checked(store.OpenSession(w.ctx, 9))(w)}
	w.must(writer.Update(w.ctx, "accepted-losses", "", func([]byte) ([]byte, error) { return []byte("[]"), nil }))
}

func TestPlanNamesAnUnreadableRecordOfElections(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.missNewest(settings{"diskless.enable": "true"}, b, a, b)
		w.startInTurn(0, 1, 2)
		w.stopNodes(a, b, c)
		w.corruptAcceptedLosses()
		plan := w.applyRecover(recoverOn(c, nil))
		w.must(containing(plan.Unknown, "that an election has found only on a node's disk"))
		w.require(plan.Summary != "", "there is nothing to recover")
	})
}

func TestTakeOverRepeatsAPurgeThatAWaitingReplicaLacks(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		w.start()
		a, b := w.machines[0], w.machines[1]
		configs["min.insync.replicas"] = "1"
		p := w.createOn("classic", configs, a, b)
		w.produce(p, "purged")
		w.uploadAll(p, 1)
		older := w.stores().clone()
		w.sleep(15 * time.Second) // for its disk to notice the rollback
		w.stopNodes(b)
		w.must(a.broker().PurgeAcceptingLoss(w.ctx, "classic", broker.History{Gen: 1}))
		w.produce(p, "first")
		w.awaitCopies("first", a)
		w.restoreSharedStores(older)
		w.startInTurn(1, 2)
		w.equal(w.offer(p), []string(nil))
		w.wantPurgeAfterTakeOver(p, a)
	})
}

// wantPurgeAfterTakeOver follows the advice of a node whose purge is lost, after which the partition had "first".
func (w *world) wantPurgeAfterTakeOver(p *partition, m *machine) {
	w.wantTakeOverAdvice(m)
	w.takeOverOnce(m)
	w.stopNodes(w.machines...)
	w.recoverAndStartAll(m)
	w.wantValues(p, "first")
}

// The restored database has the transaction as open, and its abort marker would take the offset of the commit.
func TestTimeoutAbortsNoTransactionThatADiskHasCommitted(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, a, b)
		producer := w.patientProducer()
		producer.begin(true, p)
		w.sleep(lease) // for the bucket
		older := w.stores().clone()
		w.must(producer.end(true))
		w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 2)
		w.produce(p, "new")
		w.awaitCopies("new", a, b)
		want := w.committedKeys("t")
		w.restoreSharedStores(older)
		for _, i := range []int{2, 1, 0} {
			w.startInTurn(i)
			w.sleep(10 * time.Minute)
		}
		w.stopNodes(w.machines...)
		w.recoverAndStartAll(a)
		w.awaitEqual("the committed records", func() any { return w.committedKeys("t") }, want)
		w.wantNothingSetAside()
	})
}

// Release 0.6.0 marks no start, so the late node's own one is the first after the rollback that it can date.
func TestLateNodeReopensNoPartitionThatAnUnmarkedStartHasContinued(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, older := w.missNewest(settings{}, b, a, b)
		older.returnDisks(b, c)
		w.startUnmarked(b, func() { w.produce(p, "continued value") })
		w.startInTurn(0)
		w.require(!p.row().Placement.Rebuilt, "the late log can win an election: %+v", p.row())
		w.startNodes(b)
		w.wantValues(p, "old", "continued value")
		w.wantSetAside(a, "new")
	})
}

func TestPlanNamesTheOffsetsOfAnElectedLogThatIsLost(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, _ := w.missNewest(settings{"diskless.enable": "true"}, b, a, b)
		w.startInTurn(0, 1, 2)
		w.stopNodes(a, b, c)
		w.wipeNodes(a)
		w.equal(fmt.Sprint(w.applyRecover(recoverOn(c, nil)).Unconfirmed), "[t/0, offsets [1,2)]")
		w.own.setLost(false)
		w.startNodes(a, b, c)
		w.equal(w.offer(p), []string(nil))
		w.retry("accepting the loss", func() error { return c.admin().Reopen(w.ctx, "t", 0, true) })
		w.awaitEqual("the end", func() any { return w.awaitLeader(p).View().LogEnd }, 2)
	})
}

func TestRollbackToBeforeTheUpgradeAwaitsTheReplicas(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		w.start()
		a, b := w.machines[0], w.machines[1]
		p := w.createOld(configs, a, b)
		w.crashNodes(w.machines...)
		w.forgetStarts(control.ClaimRecord{}, w.machines...)
		older := w.stores().clone()
		w.startNodes(w.machines...)
		w.awaitInSync(p, a, b)
		w.sleep(time.Minute)
		w.stopNodes(b)
		w.produce(p, "new")
		w.awaitCopies("new", a)
		w.restoreSharedStores(older)
		w.startInTurn(1)
		w.equal(w.offer(p), []string(nil))
		w.startInTurn(0, 2)
		w.stopNodes(w.machines...)
		w.recoverAndStartAll(a)
		w.wantValues(p, "old", "new")
	})
}

func TestAdviceAfterARollbackNamesTheLongestLog(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, _ := w.missNewest(settings{"diskless.enable": "true"}, b, a, b)
		w.startInTurn(0)
		w.equal(a.broker().Cluster().ForecastUnclean(w.ctx, p.id())[p.id()].End, 2)
		w.startInTurn(1, 2)
		conditions := checked(b.conditions())(w)
		i := slices.IndexFunc(conditions, func(c admin.Condition) bool { return c.Code == "partition-offline" })
		w.require(i >= 0, "no partition is offline: %v", conditions)
		w.must(containing(conditions[i].Cause, a.recoveryAdvice()))
		w.must(containing(conditions[i].Next[0].Text, "run `strandline recover` once"))
	})
}
