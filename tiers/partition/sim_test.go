package partition

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

// The simulation runs three nodes with one partition, a bucket and a control database in one
// goroutine. A seed decides which node appends, which job runs, and which response arrives, twice
// or never. It also decides which node crashes, loses power or sleeps through elections, when the
// partition is purged, and when the control database is lost and rebuilt (simloss_test.go). Finally
// all nodes recover, and every guarantee must hold. A failing seed is printed and replays exactly:
//
//	STRANDLINE_SIM_SEED=17 go test -run Simulation ./tiers/partition
const (
	simSeeds  = 1000
	simEvents = 300
)

// sim is a cluster in trouble, and what it has promised.
type sim struct {
	*cluster
	rnd    *rand.Rand
	now    time.Time
	asleep map[tiers.NodeID]bool
	wires  []wire
	writes []written               // not acknowledged yet
	acked  map[tiers.Offset]string // by acks=all
	acker  map[tiers.LeaderEpoch]tiers.NodeID
	seen   map[tiers.NodeID]*View
	trims  tiers.Offset // that clients requested
	clients
	losses
	log []string
	n   int
}

// wire is a response in transit to a replica.
type wire struct {
	to tiers.NodeID
	reply
}

// written is a batch that waits for all in sync.
type written struct {
	by    *Owner
	node  tiers.NodeID
	base  tiers.Offset
	value string
}

func newSim(t testing.TB, seed uint64, tweaks ...func(*world)) *sim {
	t.Helper()
	s := &sim{
		rnd: rand.New(rand.NewPCG(seed, 7)), now: time.UnixMilli(1_700_000_000_000), asleep: map[tiers.NodeID]bool{},
		acked: map[tiers.Offset]string{}, acker: map[tiers.LeaderEpoch]tiers.NodeID{}, seen: map[tiers.NodeID]*View{},
		shown: map[spot]string{}, sends: [2]sender{{known: map[int]bool{}}, {known: map[int]bool{}}},
	}
	ack := AckFsync
	if s.rnd.IntN(3) == 0 {
		ack = AckInterval
	}
	s.cluster = newClusterWith(t, 3, func(w *world) {
		w.config.Ack, w.config.FlushEvery = ack, time.Second
		w.now = func() time.Time { return s.now }
		w.config.Local.SegmentBytes = 700
		w.config.Retention.Local.Bytes = 700
		w.config.Retention.On = true
		w.config.Retention.Total.Bytes, w.config.Retention.Total.Age, w.config.Retention.Local.Age = -1, -1, -1
		if s.rnd.IntN(4) == 0 {
			w.config.Remote = false
		}
		if seed%3 == 0 {
			s.withPolicy(w, seed)
		}
		for _, tweak := range tweaks {
			tweak(w)
		}
	})
	return s
}

// withPolicy has a policy decide that wants anything, and a consumer that reads slowly.
func (s *sim) withPolicy(w *world, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 8))
	p := goPolicy(func(p *plugins.Pass) ([]plugins.Decision, error) {
		if err := p.Valid(); err != nil {
			s.t.Fatal(err)
		}
		if rnd.IntN(8) == 0 {
			return nil, plugins.Fail(plugins.Trap, "unreachable")
		}
		ds, until := make([]plugins.Decision, len(p.Segments)), rnd.IntN(len(p.Segments)+1)
		for i := range ds {
			ds[i].Action = plugins.DropLocal
			if i < until {
				ds[i].Action = plugins.Expire
			} else if rnd.IntN(8) == 0 {
				ds[i].Action = plugins.Keep
			}
		}
		return ds, nil
	})
	w.tweak = func(d *Deps) { d.Policies, d.RetainEvery = p, 5*time.Second }
	w.config.Retention.Policy, w.config.Retention.Groups = Policy{Module: "sha256:1", Settings: "{}"}, "slow"
	w.config.Retention.Envelope.Percent, w.config.Retention.Envelope.Grace = 100, simGrace
	w.rows.next["slow"] = 0
}

// read has the slow consumer read on.
func (s *sim) read() {
	rows := s.first.rows
	if v := s.nodes[s.leads].View(); rows.next["slow"] < v.HighWatermark {
		rows.next["slow"] += 1 + tiers.Offset(s.rnd.IntN(int(min(v.HighWatermark-rows.next["slow"], 9))))
		s.note("the slow consumer is at %d", rows.next["slow"])
	}
}

func (s *sim) note(format string, args ...any) { s.log = append(s.log, fmt.Sprintf(format, args...)) }

func (s *sim) one() tiers.NodeID { return tiers.NodeID(1 + s.rnd.IntN(len(s.nodes))) }

// event is something that happens to one node.
func (s *sim) event() {
	s.now = s.now.Add(time.Duration(s.rnd.IntN(2000)) * time.Millisecond)
	n := s.one()
	m := s.nodes[n]
	switch s.rnd.IntN(64) {
	default:
		s.fetch(n)
		s.deliver()
	case 0, 1, 2, 3, 4, 5, 6, 7, 8, 9:
		s.write(s.leads)
	case 10, 11:
		s.write(n) // which may not know that it was replaced
	case 12, 13, 14, 20, 21, 22, 23, 24, 25:
		for range 1 + s.rnd.IntN(6) {
			if len(m.jobs) == 0 {
				break
			}
			j := m.jobs[s.rnd.IntN(len(m.jobs))].point().Name
			s.note("node %d runs %s", n, j)
			m.run(j)
		}
	case 15, 31, 32, 33, 34, 35:
		s.note("node %d ticks", n)
		m.step(func(st *state) {
			st.policy.passes = probation // otherwise almost nothing would expire before all nodes recover
			st.onTick()
		})
	case 16:
		s.electSome()
	case 17:
		if s.asleep[n] = !s.asleep[n]; !s.asleep[n] && (m.s.id.Epoch < s.epoch || m.s.id.Seal.Phase != s.phase()) {
			s.assume(n)
		}
		s.note("node %d sleeps: %v", n, s.asleep[n])
	case 18:
		s.trim(n)
	case 19:
		s.fail(n)
	case 26, 27:
		s.read()
	case 40, 41, 42:
		s.consume(s.leads)
	case 43:
		s.consume(n)
	case 44, 45, 46, 47, 48, 49:
		s.response()
	case 50, 51, 52:
		s.send(s.leads)
	case 53:
		s.send(n)
	case 28:
		s.snapshot()
	case 29:
		if s.rnd.IntN(2) == 0 {
			s.rebuild()
		}
	case 30:
		if s.rnd.IntN(2) == 0 {
			s.purge()
		}
	}
	s.check()
}

// write appends a batch at a node that takes itself for the leader.
func (s *sim) write(n tiers.NodeID) {
	m := s.nodes[n]
	if !m.s.id.Leads() {
		return
	}
	s.n++
	value := fmt.Sprintf("%d by %d", s.n, n)
	if c := m.append(one(value))[0]; c.err == nil {
		s.note("node %d writes %q at %d in epoch %d", n, value, c.result.Base, m.s.id.Epoch)
		s.writes = append(s.writes, written{m.Owner, n, c.result.Base, value})
	}
}

// fetch sends a replica's fetch to its leader, if both are running.
func (s *sim) fetch(n tiers.NodeID) {
	at, err := s.nodes[n].Position()
	if err != nil || s.asleep[n] || s.asleep[at.Leader] {
		return
	}
	r := s.sendFetch(n, 1+s.rnd.IntN(900))
	s.wires = append(s.wires, wire{n, r})
	s.note("node %d fetches from node %d from %d, epoch %d of %d: %d bytes, %v, %v", n, at.Leader, at.Next, at.FetchedEpoch, at.Epoch, len(r.f.Records), r.f.Diverging, r.err)
}

// deliver delivers one of the responses, which may be delivered again later.
func (s *sim) deliver() {
	if len(s.wires) == 0 {
		return
	}
	i := s.rnd.IntN(len(s.wires))
	w := s.wires[i]
	if s.asleep[w.to] {
		return
	}
	if s.rnd.IntN(8) > 0 {
		s.wires = slices.Delete(s.wires, i, i+1)
	}
	if s.rnd.IntN(8) == 0 {
		return // lost
	}
	err := s.take(w.to, w.reply)
	s.note("node %d takes the response for %d: %v", w.to, w.asked.Next, err)
	if tiers.KindOf(err) == tiers.Conflict {
		s.t.Fatalf("T4: %v", err)
	}
}

// electSome has the controller elect an in-sync replica. The election is never unclean.
func (s *sim) electSome() {
	in := s.first.rows.inSync
	leader := in[s.rnd.IntN(len(in))]
	s.epoch++
	s.leads, s.first.rows.epoch = leader, s.epoch
	s.note("node %d is elected in epoch %d, in sync %v", leader, s.epoch, in)
	for _, n := range s.replicas() {
		if !s.asleep[n] {
			s.assume(n)
		}
	}
}

func (s *sim) trim(n tiers.NodeID) {
	m := s.nodes[n]
	if v := m.View(); m.s.id.Leads() && v.HighWatermark > v.LogStart {
		to := v.LogStart + 1 + tiers.Offset(s.rnd.IntN(int(min(v.HighWatermark-v.LogStart, 4))))
		s.note("node %d trims to %d", n, to)
		s.trims = max(s.trims, to)
		m.step(func(st *state) { st.logStart.deleteRecords(st, to, make(chan logStartResult, 1)) })
	}
}

// fail kills a process or cuts its power. A replica that is not in sync may lose its disk.
func (s *sim) fail(n tiers.NodeID) {
	how, f := "is killed", (*mem.FS).KillCopy
	switch {
	case s.rnd.IntN(3) == 0 && !slices.Contains(s.first.rows.inSync, n):
		how, f = "loses its disk", func(*mem.FS) *mem.FS { return mem.New() }
	case s.rnd.IntN(2) == 0 && s.first.config.Ack == AckFsync: // the others promise nothing of that
		how, f = "loses power", (*mem.FS).SyncedCopy
	}
	s.note("node %d %s", n, how)
	s.restart(n, f)
}

// restart starts a node on the disk that f leaves.
func (s *sim) restart(n tiers.NodeID, f func(*mem.FS) *mem.FS) {
	delete(s.seen, n)
	s.reads = slices.DeleteFunc(s.reads, func(r reading) bool { return r.node == n })
	s.asleep[n] = false
	if s.leads == n { // a process that starts leads in a new epoch only
		s.epoch++
		s.first.rows.epoch = s.epoch
		s.note("it leads in epoch %d", s.epoch)
	}
	s.crash(n, f)
}

// check compares the state of every node with the earlier observations, and issues the
// acknowledgements that are due.
func (s *sim) check() {
	for _, n := range s.replicas() {
		v, was := s.nodes[n].View(), s.seen[n]
		if v.Err != nil {
			s.t.Fatalf("node %d: %v", n, v.Err)
		}
		if was != nil && was.Epoch == v.Epoch && was.History == v.History && (v.HighWatermark < was.HighWatermark || v.LogStart < was.LogStart) {
			s.t.Fatalf("CH5: node %d went back from %+v to %+v in epoch %d", n, was.Watermarks, v.Watermarks, v.Epoch)
		}
		if slow := s.first.rows.next["slow"]; s.nodes[n].s.id.Gen == s.first.rows.gen {
			s.expired = s.expired || v.LogStart > s.trims
			if v.LogStart > max(slow, s.trims) {
				s.t.Fatalf("ER3: the log of node %d starts at %d, a protected consumer is at %d", n, v.LogStart, slow)
			}
		}
		s.seen[n] = v
	}
	s.checkTrash()
	s.writes = slices.DeleteFunc(s.writes, func(w written) bool {
		if w.by.checkOpen("append") != nil {
			return true // its producer got no response, or a retriable error
		}
		v := w.by.View()
		if v.HighWatermark <= w.base {
			return false
		}
		if by, ok := s.acker[v.Epoch]; ok && by != w.node {
			s.t.Fatalf("CH6: nodes %d and %d acknowledge in epoch %d", by, w.node, v.Epoch)
		}
		if had, ok := s.acked[w.base]; ok && had != w.value {
			s.t.Fatalf("CH2: offset %d was %q and is %q", w.base, had, w.value)
		}
		s.acker[v.Epoch], s.acked[w.base] = w.node, w.value
		return true
	})
}

// heal wakes all nodes, runs one more election and lets them become idle.
func (s *sim) heal() {
	s.note("all nodes are healthy")
	s.wires = nil
	clear(s.asleep)
	s.electSome()
	s.drainClients(false)
	for range 40 {
		s.now = s.now.Add(time.Minute)
		for _, n := range s.replicas() {
			m := s.nodes[n]
			m.step(func(st *state) { st.onTick() })
			m.runAll()
			if n != s.leads {
				for range 4 {
					if err := s.take(n, s.sendFetch(n, 1<<20)); err != nil {
						s.note("node %d: %v", n, err)
					}
				}
			}
		}
		s.check()
	}
	s.drainClients(true)
}

// verify compares what all replicas and both tiers have with what was promised.
func (s *sim) verify() {
	leader := s.nodes[s.leads]
	start := leader.View().LogStart
	got := readAll(s.t, leader.Owner, ReadUncommitted)
	for o, v := range s.acked {
		if o >= start && got[o] != v {
			s.t.Fatalf("CH1: %q was acknowledged at %d, there is %q", v, o, got[o])
		}
	}
	for o := start; o < leader.View().LogEnd; o++ {
		if _, ok := got[o]; !ok {
			s.t.Fatalf("CH3: offset %d is missing in [%d,%d)", o, start, leader.View().LogEnd)
		}
	}
	s.verifyClients(got)
	want := leader.log()
	for _, n := range s.replicas() {
		if log := s.nodes[n].log(); log != want {
			s.t.Fatalf("CH7: node %d has %s, the leader %s", n, log, want)
		}
		if has := s.nodes[n].onDisk(); !maps.Equal(has, part(got, s.nodes[n].View().LocalLogStart)) {
			s.t.Fatalf("CH2: node %d has %v on disk, the log is %v", n, has, got)
		}
	}
}

// part is what of a log is at from or above.
func part(all map[tiers.Offset]string, from tiers.Offset) map[tiers.Offset]string {
	out := maps.Clone(all)
	maps.DeleteFunc(out, func(o tiers.Offset, _ string) bool { return o < from })
	return out
}

// onDisk is what a node's disk serves, whatever its role.
func (m *member) onDisk() map[tiers.Offset]string {
	v, drop := m.pinned()
	defer drop()
	out := map[tiers.Offset]string{}
	for from := v.LocalLogStart; from < v.LogEnd; {
		res, err := m.reader.ReadLocal(&v.log, read.Request{From: from, MaxBytes: 1 << 20, MinOne: true}, from, v.LogEnd)
		if err != nil {
			m.t.Fatal(err)
		}
		maps.Copy(out, values(m.t, res.Records))
		from = read.NextAfter(res.Records, v.LogEnd)
	}
	return part(out, v.LocalLogStart)
}

// seedRange returns the seeds to run: the first n against a mutant, and by default a quarter of them.
func seedRange(t *testing.T, n uint64) (from, to uint64) {
	t.Helper()
	switch {
	case os.Getenv("STRANDLINE_SOAK") != "":
		to = 50 * n
	case os.Getenv("STRANDLINE_MUTANTS") != "":
		to = n
	case testing.Short():
		to = n / 10
	default:
		to = n / 4
	}
	if text := os.Getenv("STRANDLINE_SIM_SEED"); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		from, to = seed, seed+1
	}
	return from, to
}

// TestSimulation runs the seeds.
func TestSimulation(t *testing.T) {
	from, to := seedRange(t, simSeeds)
	acked, elections, expired := 0, 0, 0
	purges, rebuilds, kept := 0, 0, 0
	for seed := from; seed < to && !t.Failed(); seed++ {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			s := newSim(t, seed)
			defer func() {
				if t.Failed() {
					t.Logf("seed %d:\n%s", seed, strings.Join(s.log, "\n"))
				}
			}()
			for range simEvents {
				s.event()
			}
			s.heal()
			s.verify()
			acked, elections = acked+len(s.acked), elections+int(s.epoch)
			purges, rebuilds, kept = purges+s.purges, rebuilds+s.rebuilds, kept+s.kept
			if s.expired {
				expired++
			}
			s.end()
		})
	}
	thin := min(acked, elections) < int(to) || min(expired, purges, rebuilds, kept) < int(to)/10
	if from == 0 && !t.Failed() && !testing.Short() && thin {
		t.Errorf("only %d records were acknowledged, in %d epochs with %d purges and %d rebuilds, and policies have let some expire in %d seeds, %d segments into the trash",
			acked, elections, purges, rebuilds, expired, kept)
	}
	t.Logf("%d seeds, %d acknowledged records, %d epochs, %d purges, %d rebuilds, %d segments in the trash", to-from, acked, elections, purges, rebuilds, kept)
}
