package simulation

// Which replica an unclean election chooses, and whom it waits for.

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// staggered returns a partition of which a has 10 records, b has 50, and c, the last in-sync replica, has 60.
// All nodes are down.
func (w *world) staggered(a, b, c *machine) *partition {
	p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b, c)
	values := numbered("v", 60)
	w.produce(p, values[:10]...)
	w.stopNodes(a)
	w.awaitInSync(p, b, c)
	w.produce(p, values[10:50]...)
	w.stopNodes(b)
	w.awaitInSync(p, c)
	w.produce(p, values[50:]...)
	w.stopNodes(c)
	return p
}

// electByAPI is `topic elect --unclean`.
func (m *machine) electByAPI() error { return m.electIn("t") }

func (m *machine) electIn(topic string) error {
	out, err := m.admin().Elect(m.w.ctx, topic, admin.Elect{Unclean: true})
	if err == nil && out.Partitions[0].Error != "" {
		return errors.New(out.Partitions[0].Error)
	}
	return err
}

// run sends the request of a command that the product has advised.
func (m *machine) run(command string) error {
	words := strings.Fields(strings.TrimPrefix(command, "strandline "))
	switch strings.Join(words[:2], " ") {
	case "topic reopen":
		topic, index, _ := strings.Cut(words[2], "/")
		number := checked(strconv.ParseInt(index, 10, 32))(m.w)
		return m.admin().Reopen(m.w.ctx, topic, int32(number), slices.Contains(words, "--accept-loss"))
	case "topic elect":
		m.w.equal(words[3:], []string{"--unclean"})
		topic, _, _ := strings.Cut(words[2], "/")
		return m.electIn(topic)
	case "cluster remove":
		m.w.equal(words[3:], []string{"--reassign"})
		node := int32(checked(strconv.ParseInt(words[2], 10, 32))(m.w))
		_, err := m.admin().Rebalance(m.w.ctx, admin.Rebalance{Evacuate: &node})
		return err
	}
	return errors.New("the test cannot run " + command)
}

// lastResort waits until a partition is leaderless, and returns the last command that the status advises.
func (m *machine) lastResort() (command string) {
	const code = "partition-leaderless"
	m.w.await(code, func() bool {
		all, _ := m.conditions()
		if i := slices.IndexFunc(all, func(c admin.Condition) bool { return c.Code == code }); i >= 0 {
			command = all[i].Next[len(all[i].Next)-1].Command
		}
		return command != ""
	})
	return command
}

// advised returns the first command in the text of a refusal.
func (w *world) advised(refusal error) string {
	w.rejected(refusal, "`strandline ")
	return strings.Split(refusal.Error(), "`")[1]
}

func TestUncleanElectionTakesTheLongestLog(t *testing.T) {
	for name, elect := range map[string]func(*machine, *partition){
		"advice of the status": func(m *machine, _ *partition) { m.w.must(m.run(m.lastResort())) },
		"topic reopen":         func(m *machine, _ *partition) { m.w.must(m.run("topic reopen t/0 --accept-loss")) },
		"ElectLeaders":         func(m *machine, p *partition) { m.w.electUnclean(p, m) },
		"automatic": func(m *machine, p *partition) {
			m.w.must(m.configure(p, settings{"unclean.leader.election.enable": "true"}))
		},
	} {
		for _, fate := range []string{"lost disk", "lost node"} {
			t.Run(name+"/"+fate, func(t *testing.T) {
				directed(t, func(w *world, a, b, c *machine) {
					p := w.staggered(a, b, c)
					w.startNodes(a, b)
					if fate == "lost disk" {
						w.wipeNodes(c)
						w.startNodes(c)
					}
					elect(a, p)
					w.wantValues(p, numbered("v", 50)...)
				})
			})
		}
	}
}

func TestUncleanElectionPrefersTheNewestRecordsToTheLongestLog(t *testing.T) {
	for name, written := range map[string][]string{"with a record": {"new"}, "epoch without records": nil} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.staggered(a, b, c)
				w.startNodes(a)
				w.must(a.electByAPI())
				w.produce(p, written...)
				w.stopNodes(a)
				w.must(w.storeElection(p, c, true)) // a is out of sync again
				w.startNodes(a, b)
				preview := checked(a.admin().PreviewUncleanElections(w.ctx, "t"))(w).Partitions
				w.equal(p.row().Leader, c.id)
				w.must(a.electByAPI())
				if written == nil {
					w.equal(preview, "[{0 2 50 0 [] [3] [] }]")
					w.wantValues(p, numbered("v", 50)...)
				} else {
					w.equal(preview, "[{0 1 11 0 [{2 40}] [3] [] }]")
					w.wantValues(p, append(numbered("v", 10), written...)...)
				}
			})
		})
	}
}

func TestOutdatedCopyOfADiskCanHaveTheLongestLog(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.staggered(a, b, c)
		snapshot := c.currentDisk().SyncedCopy()
		w.startNodes(c)
		w.produce(p, "lost")
		w.stopNodes(c)
		c.crash(func(*mem.FS) *mem.FS { return snapshot })
		w.startNodes(a, b, c)
		w.require(p.row().Placement.DiskLost, "the copy was not noticed: %+v", p.row())
		w.must(a.run(a.lastResort()))
		w.wantValues(p, numbered("v", 60)...)
	})
}

func TestOperatorsElectionFailsWithoutAnAnswer(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.staggered(a, b, c)
		w.startNodes(a, b)
		heal := w.net.Cut(a.name, b.name)
		w.rejected(a.electByAPI(), "node 2 is still opening its replica or does not answer")
		w.rejected(a.admin().Reopen(w.ctx, "t", 0, true), "node 2 is still opening its replica or does not answer")
		w.electUnclean(p, a)
		w.equal(p.row().Leader, c.id)
		heal()
		w.retry("the election", a.electByAPI)
		w.wantValues(p, numbered("v", 50)...)
	})
}

func TestAutomaticElectionWaitsForOneLeaseAtMost(t *testing.T) {
	for opening, want := range map[time.Duration]int{lease / 3: 50, time.Hour: 10} {
		var hook atomic.Pointer[func() error]
		directedAfter(t, intercepting(hookOpens(2, &hook)), func(w *world, a, b, c *machine) {
			p := w.staggered(a, b, c)
			opened := make(chan struct{})
			block := func() error { <-opened; return w.ctx.Err() }
			hook.Store(&block)
			open := time.AfterFunc(time.Hour, func() { close(opened) })
			defer open.Reset(0)
			w.startNodes(a, b)
			w.must(a.configure(p, settings{"unclean.leader.election.enable": "true"}))
			began := time.Now()
			if opening < lease {
				w.sleep(opening)
				hook.Store(nil)
				opened <- struct{}{}
			}
			w.await("the election", func() bool { return w.leaderOf(p) != c })
			w.require(time.Since(began) <= lease, "the election took %s", time.Since(began))
			w.wantValues(p, numbered("v", want)...)
		})
	}
}

func TestNoUncleanElectionWithoutARequest(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.staggered(a, b, c)
		w.startNodes(a, b)
		w.sleep(2 * lease)
		w.equal(p.row().Leader, c.id)
		w.must(a.run(w.advised(a.admin().Reopen(w.ctx, "t", 0, false))))
		w.wantValues(p, numbered("v", 50)...)
	})
}

// The replica tries once more, because its last attempt may be minutes old.
func TestReplicaThatCannotOpenItsLogHasAnswered(t *testing.T) {
	for lasts, want := range map[bool]int{true: 10, false: 50} {
		var hook atomic.Pointer[func() error]
		directedAfter(t, intercepting(hookOpens(2, &hook)), func(w *world, a, b, c *machine) {
			p := w.staggered(a, b, c)
			hook.Store(new(func() error { return errors.New("a fault of the disk") }))
			w.startNodes(a, b)
			w.retry("the failure", func() error { return containing(b.logged(), "a fault of the disk") })
			if !lasts {
				hook.Store(nil)
			}
			w.must(a.electByAPI())
			w.wantValues(p, numbered("v", want)...)
		})
	}
}

func TestAdviceEndsTheLossOfTheOnlyReplica(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.createOn("t", nil, c)
		w.produce(p, "uploaded")
		w.uploadAll(p, 1)
		w.produce(p, "lost")
		w.stopNodes(c)
		elect := a.lastResort()
		w.must(a.run(w.advised(a.run(elect))))
		w.must(a.run(elect))
		w.wantValues(p, "uploaded")
	})
}

func TestAcceptingALossAfterABriefFaultPrefersAReplicaWithTheRecords(t *testing.T) {
	var hook atomic.Pointer[func() error]
	pairScenarioWith(t, hookOpens(1, &hook), func(c nodePair) {
		c.loseSealedLog(0)
		hook.Store(new(func() error { return errors.New("another fault") }))
		c.rejected(c.a.admin().Reopen(c.ctx, "t", 0, false), "another fault")
		c.startNodes(c.b)
		hook.Store(new(func() error { hook.Store(nil); return errors.New("a brief fault") }))
		c.retry("the request", func() error { return c.a.admin().Reopen(c.ctx, "t", 0, true) })
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 80, 90))
	})
}

func TestAcceptingALossFailsWhileTheReplicaWithTheRecordsIsUnfit(t *testing.T) {
	var hook atomic.Pointer[func() error]
	pairScenarioWith(t, hookOpens(1, &hook), func(c nodePair) {
		c.loseSealedLog(0)
		hook.Store(new(func() error { return errors.New("another fault") })) // prevents a hand-over for now
		c.rejected(c.a.admin().Reopen(c.ctx, "t", 0, false), "another fault")
		c.startNodes(c.b)
		c.await("b's replica", func() bool { _, err := c.b.broker().Owner("t", 0); return err == nil })
		repair := cut(bucket)(c.world, c.b)
		c.a.awaitCondition("error node-unfit")
		hook.Store(nil)
		c.rejected(c.a.admin().Reopen(c.ctx, "t", 0, true), "node 2 can open the partition, and takes over once it is fit")
		repair()
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 80, 90))
	})
}

func TestDamageOfAnElectedReplicaNeedsASecondRequest(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		evicting := settings{"min.insync.replicas": "1", "local.retention.bytes": "0", "strandline.merge": "never"}
		p := w.createOn("t", evicting, b, a)
		w.produce(p, "gone")
		w.uploadAll(p, 1)
		w.produce(p, "kept")
		w.await("the eviction", func() bool { return w.awaitLeader(p).View().LocalLogStart >= 1 })
		// The follower starts again after the uploaded record, or it could upload its own copy as the leader.
		w.stopNodes(a)
		w.awaitInSync(p, b)
		w.wipeNodes(a)
		w.startNodes(a)
		w.awaitInSync(p, a, b)
		w.stopNodes(a)
		w.awaitInSync(p, b)
		for _, key := range w.bucket.Keys("topics/")[:2] { // those of the first segment
			w.must(w.bucket.Delete(w.ctx, key))
		}
		w.verifyDeeply(p)
		w.equal(len(w.awaitLeader(p).Damage()), 1)
		w.startNodes(a)
		w.elect(p, a)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.stopNodes(a)
		w.startNodes(b)
		w.await("the new leader's log", func() bool {
			preview, err := w.machines[2].admin().PreviewUncleanElections(w.ctx, "t")
			return err == nil && len(preview.Partitions) == 1 && preview.Partitions[0].Error == ""
		})
		w.must(w.machines[2].admin().Reopen(w.ctx, "t", 0, true))
		w.equal(len(w.awaitLeader(p).Damage()), 1)
		w.must(w.machines[2].admin().Reopen(w.ctx, "t", 0, true))
		w.equal(len(w.awaitLeader(p).Damage()), 0)
		w.wantRecords(p, atOffsets(1, "kept"))
	})
}
