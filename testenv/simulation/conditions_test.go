package simulation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// conditions returns the status of m, which must answer within five seconds whatever is down.
func (m *machine) conditions() ([]admin.Condition, error) {
	began := time.Now()
	status, err := m.admin().Status(m.w.ctx)
	m.w.require(time.Since(began) < 5*time.Second, "the status took %s", time.Since(began))
	return status.Conditions, err
}

// awaitCondition waits until the status of m has a condition, given as its severity and its code.
func (m *machine) awaitCondition(want string) {
	m.w.eventually(want, func() error {
		all, err := m.conditions()
		if slices.ContainsFunc(all, func(c admin.Condition) bool { return c.Severity+" "+c.Code == want }) {
			return nil
		}
		return fmt.Errorf("%s reports %+v, %w", m.name, all, err)
	})
}

func (m *machine) awaitNoCondition() {
	m.w.eventually("a status without conditions", func() error {
		if all, err := m.conditions(); err != nil || len(all) > 0 {
			return fmt.Errorf("%s reports %+v, %w", m.name, all, err)
		}
		return nil
	})
}

// The remedy of each of these lies outside Strandline, and is the end of the fault.
func TestAnotherNodeReportsEachFaultUntilItEnds(t *testing.T) {
	for name, c := range map[string]struct {
		fault injector
		want  []string
	}{
		"crash": {crash((*mem.FS).KillCopy), []string{
			"warning status-incomplete", "error node-offline", "error partition-leaderless", "error under-replicated",
			"error too-few-in-sync",
		}},
		"bucket":    {cut(bucket), []string{"error bucket-unavailable", "error node-unfit"}},
		"full disk": {fillDisk, []string{"error disk-full"}},
		"links":     {cut(nextNode, previousNode), []string{"error node-unreachable", "warning status-incomplete"}},
		"full disk, unreachable": {
			func(w *world, m *machine) func() { return all(fillDisk(w, m), cut(nextNode, previousNode)(w, m)) },
			[]string{"error disk-unwritable"},
		},
		"database": {databaseDown, []string{"error database-unavailable", "error lease-lost"}},
	} {
		t.Run(name, func(t *testing.T) {
			topics := []*topic{
				{name: "one", partitions: nodes, replicas: 1},
				{name: "two", partitions: nodes, replicas: 2, settings: settings{"min.insync.replicas": "2"}},
			}
			scenario(t, topics, func(w *world) {
				w.startProducers()
				witness := w.machines[1]
				witness.awaitNoCondition()
				end := c.fault(w, w.machines[0])
				for _, want := range c.want {
					witness.awaitCondition(want)
				}
				end()
				w.recover(episode{})
				witness.awaitNoCondition()
			})
		})
	}
}

func TestCheckFailsAsSoonAsANodeHasCrashed(t *testing.T) {
	scenario(t, []*topic{{name: "t", partitions: 1, replicas: nodes}}, func(w *world) {
		witness := w.machines[1]
		witness.awaitNoCondition()
		end := crash((*mem.FS).KillCopy)(w, w.machines[0])
		witness.awaitFailure("node-offline") // the check never passes while the lease lasts
		end()
		witness.awaitNoCondition()
	})
}

func TestReplicaThatCannotReadTheWALIsReportedUntilItCan(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, a, b)
		w.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: "wal/data/", Sticky: true, Err: remote.ErrDenied})
		w.produce(p, "value")
		c.awaitCondition("warning consolidation-failing")
		w.bucket.Clear()
		c.awaitNoCondition()
		w.wantValues(p, "value")
	})
}

func TestLossThatOneNodeFoundIsShownAndEndedByAnother(t *testing.T) {
	twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
		checked(a.admin().RaiseFormatLevel(w.ctx, 4))(w)
		p := w.createOn("events", nil, b, a)
		b.uploadEach(p, "value")
		checked(a.admin().Trim(w.ctx, "events", 0, admin.Trim{To: new(admin.Position(1)), Confirm: true}))(w)
		w.eventually("the discovery of the loss", func() error {
			w.removeObjects("topics/")
			if found, err := a.admin().VerifyBucket(w.ctx, admin.VerifyBucket{}); len(found.Lost) == 0 {
				return fmt.Errorf("nothing is lost: %w", err)
			}
			return nil
		})
		b.awaitCondition("error trash-lost")
		checked(b.admin().EmptyTrash(w.ctx, admin.EmptyTrash{Topic: "events"}))(w)
		for _, c := range checked(b.conditions())(w) {
			w.require(c.Code != "trash-lost", "the accepted loss is still reported: %+v", c)
		}
	})
}

func TestStatusAdvisesWaitingForAReassignment(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.produce(w.createOn("t", nil, a, b), "record")
		defer w.net.Cut(a.name, c.name)()
		checked(b.admin().Rebalance(w.ctx, admin.Rebalance{Evacuate: &b.id}))(w)
		w.retry("the advice", func() error {
			status, err := b.admin().Status(w.ctx)
			return containing([]string{fmt.Sprint(status, err)}, "wait for the new replicas of 1 reassignment")
		})
	})
}
