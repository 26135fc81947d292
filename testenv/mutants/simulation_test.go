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
func TestSimulationKills(t *testing.T) { requireViolations(t, simulated, "TestSimulation") }

// told lists mutants that random stories detect within their first 300 seeds.
var told = []string{
	"TRASH-2-the-sweep-deletes-trash",
	"TRASH-7-a-trim-passes-an-open-transaction",
	"TRASH-8-a-deletion-ignores-staged-offsets",
	"TRASH-9-an-erasure-takes-whole-segments",
	"TRASH-10-every-undo-rewinds-groups",
	"restore-keeps-the-retention-limit",
	"restore-is-visible-before-it-opens",
	"promotion-in-place-ignores-the-database",
	"preview-a-new-version-forgets-the-settings",
	"F1-a-truncation-changes-no-token",
	"T3-truncated-by-offset-alone",
	"SEAL-G9-the-anchor-ignores-pruning",
	"SEAL-L7-the-last-classic-epoch-continues-beyond-the-seal",
	"SEAL-L12-the-start-ignores-remote-segments",
}

// TestSimulationKillsWithStories is TestSimulationKills for the random stories.
func TestSimulationKillsWithStories(t *testing.T) {
	t.Setenv("STRANDLINE_STORIES", "300")
	requireViolations(t, told, "TestStories")
}

// toldOfLoss lists mutants that the loss stories detect within their first 300 seeds.
var toldOfLoss = []string{
	"R18-the-later-epoch-of-the-records-wins",
	"rollback-of-a-cluster-is-not-checked",
	"take-over-of-a-single-node-is-not-checked",
	"N12-first-replica-is-elected",
	"N12-reopen-goes-to-an-offline-leader",
	"N14-a-node-repeats-no-purge",
}

// TestSimulationKillsWithLossStories is TestSimulationKills for the random loss stories.
func TestSimulationKillsWithLossStories(t *testing.T) {
	t.Setenv("STRANDLINE_STORIES", "300")
	requireViolations(t, toldOfLoss, "TestLossStories")
}

func requireViolations(t *testing.T, names []string, test string) {
	t.Helper()
	all, r := load(t), runner(t)
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			i := slices.IndexFunc(all, func(m Mutant) bool { return m.Name == name })
			if i < 0 {
				t.Fatal("there is no such mutant")
			}
			if os.Getenv("STRANDLINE_SIMULATION_MUTANTS") == "" {
				return
			}
			m := all[i]
			m.Package, m.Run, m.Limit = "./testenv/simulation", "^"+test+"$", 10*time.Minute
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
			t.Logf("run %d: %s", strings.Count(o.Output, "=== RUN   "+test+"/"), violation)
		})
	}
}
