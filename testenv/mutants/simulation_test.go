package mutants

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// simulated lists mutants of different areas that the cluster simulation detects by itself.
var simulated = []string{
	"CH1-acknowledged-alone",                      // replication
	"CH3-sent-again-is-written-again",             // idempotent producers
	"N3-empty-disk-leads",                         // elections
	"C1-sync-does-not-sync",                       // the local log
	"fetch-evicted-records-are-out-of-range",      // tiered reads
	"SEAL-W1-batches-of-one-object-share-offsets", // the write-ahead log
	"X3-markers-are-not-sent",                     // transactions
	"CMP-K2-tombstones-expire-at-once",            // compaction
	"ER3-groups-protect-nothing-from-limits",      // retention
	"G2-an-old-generation-commits",                // consumer groups
}

// TestSimulationKills runs the simulation's covering seeds against each listed mutant, in place of
// the mutant's own tests. Unless STRANDLINE_SIMULATION_MUTANTS is set, it only checks the list.
func TestSimulationKills(t *testing.T) {
	all, r := load(t), runner(t)
	for _, name := range simulated {
		t.Run(name, func(t *testing.T) {
			i := slices.IndexFunc(all, func(m Mutant) bool { return m.Name == name })
			if i < 0 {
				t.Fatal("there is no such mutant")
			}
			if os.Getenv("STRANDLINE_SIMULATION_MUTANTS") == "" {
				return
			}
			m := all[i]
			m.Package, m.Run, m.Limit = "./testenv/simulation", "^TestSimulation$", 10*time.Minute
			o, err := r.Run(t.Context(), m)
			if err != nil {
				t.Fatal(err)
			}
			// A panic or a missing event would not show that the checker works.
			_, violation, found := strings.Cut(o.Output, "VIOLATION: ")
			if !found {
				t.Fatalf("the checker does not notice that %s\n%s", m.Breaks, o.Output)
			}
			violation, _, _ = strings.Cut(violation, "\n")
			t.Logf("run %d: %s", strings.Count(o.Output, "=== RUN   TestSimulation/"), violation)
		})
	}
}
