package simulation

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
)

var (
	firstSeed = flag.Uint64("seed", 0, "run this seed instead of the default ones")
	seedCount = flag.Uint64("seeds", 1, "the number of consecutive seeds to run, from -seed or from 1")
	syncDelay = flag.Duration("sync-delay", 0, "let each sync of records take up to this much simulated time")
)

const (
	// coveringSeeds is the number of consecutive seeds that have every fault and required event.
	coveringSeeds = 5
	// The default seeds are one new cluster and one upgraded cluster.
	firstDefaultSeed, defaultSeeds = 3, 2

	soakTime = time.Hour
	// stallTime is the real time after which a run whose clock stands still is given up.
	stallTime = 2 * time.Minute
)

// required lists the events that must occur in the covering seeds, besides every fault, chore and goal.
var required = []string{
	"service during a fault", "operator accepted a loss", "crash between disk operations",
	"bucket response lost", "database response lost", "acknowledged batch sent again",
	"record trimmed in classic", "record trimmed in object-first", "record trimmed in switched",
	"record expired in expiring", "record expired in object-first-policy",
	"superseded record removed in compacted", "superseded record removed in compacted-untiered",
	"tombstone expired in compacted", "tombstone expired in compacted-untiered",
	"record dropped by the policy in compacted", "record dropped by the policy in compacted-untiered",
	"superseded record removed in switched-compacted", "tombstone expired in switched-compacted",
	"record dropped by the policy in switched-redacted", "record redacted",
	"segments merged in classic", "segments merged in object-first", "segments merged in switched",
	"segments merged in switched-redacted", "segments merged in the background",
	"format level raised", "reassignment accepted", "replica elected uncleanly",
	"group rebalanced", "offset committed", "outdated commit rejected", "offsets had to survive a rebuild",
	"records fetched from a follower", "records fetched in the hinted zone",
	"transaction committed", "transaction fenced",
	"backup promoted", "backup round interrupted", "trim undone",
}

func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1) // little happens at one simulated instant, so more threads would mostly wake each other
	debug.SetGCPercent(400)
	m.Run()
}

func TestSimulation(t *testing.T) { cluster.test(t, firstDefaultSeed, defaultSeeds) }

// test runs count seeds, unless the flags or the environment select others.
func (d *deployment) test(t *testing.T, first, count uint64) {
	t.Helper()
	total := &tally{}
	switch {
	case *firstSeed != 0 || *seedCount > 1:
		d.runSeeds(t, max(*firstSeed, 1), *seedCount, total)
	case os.Getenv("STRANDLINE_SIMULATION_MUTANTS") != "":
		d.runSeeds(t, 1, coveringSeeds, total)
	case os.Getenv("STRANDLINE_SOAK") != "":
		began := time.Now()
		d.cover(t, total)
		for time.Since(began) < soakTime && !t.Failed() {
			d.runSeeds(t, 1+rand.Uint64N(1e15), coveringSeeds, total)
		}
	case testing.Short():
		d.runSeeds(t, first, 1, total)
	default:
		d.runSeeds(t, first, count, total)
	}
	for _, event := range slices.Sorted(maps.Keys(total.counts)) {
		if !t.Failed() {
			t.Logf("%8d  %s", total.counts[event], event)
		}
	}
}

// cover runs the covering seeds, and requires that every fault and required event occurs. Interleavings
// decide whether some events do, so a missing one gets a few more seeds before it counts as unreachable.
func (d *deployment) cover(t *testing.T, total *tally) {
	t.Helper()
	d.runSeeds(t, 1, coveringSeeds, total)
	for seed := uint64(coveringSeeds + 1); !t.Failed(); seed++ {
		missing := slices.DeleteFunc(d.events(), func(event string) bool { return total.counts[event] > 0 })
		if len(missing) == 0 {
			return
		}
		if seed > 3*coveringSeeds {
			t.Fatalf("these events did not occur in any seed: %q", missing)
		}
		d.runSeeds(t, seed, 1, total)
	}
}

// events lists what must occur in the covering seeds.
func (d *deployment) events() (names []string) {
	for _, f := range d.faults {
		names = append(names, f.name)
	}
	if d != cluster { // the other events need replicas, or do not depend on the number of nodes
		return names
	}
	for _, c := range chores {
		names = append(names, c.name)
	}
	for _, g := range goals {
		names = append(names, g.name)
	}
	return append(names, required...)
}

// Only a single fault has to leave partitions in service, so each must also occur alone, and for
// long enough.
func TestCoveringSeedsHaveEachFaultAlone(t *testing.T) {
	alone := map[*fault]bool{}
	for seed := range uint64(coveringSeeds) {
		describe := func() string { return cluster.describe(seed+1, cluster.plan(seed+1)) }
		if first, second := describe(), describe(); first != second {
			t.Errorf("the schedule does not depend on the seed alone:\n%s\n%s", first, second)
		}
		for _, e := range cluster.plan(seed + 1) {
			alone[e.strikes[0].fault] = alone[e.strikes[0].fault] || e.single() && e.strikes[0].lasts >= lease
		}
	}
	for _, f := range faults {
		if !alone[f] {
			t.Errorf("no episode has only the fault %q for a whole lease: raise coveringSeeds", f.name)
		}
	}
}

func TestScheduleIsPrintedAsItsOwnSource(t *testing.T) {
	got := cluster.describe(7, []episode{
		{calm: 5 * ms, switches: cluster.topic("switched"), strikes: []strike{
			{cluster.fault("crash"), 2, 10 * ms, 3000 * ms},
		}},
	})
	const want = `func TestSeed7(t *testing.T) {
	cluster.replay(t, 7, []episode{
		{calm: 5 * ms, switches: cluster.topic("switched"), strikes: []strike{
			{cluster.fault("crash"), 2, 10 * ms, 3000 * ms},
		}},
	})
}
`
	if !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s", got)
	}
}

func (d *deployment) runSeeds(t *testing.T, first, count uint64, total *tally) {
	t.Helper()
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			for event, n := range d.replay(t, seed, d.plan(seed)).counts {
				total.add(event, n)
			}
		})
	}
}

// watch ends the process with all stacks if clock stands still. It runs outside the bubble.
func watch(schedule string, clock *atomic.Int64) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for last := int64(-1); sleep(ctx, stallTime); {
			if now := clock.Load(); now != last {
				last = now
				continue
			}
			debug.SetTraceback("all")
			panic("the simulated clock stands still\n" + schedule)
		}
	}()
	return stop
}

// describe returns a schedule as the source of a test.
func (d *deployment) describe(seed uint64, episodes []episode) string {
	var b strings.Builder
	b.WriteString("Paste this test, remove the episodes that it does not need, and run it with -count 10 -artifacts:\n")
	fmt.Fprintf(&b, "func TestSeed%d(t *testing.T) {\n\t%s.replay(t, %[1]d, []episode{\n", seed, d.name)
	for _, e := range episodes {
		fmt.Fprintf(&b, "\t\t%s,\n", e.source(d))
	}
	return b.String() + "\t})\n}\n"
}

// replay runs the whole workload through the episodes, and returns the events that occurred.
func (d *deployment) replay(t *testing.T, seed uint64, episodes []episode) (events *tally) {
	t.Helper()
	build := func(ctx context.Context) *world { return d.newWorld(ctx, seed) }
	runWorld(t, d.describe(seed, episodes), build, func(w *world) {
		w.busy, events = seed%5 == 2, w.tally
		w.simulate(d.topics, episodes)
		w.tally.add("simulated seconds", int(time.Since(w.began).Seconds()))
	})
	return events
}

// runWorld runs play on the fake clock. The report of a violation or a stall ends with description.
func runWorld(t *testing.T, description string, build func(context.Context) *world, play func(*world)) {
	t.Helper()
	if log, err := tryWorld(t, description, build, play); err != nil {
		reportViolation(t, err, log, description)
	}
}

// tryWorld is like runWorld, but returns the violation.
func tryWorld(
	t *testing.T, description string, build func(context.Context) *world, play func(*world),
) (log *logBuffer, err error) {
	t.Helper()
	var clock atomic.Int64
	defer watch(description, &clock)()
	bubble.Test(t, func(t *testing.T) {
		w := build(t.Context())
		w.tasks.Go(func() {
			for w.sleep(time.Second) {
				clock.Add(1)
			}
		})
		play(w)
		log, err = w.log, w.end()
	})
	return log, err
}

func reportViolation(t *testing.T, err error, log *logBuffer, description string) {
	t.Helper()
	t.Errorf("%v\n\nEnd of the log:\n%s\nEvents:\n%s\n%s", err, log.tail(30, ""), log.tail(30, noteMark), description)
	whole := log.tail(math.MaxInt, "")
	if err := os.WriteFile(filepath.Join(t.ArtifactDir(), "log"), []byte(whole), 0o600); err != nil {
		t.Error(err)
	}
}

func (w *world) simulate(kinds []*topic, episodes []episode) {
	w.start()
	if !w.upgraded { // transactions would raise the format level
		w.startTransactions()
	}
	w.startWorkload(kinds)
	w.startBackups()
	for i, e := range episodes {
		if w.ctx.Err() == nil {
			w.note("episode %d: %s", i+1, e)
			w.play(e)
		}
	}
	if w.ctx.Err() == nil {
		w.note("final checks")
		w.finish()
	}
}
