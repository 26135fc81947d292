package simulation

// Operators' requests on a busy cluster whose leaders change.

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// startSlowPasses writes a topic that keeps the cleaner of every node busy for many minutes.
func (w *world) startSlowPasses() {
	configs := compaction("true")
	configs["segment.bytes"], configs["strandline.upload.max.age.ms"] = "65536", "2000"
	const partitions = 6
	request := admin.NewTopic{Name: "slow", Partitions: new(int32(partitions)), Configs: configs}
	if _, err := w.admin().CreateTopic(w.ctx, request); err != nil {
		w.fail("create a topic: %w", err)
	}
	for p := range int32(partitions) {
		records := make([]admin.Record, 8)
		for i := range records {
			records[i] = admin.Record{Key: fmt.Append(nil, i), Value: make([]byte, 32<<10)}
		}
		for _, r := range records {
			w.eventually("a write", func() error { _, err := w.admin().ProduceTo(w.ctx, "slow", p, r); return err })
		}
	}
	for p := range int32(partitions) {
		w.eventually("a slow pass", func() error {
			if s, err := w.admin().Compaction(w.ctx, "slow", p); err != nil || s.State == "idle" {
				return fmt.Errorf("%+v, %w", s, err)
			}
			return nil
		})
	}
}

// watchErase fails if the newest request of a topic needs an operator, or gives no account of itself for
// long. It calls midway once a leader is rewriting, and returns when the request has ended.
func (w *world) watchErase(topic string, earlier int, midway func()) {
	var began, explained time.Time
	for w.sleep(200 * time.Millisecond) {
		all, err := w.admin().Erases(w.ctx, topic)
		if err != nil || len(all) <= earlier {
			continue
		}
		e := all[earlier]
		if began.IsZero() {
			began, explained = time.Now(), time.Now()
		}
		if len(e.Waiting) > 0 {
			explained = time.Now()
		}
		switch {
		case e.Ended() && midway == nil:
			return
		case e.Ended(), len(e.Blocked) > 0, time.Since(explained) > 3*lease,
			midway != nil && time.Since(began) > 5*time.Second:
			w.fail("after %s, the erase request is %+v", time.Since(began), e)
		case midway != nil && strings.Contains(strings.Join(e.Waiting, ""), "rewriting segments"):
			midway()
			midway, explained = nil, time.Now()
		}
	}
}

func TestEraseOutlastsFaultsOnABusyCluster(t *testing.T) {
	kinds := []*topic{{name: "t", erased: true, settings: settings{"diskless.enable": "true"}}}
	slowCleaner := func(c *gateway.Config) { c.Cleaner.BytesPerSecond = 4 << 10 }
	scenarioWith(t, slowCleaner, kinds, func(w *world) {
		p := w.partitions[0]
		w.startProducers()
		w.sleep(20 * time.Second) // enough records for a rewrite that takes some seconds
		w.startSlowPasses()
		for i, disturb := range []func(leader *machine){
			func(leader *machine) { crash((*mem.FS).KillCopy)(w, leader)() },
			func(leader *machine) {
				drain(w, leader)
				started := restart(w, w.machines[leader.id%nodes])
				w.sleep(2 * lease)
				started()
			},
		} {
			w.eventually("a healthy cluster", w.checkHealth)
			var watcher sync.WaitGroup
			watcher.Go(func() { w.watchErase("t", i, func() { disturb(w.leaderOf(p)) }) })
			if err := w.erased(p, view{}); err != nil {
				w.fail("erase: %w", err)
			}
			watcher.Wait()
		}
	})
}

func TestPartitionRequestsFollowTheLeader(t *testing.T) {
	scenario(t, []*topic{{name: "t", trimmed: true, settings: compaction("true")}}, func(w *world) {
		p := w.partitions[0]
		w.startProducers()
		requests := map[string]func(*admin.Client) error{
			"trim":     func(*admin.Client) error { return w.trim(p) },
			"segments": func(a *admin.Client) error { _, err := a.Segments(w.ctx, "t", 0); return err },
			"compact":  func(a *admin.Client) error { _, err := a.Compact(w.ctx, "t", 0); return err },
			"copy":     func(a *admin.Client) error { return a.Copy(w.ctx, "t", 0, true) },
			"describe": func(a *admin.Client) error {
				t, err := a.Topic(w.ctx, "t")
				if err == nil && t.Detail[0].State != "online" {
					err = fmt.Errorf("the partition is %s: %s", t.Detail[0].State, t.Detail[0].Reason)
				}
				return err
			},
			"dry run": func(a *admin.Client) error {
				_, err := a.ExplainCompaction(w.ctx, "t", 0, admin.CompactionQuery{})
				return err
			},
		}
		for range 6 {
			leader := w.leaderOf(p)
			var callers sync.WaitGroup
			until := time.Now().Add(150 * time.Millisecond)
			for name, request := range requests {
				callers.Go(func() {
					for time.Now().Before(until) && w.sleep(time.Millisecond) {
						if err := request(w.admin()); err != nil {
							w.fail("%s during an election: %w", name, err)
						}
					}
				})
			}
			w.sleep(20 * time.Millisecond)
			drain(w, leader)
			callers.Wait()
			if w.leaderOf(p) == leader {
				w.fail("%s still leads", leader.name)
			}
			if _, err := w.admin().Undrain(w.ctx, leader.id); err != nil {
				w.fail("undrain: %w", err)
			}
			w.sleep(time.Second)
		}
	})
}

func TestEraseWaitsForAFailover(t *testing.T) {
	scenario(t, []*topic{{name: "t", erased: true}}, func(w *world) {
		p := w.partitions[0]
		w.startProducers()
		w.sleep(2 * time.Second)
		leader := w.leaderOf(p)
		start := crash((*mem.FS).KillCopy)(w, leader)
		defer start()
		other := w.machines[leader.id%nodes].admin()
		e, err := other.StartErase(w.ctx, "t", strings.NewReader("absent"), admin.EraseOptions{})
		if err != nil || len(e.Partitions) != 1 {
			w.fail("the request is %+v: %v", e, err)
		}
	})
}
