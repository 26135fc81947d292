package partition

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

const sealSimSeeds = 120

// sealEvent moves the switch on, or causes a failure that only an object-first partition survives.
func (s *sim) sealEvent() {
	rows, n := s.first.rows, s.one()
	inBucket := s.phase() >= seal.Phase2
	switch x := s.rnd.IntN(40); {
	case s.phase() == seal.Classic && x == 0:
		s.changePhase((*seal.Partition).Begin)
	case s.phase() == seal.Pending && x == 0 && n == 1:
		s.changePhase((*seal.Partition).Abort)
	case !inBucket && x < 20:
		s.propose(n)
	case inBucket && x == 0:
		s.note("node %d is elected whatever it has", n)
		s.leads, rows.inSync = n, []tiers.NodeID{n}
		s.again()
	case inBucket && x == 1:
		s.note("node %d loses its disk", n)
		s.restart(n, emptyDisk)
	case inBucket && x == 2:
		s.note("node %d loses power with torn writes", n)
		s.restart(n, func(f *mem.FS) *mem.FS { return f.CrashCopy(s.rnd.Uint64()) })
	case x > 25:
		if m := s.nodes[s.leads]; len(m.jobs) > 0 {
			s.note("the leader runs %s", m.points()[0])
			m.run(m.jobs[0].point().Name)
		}
	}
	s.check()
	s.checkPruned()
}

// propose submits the proposal of a node, which may have been replaced as leader.
func (s *sim) propose(n tiers.NodeID) {
	if p, ready := s.nodes[n].Proposal(); ready {
		s.changePhase(accepting(p))
	}
}

func (s *sim) changePhase(f func(*seal.Partition) error) {
	was := s.phase()
	err := s.transition(f)
	s.note("the switch is at %v in epoch %d: %v", s.first.id.Seal, s.epoch, err)
	for _, n := range s.replicas() {
		if s.phase() != was && !s.asleep[n] {
			s.assume(n)
		}
	}
}

// checkPruned verifies that a segment of the object-first epoch holds every pruned offset.
func (s *sim) checkPruned() {
	m, rows := s.nodes[s.leads], s.first.rows
	if m.wal == nil || m.id.Gen != rows.gen {
		return
	}
	for o := max(m.id.Seal.Offset, rows.start); o < m.wal.Status().Start; {
		from := o
		for _, row := range rows.byID {
			if row.Gen == rows.gen && row.State == tiers.CopyFinished && row.Base <= o && row.Epochs.EpochFor(o) == m.id.Seal.Epoch {
				o = max(o, row.End)
			}
		}
		if o == from {
			s.t.Fatalf("SEAL-P12: offset %d is pruned and in no segment: %v", o, rows.list())
		}
	}
}

// finishSwitch completes the switch, and verifies the log before and after all disks are lost.
func (s *sim) finishSwitch() {
	if s.phase() == seal.Classic {
		s.changePhase((*seal.Partition).Begin)
	}
	for s.heal(); s.phase() < seal.Phase2; s.heal() {
		was := s.phase()
		if s.propose(s.leads); s.phase() == was {
			s.t.Fatalf("the switch is stuck in %s: %+v", was, s.nodes[s.leads].View().Watermarks)
		}
	}
	s.verify()
	s.note("all disks are lost")
	for _, n := range s.replicas() {
		s.restart(n, emptyDisk)
	}
	s.heal()
	s.verify()
	if in := s.first.rows.inSync; len(in) != len(s.nodes) {
		s.t.Fatalf("only %v are in sync", in)
	}
}

// TestSealSimulation is TestSimulation with the switch, consolidation, pruning and rebuilds.
func TestSealSimulation(t *testing.T) {
	from, to := seedRange(t, sealSimSeeds)
	reached := map[string]uint64{"{phase-2": 0, "{classic": 0, "runs consolidate": 0, "runs prune": 0, "runs rebuild": 0}
	for seed := from; seed < to && !t.Failed(); seed++ {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				log := sharedWAL(t)
				s := newSim(t, seed, func(w *world) { w.wal, w.config.Remote, w.config.SwitchHoldBytes = log, true, int64(seed%2)<<20 })
				defer func() {
					if t.Failed() {
						t.Logf("seed %d:\n%s", seed, strings.Join(s.log, "\n"))
					}
				}()
				for range simEvents {
					s.event()
					s.sealEvent()
				}
				for event := range reached {
					if slices.ContainsFunc(s.log, func(line string) bool { return strings.Contains(line, event) }) {
						reached[event]++
					}
				}
				s.finishSwitch()
				s.end()
			})
		})
	}
	for event, seeds := range reached {
		if from == 0 && !t.Failed() && !testing.Short() && seeds < to/10 {
			t.Errorf("only %d of %d seeds reached %q", seeds, to, event)
		}
	}
	t.Log(reached)
}
