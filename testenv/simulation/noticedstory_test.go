package simulation

// Random variations of noticedrollback_test.go. The database and the bucket are rolled back, and every disk survives.
// The operator moves partitions, starts and stops the nodes in any order and follows their advice, while a producer
// keeps trying.

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
)

const defaultNoticedRollbacks = 6

func TestNoticedRollbacks(t *testing.T) {
	first, count := selectSeeds(t, defaultNoticedRollbacks)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			directed(t, func(w *world, _, _, _ *machine) {
				(&noticedStory{world: w, draw: newDice(seed, 0), acknowledged: map[*partition][]string{}}).play()
			})
		})
	}
}

type noticedStory struct {
	*world
	draw         *dice
	logs         []*partition
	acknowledged map[*partition][]string // as atOffsets gives them
	written      int
}

func (s *noticedStory) play() {
	for i := range 3 {
		configs := settings{"diskless.enable": fmt.Sprint(s.draw.oneIn(2)), "min.insync.replicas": "1"}
		s.logs = append(s.logs, s.createOn(fmt.Sprint("t", i), configs, s.shuffled(s.machines)[:2+s.draw.below(2)]...))
	}
	s.work(s.draw.below(4))
	s.startNodes(s.where(false)...)
	s.sleep(3 * lease)
	older := s.stores().clone()
	s.sleep(15 * time.Second) // for every disk to notice the rollback
	s.work(2 + s.draw.below(8))
	s.restoreSharedStores(older)
	incomplete := s.forgetLost()

	for range s.draw.below(6) {
		if len(s.where(true)) == 0 && s.draw.oneIn(2) {
			s.sleep(2 * lease)
			if _, err := s.recoverOnce(recoverOn(pick(s.draw, s.machines), nil)); err == nil {
				s.own.setLost(false)
			}
		}
		s.toggle(pick(s.draw, s.machines))
		if len(s.where(true)) > 0 && s.draw.oneIn(4) {
			s.move(pick(s.draw, s.logs))
		}
		s.write()
	}
	s.followAdvice()
	for _, p := range s.logs {
		if s.leaderOf(p).shows("records-unreadable") {
			checked(s.awaitLeader(p).Verify(s.ctx, 0, true))(s.world)
		}
		if incomplete[p] {
			s.retry("accepting the loss", func() error { return s.machines[0].admin().Reopen(s.ctx, p.topic.name, 0, true) })
		}
		served := s.consume(p, 0)
		for _, record := range s.acknowledged[p] {
			s.require(slices.Contains(served, record), "%s has lost %q: %q", p, record, served)
		}
	}
}

// forgetLost drops the records that are in no store, and returns their partitions. A new replica
// begins after the uploaded records, and the old one is deleted.
func (s *noticedStory) forgetLost() map[*partition]bool {
	incomplete := map[*partition]bool{}
	for p, records := range s.acknowledged {
		s.acknowledged[p] = slices.DeleteFunc(slices.Clone(records), func(record string) bool {
			_, value, _ := strings.Cut(record, ": ")
			has := func(key string) bool {
				content, _ := s.bucket.Bytes(key)
				return bytes.Contains(content, []byte(value))
			}
			return !slices.ContainsFunc(s.bucket.Keys(""), has) &&
				!slices.ContainsFunc(s.machines, func(m *machine) bool { return m.stores(value) })
		})
		incomplete[p] = len(s.acknowledged[p]) < len(records)
	}
	return incomplete
}

func (s *noticedStory) shuffled(machines []*machine) (out []*machine) {
	for rest := slices.Clone(machines); len(rest) > 0; {
		i := s.draw.below(int64(len(rest)))
		out, rest = append(out, rest[i]), slices.Delete(rest, int(i), int(i)+1)
	}
	return out
}

// where returns the nodes that are up, or those that are down.
func (s *noticedStory) where(up bool) []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return (m.release == nil) != up })
}

func (s *noticedStory) toggle(m *machine) {
	switch {
	case m.release != nil:
		s.startNodes(m)
	case s.draw.oneIn(3):
		s.crashNodes(m)
	default:
		s.stopNodes(m)
	}
	s.sleep(pick(s.draw, []time.Duration{0, 2 * lease, 30 * time.Second}))
}

// work changes the cluster, with at most one node down. Each write is on a replica's disk before the next step.
func (s *noticedStory) work(steps int64) {
	for range steps {
		p := pick(s.draw, s.logs)
		switch s.draw.below(6) {
		case 0, 1:
			s.toggle(append(s.where(false), pick(s.draw, s.machines))[0])
			s.sleep(3 * lease)
		case 2:
			s.awaitLeader(p)
			s.leaderOf(p).upload(p)
		case 3: // it fails if the partition has switched already
			_ = s.where(true)[0].broker().Switch(s.ctx, p.topic.name, broker.SwitchOptions{AllowOfflineReplicas: true})
			s.sleep(3 * lease)
		case 4:
			s.move(p)
			s.sleep(3 * lease)
		}
		s.write()
		s.sleep(lease)
	}
}

// move asks for two other replicas, which fails during a switch or a recovery.
func (s *noticedStory) move(p *partition) {
	target := s.shuffled(s.machines)
	_ = s.where(true)[0].reassign(p, target[0].id, target[1].id)
}

// write offers a record of each partition to each running node.
func (s *noticedStory) write() {
	for _, p := range s.logs {
		for _, m := range s.where(true) {
			s.written++
			value := fmt.Sprintf("value %04d", s.written)
			if offset, err := s.produceOn(m, p, acksAll, value); err == nil {
				s.acknowledged[p] = append(s.acknowledged[p], atOffsets(offset, value)...)
			}
		}
	}
}

// followAdvice starts all nodes, and recovers on one that asks for it, until none does.
func (s *noticedStory) followAdvice() {
	for round := 0; ; round++ {
		for _, m := range s.shuffled(s.where(false)) {
			s.toggle(m)
			s.write()
		}
		s.sleep(time.Minute)
		asking := slices.DeleteFunc(s.shuffled(s.machines), func(m *machine) bool {
			return containing(checked(m.conditions())(s.world), m.recoveryAdvice()) != nil
		})
		if len(asking) == 0 {
			return
		}
		s.require(round < 2, "%s still asks for a recovery", asking[0].name)
		for _, m := range s.shuffled(s.machines) {
			s.toggle(m)
			s.write()
		}
		s.applyRecover(recoverOn(asking[0], nil))
		s.own.setLost(false)
	}
}
