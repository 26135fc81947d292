package simulation

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

func quorumTopic(name, ack string) *topic {
	t := &topic{name: name, settings: settings{"min.insync.replicas": "2"}}
	if ack != "" {
		t.settings["strandline.ack"] = ack
	}
	return t
}

func TestTwoOfThreeNodesAreEnough(t *testing.T) {
	for name, c := range map[string]struct {
		stop   injector
		topics []*topic
	}{
		"clean stops":    {restart, []*topic{quorumTopic("flushed", ""), quorumTopic("unflushed", "os")}},
		"power failures": {powerFailure, []*topic{quorumTopic("flushed", "")}},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, c.topics, func(w *world) {
				w.startProducers()
				var starts []func()
				for _, m := range w.machines {
					starts = append(starts, c.stop(w, m))
					w.sleep(2 * lease)
				}
				all(starts[:2]...)()
				w.awaitService("service without the last in-sync replica", w.partitions)
				starts[2]()
				w.recover(episode{})
			})
		})
	}
}

// The eligible replica can be elected, so consumers must not see a record that it lacks. They do
// see all others, also if the leader has changed.
func TestHighWatermarkWaitsForAnEligibleReplica(t *testing.T) {
	scenario(t, []*topic{quorumTopic("t", "")}, func(w *world) {
		p := w.partitions[0]
		w.partitions = nil // the checker does not know these records
		first := w.leaderOf(p)
		second, third := w.machines[first.id%nodes], w.machines[(first.id+1)%nodes]
		restart(w, third)
		w.eventually("a write", func() error { return w.produceTo(first, "t", -1) })
		startFirst := powerFailure(w, first)
		w.awaitRow("a failover", p, func(row control.Partition) bool { return len(row.Placement.Eligible) == 1 })
		w.awaitLatest(second, 1)

		w.eventually("a write with acks=1", func() error { return w.produceTo(second, "t", 1) })
		w.sleep(lease)
		w.awaitLatest(second, 1)
		w.skipEpochs(100)
		w.awaitEqual("the epoch", func() any { return w.awaitLeader(p).Identity().Epoch }, p.row().Epoch)
		w.awaitLatest(second, 1)
		startFirst()
		w.awaitRow("the return", p, func(row control.Partition) bool { return len(row.InSync) == 2 })
		w.awaitLatest(second, 2)

		heal := w.net.Cut(first.name, second.name)
		defer heal()
		leader := w.leaderOf(p)
		w.eventually("a write with acks=1", func() error { return w.produceTo(leader, "t", 1) })
		w.awaitRow("a lagging follower", p, func(row control.Partition) bool { return len(row.InSync) == 1 })
		w.sleep(lease)
		w.awaitLatest(leader, 2)
	})
}

// The first node back serves, although the cluster record still lists the dead nodes as online.
func TestFirstNodeBackKeepsItsPartitions(t *testing.T) {
	for name, downtime := range map[string]time.Duration{"live leases": 0, "expired leases": 2 * lease} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				led, followed := w.createOn("led", nil, a, b, c), w.createOn("followed", nil, b, a)
				w.produce(led, "before")
				w.produce(followed, "before")
				w.crashNodes(a, b, c)
				w.sleep(downtime)
				w.startNodes(a)
				for _, p := range []*partition{led, followed} {
					w.awaitInSync(p, a)
					w.awaitLeader(p)
					w.wantValues(p, "before")
				}
				w.startNodes(b, c)
			})
		})
	}
}

// A node that died during an outage of the database is still listed as online after it.
func TestStoppingNodeHandsNothingToASilentOne(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", nil, a, b)
		w.produce(p, "before")
		end := outage(databaseHost)(w, nil)
		w.crashNodes(b)
		w.sleep(2 * lease)
		end()
		w.sleep(lease / 2)
		restart(w, a)()
		w.awaitInSync(p, a)
		w.awaitLeader(p)
		w.wantValues(p, "before")
		w.startNodes(b)
	})
}

func TestFirstNodeBackGivesWayIfItMayHaveLostRecords(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"strandline.ack": "os"}, a, b, c)
		w.produce(p, "unflushed")
		w.killNodes((*mem.FS).SyncedCopy, a)
		w.crashNodes(b, c)
		w.sleep(2 * lease)
		w.startNodes(a)
		w.awaitInSync(p, b, c)
		w.startNodes(b, c)
		w.awaitLeader(p)
		w.wantValues(p, "unflushed")
	})
}
