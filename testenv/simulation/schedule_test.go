package simulation

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// episode is a set of faults that begins with a healthy cluster.
type episode struct {
	calm     time.Duration // before the first fault
	strikes  []strike
	switches *topic // if not nil, its switch begins with the episode
}

// strike is one occurrence of a fault.
type strike struct {
	*fault
	node         int32
	after, lasts time.Duration
}

func (s strike) String() string {
	if s.traits&clusterWide != 0 {
		return s.name
	}
	return fmt.Sprintf("node %d: %s", s.node, s.name)
}

func (e episode) String() string {
	var parts []string
	if e.switches != nil {
		parts = append(parts, "switch "+e.switches.name)
	}
	for _, s := range e.strikes {
		parts = append(parts, fmt.Sprintf("%s at +%s for %s", s, s.after, s.lasts))
	}
	return strings.Join(parts, "; ")
}

// source returns the episode as an element of the list that replay takes.
func (e episode) source(d *deployment) string {
	var b strings.Builder
	fmt.Fprintf(&b, "{calm: %d * ms, ", e.calm.Milliseconds())
	if e.switches != nil {
		fmt.Fprintf(&b, "switches: %s.topic(%q), ", d.name, e.switches.name)
	}
	b.WriteString("strikes: []strike{\n")
	for _, s := range e.strikes {
		fmt.Fprintf(&b, "\t\t\t{%s.fault(%q), %d, %d * ms, %d * ms},\n",
			d.name, s.name, s.node, s.after.Milliseconds(), s.lasts.Milliseconds())
	}
	return b.String() + "\t\t}}"
}

const ms = time.Millisecond

func (e episode) has(t trait) bool {
	return slices.ContainsFunc(e.strikes, func(s strike) bool { return s.traits&t != 0 })
}

func (e episode) single() bool { return len(e.strikes) == 1 }

const (
	// episodesPerRun keeps a run short, so that its logs stay small and its failures easy to read.
	episodesPerRun = 10
	// firstStrikeWithin is about as long as a switch takes, so that faults interrupt each of its phases.
	firstStrikeWithin = 200 * time.Millisecond
)

// plan returns the schedule of a seed. Half of the episodes have overlapping faults. The others take
// single faults from the list in turn, so that consecutive seeds cover it. In every other round
// through the list, those all outlast the lease.
func (d *deployment) plan(seed uint64) []episode {
	faults := d.faults
	dice := newDice(seed, 0)
	draw := func(f *fault, latest time.Duration) strike {
		longest := pick(dice, []time.Duration{lease / 2, 2 * lease, 5 * lease})
		return strike{
			f, int32(1 + dice.below(int64(d.size))),
			dice.between(0, latest).Round(ms), dice.between(0, longest).Round(ms),
		}
	}
	var episodes []episode
	for i := range uint64(episodesPerRun / 2) {
		turn, n := (seed-1)*episodesPerRun/2+i, uint64(len(faults))
		single := draw(faults[turn%n], firstStrikeWithin)
		if turn/n%2 == 0 && single.lasts < lease {
			single.lasts += lease
		}
		several := episode{calm: dice.between(0, 2*lease).Round(ms)}
		several.strikes = []strike{draw(pick(dice, faults), firstStrikeWithin)}
		for size := int(2 + dice.below(3)); len(several.strikes) < size; {
			if f := pick(dice, faults); !several.has(f.traits & dropsDatabase) {
				several.strikes = append(several.strikes, draw(f, 3*lease))
			}
		}
		episodes = append(episodes, episode{calm: dice.between(0, 2*lease).Round(ms), strikes: []strike{single}}, several)
	}
	dice.rand.Shuffle(len(episodes), func(i, j int) { episodes[i], episodes[j] = episodes[j], episodes[i] })
	order := dice.rand.Perm(len(episodes))
	for _, t := range d.topics {
		if t.switched {
			episodes[order[0]].switches, order = t, order[1:]
		}
	}
	return episodes
}

// play runs an episode until the cluster has recovered and every partition has been read.
func (w *world) play(e episode) {
	w.sleep(e.calm)
	if w.group != nil { // a scenario has none
		w.group.wasHealthy(e.calm)
	}
	w.anticipateLosses(e)
	var striking sync.WaitGroup
	if e.switches != nil {
		striking.Go(func() { w.note("switch %s: %v", e.switches.name, w.startSwitch(e.switches)) })
	}
	for _, s := range e.strikes {
		striking.Go(func() { w.strike(e, s) })
	}
	striking.Wait()
	w.recover(e)
	w.readAll()
	w.transactions.check()
}

func (w *world) strike(e episode, s strike) {
	var spared []*partition
	for _, p := range w.partitions {
		if _, row := w.row(p); s.traits&needsEligible != 0 && !inBucket(row) && !w.keepsEligible(p) {
			continue
		}
		// A switch may wait for an offline replica or for the bucket.
		if _, row := w.row(p); s.spares != nil && s.spares(row) && p.topic != e.switches && e.single() {
			spared = append(spared, p)
		}
	}
	w.sleep(s.after)
	w.note("begin %s", s)
	end := s.inject(w, w.machines[s.node-1])
	w.saw(s.name)
	w.sleep(s.lasts)
	if len(spared) > 0 && s.lasts >= lease { // a short fault is meant to end before the failover
		w.awaitService(fmt.Sprintf("service during %q", s), spared)
		w.saw("service during a fault")
	}
	w.note("end %s", s)
	end()
}
